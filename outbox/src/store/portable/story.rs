//! Reads a single message in any state for its message history, and finds messages by key.

use std::{collections::BTreeMap, fmt};

use uuid::Uuid;

use super::{
    Admin,
    dead_letters::after,
    letters::read_headers,
    statement::{File, Statement, Value, sql_file},
};
use crate::{
    lifecycle::MessageState,
    row::{
        copy_id::id_for,
        route::{Queue, Route},
    },
    seal,
    store::{
        Cursor, DbTime, DeadLetter, Dialect, Discarded, Failure, KeyQueue, Target, row::Columns,
    },
};

const SQL: &File = sql_file!("story");

impl Admin {
    /// Reads a row, without its payload and headers. An id finds only the row with that id. A topic's dedup key finds the published
    /// row or, if that has not stayed after its fan-out, one of its copies.
    pub(crate) async fn message(&self, target: &Target) -> Result<Option<MessageRow>, sqlx::Error> {
        let by_id = |id: Uuid| SQL.statement("by_id").bind(id);
        let (queue, key) = match target {
            Target::Id(id) => return self.first_row(by_id(*id)).await,
            Target::DedupKey { topic, key } => (Queue::parse(topic), key),
        };
        let by_key = |queue: Queue<&str>| {
            let find = SQL.statement("by_dedup_key").bind_queue(&queue);
            find.bind(Value::DedupKey(key.clone()))
        };
        let row = self.first_row(by_key(queue)).await?;
        if row.is_some() || queue.is_published() {
            return Ok(row);
        }
        match self
            .first_row(by_key(Queue::published(queue.topic)))
            .await?
        {
            Some(stub) => {
                self.first_row(by_id(id_for(stub.id, queue.subscriber)))
                    .await
            }
            None => Ok(None),
        }
    }

    async fn first_row(&self, find: Statement) -> Result<Option<MessageRow>, sqlx::Error> {
        let rows = self.read(find).await?;
        rows.first().map(MessageRow::read).transpose()
    }

    /// Reads the rows with these ids, in the same order. Ids without a row are left out.
    pub(crate) async fn messages(&self, ids: &[Uuid]) -> Result<Vec<MessageRow>, sqlx::Error> {
        let mut rows = BTreeMap::new();
        for row in self.read(SQL.statement("by_ids").bind(ids)).await? {
            rows.insert(row.id(0)?, row);
        }
        ids.iter()
            .filter_map(|id| rows.get(id))
            .map(MessageRow::read)
            .collect()
    }

    /// Reads the subscribers' copies of a published message, in no particular order.
    pub(crate) async fn copies(&self, message_id: Uuid) -> Result<Vec<MessageRow>, sqlx::Error> {
        let rows = self.read(SQL.statement("copies").bind(message_id)).await?;
        rows.iter().map(MessageRow::read).collect()
    }

    /// Reads the record of a discarded message. If it was a subscriber's copy, also returns the id of the published message.
    pub(crate) async fn discarded_message(
        &self,
        id: Uuid,
    ) -> Result<Option<(Discarded, Option<Uuid>)>, sqlx::Error> {
        let Some(row) = self.read(SQL.statement("discarded").bind(id)).await?.pop() else {
            return Ok(None);
        };
        Ok(Some((Discarded::read(&row)?, row.maybe_id(12)?)))
    }

    /// Reads the records of the discarded copies of a published message.
    pub(crate) async fn discarded_copies(
        &self,
        message_id: Uuid,
    ) -> Result<Vec<Discarded>, sqlx::Error> {
        let statement = SQL.statement("discarded_copies").bind(message_id);
        let rows = self.read(statement).await?;
        rows.iter().map(Discarded::read).collect()
    }

    /// Reads the headers of a message. They are empty if the row does not exist.
    pub(crate) async fn headers(&self, id: Uuid) -> Result<BTreeMap<String, String>, sqlx::Error> {
        let row = self.read(SQL.statement("headers").bind(id)).await?.pop();
        let json = row.map(|row| row.maybe_text(0)).transpose()?.flatten();
        Ok(read_headers(json.as_deref()).0)
    }

