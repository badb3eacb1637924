//! Statistics: the number of rows of each route in each state.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use uuid::Uuid;

use super::{
    Access, Admin, Executor, one,
    ranges::{Listing, RouteRange},
    statement::{File, sql_file},
};
use crate::{
    row::route::Route,
    store::{DbTime, Dialect, LiveRelay, Paused, Recorded, Unavailable, row::Columns},
};

const SQL: &File = sql_file!("stats");
const CLAIM: &File = sql_file!("claim");

/// On MySQL, a statement for each of this many routes costs less than dividing the index into ranges.
const FEW_ROUTES: usize = 16;

/// What the statistics show besides the counts.
pub(crate) struct OutboxStatus {
    pub(crate) relays: Vec<LiveRelay>,
    pub(crate) paused: Vec<Paused>,
    pub(crate) outages: Vec<Unavailable>,
    pub(crate) topics: BTreeMap<String, Recorded>,
    pub(crate) environment: Option<String>,
}

impl Admin {
    /// Uses one transaction, because the ready-made relay reads the statistics every few seconds.
    pub(crate) async fn status(&self) -> Result<OutboxStatus, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let status = Box::pin(async {
            Ok(OutboxStatus {
                relays: db.part().live_relays().await?,
                paused: db.part().pauses().await?,
                outages: db.part().outages().await?,
                topics: db.part().topics().await?,
                environment: db.part().environment().await?,
            })
        })
        .await;
        db.end(status).await
    }

    /// Reads the database's clock.
    pub(crate) async fn clock(&self) -> Result<DbTime, sqlx::Error> {
        one(self.read(CLAIM.statement("now")).await?)?.time(0)
    }

    /// Counts the rows of each route by state, sorted by route. Each count stops at `limit`. Every route that has a row is listed,
    /// which on Postgres requires reading all unwritten rows of the lanes.
    pub(crate) async fn stats(
        &self,
        topic: Option<&str>,
        limit: Option<u64>,
    ) -> Result<Vec<RouteCount>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let counts = db.route_counts(topic, limit, None).await;
        db.end(counts).await
    }

    /// Like [`stats`](Self::stats), but its cost does not grow with the table. On Postgres, it reads only the first `limit` waiting
    /// rows of a lane, and misses a variant that occurs only behind them. [Exact](RouteCount::is_exact) counts may exceed the limit.
    pub(crate) async fn quick_stats(
        &self,
        topic: Option<&str>,
        limit: Option<u64>,
    ) -> Result<Vec<RouteCount>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let counts = db.count_routes(topic, limit, limit).await;
        db.end(counts).await
    }

    /// Describes the messages that wait for a retry, and separately the postponed ones, for each route that has any. Counts at most
    /// `limit` rows of each route. MySQL skips the ranges without `candidates`.
    pub(crate) async fn failing(
        &self,
        candidates: HashSet<Route<String>>,
        topic: Option<&str>,
        limit: Option<u64>,
        hides_details: bool,
    ) -> Result<Vec<FailingCount>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let values = vec![limit.into(), limit.into()];
        let rows = async {
            if db.dialect != Dialect::Mysql {
                let rows = db.over_routes(SQL, "failing", topic, values).await?;
                return rows
                    .into_iter()
                    .map(|row| Ok((row.route(0)?, row, 7)))
                    .collect();
            }
            let mut ranges: Vec<_> = if candidates.len() <= FEW_ROUTES {
                candidates.iter().cloned().map(RouteRange::Single).collect()
            } else {
                db.ranges(topic).await?
            };
            ranges.retain(|range| {
                range
                    .routes()
                    .iter()
                    .any(|route| candidates.contains(route))
            });
            db.over_ranges(&ranges, SQL, ["failing", "failing_in_range"], &values)
                .await
        }
        .await;
        let mut failing = Vec::new();
        for (route, row, first) in db.end(rows).await? {
            let mut summary = FailingCount::read(&row, first, route, hides_details)?;
            summary.count = summary.count.min(limit.unwrap_or(u64::MAX));
            failing.push(summary);
        }
        Ok(failing)
    }
}

impl Executor<'_> {
    /// `in_lanes` limits the unwritten rows that Postgres reads in each lane.
    pub(super) async fn route_counts(
        &mut self,
        topic: Option<&str>,
        limit: Option<u64>,
        in_lanes: Option<u64>,
    ) -> Result<Vec<RouteCount>, sqlx::Error> {
        let mut counts = self.count_routes(topic, limit, in_lanes).await?;
        counts.iter_mut().for_each(|count| count.cap(limit));
        Ok(counts)
    }

    async fn count_routes(
        &mut self,
        topic: Option<&str>,
        limit: Option<u64>,
        in_lanes: Option<u64>,
    ) -> Result<Vec<RouteCount>, sqlx::Error> {
        let mut counts = BTreeMap::new();
        let mut rows = Vec::new();
        if self.dialect == Dialect::Mysql {
            let listing = Listing::counting(SQL, "stats_in_range", limit, &mut rows);
            for range in self.ranges_listed_by(topic, listing).await? {
                if let RouteRange::Single(route) = range {
                    let row = one(self
                        .rows(SQL.statement("stats").bind_route(&route).bind(limit))
                        .await?)?;
                    counts.insert(route.clone(), RouteCount::read(&row, 0, route)?);
                }
            }
        } else {
            rows = self
                .over_routes(SQL, "stats", topic, vec![limit.into(), in_lanes.into()])
                .await?;
        }
        for row in rows {
            let count = RouteCount {
                is_exact: self.dialect == Dialect::Mysql,
                ..RouteCount::read(&row, 7, row.route(0)?)?
            };
            // Postgres reports the written and the unwritten rows of a lane separately.
            counts
                .entry(count.route.clone())
                .and_modify(|sum: &mut RouteCount| sum.add(&count))
                .or_insert(count);
        }
        Ok(counts.into_values().collect())
    }
}

