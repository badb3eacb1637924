//! The state of sources: their rows in `outbox_sources`, their backlogs, their unrouted records, and the purge of their ids.

use std::{
    collections::HashMap,
    ops::RangeInclusive,
    time::{Duration, SystemTime},
};

use serde_json::json;
use uuid::Uuid;

use super::{
    Access, Admin, Executor, one, received_ids,
    statement::{File, Statement, Value, sql_file},
};
use crate::store::{
    DbTime, Dialect, Session,
    fault::lacks_privilege,
    retry::retry,
    row::{Columns as _, Row},
};

pub(super) const SQL: &File = sql_file!("sources");

/// The row of a source.
#[derive(Debug)]
pub(crate) struct SourceRow {
    pub(crate) holder: Option<Uuid>,
    pub(crate) position: Option<String>,
    /// How many records all relays have read.
    pub(crate) records: u64,
    /// How many of those were stored as unrouted.
    pub(crate) unrouted: u64,
    /// Identifies the settings under which all unrouted records after the first `routing_since` were stored.
    pub(super) routing: Option<i64>,
    routing_since: u64,
    pub(crate) caught_up_at: Option<DbTime>,
    /// The description of the last gap, for an hour after it was found.
    pub(crate) recent_gap: Option<String>,
}

impl SourceRow {
    pub(super) fn read(rows: Vec<Row>) -> Result<Self, sqlx::Error> {
        let row = one(rows)?;
        Ok(Self {
            holder: row.maybe_id(0)?,
            position: row.maybe_text(1)?,
            records: row.rows(2)?,
            unrouted: row.rows(3)?,
            routing: row.maybe_big(4)?,
            routing_since: row.rows(5)?,
            caught_up_at: row.maybe_time(6)?,
            recent_gap: row.maybe_text(7)?,
        })
    }

    /// Whether a relay that has examined this many unrouted records might be able to route a later one. It cannot if a relay with
    /// the same settings stored them.
    pub(crate) fn may_have_routable(&self, examined: u64, routing: i64) -> bool {
        examined != self.unrouted
            && (self.routing != Some(routing) || examined < self.routing_since)
    }
}

/// The numbers of a source's undelivered rows.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backlog {
    pub(crate) waiting: u64,
    /// Rows that are dead, in the queue of a blocked key, or of a version that the relay cannot read. The latter stops its whole
    /// lane, so the rest of that lane counts too.
    pub(crate) stuck: u64,
    /// Dead letters that an operator has asked to convert again.
    pub(crate) to_reconvert: u64,
}

/// The contents of the row of an unrouted record.
#[derive(Debug)]
pub(crate) struct UnroutedRow {
    pub(crate) payload: String,
    pub(crate) is_sealed: bool,
    pub(crate) source_id: Option<String>,
}

/// The failures and the [gaps](crate::source::Gap) of a source, for all relays together.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceStats {
    /// Why a live relay cannot make progress with the source.
    pub error: Option<String>,
    /// How many gaps were ever found.
    pub gaps: u64,
    /// How many records those gaps had, as far as the broker could tell.
    pub lost: u64,
    /// The description of the last gap.
    pub last_gap: Option<String>,
    /// When the last gap was found.
    pub last_gap_at: Option<SystemTime>,
}

impl SourceStats {
    /// The description and the time of the last gap, if it was found within the last seven days.
    #[must_use]
    pub fn recent_gap(&self) -> Option<(&str, SystemTime)> {
        let is_recent =
            |at: &SystemTime| at.elapsed().unwrap_or_default() < Duration::from_hours(7 * 24);
        self.last_gap
            .as_deref()
            .zip(self.last_gap_at.filter(is_recent))
    }
}

impl Admin {
    /// Lists the sources with their gaps. Statistics do not require the privilege for that, so the list is empty without it.
    pub(crate) async fn sources(&self) -> Result<Vec<(String, SourceStats)>, sqlx::Error> {
        let rows = match self.read(SQL.statement("list")).await {
            Err(error) if lacks_privilege(&error) => Vec::new(),
            rows => rows?,
        };
        let sources = rows.iter().map(|row| {
            let stats = SourceStats {
                error: None,
                gaps: row.rows(1)?,
                lost: row.rows(2)?,
                last_gap: row.maybe_text(3)?,
                last_gap_at: row.maybe_time(4)?.map(Into::into),
            };
            Ok((row.text(0)?, stats))
        });
        sources.collect()
    }
}

