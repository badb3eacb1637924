//! Publishing: writing envelopes in chunks inside the caller's transaction, and finding out which of
//! them were there already.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use uuid::Uuid;

use super::{Depth, Foreign, MessageVersion, Prepared, row::Columns, time::micros};
use crate::{Error, MessageState, error::Kind, lane, meter};

/// A connection on which a publisher's transaction is open.
#[derive(Debug)]
pub(crate) enum On<'t> {
    #[cfg(feature = "mysql")]
    Mysql(&'t mut sqlx::MySqlConnection),
    #[cfg(feature = "postgres")]
    Postgres(&'t mut sqlx::PgConnection),
    #[cfg(feature = "sqlite")]
    Sqlite(&'t mut sqlx::SqliteConnection),
    /// Any other driver's.
    Driver(Foreign<'t>),
}

impl On<'_> {
    pub(crate) fn reborrow(&mut self) -> On<'_> {
        match self {
            #[cfg(feature = "mysql")]
            Self::Mysql(connection) => On::Mysql(connection),
            #[cfg(feature = "postgres")]
            Self::Postgres(connection) => On::Postgres(connection),
            #[cfg(feature = "sqlite")]
            Self::Sqlite(connection) => On::Sqlite(connection),
            Self::Driver(foreign) => On::Driver(foreign.reborrow()),
        }
    }
}

/// A checked, serialized message: what the INSERT takes.
#[derive(Debug)]
pub(crate) struct Envelope {
    pub(crate) id: Uuid,
    pub(crate) topic: &'static str,
    /// Where it stands in the table: the topic, or a lane of an ordered one.
    pub(crate) place: Cow<'static, str>,
    pub(crate) version: MessageVersion,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) depth: Depth,
    /// A JSON object of strings, if there are any.
    pub(crate) headers: Option<String>,
    pub(crate) due: Due,
    pub(crate) dedup_key: Option<String>,
    /// There can be no other row like it: its id was made just now, and it has no dedup key.
    pub(crate) fresh: bool,
}

impl Envelope {
    /// How long its texts are together.
    pub(super) fn bytes(&self) -> usize {
        let texts = [&self.key, &self.headers, &self.dedup_key];
        let others = texts.into_iter().flatten().map(String::len);
        self.payload.len() + others.sum::<usize>()
    }
}

/// When a message may be delivered. The database's clock decides what "now" is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    /// This long after the INSERT; zero means at once.
    In(Duration),
    /// At this time; one in the past means at once.
    At(SystemTime),
}

impl Due {
    /// Microseconds: after the INSERT, or since 1970.
    pub(super) fn micros(self) -> (Option<i64>, Option<i64>) {
        match self {
            Self::In(delay) => (Some(micros(delay)), None),
            Self::At(time) => (None, Some(super::DbTime::from(time).micros())),
        }
    }

    /// The same in milliseconds, rounded up: never earlier than asked for.
    pub(super) fn millis(self) -> (Option<i64>, Option<i64>) {
        let (delay, at) = self.micros();
        let millis = |micros| super::DbTime::from_micros(micros).ceil_millis();
        (delay.map(millis), at.map(millis))
    }
}

/// An INSERT of Postgres for rows in lanes, which nobody writes once more to claim them. See `sql/lanes.sql`.
pub(super) fn in_lanes(insert: &str) -> String {
    const LAST: &str = "state, settled_at)";
    // A message gets its place after its transaction has its number: relays rely on that.
    const NUMBERED: &str =
        "COALESCE(CASE WHEN pg_current_xact_id() IS NOT NULL THEN clock_timestamp() END";
    let insert = insert.replace("COALESCE(clock_timestamp()", NUMBERED);
    let (begin, rest) = insert.split_once(LAST).unwrap_or_default();
    let end = ["ON CONFLICT", "RETURNING"].map(|end| rest.find(end));
    let end = end.into_iter().flatten().min().unwrap_or(rest.len());
    let (rows, end) = rest.split_at(end);
    format!(
        "{begin}state, unsettled, token, leased_until) \
         SELECT id, topic, version, key, payload, headers, available_at, dedup_key, \
         'processing', 1, '00000000-0000-0000-0000-000000000000'::uuid, available_at FROM ({rows}) AS waiting \
         (id, topic, version, key, payload, headers, available_at, dedup_key, {LAST} {end}"
    )
}

