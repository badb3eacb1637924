//! Tracks which of a relay's topics have subscribers, and registers the relay's topics and subscribers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::sync::watch;

use super::{
    served::Served,
    services::{Rules, Start},
};
use crate::{
    Error,
    relay::connection::{Connection, with_session},
    router::{AnyEntry, forwards::kept},
    row::{
        lane::Order,
        route::{Queue, Route},
    },
    store::{Changes, Fault, LiveRelay, Subscription, Topics},
};

/// How long a relay uses the list of an order group's queues before it reads the list again.
pub(crate) const GROUP_LIST_AGE: Duration = Duration::from_secs(1);

/// The subscriptions of a relay's handlers.
#[derive(Debug)]
pub(crate) struct Subscribed {
    /// The routes to which messages for the relay's named handlers are published.
    named: Vec<Route>,
    /// The routes of all unnamed handlers, whether or not their topics have subscribers.
    unnamed: Vec<Route>,
    handlers: Vec<Handler>,
    /// The topics of unnamed handlers that also have other subscribers.
    with_subscribers: watch::Sender<Vec<&'static str>>,
    /// Whether `with_subscribers` has ever contained a topic.
    with_others: AtomicBool,
    start: Start,
    /// The relay's topics that the database records as members of an order group, each with the group's name.
    grouped: OnceLock<BTreeMap<&'static str, &'static str>>,
}

/// A handler or sink with its subscriber name, which is empty if it is unnamed.
#[derive(Debug)]
struct Handler {
    topic: &'static str,
    name: &'static str,
    all_have_names: bool,
    is_ordered: bool,
    /// Whether the type is not ordered, but an earlier version is.
    was_ordered: bool,
    /// Whether the message is a variant of an `#[outbox::event]`.
    is_in_enum: bool,
}

impl Subscribed {
    /// Collects the subscriptions from a router's entries and the relay's unordered routes.
    pub(crate) fn of(entries: &[AnyEntry], served: &[Served], start: Start) -> Self {
        let mut named = Vec::new();
        let mut unnamed = Vec::new();
        for served in served {
            let published = served.route.in_queue(Queue::published(served.topic));
            if !served.has_name() {
                unnamed.push(published);
            } else if !named.contains(&published) {
                named.push(published);
            }
        }
        let handlers = entries.iter().map(|entry| Handler {
            topic: entry.info.topic,
            name: entry.info.subscriber.unwrap_or_default(),
            all_have_names: entry.info.all_have_names,
            is_ordered: entry.info.order != Order::None,
            is_in_enum: entry.info.lineage.is_in_enum,
            was_ordered: entry.info.order == Order::None && entry.info.lineage.has_order(),
        });
        let mut handlers: Vec<_> = handlers.filter(|_| !start.has_samples).collect();
        // Register named handlers first, because an unnamed one joins only topics that have subscribers.
        handlers.sort_by_key(|handler| handler.name.is_empty());
        let subscribed = Self {
            with_others: AtomicBool::new(false),
            with_subscribers: watch::Sender::default(),
            named,
            unnamed,
            handlers,
            start,
            grouped: OnceLock::new(),
        };
        subscribed.expect_own_subscribers();
        subscribed
    }

    /// Counts the topics for which the relay has both a named handler and an unnamed one, without waiting for a probe. The next probe
    /// then notices if a restore has removed their subscribers.
    fn expect_own_subscribers(&self) {
        let known = self.with_subscribers.borrow().clone();
        let has_named = |topic: &str| self.named.iter().any(|route| route.queue.topic == topic);
        let topics = self.unnamed.iter().map(|route| route.queue.topic);
        self.set_with_subscribers(
            topics
                .filter(|topic| has_named(topic) || known.contains(topic))
                .collect(),
        );
    }

    /// Whether unnamed handlers may receive copies on their own subscriber routes.
    pub(crate) fn with_others(&self) -> bool {
        self.with_others.load(Ordering::Relaxed)
    }

    /// Sets the topics of unnamed handlers that currently have other subscribers. Returns whether any of them is new.
    pub(crate) fn set_with_subscribers(&self, topics: Vec<&'static str>) -> bool {
        let mut are_new = false;
        self.with_subscribers.send_if_modified(|known| {
            are_new = topics.iter().any(|topic| !known.contains(topic));
            self.with_others.fetch_or(are_new, Ordering::Relaxed);
            let has_changed = *known != topics;
            *known = topics;
            has_changed
        });
        are_new
    }

    /// The number of routes that the unnamed handlers have.
    pub(crate) fn without_names(&self) -> usize {
        self.unnamed.len()
    }

    /// Whether any handler is a named subscriber.
    pub(crate) fn has_names(&self) -> bool {
        self.handlers.iter().any(|handler| !handler.name.is_empty())
    }

