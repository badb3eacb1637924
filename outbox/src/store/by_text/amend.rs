//! Changes a pending message, or all its copies. The rows are locked first, so that the reported state stays true until the
//! transaction ends.

use std::sync::Arc;

use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{Amended, Amendment, Dialect, On, Prepared, Target, Written},
    copies::{self, Evidence, Locked},
    dedup_keys, due_of, transaction,
};
use crate::{
    Error,
    lifecycle::MessageState,
    row::{
        copy_id::id_for,
        route::{Queue, UNNAMED},
    },
};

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
        stub: None,
    };
    if dialect == Dialect::Postgres {
        amending.lock_first(target).await?;
    }
    let (rows, is_whole) = amending.lock(target).await?;
    if matches!(amendment, Amendment::Reschedule(_)) && rows.iter().any(|row| row.lane > 0) {
        return Ok(Amended::Ordered);
    }
    if let Some(refusal) = refusal(&rows, is_whole) {
        return Ok(if amending.cancel_copies(false).await? {
            Amended::Partly
        } else {
            refusal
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
    if let (Some(stub), Amendment::Cancel) = (amending.stub, amendment) {
        let asked = json!([amending.on.id(stub)]);
        amending
            .ask(statements.drop_stub.of(dialect), &asked)
            .await?;
    }
    outbox.tell_relays(Written::default());
    Ok(Amended::Done)
}

/// Returns a message's copies, and whether none of them is missing.
fn whole(copies: Vec<Locked>) -> (Vec<Locked>, bool) {
    let is_whole = copies.iter().all(|row| row.copies == Some(copies.len()));
    (copies, is_whole)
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
    /// For a cancel, the locked copies that the topic's dedup key stands for. They may belong to several messages.
    with_key: Vec<Locked>,
    /// The message whose stub has to go with its copies, if it may have one.
    stub: Option<Uuid>,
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

    /// Takes the locks that come before the published row's on Postgres. A claim from a lane neither locks nor changes the row. So a
    /// cancel locks the lane, and before the row, which is the order in which relays take these locks.
    async fn lock_first(&mut self, target: &Target) -> Result<(), Error> {
        let statements = self.outbox.by_text();
        let asked = match target {
            Target::Id(id) => json!([id]),
            Target::DedupKey { topic, key } => json!([null, topic, key]),
        };
        if matches!(self.amendment, Amendment::Cancel) {
            for id in self.ask(&statements.unwritten, &asked).await? {
                self.ask(&statements.from_lanes, &json!([id])).await?;
            }
        }
        self.ask(&statements.copies_first, &asked).await.map(drop)
    }

    /// Locks the rows to change, and returns whether none of them is missing.
    ///
    /// The published row is looked up first. That statement waits for a running fan-out, so the next one sees the copies.
    async fn lock(&mut self, target: &Target) -> Result<(Vec<Locked>, bool), Error> {
        let (named, names_a_copy) = match target {
            Target::Id(id) => {
                let row = self.lock_by_id(*id).await?;
                // The unnamed handler's copy may have the published id. That id means the copy alone once the handler has failed on it.
                let names_a_copy = |row: &Locked| row.message_id != Some(*id) || row.attempts > 0;
                let names_a_copy = row.as_ref().is_some_and(names_a_copy);
                (row, names_a_copy)
            }
            Target::DedupKey { topic, key } => {
                let queue = Queue::parse(topic);
                let mut row = self.lock_by_key(queue, key).await?;
                if row.is_none() && !queue.is_published() {
                    row = self.lock_copy_of_stub(queue, key).await?;
                }
                (row, !queue.is_published())
            }
        };
        // A single copy can be rescheduled by its own id or its subscriber's name.
        let is_alone = names_a_copy && matches!(self.amendment, Amendment::Reschedule(_));
        let is_by_key = matches!(target, Target::DedupKey { .. });
        let (message, evidence) = match (named, target) {
            (Some(stub), _) if stub.is_stub() => return self.lock_behind(stub, is_by_key).await,
            (Some(row), _) => match row.message_id {
                Some(message) if !is_alone => {
                    if names_a_copy && row.id != message && self.may_have_stub(message).await? {
                        self.stub = Some(message);
                    }
                    (message, Evidence::Row)
                }
                _ => {
                    if let (Some(earlier), Amendment::Cancel) = (row.replaced(), self.amendment) {
                        let copies = self.copies(earlier, Evidence::Row, is_by_key).await?;
                        self.with_key.extend(copies);
                    }
                    return Ok((vec![row], true));
                }
            },
            (None, Target::Id(id)) => (*id, Evidence::Absence),
            (None, Target::DedupKey { .. }) => return Ok((Vec::new(), true)),
        };
        Ok(whole(self.copies(message, evidence, is_by_key).await?))
    }

    /// Like `lock`, for the copies that a stub stands for.
    async fn lock_behind(
        &mut self,
        stub: Locked,
        is_by_key: bool,
    ) -> Result<(Vec<Locked>, bool), Error> {
        let copies = self.copies(stub.id, Evidence::Stub, is_by_key).await?;
        if copies.is_empty() {
            // Only a period makes a delivered message known.
            let has_period = stub.late_replacements.is_none();
            return Ok((Vec::from_iter(has_period.then_some(stub)), true));
        }
        self.stub = Some(stub.id);
        let unnamed = id_for(stub.id, UNNAMED);
        match self.amendment {
            Amendment::Cancel if is_by_key => self.with_key.extend(copies.iter().cloned()),
            // The unnamed handler knows its copy by the published id.
            Amendment::Reschedule(_) if !is_by_key => {
                let has_failed = |copy: &&Locked| copy.id == unnamed && copy.attempts > 0;
                if let Some(copy) = copies.iter().find(has_failed) {
                    return Ok((vec![copy.clone()], true));
                }
            }
            _ => {}
        }
        Ok(whole(copies))
    }

    async fn lock_by_id(&mut self, id: Uuid) -> Result<Option<Locked>, Error> {
        let find = self.outbox.by_text().find_by_id.of(self.on.dialect());
        let asked = json!([self.on.id(id)]);
        Ok(self.rows(find, &asked).await?.pop())
    }

    /// Locks a subscriber's copy of the message whose stub has this key.
    async fn lock_copy_of_stub(
        &mut self,
        queue: Queue<&str>,
        key: &str,
    ) -> Result<Option<Locked>, Error> {
        let find = self
            .outbox
            .by_text()
            .find_by_dedup_key
            .of(self.on.dialect());
        let published = self.rows(find, &json!([queue.topic, key, ""])).await?.pop();
        match published.filter(Locked::is_stub) {
            Some(stub) => self.lock_by_id(id_for(stub.id, queue.subscriber)).await,
            None => Ok(None),
        }
    }

    /// On MySQL, deleting a stub that does not exist would lock a gap.
    async fn may_have_stub(&mut self, message: Uuid) -> Result<bool, Error> {
        if self.on.dialect() != Dialect::Mysql {
            return Ok(true);
        }
        let asked = json!([self.on.id(message)]);
        let seen = self.ask(&self.outbox.by_text().in_snapshot, &asked).await?;
        Ok(!seen.is_empty())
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
        if named.subscriber.is_empty() && named.copies.is_some() {
            // See `copies_first` for the order of the locks.
            self.copies(named.id, Evidence::Stub, true).await?;
        }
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

    async fn copies(
        &mut self,
        message: Uuid,
        evidence: Evidence,
        is_by_key: bool,
    ) -> Result<Vec<Locked>, Error> {
        let doing = self.amendment.operation();
        copies::lock_copies(self.outbox, self.on, doing, message, evidence, is_by_key).await
    }

    async fn rows(&mut self, sql: &Arc<str>, asked: &Value) -> Result<Vec<Locked>, Error> {
        copies::rows(self.on, self.amendment.operation(), sql, asked).await
    }

    async fn ask(&mut self, sql: &Arc<str>, asked: &Value) -> Result<Vec<String>, Error> {
        self.on
            .ask(self.amendment.operation(), sql, &asked.to_string())
            .await
    }
}