/// Whether all of these rows stand in lanes.
pub(super) fn wait_in_lanes(outbox: &Prepared, chunk: &[&Envelope]) -> bool {
    !outbox.settings().captured && chunk.iter().all(|row| lane::is_in_order(&row.place))
}

/// What became of a published message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The id given, or a new UUIDv7. On a [`Fate::Duplicate`] it was not written: the message that is
    /// there has the id in that variant.
    pub id: Uuid,
    /// Whether a row was written.
    pub fate: Fate,
}

impl Published {
    /// Whether nothing was written, since the message was there already.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::Enlist) -> Result<(), outbox::Error> {
    /// let published = OrderPlaced { id: 42 }.publication().dedup_key("order-42").publish(tx).await?;
    /// if published.is_duplicate() {
    ///     println!("it was published before");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn is_duplicate(&self) -> bool {
        matches!(self.fate, Fate::Duplicate { .. })
    }
}

/// Whether publishing wrote a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Fate {
    /// A row was written; it becomes a message when the transaction commits.
    New,
    /// A message with this id, or with this topic and dedup key, is already there; nothing was written.
    Duplicate {
        /// The id of the message that is there.
        id: Uuid,
        /// What state it is in.
        state: MessageState,
    },
}

/// Writes envelopes inside the transaction that is open on the connection; results in their order.
pub(crate) async fn insert(
    outbox: &Prepared,
    on: On<'_>,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    match on {
        #[cfg(feature = "mysql")]
        On::Mysql(connection) => super::mysql::insert(outbox, connection, envelopes).await,
        #[cfg(feature = "postgres")]
        On::Postgres(connection) => super::postgres::insert(outbox, connection, envelopes).await,
        #[cfg(feature = "sqlite")]
        On::Sqlite(connection) => super::sqlite::insert(outbox, connection, envelopes).await,
        On::Driver(foreign) => super::by_text::insert(outbox, foreign, envelopes).await,
    }
}

/// The database's part of it.
#[async_trait]
pub(super) trait Writer: Send {
    /// How many bytes of texts one statement may take, where all together have so many.
    async fn chunk_bytes(&mut self, _all: usize) -> Result<usize, Error> {
        Ok(CHUNK_BYTES)
    }

    /// One INSERT that skips rows whose id or dedup key is taken; returns the ids that were written.
    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error>;

    /// One INSERT of rows that can have no like; returns how many were written.
    async fn insert_fresh(&mut self, chunk: &[&Envelope]) -> Result<usize, Error> {
        Ok(self.insert(chunk).await?.len())
    }

    /// The rows that have the ids or the dedup keys of these envelopes.
    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error>;
}

/// A row that was there already.
#[derive(Debug)]
pub(super) struct Existing {
    pub(super) id: Uuid,
    pub(super) topic: String,
    pub(super) dedup_key: Option<String>,
    pub(super) state: MessageState,
}

impl Existing {
    /// Reads id, topic, dedup key and state.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let existing = rows.iter().map(|row| {
            Ok(Self {
                id: row.id(0)?,
                topic: row.text(1)?,
                dedup_key: row.whole_text(2)?.unwrap_or_default(),
                state: MessageState::parse(&row.text(3)?).unwrap_or(MessageState::Pending),
            })
        });
        existing.collect()
    }
}

/// One statement takes at most this many rows, and about this many bytes of texts.
const CHUNK_ROWS: usize = 1_000;
pub(super) const CHUNK_BYTES: usize = 8 * 1024 * 1024;

/// How often a row that was in the way, and gone when looked for, is tried again.
const ROUNDS: usize = 5;

