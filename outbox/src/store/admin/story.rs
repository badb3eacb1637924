//! Reads a single message in any state for its message history, and finds messages by key.

use std::{collections::BTreeMap, fmt};

use uuid::Uuid;

use super::{
    Admin,
    dead_letters::after,
    statement::{File, Value, sql_file},
};
use crate::{
    Failure, MessageState,
    lane::{is_lane, topic_of},
    seal,
    store::{Cursor, DbTime, DeadLetter, Dialect, Discarded, MessageVersion, Target, row::Columns},
};

const SQL: &File = sql_file!("story");

impl Admin {
    /// Reads the row of a message, without its payload and headers.
    pub(crate) async fn message(&self, target: &Target) -> Result<Option<MessageRow>, sqlx::Error> {
        let find = match target {
            Target::Id(id) => SQL.statement("by_id").bind(*id),
            Target::DedupKey { topic, key } => SQL
                .statement("by_dedup_key")
                .bind(&**topic)
                .bind(Value::DedupKey(key.clone())),
        };
        let Some(row) = self.read(find).await?.pop() else {
            return Ok(None);
        };
        let mut row = MessageRow::read(&row)?;
        if self.database.dialect() == Dialect::Postgres && row.token == Some(Uuid::nil()) {
            let lane = SQL.statement("lane").bind(&*row.place).bind(row.id);
            row.tell_by_lane(self.read(lane).await?.first())?;
        }
        Ok(Some(row))
    }

    /// Reads the record of a discarded message.
    pub(crate) async fn discarded_message(
        &self,
        id: Uuid,
    ) -> Result<Option<Discarded>, sqlx::Error> {
        let rows = self.read(SQL.statement("discarded").bind(id)).await?;
        rows.first().map(Discarded::read).transpose()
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
        let name = match (self.database.dialect(), look.phase) {
            // On MySQL, one index covers all phases.
            (Dialect::Mysql, _) => "look",
            (Dialect::Postgres, Phase::Waiting) if is_lane(look.place) => "in_lane",
            (Dialect::Postgres, Phase::Leased) if is_lane(look.place) => "in_hand",
            _ => phase,
        };
        let next = SQL
            .statement(name)
            .bind(look.place)
            .bind(look.version)
            .bind(look.key);
        Looked::read(
            &self
                .read(after(next, look.after).bind(look.limit).bind(phase))
                .await?,
        )
    }
}

/// The columns of a row from which the message history is built.
#[derive(Debug)]
pub(crate) struct MessageRow {
    pub(crate) id: Uuid,
    /// The value of the `topic` column: the topic itself, a lane, or a key's queue.
    pub(crate) place: String,
    pub(crate) version: MessageVersion,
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
    pub(crate) token: Option<Uuid>,
    /// The database's clock.
    pub(crate) now: DbTime,
}

impl MessageRow {
    /// Reads the columns in the order of the fields.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let dedup_key = row.whole_text(4)?;
        Ok(Self {
            id: row.id(0)?,
            place: row.text(1)?,
            version: row.version(2)?,
            key: row.maybe_text(3)?,
            dedup_key: dedup_key.unwrap_or_else(|error| {
                Some(String::from_utf8_lossy(error.as_bytes()).into_owned())
            }),
            // The table allows no other states.
            state: MessageState::parse(&row.text(5)?).unwrap_or(MessageState::Pending),
            attempts: row.count(6)?,
            redrives: row.count(7)?,
            errors: Failure::read_all(&row.text(8)?),
            created_at: row.time(9)?,
            due_at: row.time(10)?,
            leased_until: row.maybe_time(11)?,
            settled_at: row.maybe_time(12)?,
            token: row.maybe_id(13)?,
            now: row.time(14)?,
        })
    }
}

impl MessageRow {
    /// Derives the state of a row on Postgres that is unchanged since it was published to a lane. The lane's own row says whether the
    /// message is in flight, and if so, has its lease deadline and token.
    pub(super) fn tell_by_lane(&mut self, lane: Option<&impl Columns>) -> Result<(), sqlx::Error> {
        (self.state, self.leased_until, self.token) = (MessageState::Pending, None, None);
        if let Some(lane) = lane
            && lane.rows(0)? > 0
        {
            self.attempts += 1;
            self.state = MessageState::Processing;
            (self.leased_until, self.token) = (lane.maybe_time(1)?, lane.maybe_id(2)?);
        }
        Ok(())
    }

    /// Converts the row to a dead letter, if it is one.
    pub(crate) fn into_letter(self) -> Option<DeadLetter> {
        let died_at = self.settled_at.unwrap_or(self.created_at);
        (self.state == MessageState::Dead).then(|| DeadLetter {
            id: self.id,
            topic: topic_of(&self.place).to_owned(),
            version: self.version.number(),
            key: self.key,
            attempts: self.attempts,
            redrives: self.redrives,
            errors: self.errors,
            created_at: self.created_at.into(),
            died_at: died_at.into(),
        })
    }
}

/// The payload and headers of a message. Returned by [`Outbox::contents`](crate::Outbox::contents).
#[derive(Clone)]
#[non_exhaustive]
pub struct Contents {
    /// The payload, as it is stored in the table.
    pub payload: String,
    /// The message's headers.
    pub headers: BTreeMap<String, String>,
    /// The name of the encryption key, if the payload is [sealed](crate::docs::sealing) (encrypted).
    pub sealed_with: Option<String>,
}

impl Contents {
    /// Reads payload and headers.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        let headers = row.maybe_text(1)?;
        let headers = headers.and_then(|json| serde_json::from_str(&json).ok());
        let payload = row.text(0)?;
        Ok(Self {
            sealed_with: seal::key_name(&payload),
            payload,
            headers: headers.unwrap_or_default(),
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
    /// The value of the `topic` column: the topic itself, a lane, or a key's queue.
    pub(crate) place: &'a str,
    pub(crate) version: MessageVersion,
    pub(crate) phase: Phase,
    /// `None` matches every row.
    pub(crate) key: Option<&'a str>,
    /// The last row of the previous step.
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
