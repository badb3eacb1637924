//! The journal: an audit log of operators' actions.

use std::{fmt, time::SystemTime};

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    dead_letters::of_topic,
    one,
    statement::{File, Value, sql_file},
};
use crate::{
    row::route::Queue,
    store::{Dialect, fault::is_closed, row::Columns},
};

const SQL: &File = sql_file!("journal");

impl Admin {
    /// Writes an entry for an action that changes no row.
    pub(crate) async fn note(&self, entry: &Entry) -> Result<(), sqlx::Error> {
        let mut tx = self.executor(Access::Write).await?;
        let noted = tx.note(entry).await;
        tx.end(noted).await
    }

    /// Returns the number of messages that an entry has recorded so far, or `None` if this role cannot read the journal.
    pub(crate) async fn journaled(&self, id: Uuid) -> Result<Option<u64>, sqlx::Error> {
        match self.read(SQL.statement("count").bind(id)).await {
            Err(error) if is_closed(&error) => Ok(None),
            rows => one(rows?)?.rows(0).map(Some),
        }
    }

    /// Lists entries, newest first.
    pub(crate) async fn journal(
        &self,
        page: &JournalPage,
    ) -> Result<Vec<JournalEntry>, sqlx::Error> {
        let list = of_topic(SQL.statement("list"), page.topic.as_deref())
            .bind(page.message)
            .bind(page.before)
            .bind(page.limit)
            .bind(page.omits_payloads);
        self.read(list)
            .await?
            .iter()
            .map(JournalEntry::read)
            .collect()
    }
}

impl Executor<'_> {
    /// Writes the entry, if there is one, for a change of `rows` rows, and returns `rows`. A change of no rows is not journaled.
    pub(in crate::store) async fn note_change(
        &mut self,
        entry: Option<&Entry>,
        rows: u64,
    ) -> Result<u64, sqlx::Error> {
        if let Some(entry) = entry.filter(|_| rows > 0) {
            self.note(&entry.of(rows)).await?;
        }
        Ok(rows)
    }

    /// Writes an entry in the transaction of its change. If the entry is optional and this role cannot write the journal, the
    /// transaction continues without it.
    pub(in crate::store) async fn note(&mut self, entry: &Entry) -> Result<(), sqlx::Error> {
        // An invalid name is the topic of a row that was written by plain SQL, and is stored as it is.
        let queue = entry.topic.as_deref().map(|name| match Queue::parse(name) {
            queue if queue.is_valid() => queue,
            _ => Queue::published(name),
        });
        self.note_in(queue, entry).await
    }

    /// Like [`note`](Self::note), but stores `queue` instead of the entry's topic.
    pub(super) async fn note_in(
        &mut self,
        queue: Option<Queue<&str>>,
        entry: &Entry,
    ) -> Result<(), sqlx::Error> {
        let note = SQL
            .statement("note")
            .bind(entry.id)
            .bind(entry.part)
            .bind(entry.signature.operator.as_deref())
            .bind(entry.action)
            .bind(queue.map(|queue| queue.topic))
            .bind(queue.map_or("", |queue| queue.subscriber))
            .bind(entry.message)
            .bind(entry.key.as_deref())
            .bind(entry.filter.as_deref())
            .bind(entry.count)
            .bind(entry.reason.as_deref())
            .bind(entry.replaced.as_deref())
            .bind(Value::Big(entry.signature.request.map(i64::from)));
        // On Postgres, a failed statement aborts its whole transaction.
        let savepoint = !entry.is_required() && self.dialect == Dialect::Postgres;
        if savepoint {
            self.change(SQL.statement("savepoint")).await?;
        }
        match self.change(note).await {
            Err(error) if entry.is_required() || !is_closed(&error) => return Err(error),
            Err(_) if savepoint => _ = self.change(SQL.statement("roll_back")).await?,
            _ => {}
        }
        if savepoint {
            self.change(SQL.statement("release")).await?;
        }
        Ok(())
    }
}

/// A journal entry. It is written in the same transaction as the change that it describes.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) id: Uuid,
    /// The index of the transaction, for a change that takes several.
    pub(crate) part: i32,
    pub(crate) signature: Signature,
    pub(crate) action: &'static str,
    /// A topic, or a subscriber such as `orders.placed@mailer`.
    pub(crate) topic: Option<String>,
    pub(crate) message: Option<Uuid>,
    pub(crate) key: Option<String>,
    pub(crate) filter: Option<String>,
    pub(crate) count: u64,
    pub(crate) reason: Option<String>,
    pub(crate) replaced: Option<String>,
}