    /// The names under which the relay's handlers subscribe to this topic.
    pub(crate) fn names_for(&self, topic: &str) -> impl Iterator<Item = &'static str> {
        let handlers = self
            .handlers
            .iter()
            .filter(move |handler| handler.topic == topic);
        handlers.map(|handler| handler.name)
    }

    /// Whether these topics include all that [`set_with_subscribers`](Self::set_with_subscribers) was last given.
    pub(crate) fn all_still_have_subscribers(&self, topics: &[&str]) -> bool {
        self.with_subscribers
            .borrow()
            .iter()
            .all(|topic| topics.contains(topic))
    }

    /// Returns a receiver that is notified when the set of topics with subscribers changes.
    pub(crate) fn changes(&self) -> watch::Receiver<Vec<&'static str>> {
        self.with_subscribers.subscribe()
    }

    /// The routes whose published messages this relay fans out.
    pub(crate) fn published(&self) -> Vec<Route> {
        let with_subscribers = self.with_subscribers.borrow();
        let unnamed = self.unnamed.iter();
        let unnamed = unnamed
            .filter(|route| {
                with_subscribers.contains(&route.queue.topic) && !self.named.contains(route)
            })
            .copied();
        self.named.iter().copied().chain(unnamed).collect()
    }

    /// The relay's topics, each once for every handler.
    pub(crate) fn topics(&self) -> impl Iterator<Item = &'static str> {
        self.handlers.iter().map(|handler| handler.topic)
    }

    /// Whether the rows of the topics already say all that a start would record.
    pub(crate) fn is_recorded(&self, recorded: &Topics) -> bool {
        let changes = self.start.decide(recorded, Rules::Apply);
        changes.is_ok_and(|changes| changes.rows.is_empty())
    }

    /// Fails if [`join`](Self::join) would refuse the relay, but changes nothing.
    pub(crate) async fn check(&self, connection: &mut Connection) -> Result<(), Error> {
        let recorded = read_topics(connection).await?;
        self.start.decide(&recorded, Rules::Apply).map(drop)
    }

    /// Records the relay's topics and registers all its handlers as subscribers, before the relay claims anything. An unnamed
    /// handler becomes a subscriber only if its topic has others.
    pub(crate) async fn join(
        &self,
        connection: &mut Connection,
        rules: Rules,
    ) -> Result<(), Error> {
        self.record(connection, rules).await?;
        self.subscribe(connection).await?;
        self.expect_own_subscribers();
        if self.has_new_variant(connection).await {
            // Running relays must read the group again before this process publishes the variant, or later events could overtake it.
            tokio::time::sleep(GROUP_LIST_AGE).await;
        }
        Ok(())
    }

    /// Joins again if the tables lack one of the relay's named subscribers or order groups. Runs no statement for a relay without those.
    ///
    /// The cause may be a transfer as well as a restore, so the rules apply.
    pub(crate) async fn join_if_unlisted(&self, connection: &mut Connection) -> Result<(), Error> {
        let mut is_unlisted = false;
        if self.has_names() {
            let listed = with_session!(connection, "listing subscribers", |session| session
                .subscribers())?;
            let listed = BTreeSet::from_iter(listed.iter().map(|one| (&*one.topic, &*one.name)));
            let mut named = self
                .handlers
                .iter()
                .filter(|handler| !handler.name.is_empty());
            is_unlisted = named.any(|handler| !listed.contains(&(handler.topic, handler.name)));
        }
        if self.start.grouped().next().is_some() {
            let recorded = read_topics(connection).await?;
            is_unlisted |= self
                .start
                .grouped()
                .any(|topic| recorded.get(topic).is_none_or(|row| row.group.is_none()));
        }
        if is_unlisted {
            tracing::warn!(
                "the tables lack subscribers or order groups of this relay, so they were probably reset or restored; registering those again"
            );
            self.join(connection, Rules::Apply).await?;
        }
        Ok(())
    }

    /// Whether a running relay may serve an ordered enum without one of this relay's variants.
    async fn has_new_variant(&self, connection: &mut Connection) -> bool {
        let variants: Vec<_> = self
            .handlers
            .iter()
            .filter(|handler| handler.is_in_enum && handler.is_ordered)
            .collect();
        if variants.is_empty() {
            return false;
        }
        let lacks_one = |relay: &LiveRelay| {
            variants.iter().any(|variant| {
                relay
                    .endpoints
                    .iter()
                    .all(|endpoint| endpoint.topic != variant.topic)
            })
        };
        let relays = with_session!(connection, "listing relays", |session| session
            .live_relays());
        relays.map_or(true, |relays| relays.iter().any(lacks_one))
    }

    async fn subscribe(&self, connection: &mut Connection) -> Result<(), Error> {
        if self.has_names() {
            let wanted: Vec<_> = self.handlers.iter().map(Handler::subscription).collect();
            return add_subscribers(connection, &wanted).await;
        }
        let listed = with_session!(connection, "listing subscribers", |session| session
            .subscribers())?;
        let topics: Vec<_> = listed.iter().map(|listed| &*listed.topic).collect();
        // The role may lack the privileges for this. The fan-out tries again, and reports that.
        let _ = self.join_others(connection, &topics).await;
        Ok(())
    }

    /// Writes nothing if the rows are up to date.
    async fn record(&self, connection: &mut Connection, rules: Rules) -> Result<(), Error> {
        let mut recorded = read_topics(connection).await?;
        if !self.start.decide(&recorded, rules)?.rows.is_empty() {
            let changes = self.write(connection, rules).await?;
            for warning in changes.warnings {
                tracing::warn!("{warning}");
            }
            // A relay that started at the same time may have recorded a group.
            recorded = read_topics(connection).await?;
        }
        self.start.warn_about_lone_topics(&recorded);
        let with_group =
            |topic: &'static str| Some((topic, kept(recorded.get(topic)?.group.as_deref()?)));
        self.grouped
            .get_or_init(|| self.topics().filter_map(with_group).collect());
        Ok(())
    }

    /// Decides again while other starts wait, and writes the result.
    async fn write(&self, connection: &mut Connection, rules: Rules) -> Result<Changes, Error> {
        let mut subscribes = true;
        let mut tries = 1;
        loop {
            let decide = |recorded: &Topics| {
                let changes = self.start.decide(recorded, rules)?;
                Ok(if subscribes {
                    changes
                } else {
                    self.start.without_subscribers(changes)
                })
            };
            match with_session!(connection, "recording the relay's topics", |session| {
                session.start(&decide)
            }) {
                Err(error) if error.is_retryable() && tries < TRIES => tries += 1,
                // Only a relay with named handlers must have the privileges to add subscribers.
                Err(error)
                    if subscribes
                        && !self.has_names()
                        && connection.fault(&error) == Fault::Refused =>
                {
                    subscribes = false
                }
                started => {
                    let (changes, joined) = started??;
                    log_subscribed(&joined);
                    return Ok(changes);
                }
            }
        }
    }

    /// Whether this topic is in an order group.
    pub(crate) fn is_grouped(&self, topic: &str) -> bool {
        self.group_of(topic).is_some()
    }

    pub(crate) fn group_of(&self, topic: &str) -> Option<&'static str> {
        self.grouped.get()?.get(topic).copied()
    }

    /// Whether the relay's type for this topic has given up the order of an earlier version.
    pub(crate) fn was_ordered(&self, topic: &str) -> bool {
        let mut handlers = self.handlers.iter();
        handlers.any(|handler| handler.topic == topic && handler.was_ordered)
    }

    /// Registers the unnamed handlers of these topics, which have other subscribers. Those may all be named, in which case no
    /// relay has registered the unnamed subscriber yet.
    pub(crate) async fn join_others(
        &self,
        connection: &mut Connection,
        topics: &[&str],
    ) -> Result<(), Error> {
        let mut wanted: Vec<_> = self.handlers.iter().map(Handler::subscription).collect();
        wanted.retain(|subscription| {
            subscription.name.is_empty() && topics.contains(&subscription.topic)
        });
        add_subscribers(connection, &wanted).await
    }
}

const TRIES: u32 = 5;

async fn read_topics(connection: &mut Connection) -> Result<Topics, Error> {
    with_session!(connection, "recording the relay's topics", |session| {
        session.topics()
    })
}

fn log_subscribed(joined: &[Queue<String>]) {
    for queue in joined {
        tracing::info!(topic = queue.topic, subscriber = queue.name(), "subscribed");
    }
}

impl Handler {
    fn subscription(&self) -> Subscription<'static> {
        Subscription {
            topic: self.topic,
            name: self.name,
            all_have_names: self.all_have_names,
        }
    }
}

/// Adds the subscribers that are missing.
async fn add_subscribers(
    connection: &mut Connection,
    wanted: &[Subscription<'_>],
) -> Result<(), Error> {
    if wanted.is_empty() {
        return Ok(());
    }
    let mut tries = 1;
    loop {
        match with_session!(connection, "subscribing to a topic", |session| session
            .subscribe(wanted))
        {
            // The change can conflict with a concurrent unsubscribe.
            Err(error) if error.is_retryable() && tries < TRIES => tries += 1,
            joined => return joined.map(|joined| log_subscribed(&joined)),
        }
    }
}
