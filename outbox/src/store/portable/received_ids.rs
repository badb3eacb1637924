//! The ids that a source has received, and the decision whether a record is a repeat.
//!
//! The table has one row for each id, which relays of table format 12 rely on. Each further record with that id gets a row under a
//! derived id, and the first row counts them in `reuses`. Roles have no UPDATE privilege here, so a row is changed by replacing it.
//! Callers hold the lock on the source.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use serde::Serialize;

use super::{
    Access, Admin, Executor,
    receive::ReceivedRow,
    statement::{File, Value, sql_file},
};
use crate::{
    row::{digest::digest, fnv::hash_64, route::UNROUTED},
    seal::{self, Sealer},
    store::{DbTime, Entry, retry::retry, row::Columns as _},
};

pub(super) const SQL: &File = sql_file!("received_ids");

/// How many further records with one id are compared. A repeat of an older one is stored again.
const COMPARED: i64 = 2_000;

/// How far a producer's clock may be ahead of the database's, for positions that were remembered without a timestamp.
const CLOCK_SKEW: Duration = Duration::from_secs(5);

/// The bits of a key's hash that an erasure keeps. They tell most other keys apart, and are shared by too many to name one.
const ERASED_KEY: i64 = 0xfff;

const ERASE_CHUNK: u64 = 1_000;

/// What must be equal, besides the id, for a record to be a repeat. It depends on where the id came from.
#[derive(Debug, Clone)]
pub(crate) enum Identity {
    /// The id is signed, or the user chose it.
    Trusted,
    /// The id is our own header, which a processor may have copied to another message.
    Published {
        topic_hash: i64,
        channel_hash: Option<i64>,
    },
    /// The id was found by a convention that the producer may not follow.
    Guessed { topic_hash: i64, digest: String },
    /// The id is a position, which a recreated log uses again.
    Position { written_at_ms: i64 },
}

/// How a record relates to the earlier ones with its id. The greatest result counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Novelty {
    New,
    /// It differs, but may be meant as the same message.
    Conflict,
    Repeat,
}

/// The error of a conflict's dead letter.
pub(super) const CONFLICT: &str = "conflict: the source has already received this id with another body, topic or channel; \
    redrive the message to deliver it, or discard it; if the producer reuses ids, set `id_from` in the source's options";

/// A row of the table. A missing fact matches every record.
#[derive(Default, Serialize)]
struct Known {
    id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic_hash: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    channel_hash: Option<i64>,
    /// Sealed if the outbox has a seal, because it would confirm a guess of the payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    /// Lets an erasure find the digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    key_hash: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    written_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    reuses: Option<i64>,
    #[serde(skip)]
    received_at: Option<DbTime>,
    #[serde(skip)]
    opened_digest: Option<String>,
    #[serde(skip)]
    change: Option<Change>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    Insert,
    Replace,
}

impl Known {
    fn of(id: String, row: &ReceivedRow, seal: Option<&Sealer>, change: Change) -> Self {
        let mut known = Self {
            id,
            change: Some(change),
            ..Self::default()
        };
        match &row.identity {
            Identity::Trusted => {}
            &Identity::Published {
                topic_hash,
                channel_hash,
            } => {
                known.topic_hash = Some(topic_hash);
                known.channel_hash = channel_hash;
            }
            Identity::Guessed { topic_hash, digest } => {
                known.topic_hash = Some(*topic_hash);
                known.key_hash = row.key_hash();
                known.opened_digest = Some(digest.clone());
                known.digest = Some(match seal {
                    // A seal may accept only messages. An empty digest matches nothing, so a repeat is then kept as a conflict.
                    Some(seal) => seal
                        .seal(row.topic, &format!("\"{digest}\""))
                        .unwrap_or_default(),
                    None => digest.clone(),
                });
            }
            &Identity::Position { written_at_ms } => known.written_at_ms = Some(written_at_ms),
        }
        known
    }

    fn compare(&mut self, row: &ReceivedRow, seal: Option<&Sealer>) -> Novelty {
        let differs = |known: Option<i64>, own: i64| known.is_some_and(|known| known != own);
        match row.identity {
            Identity::Published { topic_hash, .. } if differs(self.topic_hash, topic_hash) => {
                Novelty::New
            }
            Identity::Published {
                channel_hash: Some(own),
                ..
            } if differs(self.channel_hash, own) => Novelty::Conflict,
            Identity::Guessed {
                topic_hash,
                ref digest,
            } => {
                let is_same = match (&self.digest, self.key_hash) {
                    (Some(_), _) => self.has_digest(digest, row.topic, seal),
                    (None, Some(bucket)) => row
                        .key_hash()
                        .is_some_and(|hash| hash & ERASED_KEY == bucket),
                    (None, None) => true,
                };
                if is_same && !differs(self.topic_hash, topic_hash) {
                    Novelty::Repeat
                } else {
                    Novelty::Conflict
                }
            }
            Identity::Position { written_at_ms } => match (self.written_at_ms, self.received_at) {
                (Some(known), _) if known != written_at_ms => Novelty::New,
                (None, Some(at)) if written_at_ms > at.plus(CLOCK_SKEW).micros() / 1_000 => {
                    Novelty::New
                }
                _ => Novelty::Repeat,
            },
            Identity::Trusted | Identity::Published { .. } => Novelty::Repeat,
        }
    }

