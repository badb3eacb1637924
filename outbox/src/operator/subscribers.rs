//! Listing subscribers, ending subscriptions, and transferring messages between subscribers.

use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use super::{
    bulk::{Bulk, Work},
    held_up::{TIMEOUT, restore},
};
use crate::{
    Error, Outbox,
    error::Context as _,
    retention::Step,
    store::{
        self, ALIVE, ALL, Admin, Cursor, DatabasePool, DbTime, Entry, Look, MessageVersion,
        Pausing, Phase, RouteCount, Store, Subscribing,
    },
    subscriber::{is_of_topic, place, published_to},
};

/// A subscriber of a topic. Each subscriber receives its own copy of every message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subscriber {
    /// The topic.
    pub topic: String,
    /// The subscriber's name; empty for the unnamed handler.
    pub name: String,
    /// The topic name under which the subscriber appears in statistics, dead letters and pauses, such as `orders.placed@mailer`.
    pub place: String,
    /// When the subscription began. The subscriber receives the messages published from then on, and some that were published
    /// shortly before.
    pub since: SystemTime,
}

const DOING: &str = "changing a subscriber's messages";

/// Maximum time until relays include a new subscriber in fan-out.
const JOINED: Duration = Duration::from_secs(10);

impl Outbox {
    /// Lists the subscribers of all topics, sorted by topic and name. Topics that have only a single unnamed handler are not
    /// listed.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for subscriber in outbox::Outbox::default().subscribers(pool).await? {
    ///     println!("{} subscribes to {}", subscriber.name, subscriber.topic);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn subscribers(&self, pool: &impl DatabasePool) -> Result<Vec<Subscriber>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let listed = store.admin().subscribers().await;
        let listed = listed.context("listing subscribers")?.into_iter();
        let subscribers = listed.map(|subscribed| Subscriber {
            place: place(&subscribed.topic, &subscribed.name),
            topic: subscribed.topic,
            name: subscribed.name,
            since: subscribed.since.into(),
        });
        Ok(subscribers.collect())
    }

    /// Removes a subscriber that you have retired, such as `orders.placed@mailer`, and deletes its pending messages. Returns how
    /// many messages were deleted.
    ///
    /// The subscriber's dead letters and in-flight messages are kept. A service that still has the handler subscribes again when
    /// it starts.
    ///
    /// If only the unnamed handler remains, the topic goes back to having no subscribers, as after
    /// [`unsubscribe_all`](Self::unsubscribe_all). On an ordered topic, the unnamed handler remains a subscriber.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let waiting = outbox.unsubscribe(pool, "orders.placed@mailer").dry_run(true).await?;
    /// println!("{waiting} messages would be deleted");
    /// outbox.unsubscribe(pool, "orders.placed@mailer").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`], and [`Error::is_config`] if `subscriber` is not of the form `topic@name`.
    pub fn unsubscribe(&self, pool: &impl DatabasePool, subscriber: &str) -> Bulk {
        self.end(pool, subscriber, |_| Ok(Fate::Deleted))
    }

    /// Transfers a subscriber's messages to the subscriber `name` of the same topic, which replaces it. Use this when you rename
    /// a subscriber. Returns the number of messages affected: pending messages, dead letters and retained delivered messages.
    ///
    /// If the new subscriber already exists, it has its own copies of the messages published since it subscribed, so the old
    /// subscriber's pending copies of those are deleted. It receives a message twice if the message was published before it
    /// subscribed but fanned out afterwards.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().hand_over(pool, "orders.placed@mailer", "post").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`unsubscribe`](Self::unsubscribe), and [`Error::is_config`] if the topic is ordered and a relay is
    /// delivering its messages.
    pub fn hand_over(&self, pool: &impl DatabasePool, subscriber: &str, name: &str) -> Bulk {
        self.end(pool, subscriber, |topic| {
            let to = place(topic, name);
            Error::check_subscriber(&to)?;
            if to == subscriber {
                return Err(Error::config(format!(
                    "cannot transfer the messages of `{to}` to itself; name a different subscriber"
                )));
            }
            Ok(Fate::HandedOver {
                name: name.to_owned(),
                to,
                had_since: None,
            })
        })
    }

    /// Ends all subscriptions to a topic, so that its messages go to a single unnamed handler again.
    ///
    /// The unnamed handler's pending copies move back to the plain topic, so that older relays can deliver them after a rollback.
    /// The undelivered copies of named subscribers are kept, and are delivered if those subscribers subscribe again.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().unsubscribe_all(pool, "orders.placed").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`unsubscribe`](Self::unsubscribe), and [`Error::is_config`] if the topic is ordered and a relay is
    /// delivering its messages.
    pub fn unsubscribe_all(&self, pool: &impl DatabasePool, topic: &str) -> Bulk {
        let checked = Error::check_topic(topic);
        let from = place(topic, "");
        let to = topic.to_owned();
        let work = checked.and_then(|()| self.ending(pool, from, Fate::Returned { to }));
        Bulk::new(work, None)
    }

    fn end(
        &self,
        pool: &impl DatabasePool,
        subscriber: &str,
        fate: impl FnOnce(&str) -> Result<Fate, Error>,
    ) -> Bulk {
        let checked = Error::check_subscriber(subscriber);
        let fate = checked.and_then(|()| fate(published_to(subscriber)));
        let work = fate.and_then(|fate| self.ending(pool, subscriber.to_owned(), fate));
        Bulk::new(work, None)
    }

    fn ending(
        &self,
        pool: &impl DatabasePool,
        from: String,
        fate: Fate,
    ) -> Result<Box<dyn Work>, Error> {
        let entry = Entry {
            topic: Some(from.clone()),
            ..self.entry("unsubscribe")
        };
        Ok(Box::new(Ending {
            store: store::reach(self.prepared(), pool)?,
            entry,
            from,
            fate,
            left: None,
            after: None,
            is_rest: false,
        }))
    }
}

