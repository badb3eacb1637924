//! Publishing: writes envelopes in chunks inside the caller's transaction, and finds out which of them are duplicates.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, SystemTime},
};

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    Error,
    error::Kind,
    expiry::Expires,
    lifecycle::MessageState,
    meter,
    row::route::Variant,
    store::{Depth, Dialect, Foreign, Prepared, row::Columns, time::micros},
};

/// A connection on which a publisher's transaction is open.
#[derive(Debug)]
pub(crate) enum On<'t> {
    #[cfg(feature = "mysql")]
    Mysql(&'t mut sqlx::MySqlConnection),
    #[cfg(feature = "postgres")]
    Postgres(&'t mut sqlx::PgConnection),
    #[cfg(feature = "sqlite")]
    Sqlite(&'t mut sqlx::SqliteConnection),
    /// A connection of a driver other than sqlx 0.9.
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

/// A validated and serialized message, ready for the INSERT.
#[derive(Debug)]
pub(crate) struct Envelope {
    pub(crate) id: Uuid,
    pub(crate) topic: &'static str,
    /// The value of the `lane` column, which is 0 unless the topic is ordered.
    pub(crate) lane: i16,
    pub(crate) variant: Variant,
    pub(crate) key: Option<String>,
    pub(crate) payload: String,
    pub(crate) depth: Depth,
    /// A JSON object with string values, or `None` if there are no headers.
    pub(crate) headers: Option<String>,
    pub(crate) due: Due,
    pub(crate) dedup_key: Option<String>,
    /// How long the id and the dedup key are remembered after the delivery, in milliseconds. Only set if the row can be a duplicate.
    /// A dedup key without it has a period of zero.
    pub(crate) dedup_window_ms: Option<i64>,
    /// Counts from the due time, which is also written to `expires_from`.
    pub(crate) expires: Option<Expires>,
    /// Whether the message is published by `replace`.
    pub(crate) replaces: bool,
    /// Whether the publisher chose the id. Such a message is also a duplicate if a subscriber's copy has it as its `message_id`.
    pub(crate) has_own_id: bool,
    /// Whether the message cannot be a duplicate, because its id was just generated and it has no dedup key.
    pub(crate) fresh: bool,
}

/// Several statements have the same number. Stored rows have counts of up to 100 in that column.
pub(in crate::store) const REPLACES: i32 = 1_000;

impl Envelope {
    /// The values of the columns `expires_after_ms`, `on_expiry` and `late_replacements`.
    ///
    /// The last one marks a dedup key that is freed with the delivery. It is 0 for a period of zero, and [`REPLACES`] for `replace`.
    pub(in crate::store) fn options(&self) -> (Option<i64>, Option<&'static str>, Option<i32>) {
        let ends_with_delivery = self.dedup_key.is_some() && self.dedup_window_ms.is_none();
        (
            self.expires.map(Expires::millis),
            self.expires.map(|expires| expires.then().column()),
            ends_with_delivery.then_some(if self.replaces { REPLACES } else { 0 }),
        )
    }

    /// Whether a fresh row's times and options are the table's defaults, so that a shorter INSERT can write it.
    #[cfg(any(feature = "mysql", feature = "sqlite"))]
    pub(in crate::store) fn has_defaults(&self) -> bool {
        self.due == Due::In(Duration::ZERO) && self.expires.is_none()
    }

    /// Whether the message has a dedup key with a positive period. It is then also a duplicate if subscribers' copies *hold* the key:
    /// every subscriber has one that is not dead. Only version 0.2 and plain SQL put such keys on copies.
    pub(in crate::store) fn has_period(&self) -> bool {
        self.dedup_key.is_some() && self.dedup_window_ms.is_some()
    }

    /// The total length of the payload, key, headers and dedup key.
    pub(in crate::store) fn bytes(&self) -> usize {
        let texts = [&self.key, &self.headers, &self.dedup_key];
        let others = texts.into_iter().flatten().map(String::len);
        self.payload.len() + others.sum::<usize>()
    }
}

/// When a message may be delivered. The database's clock decides what "now" is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    /// This long after the INSERT. Zero means immediately.
    In(Duration),
    /// At this time. A time in the past means immediately.
    At(SystemTime),
}

impl Due {
    /// Returns either the delay after the INSERT or the time since 1970, in microseconds.
    pub(in crate::store) fn micros(self) -> (Option<i64>, Option<i64>) {
        match self {
            Self::In(delay) => (Some(micros(delay)), None),
            Self::At(time) => (None, Some(crate::store::DbTime::from(time).micros())),
        }
    }

    /// Like `micros`, in milliseconds. Rounds up, so that the message is never due earlier than requested.
    pub(in crate::store) fn millis(self) -> (Option<i64>, Option<i64>) {
        let (delay, at) = self.micros();
        let millis = |micros| crate::store::DbTime::from_micros(micros).ceil_millis();
        (delay.map(millis), at.map(millis))
    }
}

/// The result of publishing a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Published {
    /// The id that you supplied, or a new UUIDv7. For a [`Fate::Duplicate`], no row was written with this id, and the variant holds
    /// the id of the existing message.
    pub id: Uuid,
    /// Whether a row was written.
    pub fate: Fate,
}

impl Published {
    /// Returns true if nothing was written because the message already exists.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let a_day = std::time::Duration::from_hours(24);
    /// let published = OrderPlaced { id: 42 }.publication().dedup_key("order-42", a_day).publish(tx).await?;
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
#[doc(alias = "PublishOutcome")]
pub enum Fate {
    /// A row was written. The message can be delivered once the transaction commits.
    New,
    /// Nothing was written, because a message with the same id, or with the same topic and dedup key, already exists.
    Duplicate {
        /// The id of the existing message.
        id: Uuid,
        /// The state of the existing message. If it has a dedup key with a period, it is `Delivered` once subscribers have their copies.
        state: MessageState,
    },
}

/// Writes envelopes inside the connection's open transaction. The results are in the order of the envelopes.
pub(crate) async fn insert(
    outbox: &Prepared,
    on: On<'_>,
    envelopes: &[Envelope],
) -> Result<Vec<Published>, Error> {
    let published = match on {
        #[cfg(feature = "mysql")]
        On::Mysql(connection) => crate::store::mysql::insert(outbox, connection, envelopes).await,
        #[cfg(feature = "postgres")]
        On::Postgres(connection) => {
            crate::store::postgres::insert(outbox, connection, envelopes).await
        }
        #[cfg(feature = "sqlite")]
        On::Sqlite(connection) => crate::store::sqlite::insert(outbox, connection, envelopes).await,
        On::Driver(foreign) => crate::store::by_text::insert(outbox, foreign, envelopes).await,
    }?;
    for written in crate::store::Written::all(envelopes, &published) {
        outbox.tell_relays(written);
    }
    Ok(published)
}

/// The database-specific part of publishing.
#[async_trait]
pub(in crate::store) trait Writer: Send {
    fn transaction(&mut self) -> (&Prepared, On<'_>);

    /// Upper limit on the bytes of text in one statement. `_all` is the total size of the envelopes.
    async fn chunk_bytes(&mut self, _all: usize) -> Result<usize, Error> {
        Ok(CHUNK_BYTES)
    }

    /// Finds and locks published rows that have the dedup key of one of these envelopes, on a database where an INSERT that runs into such
    /// a row would block other publishers. It may miss some. Also finds the copies that hold such a key, without a lock.
    async fn taken_keys(&mut self, _chunk: &[&Envelope]) -> Result<Vec<Existing>, Error> {
        Ok(Vec::new())
    }

    /// Runs one INSERT that skips rows whose id or dedup key is taken; see [`Envelope::has_own_id`] and [`Envelope::has_period`].
    /// Returns the ids that were written.
    async fn insert(&mut self, chunk: &[&Envelope]) -> Result<HashSet<Uuid>, Error>;

    /// Runs one INSERT of rows that cannot be duplicates. Returns the number of rows written.
    async fn insert_fresh(&mut self, chunk: &[&Envelope]) -> Result<usize, Error> {
        Ok(self.insert(chunk).await?.len())
    }

    /// Returns the published rows that have the id or the dedup key of one of these envelopes, and the copies that have such an id
    /// as their `id` or `message_id`. For the latter, [`Existing::id`] is the envelope's id, and the dedup key is `None`.
    ///
    /// If the INSERT skips a key that copies hold, this also returns one of them, with its `message_id` as the id.
    async fn existing(&mut self, chunk: &[&Envelope]) -> Result<Vec<Existing>, Error>;
}

/// An existing row that conflicts with a new message.
#[derive(Debug)]
pub(in crate::store) struct Existing {
    pub(in crate::store) id: Uuid,
    pub(in crate::store) topic: String,
    pub(in crate::store) dedup_key: Option<String>,
    pub(in crate::store) state: MessageState,
    /// The row is a subscriber's copy that was found without a lock, so no row may have the id.
    pub(in crate::store) is_only_seen: bool,
}

impl Existing {
    /// Reads id, topic, dedup key and state.
    pub(in crate::store) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let existing = rows.iter().map(|row| {
            Ok(Self {
                id: row.id(0)?,
                topic: row.text(1)?,
                dedup_key: row.whole_text(2)?.unwrap_or_default(),
                state: MessageState::parse(&row.text(3)?).unwrap_or(MessageState::Pending),
                is_only_seen: false,
            })
        });
        existing.collect()
    }
}

/// One statement takes at most this many rows, and about `CHUNK_BYTES` of text.
const CHUNK_ROWS: usize = 1_000;
pub(in crate::store) const CHUNK_BYTES: usize = 8 * 1024 * 1024;

/// Upper limit on consecutive rounds in which an INSERT skips a row, but no conflicting row is found afterwards.
const ROUNDS: usize = 5;

/// Writes envelopes in chunks. The results are in the order of the envelopes.
pub(in crate::store) async fn write(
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
        // A message that is larger than a chunk is sent on its own.
        let (chunk, later) = rest.split_at(fits.count().max(1));
        if chunk.iter().all(|envelope| envelope.fresh) {
            insert_fresh(writer, chunk, &mut published).await?
        } else {
            insert_chunk(writer, chunk, &mut published).await?
        }
        rest = later;
    }
    Ok(published)
}

/// Inserts rows that cannot be duplicates, without the check for duplicates, which takes a significant part of an INSERT's time.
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
    let rows = |indexes: &[usize]| indexes.iter().map(|&n| &chunk[n]).collect::<Vec<_>>();
    while !open.is_empty() {
        let before = open.len();
        let mut taken = writer.taken_keys(&rows(&open)).await?;
        if writer.transaction().1.dialect() != Dialect::Mysql {
            // These messages could not be inserted afterwards without changing their key's order.
            let leading = leading_in_order(chunk, &open, |_| true);
            if !leading.is_empty() {
                taken = writer.existing(&rows(&leading)).await?;
            }
        }
        free_ended(writer, &mut taken, &rows(&open)).await?;
        mark_duplicates(&taken, chunk, &mut open, &mut fates);
        let first = first_occurrences(chunk, &open);
        let has_repeats = first.len() < open.len();
        if !first.is_empty() {
            let written = writer.insert(&rows(&first)).await?;
            for n in first {
                if written.contains(&chunk[n].id) {
                    fates.insert(n, Fate::New);
                    meter::published(chunk[n].topic);
                }
            }
            open.retain(|n| !fates.contains_key(n));
        }
        if has_repeats {
            let taken = writer.taken_keys(&rows(&open)).await?;
            mark_duplicates(&taken, chunk, &mut open, &mut fates);
        }
        if !open.is_empty() {
            let mut existing = writer.existing(&rows(&open)).await?;
            let overtaken = leading_in_order(chunk, &open, |n| fates.get(&n) == Some(&Fate::New));
            let movable = Vec::from_iter(open.iter().copied().filter(|n| !overtaken.contains(n)));
            free_ended(writer, &mut existing, &rows(&movable)).await?;
            mark_duplicates(&existing, chunk, &mut open, &mut fates);
        }
        // A conflicting row may be deleted before the lookup finds it. Try again, but only a limited number of times.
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

/// Frees the dedup keys of these envelopes if their period has ended, and removes the rows that had them from `existing`.
async fn free_ended(
    writer: &mut dyn Writer,
    existing: &mut Vec<Existing>,
    envelopes: &[&Envelope],
) -> Result<(), Error> {
    let (outbox, mut on) = writer.transaction();
    // A reader of the table's changes expects no updates.
    if existing.is_empty() || outbox.settings().captured {
        return Ok(());
    }
    // `replace` has to see the row, which may be a stub. A chosen id may be taken by the same row.
    let keyed = envelopes.iter().filter(|envelope| !envelope.replaces);
    let keys: HashMap<_, _> = keyed
        .filter_map(|envelope| {
            Some((
                (envelope.topic, envelope.dedup_key.as_deref()?),
                envelope.id,
            ))
        })
        .collect();
    let delivered = existing.iter().filter(|row| {
        let wanted_by = row
            .dedup_key
            .as_deref()
            .and_then(|key| keys.get(&(&*row.topic, key)));
        row.state == MessageState::Delivered
            && !row.is_only_seen
            && wanted_by.is_some_and(|id| *id != row.id)
    });
    let delivered = Vec::from_iter(delivered);
    if !delivered.is_empty() {
        let freed = crate::store::by_text::free_ended(outbox, &mut on, &delivered).await?;
        existing.retain(|row| !freed.contains(&row.id));
    }
    Ok(())
}

/// Returns those of the `open` envelopes that have a dedup key, and come before an ordered envelope of their key that `counts`.
fn leading_in_order(
    chunk: &[Envelope],
    open: &[usize],
    counts: impl Fn(usize) -> bool,
) -> Vec<usize> {
    let ordered = chunk.iter().enumerate();
    let ordered = ordered.filter(|(n, envelope)| envelope.lane > 0 && counts(*n));
    let last: HashMap<_, _> = ordered.map(|(n, envelope)| (&envelope.key, n)).collect();
    let leads = |n: &usize| {
        let envelope = &chunk[*n];
        envelope.lane > 0 && envelope.dedup_key.is_some() && last.get(&envelope.key) > Some(n)
    };
    open.iter().copied().filter(leads).collect()
}

/// Leaves out the envelopes that repeat the id or the dedup key of an earlier one, so that no INSERT runs into its own rows.
fn first_occurrences(chunk: &[Envelope], open: &[usize]) -> Vec<usize> {
    let mut ids = HashSet::new();
    let mut keys = HashSet::new();
    let mut first = Vec::new();
    for &n in open {
        let envelope = &chunk[n];
        let key = (envelope.topic, envelope.dedup_key.as_deref());
        if keys.contains(&key) || !ids.insert(envelope.id) {
            continue;
        }
        // If an id of the publisher's is taken, its dedup key stays free for a later envelope.
        if envelope.dedup_key.is_some() && !envelope.has_own_id {
            keys.insert(key);
        }
        first.push(n);
    }
    first
}

/// Removes each envelope that conflicts with one of these rows from `open`.
fn mark_duplicates(
    existing: &[Existing],
    chunk: &[Envelope],
    open: &mut Vec<usize>,
    fates: &mut HashMap<usize, Fate>,
) {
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
}