    /// Reads the payload and the headers of a message.
    pub(crate) async fn contents(&self, id: Uuid) -> Result<Option<Contents>, sqlx::Error> {
        let rows = self.read(SQL.statement("contents").bind(id)).await?;
        rows.first().map(Contents::read).transpose()
    }

    /// Scans the next rows of a route, newest first.
    pub(crate) async fn look(&self, look: &Look<'_>) -> Result<Looked, sqlx::Error> {
        let phase = match look.phase {
            Phase::Leased => "leased",
            Phase::Dead => "dead",
            Phase::Waiting => "pending",
            Phase::Delivered => "delivered",
        };
        let (name, is_by_seq) = match self.database.dialect() {
            // On MySQL, one index covers all phases.
            Dialect::Mysql => ("look", true),
            Dialect::Postgres => (phase, look.phase == Phase::Waiting),
            Dialect::Sqlite => (phase, false),
        };
        // Some indexes have `seq` between the time and the id. If the cursor's row is gone, its `seq` is unknown. The scan then
        // repeats the rows with the cursor's time, rather than skip any.
        let mut seq = i64::MAX;
        if let Some(cursor) = look.after.filter(|_| is_by_seq)
            && let Some(row) = self.read(SQL.statement("seq").bind(cursor.id)).await?.pop()
        {
            seq = row.maybe_big(0)?.unwrap_or(seq);
        }
        let next = SQL.statement(name).bind_route(&look.route).bind(look.key);
        let next = after(next, look.after).bind(look.limit);
        Looked::read(&self.read(next.bind(seq).bind(phase)).await?)
    }
}

/// The columns of a row from which the message history is built. On Postgres, a row that its lane lists as in flight is reported as
/// if its claim had been written to it.
#[derive(Debug)]
pub(crate) struct MessageRow {
    pub(crate) id: Uuid,
    pub(crate) route: Route<String>,
    pub(crate) key: Option<String>,
    pub(crate) dedup_key: Option<String>,
    pub(crate) state: MessageState,
    pub(crate) attempts: u32,
    pub(crate) redrives: u32,
    pub(crate) errors: Vec<Failure>,
    pub(crate) created_at: DbTime,
    pub(crate) due_at: DbTime,
    pub(crate) leased_until: Option<DbTime>,
    pub(crate) settled_at: Option<DbTime>,
    /// The time of the next attempt, if the row blocks its key.
    pub(crate) retry_at: Option<DbTime>,
    /// The relay that claimed the row last.
    pub(crate) claimed_by: Option<Uuid>,
    /// The id of the published message, if the row is a subscriber's copy.
    pub(crate) message_id: Option<Uuid>,
    pub(crate) is_erased: bool,
    /// The database's clock.
    pub(crate) now: DbTime,
    /// For a received message: its source, and the id under which it was published.
    pub(crate) source: Option<String>,
    pub(crate) source_id: Option<String>,
}