/// Whether the topic is ordered, judging by the live relays and the stored messages.
async fn is_ordered(admin: &Admin, topic: &str) -> Result<bool, Error> {
    let relays = admin.relays(ALIVE).await.context(DOING)?;
    let mut ordered = relays.iter().flat_map(|relay| &relay.ordered);
    let counts = admin.stats(Some(1)).await.context(DOING)?;
    let is_ordered = |count: &RouteCount| count.is_ordered && is_of_topic(topic, &count.topic);
    Ok(ordered.any(|ordered| is_of_topic(topic, ordered)) || counts.iter().any(is_ordered))
}

/// Upper bound on the time that relays take to notice a pause.
const FOLLOWED: Duration = Duration::from_secs(10);

/// Fails if a relay is delivering this subscriber's messages in order, because adding or removing messages could break that
/// order. With `may_be_paused`, a running relay is allowed if the subscriber has been paused for long enough.
pub(super) async fn stand_still(
    admin: &Admin,
    place: &str,
    may_be_paused: bool,
) -> Result<(), Error> {
    let relays = admin.relays(ALIVE).await.context(DOING)?;
    let topic = published_to(place);
    let is_served = relays.iter().any(|relay| {
        let is_ordered = |place: &str| relay.ordered.iter().any(|ordered| ordered == place);
        // The relay of an unnamed handler may have only just learned that the topic has subscribers.
        let has_handler = relay.routes.iter().any(|(route, _)| route == topic);
        is_ordered(place) || (place.ends_with('@') && has_handler && is_ordered(topic))
    });
    if !is_served {
        return Ok(());
    }
    let paused = admin.paused().await.context(DOING)?;
    let now = admin.clock().await.context(DOING)?;
    let long_ago = SystemTime::from(now.minus(FOLLOWED));
    let mut paused = paused
        .iter()
        .filter(|paused| [place, ALL].contains(&&*paused.topic));
    if may_be_paused && paused.any(|paused| paused.paused_at <= long_ago) {
        return Ok(());
    }
    let pause = match may_be_paused {
        true => format!(", or pause `{place}` and wait {} s", FOLLOWED.as_secs()),
        false => String::new(),
    };
    Err(Error::config(format!(
        "a relay is delivering the ordered messages of `{place}`; stop it{pause} (a killed relay counts as running for {} s)",
        ALIVE.as_secs()
    )))
}

