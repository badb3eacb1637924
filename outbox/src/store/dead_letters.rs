//! Dead letters: listed, redriven, discarded.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use serde::Deserialize;
use uuid::Uuid;

use super::{DbTime, Entry, MessageVersion, Tag, row::Columns};
use crate::{Error, lane::topic_of};

/// What an operator asks about dead letters.
///
/// Whatever changes many rows does so in chunks, each in a transaction of its own. A chunk skips rows
/// that another transaction has locked, and repeats in its outer WHERE what it relies on. Each change writes its entry into
/// the journal.
#[async_trait]
pub(crate) trait DeadLetterBox {
    /// Dead letters, the latest first.
    async fn dead_letters(&self, page: &Page) -> Result<Vec<DeadLetter>, sqlx::Error>;

    /// How many dead letters the filter lets through; no more than `limit` are counted.
    async fn count_dead(&self, filter: &Filter, limit: Option<u64>) -> Result<u64, sqlx::Error>;

    /// The latest dead letters that the filter lets through, counted by topic and last error; no more than `limit`.
    async fn dead_reasons(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<DeadReason>, sqlx::Error>;

    /// Makes a dead row pending again, with another payload if one is given; false if there is none of
    /// this id (and, for another payload, of its topic and version).
    async fn redrive(
        &self,
        id: Uuid,
        corrected: Option<&Corrected>,
        entry: Entry,
    ) -> Result<bool, sqlx::Error>;

    /// Deletes a dead row and notes why; false if there is none of this id.
    async fn discard(&self, id: Uuid, reason: &str, entry: Entry) -> Result<bool, sqlx::Error>;

    /// Redrives or discards one chunk of dead letters, the oldest first.
    async fn sweep(
        &self,
        filter: &Filter,
        action: &Action,
        chunk: Chunk,
        entry: &Entry,
    ) -> Result<ChunkResult, sqlx::Error>;

    /// What was discarded, the latest first.
    async fn discarded(&self, page: &Page) -> Result<Vec<Discarded>, sqlx::Error>;
}

/// Which dead letters.
#[derive(Debug, Clone, Default)]
pub(crate) struct Filter {
    pub(crate) topic: Option<String>,
    pub(crate) key: Option<String>,
    /// Part of the last error's text.
    pub(crate) error: Option<String>,
    /// They were dead-lettered at this time or before it.
    pub(crate) until: Option<DbTime>,
    /// They were dead-lettered at this time or after it.
    pub(crate) since: Option<DbTime>,
}

/// Where a page begins, or a sweep goes on: after this entry.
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

/// A page of a list whose latest entries come first.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) filter: Filter,
    /// The last entry of the page before.
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u32,
}

/// What is done with dead letters.
#[derive(Debug)]
pub(crate) enum Action {
    Redrive,
    Discard(String),
}

/// The next rows of a sweep.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chunk {
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u64,
}

/// What became of a chunk.
#[derive(Debug)]
pub(crate) struct ChunkResult {
    pub(crate) changed: u64,
    /// Where the next chunk begins; `None` after the last row.
    pub(crate) next: Option<Cursor>,
}

/// What takes the place of a payload.
#[derive(Debug)]
pub(crate) struct Corrected {
    pub(crate) payload: String,
    /// The message that the payload is, where that is known.
    pub(crate) made: Option<PayloadType>,
}

/// The message that a payload is; it takes the place of one of its own version or an earlier one.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PayloadType {
    pub(crate) topic: &'static str,
    pub(crate) version: MessageVersion,
    pub(crate) oldest: MessageVersion,
}

impl PayloadType {
    /// The same for a row with this tag, which it keeps.
    pub(crate) fn tagged(self, tag: Tag) -> Result<Self, Error> {
        Ok(Self {
            version: self.version.tagged(self.topic, tag)?,
            oldest: self.oldest.tagged(self.topic, tag)?,
            ..self
        })
    }
}

/// A message that was given up.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The message's id.
    pub id: Uuid,
    /// Its topic.
    pub topic: String,
    /// The version of its payload.
    pub version: u32,
    /// Its key.
    pub key: Option<String>,
    /// How often it was claimed since it was published or last redriven.
    pub attempts: u32,
    /// How often it was redriven.
    pub redrives: u32,
    /// Its last ten failures, oldest first; the last one says why it is dead.
    pub errors: Vec<Failure>,
    /// When it was published.
    pub created_at: SystemTime,
    /// When it was given up.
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

/// Why messages of a topic are dead, and how many; made by [`DeadLetters::reasons`](crate::DeadLetters::reasons).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadReason {
    /// The topic.
    pub topic: String,
    /// The last error of each of them.
    pub error: Option<String>,
    /// How many there are.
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
    /// Which attempt failed; the first is 1.
    pub attempt: u32,
    /// When, by the database's clock.
    pub at: SystemTime,
    /// What the handler, or the relay, said.
    pub text: String,
}

impl Failure {
    /// Reads the `errors` column; what is not in our form was written by another program and is left
    /// out.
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

/// A dead letter with its contents; made by [`DeadLetters::inspect`](crate::DeadLetters::inspect).
#[derive(Clone)]
#[non_exhaustive]
pub struct Inspected {
    /// The message.
    pub letter: DeadLetter,
    /// Its payload, as it stands in the table.
    pub payload: String,
    /// Its headers.
    pub headers: BTreeMap<String, String>,
}

/// Payloads and the values of headers stand in no log.
impl fmt::Debug for Inspected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inspected")
            .field("letter", &self.letter)
            .field("bytes", &self.payload.len())
            .field("headers", &self.headers.keys())
            .finish_non_exhaustive()
    }
}

/// A dead letter that an operator decided not to deliver; made by
/// [`DeadLetters::discarded`](crate::DeadLetters::discarded).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Discarded {
    /// The message, as it was then.
    pub letter: DeadLetter,
    /// Why it was discarded.
    pub reason: String,
    /// When.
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
