//! Reads the traffic history, and estimates when a backlog will be gone.

use std::{
    collections::{BTreeMap, HashMap},
    time::{Duration, SystemTime},
};

use super::activity::BEHIND;
use crate::{
    DatabasePool, Error, Outbox,
    error::Context as _,
    row::route::Queue,
    store::{
        self,
        traffic::{HISTORY, MINUTE, minute_of},
    },
};

/// A trend is taken from the counts of this many minutes.
const TREND_MINUTES: usize = 10;

/// The recent traffic of one topic or subscriber. See [`Outbox::traffic`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Traffic {
    /// The start of the first minute, by the database's clock.
    pub since: SystemTime,
    /// The database's time when the history was read.
    pub until: SystemTime,
    /// One entry for each minute, oldest first. `None` if no relay reported in that minute. The last minute is not over yet.
    pub minutes: Vec<Option<Minute>>,
}

/// One minute of [`Traffic`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Minute {
    /// The number of messages delivered.
    pub delivered: u64,
    /// The number of failed attempts, including those that found a dependency unavailable.
    pub failed: u64,
    /// The longest time for which a message had been due, either when its delivery started or when the backlog was counted.
    pub delay: Duration,
    /// The backlog, if a relay counted it in this minute.
    pub backlog: Option<Backlog>,
}

/// A count of the messages that were due or in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Backlog {
    /// The number of messages.
    pub messages: u64,
    /// Whether counting stopped at a limit, so that there may have been more.
    pub is_capped: bool,
    /// When the messages were counted.
    pub counted_at: SystemTime,
}

/// How a backlog is developing. See [`Traffic::trend`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Trend {
    /// The backlog is shrinking.
    Shrinking {
        /// The time from now until it is gone, if it keeps shrinking at the same pace.
        gone_in: Duration,
    },
    /// The last two counts were equal.
    Steady,
    /// The backlog is growing.
    Growing {
        /// The number of messages that it gains each minute.
        per_minute: u64,
    },
}

impl Outbox {
    /// Reads the [traffic history](crate::docs::traffic) of these topics for the last `period`, which is cut to six hours. The result
    /// has an entry for each name. Name a subscriber as in `orders.placed@mailer`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let hour = std::time::Duration::from_hours(1);
    /// let traffic = outbox::Outbox::default().traffic(pool, &["orders.placed"], hour).await?;
    /// let delivered: u64 = traffic["orders.placed"].minutes.iter().flatten().map(|minute| minute.delivered).sum();
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the table is missing.
    pub async fn traffic(
        &self,
        pool: &impl DatabasePool,
        topics: &[&str],
        period: Duration,
    ) -> Result<BTreeMap<String, Traffic>, Error> {
        const READING: &str = "reading the traffic history";
        let store = store::reach(self.prepared(), pool)?;
        let admin = store.admin();
        let now = admin.clock().await.context(READING)?;
        let minutes =
            u32::try_from(period.clamp(MINUTE, HISTORY).as_secs().div_ceil(60)).unwrap_or(1);
        let since = minute_of(now).minus(MINUTE * (minutes - 1));
        let queues = topics
            .iter()
            .map(|name| Queue::parse(name))
            .filter(Queue::is_valid);
        let wanted = queues.map(|queue| queue.topic.to_owned()).collect();
        let rows = admin.traffic(since, wanted).await.context(READING)?;
        let rows: HashMap<_, _> = rows
            .iter()
            .map(|row| ((row.minute.micros(), row.queue.borrowed()), row))
            .collect();

        let minute = |queue: Queue<&str>, number: u32| {
            let start = since.plus(MINUTE * number).micros();
            let of_outbox = rows.get(&(start, Queue::published("")))?;
            let figures = rows
                .get(&(start, queue.reported()))
                .map(|row| row.figures)
                .unwrap_or_default();
            Some(Minute {
                delivered: figures.delivered,
                failed: figures.failed,
                delay: figures.delay,
                backlog: of_outbox.counted_at.map(|at| Backlog {
                    messages: figures.backlog,
                    is_capped: figures.is_capped,
                    counted_at: at.into(),
                }),
            })
        };
        let traffic = |name: &str| Traffic {
            since: since.into(),
            until: now.into(),
            minutes: (0..minutes)
                .map(|number| minute(Queue::parse(name), number))
                .collect(),
        };
        Ok(topics
            .iter()
            .map(|name| ((*name).to_owned(), traffic(name)))
            .collect())
    }
}

impl Traffic {
    /// The start of the first minute since which messages have always waited for 10 s or more. `None` if they currently don't.
    #[must_use]
    pub fn behind_since(&self) -> Option<SystemTime> {
        let counted = self.minutes.iter().enumerate().rev();
        let counted = counted
            .filter_map(|(number, minute)| Some((number, (*minute)?.backlog?, (*minute)?.delay)));
        let (first, ..) = counted
            .take_while(|(_, backlog, delay)| backlog.messages > 0 && *delay >= BEHIND)
            .last()?;
        Some(self.since + Duration::from_secs(60 * first as u64))
    }

    /// How the backlog has developed in the last ten minutes, or since it last changed direction. Newly published messages are part
    /// of the trend. `None` without a backlog, or without two complete counts since the last gap.
    #[must_use]
    pub fn trend(&self) -> Option<Trend> {
        // The current minute has no report until the next heartbeat.
        let minutes = self.minutes.strip_suffix(&[None]).unwrap_or(&self.minutes);
        let recent = minutes
            .iter()
            .rev()
            .take(TREND_MINUTES)
            .map_while(Option::as_ref);
        let mut counts = recent
            .filter_map(|minute| minute.backlog)
            .take_while(|count| !count.is_capped);
        let last = counts.next().filter(|count| count.messages > 0)?;
        let mut first = counts.next()?;
        let direction = last.messages.cmp(&first.messages);
        for earlier in counts {
            if first.messages.cmp(&earlier.messages) != direction {
                break;
            }
            first = earlier;
        }
        let seconds = last
            .counted_at
            .duration_since(first.counted_at)
            .ok()?
            .as_secs()
            .max(1);
        Some(match last.messages.abs_diff(first.messages) {
            0 => Trend::Steady,
            change if direction.is_gt() => Trend::Growing {
                per_minute: change.saturating_mul(60).div_ceil(seconds),
            },
            change => {
                let from_count =
                    Duration::from_secs(last.messages.saturating_mul(seconds) / change);
                let elapsed = self
                    .until
                    .duration_since(last.counted_at)
                    .unwrap_or_default();
                Trend::Shrinking {
                    gone_in: from_count.saturating_sub(elapsed),
                }
            }
        })
    }
}
