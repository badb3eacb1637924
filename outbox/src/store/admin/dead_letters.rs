//! Lists, redrives and discards dead letters.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, SystemTime},
};

use serde::Deserialize;
use uuid::Uuid;

use super::{
    Access, Admin, Executor, one,
    statement::{File, Statement, Value, sql_file},
};
use crate::{
    Error,
    lane::topic_of,
    store::{DbTime, Dialect, Entry, MessageVersion, Tag, retry::retry, row::Columns},
};

const SQL: &File = sql_file!("dead_letters");

/// Changes to many rows happen in chunks, each in its own transaction. A chunk skips rows that another transaction has locked.
/// Every change writes a journal entry in the same transaction.
impl Admin {
    /// Lists dead letters, newest first.
    pub(crate) async fn dead_letters(&self, page: &Page) -> Result<Vec<DeadLetter>, sqlx::Error> {
        let list = after(page.filter.of("list"), page.after).bind(page.limit);
        self.read(list)
            .await?
            .iter()
            .map(DeadLetter::read)
            .collect()
    }

    /// Counts the dead letters that match the filter, up to `limit`.
    pub(crate) async fn count_dead(
        &self,
        filter: &Filter,
        limit: Option<u64>,
    ) -> Result<u64, sqlx::Error> {
        one(self.read(filter.of("count").bind(limit)).await?)?.rows(0)
    }

    /// Groups the newest `limit` matching dead letters by topic and last error.
    pub(crate) async fn dead_reasons(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<DeadReason>, sqlx::Error> {
        let rows = self.read(filter.of("reasons").bind(limit)).await?;
        rows.iter().map(DeadReason::read).collect()
    }

    /// Makes a dead letter pending again, optionally with a corrected payload. Returns false if no dead letter has this id, or if
    /// the correction is for another topic or version.
    pub(crate) async fn redrive(
        &self,
        id: Uuid,
        corrected: Option<&Corrected>,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        let redriven = self
            .change_one(id, &Action::Redrive, corrected, entry)
            .await;
        self.outbox.published().send_replace(());
        redriven
    }

    /// Deletes a dead letter and records the reason. Returns false if no dead letter has this id.
    pub(crate) async fn discard(
        &self,
        id: Uuid,
        reason: &str,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        let discard = Action::Discard(reason.to_owned());
        self.change_one(id, &discard, None, entry).await
    }

    /// Redrives or discards one chunk of dead letters, oldest first. A sweep is long, so a deadlock does not end it.
    pub(crate) async fn sweep(
        &self,
        filter: &Filter,
        action: &Action,
        chunk: Chunk,
        entry: &Entry,
    ) -> Result<ChunkResult, sqlx::Error> {
        let swept = retry!(
            Duration::ZERO,
            "sweep",
            self.try_sweep(filter, action, chunk, entry)
        )?;
        if matches!(action, Action::Redrive) {
            self.outbox.published().send_replace(());
        }
        Ok(swept)
    }

    /// Lists discarded messages, newest first.
    pub(crate) async fn discarded(&self, page: &Page) -> Result<Vec<Discarded>, sqlx::Error> {
        let list = SQL
            .statement("discarded")
            .bind(page.filter.topic.as_deref());
        let rows = self.read(after(list, page.after).bind(page.limit)).await?;
        rows.iter().map(Discarded::read).collect()
    }

    async fn change_one(
        &self,
        id: Uuid,
        action: &Action,
        corrected: Option<&Corrected>,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            let named = SQL.statement("named").bind(id).bind(corrected.is_some());
            let Some(row) = tx.rows(named).await?.pop() else {
                return Ok(false);
            };
            let changed = action.apply(&mut tx, &[id], corrected).await?;
            tx.note_change(Some(&entry.names(id, &row)?), changed)
                .await?;
            Ok(changed > 0)
        }
        .await;
        tx.end(changed).await
    }

