//! Reads all undelivered rows in the order of their ids, with short statements that lock no rows.
//!
//! A row keeps its id when it is claimed, retried, blocked or dead-lettered, so a scan of the primary key sees the row once even while
//! relays are running. Erased dead letters are left out, because they have no payload and can't be redriven.

use std::collections::{BTreeMap, VecDeque};

use uuid::Uuid;

use super::{
    Admin,
    statement::{File, sql_file},
};
use crate::{
    row::route::Route,
    store::{
        DbTime,
        row::{Columns, Row},
    },
};

const SQL: &File = sql_file!("scan");

/// The number of ids that a report lists for each group of messages.
pub(crate) const SAMPLE_IDS: usize = 5;

/// The number of rows, including delivered ones, that one statement passes over.
const WINDOW_ROWS: u64 = 5_000;

/// Upper limits on a chunk. A payload that exceeds the size on its own gets a chunk to itself.
const CHUNK_ROWS: u64 = 1_000;
const CHUNK_BYTES: u64 = 4 << 20;

/// The undelivered messages of one topic, subscriber and version. See [`Outbox::inventory`](crate::Outbox::inventory).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredVersion {
    /// The topic of the messages.
    pub topic: String,
    /// The subscriber whose copies these are, which is an empty string for the unnamed handler. `None` for messages as they were
    /// published, which every handler of the topic will receive.
    pub subscriber: Option<String>,
    /// The version of the payloads.
    pub version: u32,
    /// The number of messages.
    pub count: u64,
    /// The lowest ids, at most five.
    pub ids: Vec<Uuid>,
}

/// An undelivered row.
pub(crate) struct ScannedRow {
    pub(crate) id: Uuid,
    pub(crate) is_dead: bool,
    /// `None` if the payload is not UTF-8.
    pub(crate) payload: Option<String>,
    pub(crate) route: Route<String>,
}

/// Reads the payloads that were stored when the scan began. It asks for their sizes first, in order to limit the bytes in a chunk.
pub(crate) struct PayloadScan<'a> {
    admin: &'a Admin,
    /// The highest id alone would not end the scan: a single random id can be above all the ids that publishers will generate.
    began: DbTime,
    /// The ids after the current window.
    remaining: Option<IdRange>,
    /// The unread part of the current window.
    window: Option<IdRange>,
    /// The ids and payload sizes of the next rows in the window.
    sizes: VecDeque<(Uuid, u64)>,
}

/// A range of ids that includes both ends.
#[derive(Clone, Copy)]
struct IdRange {
    first: Uuid,
    last: Uuid,
}

impl IdRange {
    /// The part of the range above `id`, if there is one.
    fn after(self, id: Uuid) -> Option<Self> {
        (id < self.last).then(|| Self {
            first: Uuid::from_u128(id.as_u128() + 1),
            ..self
        })
    }
}

impl Admin {
    /// Counts the undelivered rows, sorted by topic, subscriber and version.
    pub(crate) async fn stored_versions(&self) -> Result<Vec<StoredVersion>, sqlx::Error> {
        let mut groups = BTreeMap::<_, (u64, Vec<Uuid>)>::new();
        let mut remaining = self.all_ids().await?;
        while let Some(IdRange { first, last }) = self.take_window(&mut remaining).await? {
            let versions = SQL.statement("versions").bind(first).bind(last);
            let mut counts = BTreeMap::new();
            for row in self.read(versions.bind(SAMPLE_IDS as u64)).await? {
                let key = (row.queue(0)?, row.count(2)?);
                counts.insert(key.clone(), row.rows(3)?);
                let (_, ids) = groups.entry(key).or_default();
                if ids.len() < SAMPLE_IDS {
                    ids.push(row.id(4)?);
                }
            }
            for (key, count) in counts {
                groups.entry(key).or_default().0 += count;
            }
        }
        let stored = groups
            .into_iter()
            .map(|((queue, version), (count, ids))| StoredVersion {
                subscriber: queue.name().map(str::to_owned),
                topic: queue.topic,
                version,
                count,
                ids,
            });
        Ok(stored.collect())
    }

