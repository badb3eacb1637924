//! Changes a pending message, or all its copies. The rows are locked first, so that the reported state stays true until the
//! transaction ends.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{Amended, Amendment, Dialect, On, Prepared, Target, Written},
    dedup_keys, due_of, read, transaction,
};
use crate::{Error, lifecycle::MessageState, row::route::Queue};

pub(crate) async fn amend(
    outbox: &Prepared,
    on: &mut On<'_>,
    target: &Target,
    amendment: Amendment,
) -> Result<Amended, Error> {
    let statements = outbox.by_text();
    let dialect = on.dialect();
    transaction::verify(outbox, on).await?;
    let mut amending = Amending {
        outbox,
        on,
        amendment,
        with_key: Vec::new(),
    };
    if dialect == Dialect::Postgres && matches!(amendment, Amendment::Cancel) {
        amending.take_from_lane(target).await?;
    }
    let (rows, is_whole) = amending.lock(target).await?;
    if matches!(amendment, Amendment::Reschedule(_)) && rows.iter().any(|row| row.lane > 0) {
        return Ok(Amended::Ordered);
    }
    if let Some(refusal) = refusal(&rows, is_whole) {
        return Ok(match amending.cancel_copies(false).await? {
            true => Amended::Partly,
            false => refusal,
        });
    }
    let is_other = |copy: &Locked| rows.iter().all(|row| row.id != copy.id);
    amending.with_key.retain(is_other);
    amending.cancel_copies(true).await?;
    for row in rows {
        let id = amending.on.id(row.id);
        let (change, asked) = match amendment {
            Amendment::Cancel => (&statements.cancel, json!([id])),
            Amendment::Reschedule(due) => {
                let (delay, at) = due_of(dialect, due);
                (&statements.reschedule, json!([id, delay, at]))
            }
        };
        amending.ask(change.of(dialect), &asked).await?;
    }
    outbox.tell_relays(Written::default());
    Ok(Amended::Done)
}

/// A locked row of the message.
#[derive(Debug, Clone, Deserialize)]
struct Locked {
    id: Uuid,
    state: String,
    lane: i16,
    /// Set on a subscriber's copy.
    message_id: Option<Uuid>,
    /// For how many subscribers the message was fanned out, if that is known.
    copies: Option<usize>,
    attempts: u32,
}

/// Returns why the rows can't be changed. A message is changed for all subscribers or for none, so if `is_whole` is false because
/// one of them has already handled its copy, the message counts as running.
fn refusal(rows: &[Locked], is_whole: bool) -> Option<Amended> {
    let states: Vec<_> = rows
        .iter()
        .map(|row| MessageState::parse(&row.state))
        .collect();
    let Some(&first) = states.first() else {
        return Some(Amended::Not(None));
    };
    let are_alike = states.iter().all(|state| *state == first);
    match first {
        Some(MessageState::Pending) if are_alike && is_whole => None,
        Some(MessageState::Dead | MessageState::Delivered) if are_alike => {
            Some(Amended::Not(first))
        }
        _ => Some(Amended::Not(Some(MessageState::Processing))),
    }
}

struct Amending<'a, 't> {
    outbox: &'a Prepared,
    on: &'a mut On<'t>,
    amendment: Amendment,
    /// For a cancel by a topic's dedup key, the locked copies that have the key. They may belong to several messages.
    with_key: Vec<Locked>,
}

impl Amending<'_, '_> {
    /// Deletes the waiting copies with the key, and returns whether there were any. If the call reports success, the copies that are in
    /// flight or dead get no further attempt either.
    async fn cancel_copies(&mut self, succeeds: bool) -> Result<bool, Error> {
        let statements = self.outbox.by_text();
        let mut has_deleted = false;
        for copy in std::mem::take(&mut self.with_key) {
            let change = match &*copy.state {
                "pending" => &statements.cancel,
                "processing" | "dead" if succeeds => &statements.supersede,
                _ => continue,
            };
            has_deleted |= copy.state == "pending";
            let asked = json!([self.on.id(copy.id)]);
            self.ask(change.of(self.on.dialect()), &asked).await?;
        }
        Ok(has_deleted)
    }

    /// On Postgres, a claim from a lane neither locks nor changes the row. So the lane is locked here, and before the row, which is the
    /// order in which relays take these locks.
    async fn take_from_lane(&mut self, target: &Target) -> Result<(), Error> {
        let statements = self.outbox.by_text();
        let asked = match target {
            Target::Id(id) => json!([id]),
            Target::DedupKey { topic, key } => json!([null, topic, key]),
        };
        for id in self.ask(&statements.unwritten, &asked).await? {
            self.ask(&statements.from_lanes, &json!([id])).await?;
        }
        Ok(())
    }

