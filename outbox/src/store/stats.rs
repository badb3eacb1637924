//! Statistics: how many rows there are of each route and state, and which relays live.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::{DbTime, LiveRelay, MessageVersion, row::Columns};
use crate::lane::{LaneKey, is_in_order, topic_of};

/// What an operator asks about an outbox as a whole.
#[async_trait]
pub(crate) trait Statistics {
    /// The database's clock.
    async fn clock(&self) -> Result<DbTime, sqlx::Error>;

    /// Rows per route and state, in no order. No more than `limit` of each are counted.
    async fn stats(&self, limit: Option<u64>) -> Result<Vec<RouteCount>, sqlx::Error>;

    /// What waits for its next attempt, per route that has such rows. Of each, no more than `limit` rows are looked at.
    async fn failing(&self, limit: Option<u64>) -> Result<Vec<FailingCount>, sqlx::Error>;

    /// Relays that were seen within `alive`, the latest started last.
    async fn relays(&self, alive: Duration) -> Result<Vec<LiveRelay>, sqlx::Error>;
}

/// Rows of one route that failed and will be tried again.
#[derive(Debug, Clone)]
pub(crate) struct FailingCount {
    pub(crate) topic: String,
    pub(crate) version: MessageVersion,
    pub(crate) count: u64,
    /// When the first of them failed first.
    pub(crate) since: Option<DbTime>,
    /// When the latest error was.
    pub(crate) last: Option<DbTime>,
    pub(crate) error: Option<String>,
    /// The message of that error.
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

    /// Adds the rows of another lane, line or tag of the same topic and version.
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

/// What there is of one route.
#[derive(Debug)]
pub(crate) struct RouteCount {
    pub(crate) topic: String,
    /// Where these stand: the topic itself, a lane or a line.
    pub(crate) place: String,
    pub(crate) version: MessageVersion,
    /// Pending, and not before its time.
    pub(crate) due: u64,
    /// Of those due, the ones that have been so for a minute, ten minutes and an hour.
    pub(crate) due_for: [u64; 3],
    pub(crate) scheduled: u64,
    pub(crate) processing: u64,
    /// Of those processing, the ones whose lease has expired.
    pub(crate) expired: u64,
    pub(crate) delivered: u64,
    pub(crate) dead: u64,
    /// How long the oldest due row has been due.
    pub(crate) oldest_due: Option<Duration>,
    /// Keys of an ordered topic that wait for a message that failed.
    pub(crate) held_up: u64,
    /// Some stand in a lane or a line.
    pub(crate) is_ordered: bool,
    pub(crate) has_tenants: bool,
}

impl RouteCount {
    /// Adds the rows of another lane, line or tag of the same topic and version.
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

    /// Reads what a lane of Postgres tells of its rows, which all look as if they were leased: how many wait, since when, and how
    /// many have done so for a minute, ten minutes and an hour; how many are in hand, and how many of these leases have expired.
    #[cfg(feature = "postgres")]
    pub(super) fn wait_in_lane(&mut self, row: &impl Columns) -> Result<(), sqlx::Error> {
        self.due += row.rows(0)?;
        self.oldest_due = self.oldest_due.max(row.maybe_age(1)?);
        for (due, column) in self.due_for.iter_mut().zip(2..) {
            *due += row.rows(column)?;
        }
        (self.processing, self.expired) = (row.rows(5)?, row.rows(6)?);
        Ok(())
    }

    /// Reads the counts, which begin in the column `first`: due, due and once leased, scheduled,
    /// processing, expired, delivered, dead; the age of the oldest due row, and the same of those once leased; then what has
    /// been due for a minute, ten minutes and an hour.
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