/// Writes envelopes in chunks; results in their order.
pub(super) async fn write(
    writer: &mut dyn Writer,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    let mut published = Vec::with_capacity(envelopes.len());
    let mut rest = envelopes;
    let all = envelopes.iter().map(Envelope::bytes).sum();
    let most = writer.chunk_bytes(all).await?;
    while !rest.is_empty() {
        let mut bytes = 0;
        let fits = rest.iter().take(CHUNK_ROWS).take_while(|envelope| {
            bytes += envelope.bytes();
            bytes <= most
        });
        // A payload that is larger than a chunk goes alone.
        let (chunk, later) = rest.split_at(fits.count().max(1));
        match chunk.iter().all(|envelope| envelope.fresh) {
            true => insert_fresh(writer, chunk, &mut published).await?,
            false => insert_chunk(writer, chunk, &mut published).await?,
        }
        rest = later;
    }
    Ok(published)
}

/// Looking for duplicates costs the database a quarter of an INSERT, and here are none.
async fn insert_fresh(
    writer: &mut dyn Writer,
    chunk: &[Envelope],
    published: &mut Vec<Published>,
) -> Result<(), Error> {
    let rows: Vec<&Envelope> = chunk.iter().collect();
    if writer.insert_fresh(&rows).await? != rows.len() {
        return Err(Error::new(Kind::Skipped));
    }
    for envelope in chunk {
        meter::published(envelope.topic);
        published.push(Published {
            id: envelope.id,
            fate: Fate::New,
        });
    }
    Ok(())
}

async fn insert_chunk(
    writer: &mut dyn Writer,
    chunk: &[Envelope],
    published: &mut Vec<Published>,
) -> Result<(), Error> {
    let mut fates: HashMap<usize, Fate> = HashMap::new();
    let mut open: Vec<usize> = (0..chunk.len()).collect();
    let mut fruitless = 0;
    while !open.is_empty() {
        // An id that stands twice in one chunk is tried once at a time.
        let mut ids = HashSet::new();
        let first: Vec<usize> = open
            .iter()
            .copied()
            .filter(|&n| ids.insert(chunk[n].id))
            .collect();
        let rows: Vec<&Envelope> = first.iter().map(|&n| &chunk[n]).collect();
        let written = writer.insert(&rows).await?;
        let before = open.len();
        for n in first {
            if written.contains(&chunk[n].id) {
                fates.insert(n, Fate::New);
                meter::published(chunk[n].topic);
            }
        }
        open.retain(|n| !fates.contains_key(n));
        resolve(writer, chunk, &mut open, &mut fates).await?;
        // A row that was in the way may be gone when it is looked for; not again and again.
        fruitless = if open.len() < before {
            0
        } else {
            fruitless + 1
        };
        if fruitless == ROUNDS {
            return Err(Error::new(Kind::Skipped));
        }
    }
    published.extend(chunk.iter().enumerate().map(|(n, envelope)| Published {
        id: envelope.id,
        fate: fates.remove(&n).unwrap_or(Fate::New),
    }));
    Ok(())
}

/// Finds the rows that stood in the way of `open`, and takes those that were found off it.
async fn resolve(
    writer: &mut dyn Writer,
    chunk: &[Envelope],
    open: &mut Vec<usize>,
    fates: &mut HashMap<usize, Fate>,
) -> Result<(), Error> {
    if open.is_empty() {
        return Ok(());
    }
    let rows: Vec<&Envelope> = open.iter().map(|&n| &chunk[n]).collect();
    let existing = writer.existing(&rows).await?;
    let by_id: HashMap<Uuid, &Existing> = existing.iter().map(|row| (row.id, row)).collect();
    let by_key: HashMap<(&str, &str), &Existing> = existing
        .iter()
        .filter_map(|row| Some(((row.topic.as_str(), row.dedup_key.as_deref()?), row)))
        .collect();
    open.retain(|&n| {
        let envelope = &chunk[n];
        let key = envelope
            .dedup_key
            .as_deref()
            .map(|key| (envelope.topic, key));
        let found = by_id.get(&envelope.id).or_else(|| by_key.get(&key?));
        if let Some(row) = found {
            fates.insert(
                n,
                Fate::Duplicate {
                    id: row.id,
                    state: row.state,
                },
            );
        }
        found.is_none()
    });
    Ok(())
}