    async fn try_sweep(
        &self,
        filter: &Filter,
        action: &Action,
        chunk: Chunk,
        entry: &Entry,
    ) -> Result<ChunkResult, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let swept = async {
            let next = after(filter.of("sweep"), chunk.after).bind(chunk.limit);
            let cursors = Cursor::read(&tx.rows(next).await?)?;
            let ids: Vec<_> = cursors.iter().map(|cursor| cursor.id).collect();
            let changed = action.apply(&mut tx, &ids, None).await?;
            tx.note_change(Some(entry), changed).await?;
            Ok(ChunkResult {
                changed,
                next: cursors.last().copied(),
            })
        }
        .await;
        tx.end(swept).await
    }
}

/// Binds the cursor as the next two parameters.
pub(super) fn after(statement: Statement, cursor: Option<Cursor>) -> Statement {
    statement
        .bind(cursor.map(|cursor| cursor.at))
        .bind(cursor.map(|cursor| cursor.id))
}

/// Selects dead letters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    pub(crate) topic: Option<String>,
    pub(crate) key: Option<String>,
    /// Part of the last error's text.
    pub(crate) error: Option<String>,
    /// Only messages dead-lettered at or before this time.
    pub(crate) until: Option<DbTime>,
    /// Only messages dead-lettered at or after this time.
    pub(crate) since: Option<DbTime>,
}

impl Filter {
    /// The statement of this name, with the filter as its first five parameters.
    fn of(&self, name: &'static str) -> Statement {
        SQL.statement(name)
            .bind(self.topic.as_deref())
            .bind(self.key.as_deref())
            .bind(self.error.as_deref())
            .bind(self.until)
            .bind(Value::Since(self.since))
    }
}

/// A position in a list. The next page or chunk starts after this entry.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor {
    pub(crate) at: DbTime,
    pub(crate) id: Uuid,
}

impl Cursor {
    /// Reads the cursors of a sweep's rows: id and time.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let cursors = rows.iter().map(|row| {
            Ok(Self {
                id: row.id(0)?,
                at: row.time(1)?,
            })
        });
        cursors.collect()
    }
}

/// A page of a list that is sorted newest first.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) filter: Filter,
    /// The last entry of the previous page.
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u32,
}

/// The change to make to dead letters.
#[derive(Debug)]
pub(crate) enum Action {
    Redrive,
    Discard(String),
}

impl Action {
    /// Applies the action to each of these rows that is a dead letter, and returns the number of changed rows.
    async fn apply(
        &self,
        tx: &mut Executor<'_>,
        ids: &[Uuid],
        corrected: Option<&Corrected>,
    ) -> Result<u64, sqlx::Error> {
        match self {
            _ if ids.is_empty() => Ok(0),
            Self::Redrive => {
                let made = corrected.and_then(|corrected| corrected.made);
                let redrive = SQL
                    .statement("redrive")
                    .bind(ids)
                    .bind(corrected.map(|corrected| &*corrected.payload))
                    .bind(made.map(|made| made.topic))
                    .bind(made.map(|made| made.version))
                    .bind(made.map(|made| made.oldest));
                tx.change(redrive.waking()).await
            }
            Self::Discard(reason) => {
                let statement = |name| SQL.statement(name).bind(ids).bind(&**reason);
                // Postgres does both in one statement. Elsewhere the first one locks the rows until the second one deletes them.
                if tx.dialect != Dialect::Postgres {
                    tx.change(statement("note")).await?;
                }
                tx.change(statement("discard")).await
            }
        }
    }
}

/// The next rows of a sweep.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chunk {
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u64,
}

/// The result of one chunk of a sweep.
#[derive(Debug)]
pub(crate) struct ChunkResult {
    pub(crate) changed: u64,
    /// Where the next chunk starts, or `None` if no rows are left.
    pub(crate) next: Option<Cursor>,
}

/// A replacement for a dead letter's payload.
#[derive(Debug)]
pub(crate) struct Corrected {
    pub(crate) payload: String,
    /// The message type of the payload, if it is known.
    pub(crate) made: Option<PayloadType>,
}

/// The message type of a corrected payload. It can replace a payload of any version from `oldest` to `version`.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PayloadType {
    pub(crate) topic: &'static str,
    pub(crate) version: MessageVersion,
    pub(crate) oldest: MessageVersion,
}

