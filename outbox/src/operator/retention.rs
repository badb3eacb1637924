//! How long settled messages are kept, and purging them in chunks.

use std::time::Duration;

use crate::{
    row::route::{Queue, Route},
    store::{DbTime, Entry, PurgeKind, PurgeTarget, Session, Settled},
};

/// How long settled messages are kept in the table. A row's age counts from when it was settled.
///
/// By default, delivered messages are deleted immediately. Dead letters, the notes on discarded messages and the journal are kept
/// indefinitely. An [inbox](crate::inbox::Inbox), if you have one, keeps its ids for 30 days.
///
/// A relay purges the messages and notes of the topics and subscribers that it serves, in all their versions. All services share the inbox
/// and the journal, so the longest retention that any of them sets applies there.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct Retention {
    pub(crate) delivered: Option<Duration>,
    pub(crate) dead: Option<Duration>,
    pub(crate) discarded: Option<Duration>,
    pub(crate) inbox: Option<Duration>,
    pub(crate) journal: Option<Duration>,
}

impl Retention {
    /// Returns the default retention.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use outbox::{Relay, relay::Retention};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// const DAY: Duration = Duration::from_hours(24);
    /// let retention = Retention::new().delivered(DAY).dead(90 * DAY).discarded(365 * DAY);
    /// let relay = Relay::builder("shop", pool, router).retention(retention).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn new() -> Self {
        Self::default()
    }

    /// Keeps delivered messages for this long. Default: they are deleted immediately.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::relay::Retention::new().delivered(Duration::from_hours(24));
    /// ```
    pub fn delivered(mut self, age: Duration) -> Self {
        self.delivered = Some(age);
        self
    }

    /// Deletes dead letters after this long, whether or not an operator has looked at them. Default: they are kept indefinitely.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::relay::Retention::new().dead(Duration::from_hours(90 * 24));
    /// ```
    pub fn dead(mut self, age: Duration) -> Self {
        self.dead = Some(age);
        self
    }

    /// Deletes the notes on discarded messages after this long. Default: they are kept indefinitely.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::relay::Retention::new().discarded(Duration::from_hours(365 * 24));
    /// ```
    pub fn discarded(mut self, age: Duration) -> Self {
        self.discarded = Some(age);
        self
    }

    /// Deletes ids from the [inbox](crate::inbox::Inbox) after this long. Default: 30 days. The services of one outbox share its inbox,
    /// so the longest retention that any of them has applies to all. A service that has set none has the default.
    ///
    /// A message that arrives again after its id was deleted is handled again. Choose an age that is longer than your broker keeps
    /// messages, and note that some brokers keep them indefinitely.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::relay::Retention::new().inbox(Duration::from_hours(90 * 24));
    /// ```
    pub fn inbox(mut self, age: Duration) -> Self {
        self.inbox = Some(age);
        self
    }

    /// Deletes [journal](crate::Outbox::journal) entries after this long. Default: they are kept indefinitely. If another service has set
    /// a longer retention, that one applies.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::relay::Retention::new().journal(Duration::from_hours(10 * 365 * 24));
    /// ```
    pub fn journal(mut self, age: Duration) -> Self {
        self.journal = Some(age);
        self
    }

    pub(crate) fn purges(&self) -> bool {
        let ages = [
            self.delivered,
            self.dead,
            self.discarded,
            self.inbox,
            self.journal,
        ];
        ages.iter().any(Option::is_some)
    }
}

/// The maximum number of rows that one statement changes.
pub(crate) const CHUNK: u64 = 200;

/// How long to pause after a chunk that took this long, to limit the load on the database.
pub(crate) fn rest(took: Duration) -> Duration {
    took * 3
}

/// The result of purging one chunk.
pub(crate) struct Step {
    pub(crate) changed: u64,
    /// Whether the purge is complete.
    pub(crate) over: bool,
}

