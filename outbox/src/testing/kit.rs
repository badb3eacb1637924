//! Lets a test control deliveries and time.

use std::{
    fmt,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use uuid::Uuid;

use super::rigged::{Losses, Only, Rigged};
use crate::{
    Error, Relay,
    error::Context as _,
    lifecycle::{LONGEST_DELAY, MessageState},
    relay::Counts,
    row::route::Route,
    store::{Failure, MessageRow, Store, Target, testing::Standing},
};

/// Delivers messages on demand in a test.
///
/// Create it from the [`Relay`] that your application would run, so that it uses the same outbox, handlers, state and settings.
/// See the [module](super) for an example.
///
/// Handlers run and messages are settled as in production. You do not need a running relay. If one does run, it competes with the
/// kit for messages.
///
/// The kit fails the test if a handler panics, or if it leaves a due message that no relay serves. See
/// [`allow_panics`](Self::allow_panics) and [`allow_unrouted`](Self::allow_unrouted).
pub struct Kit<S: 'static = ()> {
    pub(super) relay: Relay<S>,
    losses: Arc<Losses>,
    pub(super) allows_panics: bool,
    /// The topics and patterns whose messages may be left.
    pub(super) unrouted: Vec<String>,
}

/// The maximum number of delivery rounds in [`Kit::settle`].
const ROUNDS: u64 = 100;

const LOOKING: &str = "reading a message's state";

/// The result of one delivery; see [`Kit::deliver_one`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The handler succeeded, and the message is settled.
    Delivered,
    /// The attempt failed, and the message will be retried.
    Failed {
        /// The error text, from the handler or from the relay.
        error: String,
        /// How long until the next attempt is due, by the database's clock.
        due_in: Duration,
    },
    /// A dependency of the handler is [unavailable](crate::HandlerError::unavailable). The call does not count as an attempt.
    Unavailable {
        /// How long the message waits, by the database's clock.
        due_in: Duration,
    },
    /// The message is a dead letter. Either this attempt dead-lettered it, or it was already a dead letter and no handler ran.
    Dead {
        /// The last error.
        reason: String,
    },
    /// The lease was lost, so the outcome was not recorded. The message will be delivered again.
    LeaseLost,
    /// No handler ran, because the message is delayed or in backoff, a relay holds a lease on it, or a transaction has locked it.
    /// For a locked message, `due_in` is zero.
    NotDue {
        /// How long until the message is due or its lease expires, by the database's clock.
        due_in: Duration,
    },
    /// No message with this id is waiting. It was delivered or removed, or its transaction did not commit.
    Gone,
    /// The handler [postponed](crate::HandlerError::postpone) the message. The call does not count as an attempt.
    Postponed {
        /// The handler's reason.
        reason: String,
        /// How long the message waits, by the database's clock.
        due_in: Duration,
    },
}

impl Outcome {
    /// The outcome for a waiting message with this last error.
    fn of_failure(failure: Failure, due_in: Duration) -> Self {
        match failure.postponement() {
            Some(reason) => Self::Postponed {
                reason: reason.to_owned(),
                due_in,
            },
            None => Self::Failed {
                error: failure.text,
                due_in,
            },
        }
    }
}

/// The maximum lease length while a lease loss is pending. It is short because the relay notices the loss only at the renewal,
/// halfway through the lease.
const SHORT_LEASE: Duration = Duration::from_secs(1);

