//! How long settled messages stay, and deleting them chunk by chunk.

use std::time::Duration;

use crate::{
    lane::{LaneKey, topic_of},
    store::{Entry, PurgeKind, PurgeTarget, Session, Settled},
    subscriber::is_of_topic,
};

/// How long settled messages stay in the table. A row ages from the moment it settled.
///
/// By default delivered rows are deleted at once, dead letters and the notes on discarded ones stay for ever, and an
/// [inbox](crate::Inbox), where there is one, remembers for 30 days.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[must_use]
pub struct Retention {
    pub(crate) delivered: Option<Duration>,
    pub(crate) dead: Option<Duration>,
    pub(crate) discarded: Option<Duration>,
    pub(crate) inbox: Option<Duration>,
    pub(crate) journal: Option<Duration>,
}

/// How long an inbox remembers by default. Some brokers keep messages for longer, which the manual warns of.
pub(crate) const INBOX: Duration = Duration::from_secs(30 * 86_400);

impl Retention {
    /// The default.
    ///
    /// ```no_run
    /// use std::time::Duration;
    /// use outbox::{Relay, Retention};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// const DAY: Duration = Duration::from_secs(86_400);
    /// let retention = Retention::new().delivered(DAY).dead(90 * DAY).discarded(365 * DAY);
    /// let relay = Relay::builder(pool, router).retention(retention).build().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn new() -> Self {
        Self::default()
    }

    /// Keeps delivered rows for this long. Default: they are deleted at once.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::Retention::new().delivered(Duration::from_secs(1 * 86_400));
    /// ```
    pub fn delivered(mut self, age: Duration) -> Self {
        self.delivered = Some(age);
        self
    }

    /// Deletes dead letters after this long, whether or not an operator has looked at them. Default: they
    /// stay.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::Retention::new().dead(Duration::from_secs(90 * 86_400));
    /// ```
    pub fn dead(mut self, age: Duration) -> Self {
        self.dead = Some(age);
        self
    }

    /// Deletes the notes on discarded messages after this long. Default: they stay.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::Retention::new().discarded(Duration::from_secs(365 * 86_400));
    /// ```
    pub fn discarded(mut self, age: Duration) -> Self {
        self.discarded = Some(age);
        self
    }

    /// Has an [inbox](crate::Inbox) forget what was handled this long ago: if it comes again after that, it is handled
    /// again. Choose an age above the time for which your broker keeps messages; some keep them indefinitely. Default: 30 days.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::Retention::new().inbox(Duration::from_secs(90 * 86_400));
    /// ```
    pub fn inbox(mut self, age: Duration) -> Self {
        self.inbox = Some(age);
        self
    }

    /// Deletes entries of the [journal](crate::Outbox::journal) after this long. Default: they stay.
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// let retention = outbox::Retention::new().journal(Duration::from_secs(10 * 365 * 86_400));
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

/// The most rows that one statement changes.
pub(crate) const CHUNK: u64 = 200;

/// How long to leave the database to others after a chunk that took this long.
pub(crate) fn rest(took: Duration) -> Duration {
    took * 3
}

/// What one chunk came to.
pub(crate) struct Step {
    pub(crate) changed: u64,
    /// Nothing is left.
    pub(crate) over: bool,
}

/// What is left to purge, kind by kind and route by route.
pub(crate) struct Purging {
    left: Vec<PurgeTarget>,
}

impl Purging {
    /// Finds out what there may be to purge.
    pub(crate) async fn begin(
        session: &mut dyn Session,
        ages: Retention,
        topic: Option<&str>,
    ) -> Result<Self, sqlx::Error> {
        let now = session.now().await?;
        // The last ones come first.
        let mut left = Vec::new();
        if let Some(age) = ages.journal
            && topic.is_none()
        {
            left.push(PurgeTarget {
                kind: PurgeKind::Journal,
                until: now.ago(age),
            });
        }
        if let Some(age) = ages.inbox
            && topic.is_none()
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
            for (found, version) in session.settled_routes(settled).await? {
                // A dead letter in a line holds up its key: it waits for a person.
                let holds_up = settled == Settled::Dead && LaneKey::of_line(&found).is_some();
                if !holds_up && topic.is_none_or(|topic| is_of_topic(topic, topic_of(&found))) {
                    left.push(PurgeTarget {
                        kind: PurgeKind::Rows {
                            settled,
                            topic: found,
                            version,
                        },
                        until: now.ago(age),
                    });
                }
            }
        }
        if let Some(age) = ages.discarded {
            left.push(PurgeTarget {
                kind: PurgeKind::Notes,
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

    /// Purges at most `limit` rows of one kind and route. By hand, it has an entry in the journal.
    pub(crate) async fn step(
        &mut self,
        session: &mut dyn Session,
        limit: u64,
        entry: Option<&Entry>,
    ) -> Result<Step, sqlx::Error> {
        let mut changed = 0;
        if let Some(target) = self.left.last() {
            changed = session.purge(target, limit, entry).await?;
            // What is locked is left for the next time.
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