    fn has_digest(&mut self, digest: &str, topic: &str, seal: Option<&Sealer>) -> bool {
        let Some(stored) = &self.digest else {
            return false;
        };
        if self.opened_digest.is_none() && seal::looks_sealed(stored) {
            let opened =
                seal::open(seal, topic, stored).or_else(|_| seal::open(seal, UNROUTED, stored));
            self.opened_digest = opened.ok().map(|json| json.trim_matches('"').to_owned());
        }
        self.opened_digest.as_ref().unwrap_or(stored) == digest
    }
}

/// Compares a row with the earlier records of its id, and adds it to them unless it is a repeat.
fn judge(id: &str, row: &ReceivedRow, earlier: &mut Vec<Known>, seal: Option<&Sealer>) -> Novelty {
    let Some(novelty) = earlier
        .iter_mut()
        .map(|known| known.compare(row, seal))
        .max()
    else {
        earlier.push(Known::of(id.to_owned(), row, seal, Change::Insert));
        return Novelty::New;
    };
    if novelty != Novelty::Repeat {
        // Replacing the first row also keeps it for as long as the new one.
        let number = earlier[0].reuses.unwrap_or(0) + 1;
        earlier[0].reuses = Some(number);
        earlier[0].change = Some(Change::Replace);
        // An unfinished purge may have left a row with this id.
        earlier.push(Known::of(
            derived_id(id, number),
            row,
            seal,
            Change::Replace,
        ));
    }
    novelty
}

/// Other settings may give a stored record another topic or key, under which an erasure must find its digest.
fn move_digest(digest: &str, row: &ReceivedRow, earlier: &mut [Known], seal: Option<&Sealer>) {
    for known in earlier {
        if known.has_digest(digest, row.topic, seal) {
            known.key_hash = row.key_hash();
            known.change = Some(Change::Replace);
        }
    }
}

impl ReceivedRow {
    fn key_hash(&self) -> Option<i64> {
        Some(key_hash(self.topic, self.key.as_deref()?))
    }
}

fn derived_id(id: &str, number: i64) -> String {
    format!("outbox-reuse/{}/{number}", digest([id.as_bytes()]))
}

fn key_hash(topic: &str, key: &str) -> i64 {
    hash_64(&format!("{topic} {key}")).cast_signed()
}