    /// Locks the rows to change, and returns whether none of them is missing.
    ///
    /// The published row is looked up first. That statement waits for a running fan-out, so the next one sees the copies.
    async fn lock(&mut self, target: &Target) -> Result<(Vec<Locked>, bool), Error> {
        let statements = self.outbox.by_text();
        let dialect = self.on.dialect();
        let (named, names_a_copy) = match target {
            Target::Id(id) => {
                let asked = json!([self.on.id(*id)]);
                let row = self
                    .rows(statements.find_by_id.of(dialect), &asked)
                    .await?
                    .pop();
                // The unnamed handler's copy has the published id. That id means the copy alone once the handler has failed on it.
                let names_a_copy = |row: &Locked| row.message_id != Some(*id) || row.attempts > 0;
                let names_a_copy = row.as_ref().is_some_and(names_a_copy);
                (row, names_a_copy)
            }
            Target::DedupKey { topic, key } => {
                let queue = Queue::parse(topic);
                (self.lock_by_key(queue, key).await?, !queue.is_published())
            }
        };
        // A single copy can be rescheduled by its own id or its subscriber's name.
        let is_alone = names_a_copy && matches!(self.amendment, Amendment::Reschedule(_));
        let has_copy = named.is_some();
        let message = match (named, target) {
            (
                Some(Locked {
                    message_id: Some(message),
                    ..
                }),
                _,
            ) if !is_alone => message,
            (Some(row), _) => return Ok((vec![row], true)),
            (None, Target::Id(id)) => *id,
            (None, Target::DedupKey { .. }) => return Ok((Vec::new(), true)),
        };
        let copies = self.copies(message, has_copy, target).await?;
        let is_whole = copies.iter().all(|row| row.copies == Some(copies.len()));
        Ok((copies, is_whole))
    }

    /// Locks the row with this key, or else a copy with it, and fills `with_key`.
    async fn lock_by_key(
        &mut self,
        queue: Queue<&str>,
        key: &str,
    ) -> Result<Option<Locked>, Error> {
        let statements = self.outbox.by_text();
        let dialect = self.on.dialect();
        let takes_copies = queue.is_published() && matches!(self.amendment, Amendment::Cancel);
        if dialect == Dialect::Mysql
            && let Some(row) = self.lock_seen(queue, key, takes_copies).await?
        {
            return Ok(Some(row));
        }
        let asked = json!([queue.topic, key, queue.subscriber]);
        let find = statements.find_by_dedup_key.of(dialect);
        let mut row = self.rows(find, &asked).await?.pop();
        if takes_copies || row.is_none() && queue.is_published() {
            let sql = statements.find_copies_by_key.of(dialect);
            let copies = self.rows(sql, &asked).await?;
            // A statement that has waited for a handler does not see the successor that the handler has published under the same key.
            if row.is_none() && dialect == Dialect::Postgres {
                row = self.rows(find, &asked).await?.pop();
            }
            // Subscribers may still have different messages with this key.
            let newest = copies
                .iter()
                .max_by_key(|row| (row.state == "pending", row.message_id));
            row = row.or(newest.cloned());
            if takes_copies {
                self.with_key = copies;
            }
        }
        Ok(row)
    }

    /// On MySQL, locks the row with this key by its id, if the transaction's snapshot has it. See [`dedup_keys`].
    async fn lock_seen(
        &mut self,
        queue: Queue<&str>,
        key: &str,
        takes_copies: bool,
    ) -> Result<Option<Locked>, Error> {
        let keys = json!([[queue.topic, key, 1]]);
        let verifies = transaction::is_verified(self.outbox, Dialect::Mysql);
        let seen = dedup_keys::seen(self.outbox, self.on, &keys, verifies).await?;
        let Some(named) = seen.iter().find(|row| row.subscriber == queue.subscriber) else {
            return Ok(None);
        };
        let find = &self.outbox.by_text().find_seen;
        let asked = json!([self.on.id(named.id), key, named.subscriber]);
        let row = self.rows(find, &asked).await?.pop();
        if takes_copies && row.is_some() {
            // The snapshot has all copies with the key, because they are older than the published row.
            for copy in &seen {
                if copy.id != named.id && copy.state != "delivered" {
                    let asked = json!([self.on.id(copy.id), key, copy.subscriber]);
                    let locked = self.rows(find, &asked).await?;
                    self.with_key.extend(locked);
                }
            }
        }
        Ok(row)
    }

    /// Locks the copies of a message. `has_copy` says whether one of them is known to exist.
    async fn copies(
        &mut self,
        message: Uuid,
        has_copy: bool,
        target: &Target,
    ) -> Result<Vec<Locked>, Error> {
        let statements = self.outbox.by_text();
        let dialect = self.on.dialect();
        let has_dedup_key = matches!(target, Target::DedupKey { .. });
        let asked = json!([self.on.id(message), u8::from(has_dedup_key)]);
        let copies = self
            .rows(statements.find_copies.of(dialect), &asked)
            .await?;
        // On MySQL, that statement finds only the copies in the transaction's snapshot. If the snapshot still has the published row,
        // the message may have been fanned out since.
        if copies.is_empty()
            && dialect == Dialect::Mysql
            && (has_copy || !self.ask(&statements.in_snapshot, &asked).await?.is_empty())
        {
            return self.rows(&statements.find_new_copies, &asked).await;
        }
        Ok(copies)
    }

    async fn rows(&mut self, sql: &Arc<str>, asked: &Value) -> Result<Vec<Locked>, Error> {
        self.ask(sql, asked)
            .await?
            .iter()
            .map(|row| read(row))
            .collect()
    }

    async fn ask(&mut self, sql: &Arc<str>, asked: &Value) -> Result<Vec<String>, Error> {
        self.on
            .ask(self.amendment.operation(), sql, &asked.to_string())
            .await
    }
}
