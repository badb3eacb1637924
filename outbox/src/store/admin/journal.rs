//! The journal: what operators did, and who it was.

use std::{fmt, time::SystemTime};

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::{
    lane::topic_of,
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

    /// Lists entries, newest first.
    pub(crate) async fn journal(
        &self,
        page: &JournalPage,
    ) -> Result<Vec<JournalEntry>, sqlx::Error> {
        let list = SQL
            .statement("list")
            .bind(page.topic.as_deref())
            .bind(page.message)
            .bind(page.before)
            .bind(page.limit);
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
        let note = SQL
            .statement("note")
            .bind(entry.id)
            .bind(entry.part)
            .bind(entry.signature.operator.as_deref())
            .bind(entry.action)
            .bind(entry.topic.as_deref())
            .bind(entry.message)
            .bind(entry.key.as_deref())
            .bind(entry.filter.as_deref())
            .bind(entry.count)
            .bind(entry.reason.as_deref())
            .bind(entry.replaced.as_deref());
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

/// What is written of a change, in its own transaction.
#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) id: Uuid,
    /// Which of the change's transactions this is.
    pub(crate) part: i32,
    pub(crate) signature: Signature,
    pub(crate) action: &'static str,
    pub(crate) topic: Option<String>,
    pub(crate) message: Option<Uuid>,
    pub(crate) key: Option<String>,
    pub(crate) filter: Option<String>,
    pub(crate) count: u64,
    pub(crate) reason: Option<String>,
    pub(crate) replaced: Option<String>,
}

/// Who changes something, and why.
#[derive(Debug, Clone, Default)]
pub(crate) struct Signature {
    pub(crate) operator: Option<String>,
    pub(crate) reason: Option<String>,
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

    /// Whether the change is not made if it can't be journaled. Programs that give no name may have a role of before, which
    /// can't write the journal.
    pub(super) fn is_required(&self) -> bool {
        self.signature.operator.is_some()
    }

    /// The next transaction of the same change.
    pub(crate) fn next(&mut self) {
        self.part += 1;
    }

    /// Names the dead letter that is changed, from its row: topic; and key and payload, if another one replaces that.
    pub(super) fn names(self, id: Uuid, row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: Some(topic_of(&row.text(0)?).to_owned()),
            message: Some(id),
            key: row.maybe_text(1)?,
            replaced: row.maybe_text(2)?,
            ..self
        })
    }

    pub(super) fn of(&self, count: u64) -> Self {
        Self {
            count,
            ..self.clone()
        }
    }
}

/// Which entries.
#[derive(Debug, Default)]
pub(crate) struct JournalPage {
    pub(crate) topic: Option<String>,
    pub(crate) message: Option<Uuid>,
    /// The last entry of the page before.
    pub(crate) before: Option<Uuid>,
    pub(crate) limit: u32,
}

/// Something that an operator did; made by [`Journal::list`](crate::Journal::list).
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalEntry {
    /// The change.
    pub id: Uuid,
    /// When it began, by the database's clock.
    pub at: SystemTime,
    /// The name that the person gave; see [`Outbox::operated_by`](crate::Outbox::operated_by).
    pub operator: Option<String>,
    /// The role that they had in the database.
    pub role: Option<String>,
    /// What was done: `redrive`, `correct` (a redrive with another payload), `discard`, `pause`, `resume`, `purge`, `cancel`,
    /// `reschedule`, `pass-over`, `unorder`, `erase`, or `look` (at a payload).
    pub action: String,
    /// The topic, if it was one.
    pub topic: Option<String>,
    /// The message, if it was one.
    pub message: Option<Uuid>,
    /// The key of that message, or of those that were chosen.
    pub key: Option<String>,
    /// What else they were chosen by, as JSON.
    pub filter: Option<String>,
    /// How many messages it were.
    pub count: u64,
    /// Why, as the person said.
    pub reason: Option<String>,
    /// The payload that was there before.
    pub replaced: Option<String>,
}

impl JournalEntry {
    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            at: row.time(1)?.into(),
            operator: row.maybe_text(2)?,
            role: row.maybe_text(3)?,
            action: row.text(4)?,
            topic: row.maybe_text(5)?,
            message: row.maybe_id(6)?,
            key: row.maybe_text(7)?,
            filter: row.maybe_text(8)?,
            count: row.rows(9)?,
            reason: row.maybe_text(10)?,
            replaced: row.maybe_text(11)?,
        })
    }
}

/// Payloads stand in no log.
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
