//! The traffic history: one row for each minute and queue, to which all relays add their counts.

use std::{collections::BTreeMap, time::Duration};

use serde_json::json;

use super::{
    Access, Admin, Executor, one,
    statement::{File, Value, sql_file},
};
use crate::{
    row::route::Queue,
    store::{
        DbTime, Dialect, Session,
        retry::retry,
        row::{Columns, Row},
    },
};

const SQL: &File = sql_file!("traffic");
const CLAIM: &File = sql_file!("claim");

pub(crate) const MINUTE: Duration = Duration::from_mins(1);

/// The length of the history.
pub(crate) const HISTORY: Duration = Duration::from_hours(6);

/// The count of the backlog first reads this many rows of each route. The routes that have more then share `MOST_COUNTED`.
const FIRST_COUNTED: u64 = 100;
const MOST_COUNTED: u64 = 2_000_000;

/// One row of the history, or a relay's contribution to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Figures {
    pub(crate) delivered: u64,
    pub(crate) failed: u64,
    pub(crate) delay: Duration,
    pub(crate) backlog: u64,
    pub(crate) is_capped: bool,
}

pub(crate) type FiguresByQueue = BTreeMap<Queue<String>, Figures>;

#[derive(Debug)]
pub(crate) struct TrafficRow {
    pub(crate) minute: DbTime,
    /// The topic is empty in the row that records that a relay ran.
    pub(crate) queue: Queue<String>,
    pub(crate) figures: Figures,
    pub(crate) counted_at: Option<DbTime>,
}

/// The start of the minute that contains `time`.
pub(crate) fn minute_of(time: DbTime) -> DbTime {
    DbTime::from_micros(time.micros() - time.micros().rem_euclid(60_000_000))
}

impl dyn Session + '_ {
    /// Records that a relay ran in the current minute. Returns the database's time, and whether this relay was the first to do so.
    pub(crate) async fn open_minute(&mut self) -> Result<(DbTime, bool), sqlx::Error> {
        let mut db = self.executor(Access::Write).await?;
        let opened = async {
            let now = one(db.rows(CLAIM.statement("now")).await?)?.time(0)?;
            let inserted = db
                .change(SQL.statement("open").bind(minute_of(now)))
                .await?;
            Ok((now, inserted > 0))
        }
        .await;
        db.end(opened).await
    }

    /// Deletes the rows that leave the history when this minute begins.
    pub(crate) async fn forget_traffic(&mut self, minute: DbTime) -> Result<(), sqlx::Error> {
        let forget = SQL.statement("forget").bind(minute.minus(HISTORY));
        self.executor(Access::Write)
            .await?
            .only(forget)
            .await
            .map(drop)
    }

    /// Adds to the rows of a minute. `counted_at` is set if the figures are a count of the backlog.
    pub(crate) async fn add_traffic(
        &mut self,
        minute: DbTime,
        figures: &FiguresByQueue,
        counted_at: Option<DbTime>,
    ) -> Result<(), sqlx::Error> {
        let rows = figures.iter().map(|(queue, figure)| {
            let delay = millis(figure.delay);
            let is_capped = u8::from(figure.is_capped);
            json!([
                queue.topic,
                queue.subscriber,
                figure.delivered,
                figure.failed,
                delay,
                figure.backlog,
                is_capped
            ])
        });
        let rows = serde_json::Value::from_iter(rows).to_string();
        let add = SQL
            .statement("add")
            .bind(minute)
            .bind(Some(rows))
            .bind(counted_at);
        retry!(self.patience(), "register", async {
            self.executor(Access::Write)
                .await?
                .only(add.clone())
                .await
                .map(drop)
        })
    }

    /// Counts the messages of all queues that are due or in flight, and records the result for the minute that contains `now`.
    pub(crate) async fn record_backlog(&mut self, now: DbTime) -> Result<(), sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let routes = async {
            let routes = db.backlogs(now, FIRST_COUNTED).await?;
            let large = routes.iter().filter(|(_, route)| route.is_capped).count();
            match MOST_COUNTED.checked_div(large as u64) {
                Some(limit) if limit > FIRST_COUNTED => db.backlogs(now, limit).await,
                _ => Ok(routes),
            }
        }
        .await;
        let mut queues =
            FiguresByQueue::from_iter([(Queue::published("").owned(), Figures::default())]);
        for (queue, route) in db.end(routes).await? {
            // Plain SQL can insert any text as a topic.
            if route.backlog > 0 && queue.is_valid() {
                let sum = queues.entry(queue.reported().owned()).or_default();
                sum.backlog += route.backlog;
                sum.is_capped |= route.is_capped;
                sum.delay = sum.delay.max(route.delay);
            }
        }
        self.add_traffic(minute_of(now), &queues, Some(now)).await
    }
}

impl Executor<'_> {
    /// Counts the backlog of each route, up to `limit`.
    async fn backlogs(
        &mut self,
        now: DbTime,
        limit: u64,
    ) -> Result<Vec<(Queue<String>, Figures)>, sqlx::Error> {
        let read = |row: &Row, first| {
            let backlog = row.rows(first)?;
            Ok::<_, sqlx::Error>(Figures {
                backlog,
                is_capped: backlog >= limit,
                delay: now.since(row.maybe_time(first + 1)?.unwrap_or(now)),
                ..Figures::default()
            })
        };
        let mut found = Vec::new();
        if self.dialect == Dialect::Mysql {
            let ranges = self.ranges(None).await?;
            let names = ["backlog", "backlog_in_range"];
            for (route, row, first) in self
                .over_ranges(&ranges, SQL, names, &[limit.into()])
                .await?
            {
                found.push((route.queue, read(&row, first)?));
            }
        } else {
            for row in self
                .over_routes(SQL, "backlog", None, vec![limit.into()])
                .await?
            {
                found.push((row.queue(0)?, read(&row, 2)?));
            }
        }
        Ok(found)
    }
}

impl Admin {
    /// Reads the rows of these topics and their subscribers, and those that record that a relay ran, in no particular order.
    pub(crate) async fn traffic(
        &self,
        since: DbTime,
        mut topics: Vec<String>,
    ) -> Result<Vec<TrafficRow>, sqlx::Error> {
        topics.push(String::new());
        let read = SQL.statement("read").bind(since).bind(Value::Texts(topics));
        self.read(read)
            .await?
            .iter()
            .map(TrafficRow::read)
            .collect()
    }
}

impl TrafficRow {
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            minute: row.time(0)?,
            queue: row.queue(1)?,
            figures: Figures {
                delivered: row.rows(3)?,
                failed: row.rows(4)?,
                delay: Duration::from_millis(row.rows(5)?),
                backlog: row.rows(6)?,
                is_capped: row.flag(7)?,
            },
            counted_at: row.maybe_time(8)?,
        })
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