/// Summarizes the rows of one route that will be retried: either those that have failed, or those that their handler has postponed.
#[derive(Debug, Clone)]
pub(crate) struct FailingCount {
    pub(crate) route: Route<String>,
    pub(crate) count: u64,
    /// The time of the earliest failure among these rows.
    pub(crate) since: Option<DbTime>,
    /// The time of the latest failure.
    pub(crate) last: Option<DbTime>,
    pub(crate) error: Option<String>,
    /// The id of the message with the latest failure.
    pub(crate) id: Option<Uuid>,
    pub(crate) is_postponed: bool,
    /// The time since the oldest of these rows was published.
    pub(crate) oldest: Option<Duration>,
}

impl FailingCount {
    /// Reads the columns in the order of the fields, with `count` at `first`. Both times are in milliseconds. The error
    /// without its detail comes last.
    fn read(
        row: &impl Columns,
        first: usize,
        route: Route<String>,
        hides_details: bool,
    ) -> Result<Self, sqlx::Error> {
        let time = |column| {
            let millis = row.maybe_big(column)?;
            Ok::<_, sqlx::Error>(millis.map(|at| DbTime::from_micros(at.saturating_mul(1_000))))
        };
        Ok(Self {
            route,
            count: row.rows(first)?,
            since: time(first + 1)?,
            last: time(first + 2)?,
            error: row.maybe_text(first + if hides_details { 7 } else { 3 })?,
            id: row.maybe_id(first + 4)?,
            is_postponed: row.flag(first + 5)?,
            oldest: row.maybe_age(first + 6)?,
        })
    }

    /// Adds the rows of another route.
    pub(crate) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.oldest = self.oldest.max(other.oldest);
        self.since = match (self.since, other.since) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        if other.last > self.last {
            self.last = other.last;
            self.error = other.error;
            self.id = other.id;
        }
    }
}

/// The row counts of one route.
#[derive(Debug, Clone)]
pub(crate) struct RouteCount {
    pub(crate) route: Route<String>,
    /// Pending rows that are due.
    pub(crate) due: u64,
    /// How many of the due rows have been due for at least a minute, ten minutes and an hour.
    pub(crate) due_for: [u64; 3],
    pub(crate) scheduled: u64,
    /// Rows in flight, including the unwritten rows that their lane lists as in flight.
    pub(crate) processing: u64,
    /// How many of the `processing` rows have an expired lease.
    pub(crate) expired: u64,
    pub(crate) delivered: u64,
    pub(crate) dead: u64,
    /// How long the oldest due row has been due.
    pub(crate) oldest_due: Option<Duration>,
    /// All rows were counted, regardless of the limit. MySQL does that for small routes.
    pub(crate) is_exact: bool,
}

impl RouteCount {
    /// How many of the counts have reached `limit`.
    pub(crate) fn capped(&self, limit: u64) -> u64 {
        let counts = [
            self.due,
            self.scheduled,
            self.processing,
            self.delivered,
            self.dead,
        ];
        counts
            .into_iter()
            .map(|count| u64::from(count >= limit))
            .sum()
    }

    /// Lowers exact counts to the limit, so that no result depends on how a route was counted.
    pub(crate) fn cap(&mut self, limit: Option<u64>) {
        let Some(limit) = limit.filter(|_| self.is_exact) else {
            return;
        };
        let counts = [
            &mut self.due,
            &mut self.scheduled,
            &mut self.processing,
            &mut self.expired,
            &mut self.delivered,
            &mut self.dead,
        ];
        for count in counts.into_iter().chain(&mut self.due_for) {
            *count = limit.min(*count);
        }
    }

    /// Adds other rows to the counts.
    pub(crate) fn add(&mut self, other: &Self) {
        self.due += other.due;
        for (due, other) in self.due_for.iter_mut().zip(other.due_for) {
            *due += other;
        }
        self.scheduled += other.scheduled;
        self.processing += other.processing;
        self.expired += other.expired;
        self.delivered += other.delivered;
        self.dead += other.dead;
        self.oldest_due = self.oldest_due.max(other.oldest_due);
    }

    /// Reads the counts, starting at the column `first`: due, due and previously leased, scheduled, processing, expired, delivered,
    /// and dead. They are followed by the age of the oldest row in each of the first two groups, and then by the number of rows that
    /// have been due for a minute, ten minutes and an hour.
    fn read(row: &impl Columns, first: usize, route: Route<String>) -> Result<Self, sqlx::Error> {
        Ok(Self {
            route,
            due: row.rows(first)? + row.rows(first + 1)?,
            due_for: [
                row.rows(first + 9)?,
                row.rows(first + 10)?,
                row.rows(first + 11)?,
            ],
            scheduled: row.rows(first + 2)?,
            processing: row.rows(first + 3)?,
            expired: row.rows(first + 4)?,
            delivered: row.rows(first + 5)?,
            dead: row.rows(first + 6)?,
            oldest_due: row.maybe_age(first + 7)?.max(row.maybe_age(first + 8)?),
            is_exact: false,
        })
    }
}