/// What happens to a subscriber's messages when its subscription ends.
enum Fate {
    Deleted,
    HandedOver {
        name: String,
        to: String,
        /// The new subscriber has its own copies of the messages published from this time on.
        had_since: Option<DbTime>,
    },
    /// Moved back to the plain topic, for the unnamed handler.
    Returned {
        to: String,
    },
}

/// The state of a bulk operation that ends a subscription.
struct Ending {
    store: Arc<dyn Store>,
    entry: Entry,
    from: String,
    fate: Fate,
    /// The parts of the table that remain to be scanned; `None` until the operation starts.
    left: Option<VecDeque<(String, MessageVersion, Phase)>>,
    after: Option<Cursor>,
    /// Whether the operation has reached its last stage, which moves the unnamed handler's messages back to the topic.
    is_rest: bool,
}

impl Ending {
    /// Ends the subscription, so that fan-out adds no more copies. Returns the parts of the table to scan.
    async fn begin(&mut self) -> Result<VecDeque<(String, MessageVersion, Phase)>, Error> {
        let admin = self.store.admin();
        let topic = published_to(&self.from);
        let name = &self.from[topic.len() + 1..];
        let in_order = is_ordered(admin, topic).await?;
        // Deleting a named subscriber's pending messages does not depend on their order, so it needs no check.
        if in_order && (name.is_empty() || !matches!(self.fate, Fate::Deleted)) {
            stand_still(admin, &self.from, false).await?;
            if let Fate::HandedOver { to, .. } = &self.fate {
                stand_still(admin, to, true).await?;
            }
            let mut session = self.store.open(TIMEOUT.into()).await?;
            let restored = restore(&mut *session, &self.from).await;
            session.close().await;
            restored?;
        }
        let (mut changes, mut paused) = (Vec::new(), None);
        match &mut self.fate {
            Fate::Deleted => changes.push(Subscribing::Leave {
                topic,
                name: Some(name),
                in_order,
            }),
            Fate::HandedOver {
                name: new,
                had_since,
                ..
            } => {
                let mut listed = admin.subscribers().await.context(DOING)?;
                listed.retain(|subscriber| subscriber.topic == topic);
                if listed.is_empty() {
                    return Err(Error::config(format!(
                        "topic `{topic}` has no subscribers; start a relay with a handler named `{new}` first"
                    )));
                }
                let other = listed.iter().find(|other| other.name == *new);
                *had_since = other.map(|other| other.since.plus(JOINED));
                let mut listed = admin.paused().await.context(DOING)?.into_iter();
                paused = listed.find(|paused| paused.topic == self.from);
                // Join before leaving. Otherwise neither subscriber would get the messages published in between.
                changes.push(Subscribing::Join {
                    topic,
                    name: new,
                    all_have_names: true,
                });
                changes.push(Subscribing::Leave {
                    topic,
                    name: Some(name),
                    in_order,
                });
            }
            Fate::Returned { .. } => changes.push(Subscribing::Leave {
                topic,
                name: None,
                in_order,
            }),
        }
        for change in changes {
            let changed = admin.change_subscribers(&change, Some(&self.entry)).await;
            if changed.context(DOING)? > 0 {
                self.entry.next();
            }
        }
        if let (Some(paused), Fate::HandedOver { to, .. }) = (paused, &self.fate) {
            let reason = paused.reason.as_deref();
            let pause = Pausing::Pause { topic: to, reason };
            if admin
                .change_pauses(&pause, &self.entry)
                .await
                .context(DOING)?
            {
                self.entry.next();
            }
        }
        self.places().await
    }

    async fn places(&self) -> Result<VecDeque<(String, MessageVersion, Phase)>, Error> {
        let phases: &[_] = match self.fate {
            // `Waiting` is scanned twice, for messages that are released or retried in the meantime.
            Fate::Deleted => &[Phase::Waiting, Phase::Leased, Phase::Waiting],
            _ => &[
                Phase::Waiting,
                Phase::Leased,
                Phase::Dead,
                Phase::Delivered,
                Phase::Waiting,
            ],
        };
        let counts = self.counts(Some(1)).await?;
        let left = counts.iter().flat_map(|count| {
            let phases = phases.iter();
            phases.map(|phase| (count.place.clone(), count.version, *phase))
        });
        Ok(left.collect())
    }