impl Executor<'_> {
    /// Judges each row, and remembers those that are no repeats.
    pub(super) async fn remember_ids(
        &mut self,
        source: &str,
        rows: &[&ReceivedRow],
        seal: Option<&Sealer>,
    ) -> Result<Vec<Novelty>, sqlx::Error> {
        let ids = BTreeSet::from_iter(
            rows.iter()
                .flat_map(|row| [&row.source_id, &row.earlier_id, &row.event_id])
                .filter_map(Option::as_deref),
        );
        let ids = Vec::from_iter(ids);
        let mut by_id = HashMap::with_capacity(ids.len());
        let mut derived = Vec::new();
        let mut derived_from = Vec::new();
        for (at, first) in self.known_ids(source, &ids).await? {
            let reuses = first.reuses.unwrap_or(0);
            for number in (reuses - COMPARED).max(0) + 1..=reuses {
                derived.push(derived_id(ids[at], number));
                derived_from.push(ids[at]);
            }
            by_id.insert(ids[at], vec![first]);
        }
        for (at, further) in self.known_ids(source, &derived).await? {
            by_id.entry(derived_from[at]).or_default().push(further);
        }
        let mut novelties = Vec::with_capacity(rows.len());
        for row in rows {
            if let (Some(id), Some(digest)) = (&row.earlier_id, &row.earlier_digest) {
                move_digest(digest, row, by_id.entry(id).or_default(), seal);
            }
            novelties.push(match row.source_id.as_deref() {
                Some(id) if row.earlier_id != row.source_id => {
                    let of_event = row.event_id.as_deref().and_then(|id| by_id.get_mut(id));
                    if of_event
                        .into_iter()
                        .flatten()
                        .any(|known| known.compare(row, seal) == Novelty::Repeat)
                    {
                        Novelty::Repeat
                    } else {
                        judge(id, row, by_id.entry(id).or_default(), seal)
                    }
                }
                _ => Novelty::New,
            });
        }
        let all: Vec<_> = by_id.into_values().flatten().collect();
        self.write_ids(source, all).await?;
        Ok(novelties)
    }

    /// Returns the rows of these ids, each with its index in the list.
    async fn known_ids(
        &mut self,
        source: &str,
        ids: &[impl AsRef<str>],
    ) -> Result<Vec<(usize, Known)>, sqlx::Error> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let listed = Value::Texts(
            ids.iter()
                .map(|id| id.as_ref().to_owned())
                .collect::<Vec<_>>(),
        );
        let rows = self
            .rows(SQL.statement("known").bind(source).bind(listed))
            .await?;
        let known = rows.iter().map(|row| {
            let at = row.rows(0)? as usize;
            let known = Known {
                id: ids[at].as_ref().to_owned(),
                topic_hash: row.maybe_big(1)?,
                channel_hash: row.maybe_big(2)?,
                digest: row.maybe_text(3)?,
                key_hash: row.maybe_big(4)?,
                written_at_ms: row.maybe_big(5)?,
                reuses: row.maybe_big(6)?,
                received_at: row.maybe_time(7)?,
                ..Known::default()
            };
            Ok((at, known))
        });
        known.collect()
    }

    async fn write_ids(&mut self, source: &str, mut rows: Vec<Known>) -> Result<(), sqlx::Error> {
        rows.retain(|row| row.change.is_some());
        // Inserting in the order of the index touches fewer of its pages.
        rows.sort_by(|a, b| a.id.cmp(&b.id));
        let replaced: Vec<_> = rows
            .iter()
            .filter(|row| row.change == Some(Change::Replace))
            .map(|row| row.id.clone())
            .collect();
        if !replaced.is_empty() {
            self.change(
                SQL.statement("delete")
                    .bind(source)
                    .bind(Value::Texts(replaced)),
            )
            .await?;
        }
        if !rows.is_empty() {
            let json =
                serde_json::to_string(&rows).map_err(|error| sqlx::Error::Encode(error.into()))?;
            self.change(SQL.statement("remember").bind(source).bind(Some(json)))
                .await?;
        }
        Ok(())
    }
}

impl Admin {
    /// Erases the digests of a key's records. Their ids stay, so that a redelivery does not bring the erased data back.
    /// Returns their number.
    pub(crate) async fn erase_digests(
        &self,
        topic: &str,
        key: &str,
        entry: &mut Entry,
    ) -> Result<u64, sqlx::Error> {
        if !self.has_digests(topic).await? {
            return Ok(0);
        }
        let mut erased = 0;
        loop {
            let rows = self
                .read(
                    SQL.statement("of_key")
                        .bind(key_hash(topic, key))
                        .bind(ERASE_CHUNK),
                )
                .await?;
            let mut by_source: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for row in &rows {
                by_source
                    .entry(row.text(0)?)
                    .or_default()
                    .push(row.text(1)?);
            }
            for (source, ids) in &by_source {
                let count = retry!(
                    Duration::ZERO,
                    "sweep",
                    self.try_erase_digests(source, ids, entry)
                )?;
                if count > 0 {
                    entry.next();
                }
                erased += count;
            }
            if (rows.len() as u64) < ERASE_CHUNK {
                return Ok(erased);
            }
        }
    }

    /// Counts the digests that `erase_digests` would erase.
    pub(crate) async fn count_digests(&self, topic: &str, key: &str) -> Result<u64, sqlx::Error> {
        if !self.has_digests(topic).await? {
            return Ok(0);
        }
        let count = SQL.statement("count_of_key").bind(key_hash(topic, key));
        super::one(self.read(count).await?)?.rows(0)
    }

    /// Whether the topic can have digests. For any other, the role needs no privileges on the table of ids.
    async fn has_digests(&self, topic: &str) -> Result<bool, sqlx::Error> {
        Ok(topic == UNROUTED
            || self
                .topics()
                .await?
                .get(topic)
                .is_some_and(|topic| topic.is_received))
    }

    async fn try_erase_digests(
        &self,
        source: &str,
        ids: &[String],
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let erased = async {
            // The row of a source that is no longer used may be gone.
            tx.rows(super::sources::SQL.statement("lock").bind(source))
                .await?;
            let mut rows = Vec::new();
            for (_, row) in tx.known_ids(source, ids).await? {
                rows.push(Known {
                    digest: None,
                    key_hash: row.key_hash.map(|hash| hash & ERASED_KEY),
                    change: Some(Change::Replace),
                    ..row
                });
            }
            let erased = rows.len() as u64;
            tx.write_ids(source, rows).await?;
            tx.note_change(Some(entry), erased).await
        }
        .await;
        tx.end(erased).await
    }
}
