//! Statistics: the number of rows of each route in each state, and the relays that are alive.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin, Executor, one,
    statement::{File, Value, sql_file},
};
use crate::{
    lane::{LaneKey, is_in_order, is_lane, topic_of},
    store::{
        DbTime, Dialect, LiveRelay, MessageVersion,
        row::{Columns, Row},
    },
};

const SQL: &File = sql_file!("stats");
const CLAIM: &File = sql_file!("claim");

impl Admin {
    /// Reads the database's clock.
    pub(crate) async fn clock(&self) -> Result<DbTime, sqlx::Error> {
        one(self.read(CLAIM.statement("now")).await?)?.time(0)
    }

    /// Counts the rows of each route by state, in no particular order. Each count stops at `limit`.
    pub(crate) async fn stats(&self, limit: Option<u64>) -> Result<Vec<RouteCount>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let counts = async {
            let mut counts = Vec::new();
            for (place, version, row, first) in by_route(&mut db, "stats", limit).await? {
                counts.push(RouteCount::read(&row, first, place, version)?);
            }
            if db.dialect == Dialect::Postgres {
                count_in_lanes(&mut db, &mut counts, limit).await?;
            }
            Ok(counts)
        }
        .await;
        db.end(counts).await
    }

    /// Describes the messages that wait for a retry, for each route that has any. Reads at most `limit` rows of each route.
    pub(crate) async fn failing(
        &self,
        limit: Option<u64>,
    ) -> Result<Vec<FailingCount>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let rows = by_route(&mut db, "failing", limit).await;
        let mut failing = Vec::new();
        for (place, version, row, first) in db.end(rows).await? {
            failing.push(FailingCount::read(&row, first, &place, version)?);
        }
        failing.retain(|failing| failing.count > 0);
        Ok(failing)
    }

    /// Lists the relays that were seen within `alive`, in the order in which they started.
    pub(crate) async fn relays(&self, alive: Duration) -> Result<Vec<LiveRelay>, sqlx::Error> {
        let rows = self.read(SQL.statement("relays").bind(alive)).await?;
        rows.iter().map(LiveRelay::read).collect()
    }
}

/// Returns one row for each route, with the index of its first column of results. MySQL needs one statement for each route.
async fn by_route(
    db: &mut Executor<'_>,
    name: &'static str,
    limit: Option<u64>,
) -> Result<Vec<(String, MessageVersion, Row, usize)>, sqlx::Error> {
    let (statement, mut found) = (SQL.statement(name).bind(limit), Vec::new());
    if db.dialect == Dialect::Mysql {
        for (place, version) in db.routes("", None).await? {
            let row = one(db
                .rows(statement.clone().bind(&*place).bind(version))
                .await?)?;
            found.push((place, version, row, 0));
        }
    } else {
        for row in db.rows(statement).await? {
            found.push((row.text(0)?, row.version(1)?, row, 2));
        }
    }
    Ok(found)
}

/// On Postgres, all rows of a lane are stored as `processing`. Only the lane's own row says which of them are in flight.
async fn count_in_lanes(
    db: &mut Executor<'_>,
    counts: &mut [RouteCount],
    limit: Option<u64>,
) -> Result<(), sqlx::Error> {
    let lanes: Vec<_> = counts
        .iter_mut()
        .filter(|count| is_lane(&count.place))
        .collect();
    if lanes.is_empty() {
        return Ok(());
    }
    let (places, versions) = lanes
        .iter()
        .map(|count| (count.place.clone(), count.version.column()))
        .unzip();
    let statement = SQL
        .statement("in_lanes")
        .bind(Value::Texts(places))
        .bind(Value::Ints(versions));
    let rows = db.rows(statement.bind(limit)).await?;
    for (count, row) in lanes.into_iter().zip(&rows) {
        count.wait_in_lane(row)?;
    }
    Ok(())
}

/// Summarizes the rows of one route that have failed and will be retried.
#[derive(Debug, Clone)]
pub(crate) struct FailingCount {
    pub(crate) topic: String,
    pub(crate) version: MessageVersion,
    pub(crate) count: u64,
    /// The time of the earliest failure among these rows.
    pub(crate) since: Option<DbTime>,
    /// The time of the latest failure.
    pub(crate) last: Option<DbTime>,
    pub(crate) error: Option<String>,
    /// The id of the message with the latest failure.
    pub(crate) id: Option<Uuid>,
}