/// The operator who makes a change, and the reason for it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Signature {
    pub(crate) operator: Option<String>,
    pub(crate) reason: Option<String>,
    pub(crate) request: Option<u32>,
}

impl Entry {
    pub(crate) fn new(signature: &Signature, action: &'static str) -> Self {
        Self {
            id: Uuid::now_v7(),
            part: 0,
            signature: signature.clone(),
            action,
            topic: None,
            message: None,
            key: None,
            filter: None,
            count: 1,
            reason: signature.reason.clone(),
            replaced: None,
        }
    }

    /// Whether the change must fail if the entry cannot be written. The entry is optional without an operator name, because such a
    /// program may use a role that predates the journal and has no privileges on it.
    pub(super) fn is_required(&self) -> bool {
        self.signature.operator.is_some()
    }

    /// Advances to the next transaction of the same change.
    pub(crate) fn next(&mut self) {
        self.part += 1;
    }

    pub(super) fn of(&self, count: u64) -> Self {
        Self {
            count,
            ..self.clone()
        }
    }
}

/// Selects a page of journal entries.
#[derive(Debug, Default)]
pub(crate) struct JournalPage {
    pub(crate) topic: Option<String>,
    pub(crate) message: Option<Uuid>,
    /// The last entry of the previous page.
    pub(crate) before: Option<Uuid>,
    pub(crate) limit: u32,
    pub(crate) omits_payloads: bool,
}

/// The record of one operator action. Returned by [`Journal::list`](crate::operator::Journal::list).
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalEntry {
    /// The id of the entry.
    pub id: Uuid,
    /// When the action began, by the database's clock.
    pub at: SystemTime,
    /// The operator's name, if one was set with [`Outbox::operated_by`](crate::Outbox::operated_by).
    pub operator: Option<String>,
    /// The database role that performed the action.
    pub role: Option<String>,
    /// The action: `redrive`, `correct` (a redrive with a corrected payload, topic or headers), `discard`, `pause`, `resume`,
    /// `purge`, `cancel`, `reschedule`, `run-now`, `retry`, `dead-letter`, `pass-over`, `unorder`, `ungroup`, `erase`, `replay`,
    /// `unsubscribe`, `adopt`, or `look` (viewing a payload, or exporting dead letters).
    pub action: String,
    /// The topic, if the action applied to a single topic.
    pub topic: Option<String>,
    /// The message's id, if the action applied to a single message.
    pub message: Option<Uuid>,
    /// The key of that message, or the key by which messages were selected.
    pub key: Option<String>,
    /// Any other criteria by which messages were selected, as JSON. For a correction, it has `old_topic` if the topic was changed,
    /// and `new_headers`, a list of names, if the headers were replaced.
    pub filter: Option<String>,
    /// The number of affected messages. A pause counts as one, and so does each subscription that begins or ends.
    pub count: u64,
    /// The reason that the operator gave.
    pub reason: Option<String>,
    /// The previous payload, if the action replaced it.
    pub replaced: Option<String>,
    request: Option<i64>,
}

impl JournalEntry {
    /// Whether the entry was written [for this request](crate::Outbox::for_request).
    #[must_use]
    pub fn is_of_request(&self, request: u32) -> bool {
        self.request == Some(request.into())
    }

    /// Reads the columns in the order of the fields. `subscriber` follows `topic`.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            at: row.time(1)?.into(),
            operator: row.maybe_text(2)?,
            role: row.maybe_text(3)?,
            action: row.text(4)?,
            topic: match row.maybe_text(5)? {
                Some(_) => Some(row.queue(5)?.to_string()),
                None => None,
            },
            message: row.maybe_id(7)?,
            key: row.maybe_text(8)?,
            filter: row.maybe_text(9)?,
            count: row.rows(10)?,
            reason: row.maybe_text(11)?,
            replaced: row.maybe_text(12)?,
            request: row.maybe_big(13)?,
        })
    }
}

/// Omits the replaced payload, so that it does not end up in logs.
impl fmt::Debug for JournalEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JournalEntry")
            .field("id", &self.id)
            .field("at", &self.at)
            .field("operator", &self.operator)
            .field("action", &self.action)
            .field("topic", &self.topic)
            .field("message", &self.message)
            .field("count", &self.count)
            .field("reason", &self.reason)
            .finish_non_exhaustive()
    }
}