    async fn counts(&self, limit: Option<u64>) -> Result<Vec<RouteCount>, Error> {
        let counts = self.store.admin().stats(limit).await.context(DOING)?;
        let ours = counts.into_iter().filter(|count| count.topic == self.from);
        Ok(ours.collect())
    }

    async fn next(&mut self, limit: u64) -> Result<Step, Error> {
        if self.left.is_none() {
            self.left = Some(self.begin().await?);
        }
        let Some((place, version, phase)) = self.left.as_ref().and_then(VecDeque::front) else {
            return Ok(Step {
                changed: 0,
                over: !self.returns_the_rest().await?,
            });
        };
        let limit = u32::try_from(limit).unwrap_or(u32::MAX);
        let (version, phase) = (*version, *phase);
        let look = Look {
            place,
            version,
            phase,
            key: None,
            after: self.after,
            limit,
        };
        let admin = self.store.admin();
        let looked = admin.look(&look).await.context(DOING)?;
        let mut changed = 0;
        // A message in a lane or key queue moves to the destination's matching lane or queue.
        let to = |to: &String| format!("{to}{}", &place[self.from.len()..]);
        let to = match &self.fate {
            Fate::Deleted => None,
            Fate::HandedOver { to: new, .. } | Fate::Returned { to: new } => Some(to(new)),
        };
        let (had, new) = self.told_apart(phase, looked.found).await?;
        let changes = [
            (!had.is_empty()).then_some(Subscribing::Drop { ids: &had }),
            (!new.is_empty()).then_some(match &to {
                None => Subscribing::Drop { ids: &new },
                Some(to) => Subscribing::Move { ids: &new, to },
            }),
        ];
        for change in changes.into_iter().flatten() {
            let done = admin.change_subscribers(&change, Some(&self.entry)).await;
            changed += done.context(DOING)?;
            self.entry.next();
        }
        self.after = looked.last;
        let left = self.left.get_or_insert_default();
        if looked.rows < u64::from(limit) {
            left.pop_front();
            self.after = None;
        }
        let is_over = left.is_empty();
        Ok(Step {
            changed: if self.is_rest { 0 } else { changed },
            over: is_over && !self.returns_the_rest().await?,
        })
    }

    /// If the topic has no subscribers left, prepares to move the unnamed handler's messages back to it. Returns whether there
    /// are any to move.
    async fn returns_the_rest(&mut self) -> Result<bool, Error> {
        let topic = published_to(&self.from).to_owned();
        let rest = place(&topic, "");
        if self.from == rest {
            return Ok(false);
        }
        let listed = self.store.admin().subscribers().await.context(DOING)?;
        if listed.iter().any(|subscriber| subscriber.topic == topic) {
            return Ok(false);
        }
        self.is_rest = true;
        self.entry.topic = Some(rest.clone());
        self.from = rest;
        self.fate = Fate::Returned { to: topic };
        let left = self.places().await?;
        Ok(!self.left.insert(left).is_empty())
    }

    /// Splits messages into those that the new subscriber has its own copy of, and the rest.
    async fn told_apart(
        &self,
        phase: Phase,
        ids: Vec<Uuid>,
    ) -> Result<(Vec<Uuid>, Vec<Uuid>), Error> {
        let (
            Fate::HandedOver {
                had_since: Some(since),
                ..
            },
            Phase::Waiting | Phase::Leased,
        ) = (&self.fate, phase)
        else {
            return Ok((Vec::new(), ids));
        };
        let had = self.store.admin().published_as(&ids, (*since, None)).await;
        let had: HashSet<_> = had.context(DOING)?.into_iter().map(|(id, _)| id).collect();
        Ok(ids.into_iter().partition(|id| had.contains(id)))
    }
}

impl Work for Ending {
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            let counts = self.counts(limit).await?;
            let all = counts.iter().map(|count| {
                let waiting = count.due + count.scheduled;
                match self.fate {
                    Fate::Deleted => waiting,
                    _ => waiting + count.dead + count.delivered,
                }
            });
            Ok(all.sum::<u64>().min(limit.unwrap_or(u64::MAX)))
        })
    }

    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(self.next(limit))
    }
}