/// Whose rows a purge deletes.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Queues<'a> {
    All,
    /// A topic with its subscribers, or one subscriber, without the inbox and the journal.
    Topic(&'a str),
    /// The queues that a relay serves, sorted.
    Served(&'a [Queue]),
}

impl<'a> Queues<'a> {
    /// The topic of all these queues, if that is certain.
    fn only_topic(self) -> Option<&'a str> {
        match self {
            Self::Topic(name) if name.is_ascii() && !name.contains('@') => Some(name),
            _ => None,
        }
    }

    pub(crate) fn includes(self, queue: Queue<&str>) -> bool {
        match self {
            Self::All => true,
            // Plain SQL can write any topic, even one that contains `@`.
            Self::Topic(name) => name == queue.topic || Queue::parse(name).includes(&queue),
            Self::Served(queues) => queues.binary_search(&queue).is_ok(),
        }
    }
}

/// A purge in progress: the remaining targets, one for each kind and route.
pub(crate) struct Purging {
    left: Vec<PurgeTarget>,
}

impl Purging {
    /// Lists the targets that may have rows to purge.
    pub(crate) async fn begin(
        session: &mut dyn Session,
        ages: Retention,
        queues: Queues<'_>,
        as_of: Option<DbTime>,
    ) -> Result<Self, sqlx::Error> {
        let now = match as_of {
            Some(time) => time,
            None => session.now().await?,
        };
        let has_queueless_tables = !matches!(queues, Queues::Topic(_));
        // Targets are processed from the end of the list.
        let mut left = Vec::new();
        if let Some(age) = ages.journal
            && has_queueless_tables
        {
            left.push(PurgeTarget {
                kind: PurgeKind::Journal,
                until: now.ago(age),
            });
        }
        if let Some(age) = ages.inbox
            && has_queueless_tables
            && session.has_inbox().await?
        {
            left.push(PurgeTarget {
                kind: PurgeKind::Received,
                until: now.ago(age),
            });
        }
        for (settled, age) in [
            (Settled::Delivered, ages.delivered),
            (Settled::Dead, ages.dead),
        ] {
            let Some(age) = age else { continue };
            let is_wanted = |route: &Route<String>| {
                // A dead letter in a key's queue blocks that key, so it is left for an operator to resolve.
                let blocks_key = settled == Settled::Dead && route.blocked_key.is_some();
                !blocks_key && queues.includes(route.queue.borrowed())
            };
            for route in session
                .settled_routes(settled, queues.only_topic(), &is_wanted)
                .await?
            {
                left.push(PurgeTarget {
                    kind: PurgeKind::Rows { settled, route },
                    until: now.ago(age),
                });
            }
        }
        if let Some(age) = ages.discarded {
            let queues = match queues {
                Queues::Served(queues) => Some(queues.to_vec()),
                Queues::All | Queues::Topic(_) => None,
            };
            left.push(PurgeTarget {
                kind: PurgeKind::Notes { queues },
                until: now.ago(age),
            });
        }
        Ok(Self { left })
    }

    pub(crate) async fn count(
        &self,
        session: &mut dyn Session,
        limit: Option<u64>,
    ) -> Result<u64, sqlx::Error> {
        let mut counted = 0;
        for target in &self.left {
            let limit = limit.map(|limit| limit.saturating_sub(counted));
            counted += session.count_old(target, limit).await?;
        }
        Ok(counted)
    }

    /// Purges at most `limit` rows of one kind and route. `entry` is the journal entry of a purge that an operator started.
    pub(crate) async fn step(
        &mut self,
        session: &mut dyn Session,
        limit: u64,
        entry: Option<&Entry>,
    ) -> Result<Step, sqlx::Error> {
        let mut changed = 0;
        if let Some(target) = self.left.last() {
            changed = session.purge(target, limit, entry).await?;
            // A short chunk finishes the target. Any locked rows are left for the next purge.
            if changed < limit {
                self.left.pop();
            }
        }
        Ok(Step {
            changed,
            over: self.left.is_empty(),
        })
    }
}