impl MessageRow {
    #[cfg(feature = "testing")]
    pub(super) const COLUMNS: usize = 25;

    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let dedup_key = row.whole_text(9)?;
        Ok(Self {
            id: row.id(0)?,
            route: row.route(1)?,
            key: row.maybe_text(8)?,
            dedup_key: dedup_key.unwrap_or_else(|error| {
                Some(String::from_utf8_lossy(error.as_bytes()).into_owned())
            }),
            // The table allows no other states.
            state: MessageState::parse(&row.text(10)?).unwrap_or(MessageState::Pending),
            attempts: row.count(11)?,
            redrives: row.count(12)?,
            errors: Failure::read_all(&row.text(13)?),
            created_at: row.time(14)?,
            due_at: row.time(15)?,
            leased_until: row.maybe_time(16)?,
            settled_at: row.maybe_time(17)?,
            retry_at: row.maybe_time(18)?,
            claimed_by: row.maybe_id(19)?,
            message_id: row.maybe_id(20)?,
            is_erased: row.flag(21)?,
            now: row.time(22)?,
            source: row.maybe_text(23)?,
            source_id: row.maybe_text(24)?,
        })
    }

    /// The id of the published message, if subscribers may have copies of it. A delivered row may be a stub.
    pub(crate) fn fanned_out_as(&self) -> Option<Uuid> {
        let may_be_stub = self.state == MessageState::Delivered;
        self.message_id.or(may_be_stub.then_some(self.id))
    }

    /// The earliest time at which the row can be claimed. A row that blocks its key keeps its due time, which is its position.
    pub(crate) fn next_attempt_at(&self) -> DbTime {
        self.retry_at.unwrap_or(self.due_at).max(self.due_at)
    }

    /// The handler's reason without its detail, if its last call postponed the message.
    pub(crate) fn postponement(&self) -> Option<String> {
        let last = self.errors.last()?.without_detail();
        last.postponement().map(str::to_owned)
    }

    /// The blocked key's queue that the row is in, if any.
    pub(crate) fn key_queue(&self) -> Option<KeyQueue> {
        let key = self.route.blocked_key?;
        Some((self.route.queue.clone(), key))
    }

    /// Converts the row to a dead letter, if it is one. Does not count the messages behind it.
    pub(crate) fn into_letter(self) -> Option<DeadLetter> {
        let died_at = self.settled_at.unwrap_or(self.created_at);
        (self.state == MessageState::Dead).then(|| DeadLetter {
            id: self.id,
            topic: self.route.queue.to_string(),
            version: self.route.variant.number(),
            key: self.key,
            attempts: self.attempts,
            redrives: self.redrives,
            errors: self.errors,
            created_at: self.created_at.into(),
            died_at: died_at.into(),
            is_erased: self.is_erased,
            waiting_behind: None,
        })
    }
}

/// The payload and headers of a message. Returned by [`Outbox::contents`](crate::Outbox::contents).
#[derive(Clone)]
#[non_exhaustive]
pub struct Contents {
    /// The payload, as it is stored in the table.
    pub payload: String,
    /// The message's headers. A value that is not a string is given as JSON text.
    pub headers: BTreeMap<String, String>,
    /// The names of the headers whose values are not strings. Only plain SQL can write them, and a relay dead-letters such a message.
    pub non_string_headers: Vec<String>,
    /// The name of the encryption key, if the payload is [sealed](crate::docs::sealing) (encrypted).
    pub sealed_with: Option<String>,
}

impl Contents {
    /// Reads payload and headers.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let (headers, non_string_headers) = read_headers(row.maybe_text(1)?.as_deref());
        let payload = row.text(0)?;
        Ok(Self {
            sealed_with: seal::key_name(&payload),
            payload,
            headers,
            non_string_headers,
        })
    }
}

/// Omits the payload and the header values, so that they do not end up in logs.
impl fmt::Debug for Contents {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contents")
            .field("bytes", &self.payload.len())
            .field("headers", &self.headers.keys())
            .finish_non_exhaustive()
    }
}

/// The groups into which the indexes divide rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    Leased,
    Dead,
    Waiting,
    Delivered,
}

/// One step of a search for the messages of a key. The key is not indexed, so the search scans rows in sequence.
#[derive(Debug)]
pub(crate) struct Look<'a> {
    pub(crate) route: Route<&'a str>,
    pub(crate) phase: Phase,
    /// `None` matches every row.
    pub(crate) key: Option<&'a str>,
    /// The last row of the previous step. If that row has been deleted, this step may return rows of the previous one again.
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u32,
}

/// The result of one step of a search.
#[derive(Debug, Default)]
pub(crate) struct Looked {
    pub(crate) found: Vec<Uuid>,
    /// The number of rows that were scanned.
    pub(crate) rows: u64,
    /// The last row that was scanned.
    pub(crate) last: Option<Cursor>,
}

impl Looked {
    /// Reads the matching rows and the last scanned row. The columns are id, time, whether the key matches, and the row number.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Self, sqlx::Error> {
        let mut looked = Self::default();
        for row in rows {
            let id = row.id(0)?;
            if row.rows(2)? > 0 {
                looked.found.push(id);
            }
            looked.rows = row.rows(3)?;
            looked.last = Some(Cursor {
                at: row.time(1)?,
                id,
            });
        }
        Ok(looked)
    }
}