impl PayloadType {
    /// Adds the row's version tag to both versions, so that the row keeps its tag.
    pub(crate) fn tagged(self, tag: Tag) -> Result<Self, Error> {
        Ok(Self {
            version: self.version.tagged(self.topic, tag)?,
            oldest: self.oldest.tagged(self.topic, tag)?,
            ..self
        })
    }
}

/// A dead letter: a message that is not retried any further unless you redrive it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// The message's key, if it has one.
    pub key: Option<String>,
    /// The number of attempts since the message was published or last redriven.
    pub attempts: u32,
    /// The number of times that the message was redriven.
    pub redrives: u32,
    /// The last ten failures, oldest first. The final entry says why the message was dead-lettered.
    pub errors: Vec<Failure>,
    /// When the message was published.
    pub created_at: SystemTime,
    /// When the message was dead-lettered.
    pub died_at: SystemTime,
}

impl DeadLetter {
    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            topic: topic_of(&row.text(1)?).to_owned(),
            version: row.version(2)?.number(),
            key: row.maybe_text(3)?,
            attempts: row.count(4)?,
            redrives: row.count(5)?,
            errors: Failure::read_all(&row.text(6)?),
            created_at: row.time(7)?.into(),
            died_at: row.time(8)?.into(),
        })
    }
}

/// A group of dead letters with the same topic and last error. Returned by [`DeadLetters::reasons`](crate::DeadLetters::reasons).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadReason {
    /// The topic.
    pub topic: String,
    /// The last error of each dead letter in the group.
    pub error: Option<String>,
    /// The number of dead letters in the group.
    pub count: u64,
}

impl DeadReason {
    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: row.text(0)?,
            error: row.maybe_text(1)?,
            count: row.rows(2)?,
        })
    }
}

/// A failed attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The number of the attempt that failed, starting at 1.
    pub attempt: u32,
    /// When the attempt failed, by the database's clock.
    pub at: SystemTime,
    /// The error that the handler or the relay reported.
    pub text: String,
}

impl Failure {
    /// Parses the `errors` column. Entries in any other format were written by another program, and are skipped.
    pub(crate) fn read_all(json: &str) -> Vec<Self> {
        #[derive(Deserialize)]
        struct Stored {
            attempt: u32,
            at: u64,
            text: String,
        }
        let stored: Vec<serde_json::Value> = serde_json::from_str(json).unwrap_or_default();
        let stored = stored
            .into_iter()
            .filter_map(|failure| serde_json::from_value::<Stored>(failure).ok());
        let failures = stored.map(|Stored { attempt, at, text }| Self {
            attempt,
            at: SystemTime::UNIX_EPOCH + Duration::from_millis(at),
            text,
        });
        failures.collect()
    }
}

/// A dead letter with its payload and headers. Returned by [`DeadLetters::inspect`](crate::DeadLetters::inspect).
#[derive(Clone)]
#[non_exhaustive]
pub struct Inspected {
    /// The dead letter.
    pub letter: DeadLetter,
    /// The payload, as it is stored in the table.
    pub payload: String,
    /// The message's headers.
    pub headers: BTreeMap<String, String>,
}

/// Omits the payload and the header values, so that they do not end up in logs.
impl fmt::Debug for Inspected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inspected")
            .field("letter", &self.letter)
            .field("bytes", &self.payload.len())
            .field("headers", &self.headers.keys())
            .finish_non_exhaustive()
    }
}

/// The record of a dead letter that an operator discarded. Returned by
/// [`DeadLetters::discarded`](crate::DeadLetters::discarded).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Discarded {
    /// The dead letter as it was when it was discarded.
    pub letter: DeadLetter,
    /// The reason that the operator gave.
    pub reason: String,
    /// When the dead letter was discarded.
    pub discarded_at: SystemTime,
}

impl Discarded {
    /// Reads a dead letter, the reason and the time.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            letter: DeadLetter::read(row)?,
            reason: row.text(9)?,
            discarded_at: row.time(10)?.into(),
        })
    }
}