    pub(crate) async fn scan_payloads(&self) -> Result<PayloadScan<'_>, sqlx::Error> {
        Ok(PayloadScan {
            admin: self,
            began: self.clock().await?,
            remaining: self.all_ids().await?,
            window: None,
            sizes: VecDeque::new(),
        })
    }

    /// The range of the stored rows, and of the copies that a fan-out may make of them. `None` if the table is empty.
    async fn all_ids(&self) -> Result<Option<IdRange>, sqlx::Error> {
        let last = first_id(&self.read(SQL.statement("last_id")).await?)?;
        Ok(last.map(|last| IdRange {
            first: Uuid::nil(),
            // A copy shares the first half of its id with its message.
            last: Uuid::from_u64_pair(last.as_u64_pair().0, u64::MAX),
        }))
    }

    /// Splits off the start of a range, so that statements stay short in a table that consists mostly of delivered rows.
    async fn take_window(
        &self,
        remaining: &mut Option<IdRange>,
    ) -> Result<Option<IdRange>, sqlx::Error> {
        let Some(range @ IdRange { first, last }) = *remaining else {
            return Ok(None);
        };
        let end = SQL.statement("window_end").bind(first).bind(last);
        let last = first_id(&self.read(end.bind(WINDOW_ROWS - 1)).await?)?.unwrap_or(last);
        *remaining = range.after(last);
        Ok(Some(IdRange { first, last }))
    }
}

impl PayloadScan<'_> {
    /// Returns the next chunk, which may be empty, or `None` at the end of the scan.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Vec<ScannedRow>>, sqlx::Error> {
        if self.window.is_none() {
            self.window = self.admin.take_window(&mut self.remaining).await?;
        }
        let Some(window) = self.window else {
            return Ok(None);
        };
        if self.sizes.is_empty() {
            for row in self.read("sizes", window, CHUNK_ROWS).await? {
                self.sizes.push_back((row.id(0)?, row.rows(1)?));
            }
        }
        let Some((mut last, limit)) = self.plan_chunk() else {
            self.window = None;
            return Ok(Some(Vec::new()));
        };
        // Unlike a list of ids, a range includes the copies of a message that was fanned out since its size was read.
        let rows = self
            .read("payloads", IdRange { last, ..window }, limit)
            .await?;
        if let Some(row) = rows.last().filter(|_| rows.len() as u64 == limit)
            && row.id(0)? < last
        {
            // New rows have displaced planned ones, so the rest has to be planned again.
            last = row.id(0)?;
            self.sizes.clear();
        }
        self.window = window.after(last);
        let rows = rows.into_iter().map(|row| {
            Ok(ScannedRow {
                id: row.id(0)?,
                is_dead: row.flag(1)?,
                payload: row.whole_text(2)?.ok().flatten(),
                route: row.route(3)?,
            })
        });
        rows.collect::<Result<Vec<_>, _>>().map(Some)
    }

    /// Takes the rows of one chunk from `sizes`. Returns the last id and the number of rows.
    fn plan_chunk(&mut self) -> Option<(Uuid, u64)> {
        let (mut last, mut bytes) = self.sizes.pop_front()?;
        let mut rows = 1;
        while let Some(&(id, size)) = self.sizes.front()
            && bytes + size <= CHUNK_BYTES
        {
            self.sizes.pop_front();
            last = id;
            bytes += size;
            rows += 1;
        }
        Some((last, rows))
    }

    async fn read(
        &self,
        name: &'static str,
        ids: IdRange,
        limit: u64,
    ) -> Result<Vec<Row>, sqlx::Error> {
        let statement = SQL.statement(name).bind(ids.first).bind(ids.last);
        self.admin
            .read(statement.bind(self.began).bind(limit))
            .await
    }
}

fn first_id(rows: &[Row]) -> Result<Option<Uuid>, sqlx::Error> {
    rows.first().map(|row| row.id(0)).transpose()
}