impl<S: Send + Sync + 'static> Kit<S> {
    /// Creates a kit from a relay that is not running. For deterministic backoffs, build the relay with `.jitter(0.0)`.
    ///
    /// ```no_run
    /// use outbox::{Relay, testing::Kit};
    ///
    /// # async fn example<P: outbox::DatabasePool + Clone + 'static>(pool: &P, router: &outbox::Router) -> Result<(), outbox::Error> {
    /// let kit = Kit::new(Relay::builder("shop", pool, router).jitter(0.0).build().await?);
    /// kit.drain().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn new(relay: Relay<S>) -> Self {
        Self {
            relay,
            losses: Arc::default(),
            allows_panics: false,
            unrouted: Vec::new(),
        }
    }

    /// Delivers every message that is due, and waits for the deliveries to finish; see [`Relay::drain`].
    ///
    /// ```no_run
    /// # async fn example(kit: outbox::testing::Kit, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let counts = kit.drain().await?;
    /// assert_eq!((counts.delivered, counts.failed), (2, 1));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if due messages are left that [no relay serves](Self::allow_unrouted). For other errors, see
    /// [`Relay::drain`].
    ///
    /// # Panics
    ///
    /// If a handler [panics](Self::allow_panics). The same holds for every method that delivers messages.
    pub async fn drain(&self) -> Result<Counts, Error> {
        Box::pin(self.relay.reconvert()).await?;
        let counts = self.run(None, false).await?;
        Ok(Counts {
            unrouted: self.check_unrouted().await?,
            ..counts
        })
    }

    /// Delivers messages until none is left to deliver, and returns the total counts.
    ///
    /// This covers the messages that are due and those that handlers publish along the way. Failed messages are retried
    /// immediately, without their backoff, until they are handled or dead-lettered. A handler's `rate` still applies, in real
    /// time.
    ///
    /// Delayed and postponed messages wait until you move the clock with [`advance`](Self::advance). Messages of paused topics
    /// are not delivered either.
    ///
    /// ```no_run
    /// # async fn example(kit: outbox::testing::Kit) -> Result<(), outbox::Error> {
    /// // The order's handler publishes an invoice, and the invoice's handler mails it.
    /// let counts = kit.settle().await?;
    /// assert_eq!((counts.delivered, counts.dead), (2, 0));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if messages are still left after 100 rounds, for example because a handler publishes to the topic
    /// that it handles. For other errors, see [`drain`](Self::drain).
    pub async fn settle(&self) -> Result<Counts, Error> {
        Box::pin(self.relay.reconvert()).await?;
        let mut all = Counts::default();
        let ended = self.relay.store().admin().end_backoffs().await;
        ended.context("ending backoffs")?;
        for _ in 0..ROUNDS {
            let counts = self.run(None, true).await?;
            // A message that waits for a dead letter of its order group is claimed in every round.
            if (Counts {
                claimed: 0,
                ..counts
            }) == Counts::default()
            {
                all.unrouted = self.check_unrouted().await?;
                return Ok(all);
            }
            all.add(counts);
        }
        let counts = self.relay.store().admin().stats(None, Some(ROUNDS)).await;
        let due = counts.context(LOOKING)?.into_iter();
        let due = due.filter(|count| count.due > 0);
        let mut topics: Vec<_> = due
            .map(|count| format!("`{}`", count.route.queue))
            .collect();
        topics.dedup();
        Err(Error::config(format!(
            "messages of topic {} are still due after {ROUNDS} rounds of deliveries; check whether a handler publishes to \
             its own topic or never stops failing",
            topics.join(" and ")
        )))
    }

    /// Delivers only this message, even if others are due, and waits for the outcome. The message is delivered even if its topic
    /// is paused.
    ///
    /// ```no_run
    /// use outbox::testing::Outcome;
    ///
    /// # async fn example(kit: outbox::testing::Kit, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// match kit.deliver_one(id).await? {
    ///     Outcome::Failed { error, due_in } => assert_eq!(error, "the mail server is down"),
    ///     other => panic!("{other:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the relay has no handler for the message's topic and version, if the topic is ordered, or if the
    /// message has not yet been fanned out to the topic's subscribers. [`Error::is_retryable`] on SQLite while another
    /// transaction is writing. [`Error::is_schema_mismatch`] if the table is missing. Also [`Error::is_connection`] and
    /// [`Error::is_timeout`].
    pub async fn deliver_one(&self, id: Uuid) -> Result<Outcome, Error> {
        let store = self.relay.store().admin();
        let Some(before) = store.standing(id).await.context(LOOKING)? else {
            return Ok(Outcome::Gone);
        };
        if let Some(nothing) = before.nothing_to_do() {
            return Ok(nothing);
        }
        let queue = &before.route.queue;
        let mut routes = self.relay.routes().iter();
        let serves = routes.position(|route| *route == before.route.borrowed());
        if before.route.lane.is_some() {
            return Err(Error::config(
                "can't deliver a single message of an ordered topic, because it could overtake earlier messages of its key; \
                 use `drain` to deliver all due messages",
            ));
        }
        let subscribers = store.subscribers().await.context(LOOKING)?;
        if queue.is_published() && subscribers.iter().any(|listed| listed.topic == queue.topic) {
            return Err(Error::config(format!(
                "can't deliver a single message of topic `{queue}`, because the topic has subscribers; use `drain` to deliver \
                 to all of them"
            )));
        }
        let Some(route) = serves else {
            return Err(Error::config(format!(
                "the relay has no handler for version {} of topic `{queue}`; build the kit from one that serves it",
                before.route.variant.number()
            )));
        };
        let only = Only {
            id,
            route,
            told: AtomicBool::new(false),
        };
        let counts = self.run(Some(only), false).await?;
        if counts.delivered > 0 {
            return Ok(Outcome::Delivered);
        }
        if counts.lease_lost > 0 {
            return Ok(Outcome::LeaseLost);
        }
        let Some(after) = store.standing(id).await.context(LOOKING)? else {
            return Ok(Outcome::Gone);
        };
        Ok(if counts.released > 0 {
            Outcome::Unavailable {
                due_in: after.due_in(),
            }
        } else if counts.failed + counts.postponed > 0
            && let Some(failure) = Failure::read_all(&after.errors).pop()
        {
            Outcome::of_failure(failure, after.due_in())
        } else {
            // Either the message was dead-lettered, or another relay claimed it first.
            after.nothing_to_do().unwrap_or(Outcome::NotDue {
                due_in: Duration::ZERO,
            })
        })
    }

    /// Delivers this message twice, as if the first delivery had lost its lease right after the handler finished.
    ///
    /// Delivery is at least once, so this can happen to any handler at any time. Use this method to test that a handler is
    /// idempotent. It returns the outcome of the second delivery, or that of the first call if there was no lease to lose.
    ///
    /// If the topic is ordered or has subscribers, this delivers all due messages, as [`drain`](Self::drain) does. Every subscriber
    /// gets the message twice, and later messages of an ordered key may be repeated after it. With subscribers, the result is the
    /// outcome of a copy that was not delivered, if there is one.
    ///
    /// The second delivery counts as another attempt. If `max_attempts` is 1, the message is dead-lettered instead.
    ///
    /// ```no_run
    /// use outbox::testing::Outcome;
    ///
    /// # async fn example(kit: outbox::testing::Kit, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// assert_eq!(kit.deliver_twice(id).await?, Outcome::Delivered);
    /// // Assert here that the receipt was written only once.
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`deliver_one`](Self::deliver_one), except that the topic may be ordered or have subscribers.
    pub async fn deliver_twice(&self, id: Uuid) -> Result<Outcome, Error> {
        let store = self.relay.store().admin();
        let mut rows = store.copies(id).await.context(LOOKING)?;
        let has_copies = !rows.is_empty();
        rows.extend(store.message(&Target::Id(id)).await.context(LOOKING)?);
        let subscribers = store.subscribers().await.context(LOOKING)?;
        let needs_drain = |Route { queue, lane, .. }: &Route<String>| {
            let has_subscribers = subscribers.iter().any(|listed| listed.topic == queue.topic);
            has_copies
                || lane.is_some()
                || self.relay.orders(&queue.topic)
                || (queue.is_published() && has_subscribers)
        };
        let waits = |row: &MessageRow| {
            matches!(row.state, MessageState::Pending | MessageState::Processing)
        };
        if rows.iter().any(|row| waits(row) && needs_drain(&row.route)) {
            return self.drain_twice(id).await;
        }
        self.lose_next_lease(id);
        let first = self.deliver_one(id).await;
        self.losses.forget(id);
        match first? {
            Outcome::LeaseLost => self.deliver_one(id).await,
            other => Ok(other),
        }
    }

    /// Drains until the message, or each of its copies, has lost a lease and has been delivered again.
    async fn drain_twice(&self, id: Uuid) -> Result<Outcome, Error> {
        self.losses.add_with_copies(id);
        let drained = async {
            while self.drain().await?.lease_lost > 0 {}
            Ok::<_, Error>(())
        }
        .await;
        self.losses.forget(id);
        drained?;
        let store = self.relay.store().admin();
        let copies = store.copies(id).await.context(LOOKING)?;
        for id in copies.iter().map(|copy| copy.id).chain([id]) {
            let Some(row) = store.message(&Target::Id(id)).await.context(LOOKING)? else {
                continue;
            };
            let due_in = row.next_attempt_at().since(row.now);
            return Ok(match (row.state, row.errors.last().cloned()) {
                (MessageState::Delivered, _) => continue,
                (MessageState::Dead, failure) => Outcome::Dead {
                    reason: failure.map(|failure| failure.text).unwrap_or_default(),
                },
                (_, Some(failure)) => Outcome::of_failure(failure, due_in),
                (_, None) => Outcome::NotDue { due_in },
            });
        }
        Ok(Outcome::Delivered)
    }

    /// Makes this kit's next delivery of the message lose its lease, as if the relay's process had stalled.
    ///
    /// The outcome is not recorded, so the following delivery handles the message again. The loss is reported as
    /// [`Counts::lease_lost`] and [`Outcome::LeaseLost`].
    ///
    /// A fast handler runs to completion, and the relay detects the loss when it tries to settle the message. If a handler is
    /// still running halfway through its lease, [`Delivery::cancellation`](crate::Delivery::cancellation) fires and the handler's
    /// future is dropped. To keep tests fast, leases last at most 1 s while a loss is pending, regardless of the relay's
    /// settings.
    ///
    /// ```no_run
    /// use outbox::testing::Outcome;
    ///
    /// # async fn example(kit: outbox::testing::Kit, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// kit.lose_next_lease(id);
    /// assert_eq!(kit.deliver_one(id).await?, Outcome::LeaseLost);
    /// assert_eq!(kit.deliver_one(id).await?, Outcome::Delivered);
    /// # Ok(())
    /// # }
    /// ```
    pub fn lose_next_lease(&self, id: Uuid) {
        self.losses.add(id);
    }

    /// Simulates the passing of time for this outbox.
    ///
    /// In one transaction, this method subtracts `by` from all timestamps in the outbox's tables: due times, backoffs, leases,
    /// publish and settle times, and relay heartbeats. Remaining delays and ages are then what they would be after that much
    /// time. On SQLite, `by` is rounded up to whole milliseconds.
    ///
    /// The clocks of the database and the process do not change. Messages that you publish afterwards get the real current time,
    /// and the timeouts of running handlers are not affected. No timestamp is moved to before 1970. Messages in a transaction
    /// that is still open are not changed. If a relay is running, it finds that its leases have expired, and it picks up newly
    /// due messages at its next poll.
    ///
    /// A whole period of one of the relay's schedules makes one tick due, in one step or in several. The tick has the date of the
    /// latest real one. See [Test a schedule](crate::docs::testing#test-a-schedule).
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(kit: outbox::testing::Kit, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// kit.advance(Duration::from_hours(1)).await?; // skip a delay of one hour
    /// kit.drain().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if `by` is more than 100 years. [`Error::is_schema_mismatch`] if the tables are missing.
    /// [`Error::is_retryable`] on SQLite while another transaction is writing. Also [`Error::is_connection`].
    pub async fn advance(&self, by: Duration) -> Result<(), Error> {
        if by > LONGEST_DELAY {
            return Err(Error::config(format!(
                "can't advance the clock by {by:?}: the maximum is 100 years"
            )));
        }
        self.relay.advance(by).await
    }

    /// Drains a copy of the relay, on a `Rigged` store.
    async fn run(&self, only: Option<Only>, retries_at_once: bool) -> Result<Counts, Error> {
        let store: Arc<dyn Store> = Arc::new(Arc::new(Rigged {
            store: Arc::clone(self.relay.store()),
            losses: Arc::clone(&self.losses),
            only,
            retries_at_once,
        }));
        let longest_lease = if self.losses.any() {
            SHORT_LEASE
        } else {
            Duration::MAX
        };
        let relay = self.relay.on(store, |lease| lease.min(longest_lease));
        let counts = relay.drain().await?;
        self.check_panics(counts.panicked);
        Ok(counts)
    }
}

impl Standing {
    /// The outcome to report if the row can't be delivered at the moment, or `None` if it can.
    fn nothing_to_do(&self) -> Option<Outcome> {
        match self.state {
            MessageState::Dead => Some(Outcome::Dead {
                reason: self.last_error(),
            }),
            MessageState::Delivered => Some(Outcome::Gone),
            MessageState::Pending | MessageState::Processing => {
                let due_in = self.due_in();
                (!due_in.is_zero()).then_some(Outcome::NotDue { due_in })
            }
        }
    }

    /// The time until the row can be claimed or reclaimed.
    fn due_in(&self) -> Duration {
        let due_in = if self.state == MessageState::Pending && self.unsettled == 0 {
            self.due_in
        } else {
            self.leased_for.unwrap_or(0)
        };
        Duration::from_micros(u64::try_from(due_in).unwrap_or(0))
    }

    fn last_error(&self) -> String {
        let last = Failure::read_all(&self.errors).pop();
        last.map_or_else(String::new, |failure| failure.text)
    }
}

impl<S> fmt::Debug for Kit<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kit")
            .field("relay", &self.relay)
            .finish_non_exhaustive()
    }
}