impl FailingCount {
    /// Reads the columns after the route: count, both times in milliseconds, error, id.
    pub(super) fn read(
        row: &impl Columns,
        first: usize,
        topic: &str,
        version: MessageVersion,
    ) -> Result<Self, sqlx::Error> {
        let time = |column| {
            let millis = row.maybe_big(column)?;
            Ok::<_, sqlx::Error>(millis.map(|at| DbTime::from_micros(at.saturating_mul(1_000))))
        };
        Ok(Self {
            topic: topic_of(topic).to_owned(),
            version,
            count: row.rows(first)?,
            since: time(first + 1)?,
            last: time(first + 2)?,
            error: row.maybe_text(first + 3)?,
            id: row.maybe_id(first + 4)?,
        })
    }

    /// Adds the rows of another lane, key queue or version tag of the same topic and version.
    pub(crate) fn add(&mut self, other: Self) {
        self.count += other.count;
        self.since = match (self.since, other.since) {
            (Some(one), Some(other)) => Some(one.min(other)),
            (one, other) => one.or(other),
        };
        if other.last > self.last {
            (self.last, self.error, self.id) = (other.last, other.error, other.id);
        }
    }
}

/// The row counts of one route.
#[derive(Debug)]
pub(crate) struct RouteCount {
    pub(crate) topic: String,
    /// The value of the `topic` column: the topic itself, a lane, or a key's queue.
    pub(crate) place: String,
    pub(crate) version: MessageVersion,
    /// Pending rows that are due.
    pub(crate) due: u64,
    /// How many of the due rows have been due for at least a minute, ten minutes and an hour.
    pub(crate) due_for: [u64; 3],
    pub(crate) scheduled: u64,
    pub(crate) processing: u64,
    /// How many of the `processing` rows have an expired lease.
    pub(crate) expired: u64,
    pub(crate) delivered: u64,
    pub(crate) dead: u64,
    /// How long the oldest due row has been due.
    pub(crate) oldest_due: Option<Duration>,
    /// The number of blocked keys.
    pub(crate) held_up: u64,
    /// Whether any of the rows are in a lane or in a key's queue.
    pub(crate) is_ordered: bool,
    pub(crate) has_tenants: bool,
}

impl RouteCount {
    /// Adds the rows of another lane, key queue or version tag of the same topic and version.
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
        self.held_up += other.held_up;
        self.is_ordered |= other.is_ordered;
        self.has_tenants |= other.has_tenants;
    }

    /// Corrects the counts of a lane on Postgres, where waiting rows are stored as if they were leased. The columns are the number of
    /// waiting rows; the age of the oldest; how many have waited for a minute, ten minutes and an hour; the number of rows in flight;
    /// and how many of those have an expired lease.
    pub(super) fn wait_in_lane(&mut self, row: &impl Columns) -> Result<(), sqlx::Error> {
        self.due += row.rows(0)?;
        self.oldest_due = self.oldest_due.max(row.maybe_age(1)?);
        for (due, column) in self.due_for.iter_mut().zip(2..) {
            *due += row.rows(column)?;
        }
        (self.processing, self.expired) = (row.rows(5)?, row.rows(6)?);
        Ok(())
    }

    /// Reads the counts, starting at the column `first`: due, due and previously leased, scheduled, processing, expired, delivered,
    /// and dead. They are followed by the age of the oldest row in each of the first two groups, and then by the number of rows that
    /// have been due for a minute, ten minutes and an hour.
    pub(super) fn read(
        row: &impl Columns,
        first: usize,
        topic: String,
        version: MessageVersion,
    ) -> Result<Self, sqlx::Error> {
        let held_up = u64::from(LaneKey::of_line(&topic).is_some());
        let is_ordered = is_in_order(&topic);
        Ok(Self {
            topic: topic_of(&topic).to_owned(),
            place: topic,
            held_up,
            is_ordered,
            has_tenants: version.tag().has_tenant(),
            version,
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
        })
    }
}