impl dyn Session + '_ {
    /// Creates the source's row if it is missing, and marks its topics as received.
    pub(crate) async fn register_source(
        &mut self,
        source: &str,
        topics: &[&str],
    ) -> Result<(), sqlx::Error> {
        for topic in topics {
            self.write_source(SQL.statement("register_topic").bind(*topic))
                .await?;
        }
        self.write_source(SQL.statement("register").bind(source))
            .await
            .map(drop)
    }

    pub(crate) async fn source(&mut self, source: &str) -> Result<SourceRow, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        SourceRow::read(db.only(SQL.statement("read").bind(source)).await?)
    }

    /// Renews the holder's lease or, with `may_take`, takes a lease that has ended. Returns the source's row if that succeeded.
    pub(crate) async fn lease_source(
        &mut self,
        source: &str,
        holder: Uuid,
        lease: Duration,
        may_take: bool,
    ) -> Result<Option<SourceRow>, sqlx::Error> {
        let statement = SQL.statement("lease").bind(source).bind(holder);
        self.write_source(statement.bind(lease).bind(may_take))
            .await?;
        let row = self.source(source).await?;
        Ok((row.holder == Some(holder)).then_some(row))
    }

    pub(crate) async fn release_source(
        &mut self,
        source: &str,
        holder: Uuid,
    ) -> Result<(), sqlx::Error> {
        self.write_source(SQL.statement("release").bind(source).bind(holder))
            .await
            .map(drop)
    }

    pub(crate) async fn record_gap(
        &mut self,
        source: &str,
        lost: u64,
        description: &str,
    ) -> Result<(), sqlx::Error> {
        self.write_source(
            SQL.statement("gap")
                .bind(source)
                .bind(lost)
                .bind(description),
        )
        .await
        .map(drop)
    }

    pub(crate) async fn record_caught_up(&mut self, source: &str) -> Result<(), sqlx::Error> {
        self.write_source(SQL.statement("caught_up").bind(source))
            .await
            .map(drop)
    }

    /// Deletes up to `limit` ids that are older than `age`, and returns their number.
    pub(crate) async fn forget_received(
        &mut self,
        source: &str,
        age: Duration,
        limit: u64,
    ) -> Result<u64, sqlx::Error> {
        self.write_source(
            received_ids::SQL
                .statement("forget")
                .bind(source)
                .bind(age)
                .bind(limit),
        )
        .await
    }

    /// Counts the source's undelivered rows of these topics. Each topic comes with the versions that the relay can read.
    pub(crate) async fn source_backlog(
        &mut self,
        source: &str,
        topics: &[(&str, RangeInclusive<u32>)],
    ) -> Result<Backlog, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let counts = count(&mut db, source, topics).await;
        let mut backlog = Backlog::default();
        let mut lanes: HashMap<_, (u64, bool)> = HashMap::new();
        for row in db.end(counts).await? {
            let queue = row.queue(0)?;
            let lane = row.small(2)?;
            let version = row.count(3)?;
            let rows = row.rows(5)?;
            let is_readable = topics
                .iter()
                .any(|(topic, versions)| *topic == queue.topic && versions.contains(&version));
            backlog.to_reconvert += row.rows(6)?;
            if row.flag(4)? || (lane == 0 && !is_readable) {
                backlog.stuck += rows;
            } else {
                let (of_lane, is_stopped) = lanes.entry((queue, lane)).or_default();
                *of_lane += rows;
                *is_stopped |= !is_readable;
            }
        }
        for (rows, is_stopped) in lanes.into_values() {
            if is_stopped {
                backlog.stuck += rows
            } else {
                backlog.waiting += rows
            }
        }
        Ok(backlog)
    }

    /// Lists the source's pending rows of the topic of unrouted records, in the order in which they were stored.
    pub(crate) async fn unrouted(
        &mut self,
        source: &str,
        topic: &str,
        since: DbTime,
    ) -> Result<Vec<(DbTime, Uuid)>, sqlx::Error> {
        let statement = SQL
            .statement("unrouted")
            .bind(source)
            .bind(topic)
            .bind(since);
        let rows = self.executor(Access::Read).await?.only(statement).await?;
        let listed = rows
            .iter()
            .map(|row| Ok::<_, sqlx::Error>((row.time(0)?, row.id(1)?)));
        let mut listed = listed.collect::<Result<Vec<_>, _>>()?;
        listed.sort();
        Ok(listed)
    }

    pub(crate) async fn unrouted_rows(
        &mut self,
        ids: &[Uuid],
    ) -> Result<HashMap<Uuid, UnroutedRow>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        let rows = db.only(SQL.statement("contents").bind(ids)).await?;
        let rows = rows.iter().map(|row| {
            let contents = UnroutedRow {
                payload: row.text(1)?,
                is_sealed: row.flag(2)?,
                source_id: row.maybe_text(3)?,
            };
            Ok((row.id(0)?, contents))
        });
        rows.collect()
    }

    async fn write_source(&mut self, statement: Statement) -> Result<u64, sqlx::Error> {
        retry!(self.patience(), "receive", async {
            let mut db = self.executor(Access::Write).await?;
            let changed = db.change(statement.clone()).await;
            db.end(changed).await
        })
    }
}

/// Returns the rows of the statement `count`.
async fn count(
    db: &mut Executor<'_>,
    source: &str,
    topics: &[(&str, RangeInclusive<u32>)],
) -> Result<Vec<Row>, sqlx::Error> {
    let count = SQL.statement("count").bind(source);
    if db.dialect != Dialect::Mysql {
        let topics = topics.iter().map(|(topic, _)| (*topic).to_owned());
        return db
            .rows(count.bind(Value::Texts(topics.collect::<Vec<_>>())))
            .await;
    }
    // MySQL's index also holds delivered rows, and separates the phases only within a route.
    let mut counts = Vec::new();
    for (topic, _) in topics {
        let mut routes = Vec::new();
        for route in db.routes_of_topic(topic).await? {
            let lane = route.lane_column();
            let key = route.blocked_key_column();
            let variant = route.variant;
            let sealed = u8::from(variant.sealed);
            routes.push((
                route.queue.subscriber,
                lane,
                key,
                variant.version,
                sealed,
                variant.share,
            ));
        }
        if routes.is_empty() {
            continue;
        }
        let count = count.clone().bind(*topic).bind(&*json!(routes).to_string());
        for phase in ["pending", "leased", "dead"] {
            counts.extend(db.rows(count.clone().bind(phase)).await?);
        }
    }
    Ok(counts)
}
