//! Tracks which of a relay's topics have subscribers, and registers the relay's handlers as subscribers.

use std::{
    collections::BTreeMap,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::sync::watch;

use super::{
    renames::{Deploy, Named},
    served::Served,
};
use crate::{
    Error,
    relay::{
        builder::ready_made::ReadyMade,
        connection::{Connection, with_session},
    },
    router::{AnyEntry, Callee, Work, forwards::kept},
    row::{
        lane::Order,
        route::{Queue, Route},
    },
    store::{self, LiveRelay, Recorded, ServedTopic, Subscription, Table},
};

/// How long a relay uses the list of an order group's queues before it reads the list again.
pub(crate) const GROUP_LIST_AGE: Duration = Duration::from_secs(1);

/// The subscriptions of a relay's handlers.
#[derive(Debug, Default)]
pub(crate) struct Subscribed {
    /// The routes to which messages for the relay's named handlers are published.
    named: Vec<Route>,
    /// The routes of all unnamed handlers, whether or not their topics have subscribers.
    unnamed: Vec<Route>,
    handlers: Vec<Handler>,
    /// The topics of unnamed handlers that also have other subscribers.
    shared: watch::Sender<Vec<&'static str>>,
    /// Whether `shared` has ever contained a topic.
    with_others: AtomicBool,
    /// How to call the `outbox` command for the table.
    command: String,
    /// The relay's name, which all builds of a service share.
    relay_name: Option<String>,
    ready_made: Option<ReadyMade>,
    /// The relay's topics that the database records as members of an order group, each with the group's name.
    grouped: OnceLock<BTreeMap<&'static str, &'static str>>,
}

/// A handler or sink with its subscriber name, which is empty if it is unnamed.
#[derive(Debug)]
struct Handler {
    topic: &'static str,
    name: &'static str,
    /// The name of the function or the sink.
    function: &'static str,
    /// `None` for a forward.
    crate_name: Option<&'static str>,
    is_forward: bool,
    all_have_names: bool,
    is_ordered: bool,
    /// The order group of the message type, which is empty if it has none. `None` for a forward without a type, which follows the
    /// database.
    group: Option<&'static str>,
    /// Whether the type is not ordered, but an earlier version is.
    was_ordered: bool,
    /// Whether the message is a variant of an `#[outbox::event]`.
    is_in_enum: bool,
}

impl Subscribed {
    /// Collects the subscriptions from a router's entries and the relay's unordered routes.
    pub(crate) fn of(
        entries: &[AnyEntry],
        served: &[Served],
        relay_name: Option<&str>,
        ready_made: Option<&ReadyMade>,
        table: &Table,
    ) -> Self {
        let mut named = Vec::new();
        let mut unnamed = Vec::new();
        for served in served {
            let published = served.route.in_queue(Queue::published(served.topic));
            match served.has_name() {
                true if named.contains(&published) => {}
                true => named.push(published),
                false => unnamed.push(published),
            }
        }
        let handlers = entries.iter().map(|entry| Handler {
            topic: entry.info.topic,
            name: entry.info.subscriber.unwrap_or_default(),
            function: entry.info.name.rsplit(" => ").next().unwrap_or_default(),
            crate_name: entry.crate_name,
            is_forward: matches!(entry.work, Work::Many(Callee::Sink(_))),
            all_have_names: entry.info.all_have_names,
            is_ordered: entry.info.order != Order::None,
            group: entry.info.is_typed().then_some(entry.info.lineage.group),
            is_in_enum: entry.info.lineage.is_in_enum,
            was_ordered: entry.info.order == Order::None && entry.info.lineage.has_order(),
        });
        let mut handlers: Vec<_> = handlers.collect();
        // Register named handlers first, because an unnamed one joins only topics that have subscribers.
        handlers.sort_by_key(|handler| handler.name.is_empty());
        let subscribed = Self {
            with_others: AtomicBool::new(false),
            shared: watch::Sender::default(),
            named,
            unnamed,
            handlers,
            command: table.command(),
            relay_name: relay_name.map(str::to_owned),
            ready_made: ready_made.cloned(),
            grouped: OnceLock::new(),
        };
        subscribed.expect_own_subscribers();
        subscribed
    }

    /// Counts the topics that the relay's own named handlers share with an unnamed one, without waiting for a probe. The next probe
    /// then notices if a restore has removed their subscribers.
    fn expect_own_subscribers(&self) {
        let known = self.shared.borrow().clone();
        let has_named = |topic: &str| self.named.iter().any(|route| route.queue.topic == topic);
        let topics = self.unnamed.iter().map(|route| route.queue.topic);
        self.shares(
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
    pub(crate) fn shares(&self, topics: Vec<&'static str>) -> bool {
        let mut are_new = false;
        self.shared.send_if_modified(|shared| {
            are_new = topics.iter().any(|topic| !shared.contains(topic));
            self.with_others.fetch_or(are_new, Ordering::Relaxed);
            let has_changed = *shared != topics;
            *shared = topics;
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
        let handlers = self.handlers.iter().filter(move |it| it.topic == topic);
        handlers.map(|handler| handler.name)
    }

    /// Whether these topics include all that [`shares`](Self::shares) was last given.
    pub(crate) fn are_all_shared(&self, topics: &[&str]) -> bool {
        self.shared.borrow().iter().all(|it| topics.contains(it))
    }

    /// Returns a receiver that is notified when the set of shared topics changes.
    pub(crate) fn changes(&self) -> watch::Receiver<Vec<&'static str>> {
        self.shared.subscribe()
    }

    /// The routes whose published messages this relay fans out.
    pub(crate) fn published(&self) -> Vec<Route> {
        let shared = self.shared.borrow();
        let unnamed = self.unnamed.iter();
        let unnamed = unnamed
            .filter(|route| shared.contains(&route.queue.topic) && !self.named.contains(route))
            .copied();
        self.named.iter().copied().chain(unnamed).collect()
    }

    /// What the relay records about its topics, sorted by name.
    pub(crate) fn topics(&self) -> Vec<ServedTopic<'static>> {
        let mut topics = BTreeMap::new();
        for &Handler {
            topic,
            name,
            is_ordered,
            group,
            ..
        } in &self.handlers
        {
            let served = topics.entry(topic).or_insert(ServedTopic {
                topic,
                is_ordered,
                has_unnamed_handler: false,
                group: None,
            });
            served.group = served.group.or(group.filter(|group| !group.is_empty()));
            served.is_ordered |= is_ordered;
            served.has_unnamed_handler |= name.is_empty();
        }
        topics.into_values().collect()
    }

    /// Records the relay's topics and registers all its handlers as subscribers, before the relay claims anything. An unnamed
    /// handler becomes a subscriber only if its topic has others.
    pub(crate) async fn join(&self, connection: &mut Connection) -> Result<(), Error> {
        self.record(connection, &self.topics()).await?;
        self.subscribe(connection).await?;
        self.expect_own_subscribers();
        if self.has_new_variant(connection).await {
            // Running relays must read the group again before this process publishes the variant, or later events could overtake it.
            tokio::time::sleep(GROUP_LIST_AGE).await;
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
            return self.subscribe_all(connection, &wanted).await;
        }
        let listed = with_session!(connection, "listing subscribers", |session| session
            .subscribers())?;
        let shared: Vec<_> = listed.iter().map(|listed| &*listed.topic).collect();
        // The role may lack the privileges for this. The fan-out tries again, and reports that.
        let _ = self.join_others(connection, &shared).await;
        Ok(())
    }

    /// Records the relay's topics, and fails if the database has one of them in another order group.
    async fn record(
        &self,
        connection: &mut Connection,
        topics: &[ServedTopic<'_>],
    ) -> Result<(), Error> {
        let mut recorded = with_session!(connection, "recording the relay's topics", |session| {
            session.topics()
        })?;
        self.check_groups(&recorded)?;
        let mut missing = topics.to_vec();
        missing.retain(|served| served.is_missing_from(&recorded));
        if !missing.is_empty() {
            recorded = with_session!(
                connection,
                "recording the relay's topics",
                |session| async {
                    session.record_topics(&missing).await?;
                    // A relay that started at the same time may have recorded another group first.
                    session.topics().await
                }
            )?;
            self.check_groups(&recorded)?;
        }
        for &ServedTopic { topic, group, .. } in topics {
            let is_in_enum = self
                .handlers
                .iter()
                .any(|handler| handler.topic == topic && handler.is_in_enum);
            if !is_in_enum && members(&recorded, group) == 1 {
                tracing::warn!(
                    topic,
                    group,
                    "this is the only topic of its order group, so it shares its order with no other; if the group's name is mistyped, correct it \
                     and run `{} ungroup {topic}`",
                    self.command
                );
            }
        }
        let with_group =
            |topic: &'static str| Some((topic, kept(recorded.get(topic)?.group.as_deref()?)));
        let topics = self.handlers.iter().map(|handler| handler.topic);
        self.grouped
            .get_or_init(|| topics.filter_map(with_group).collect());
        Ok(())
    }

    fn check_groups(&self, recorded: &BTreeMap<String, Recorded>) -> Result<(), Error> {
        for Handler { topic, group, .. } in &self.handlers {
            let known = recorded.get(*topic).and_then(|row| row.group.as_deref());
            let Some((known, own)) = known.zip(*group).filter(|(known, own)| known != own) else {
                continue;
            };
            let own = match own {
                "" => "no group".to_owned(),
                own => format!("the group `{own}`"),
            };
            return Err(Error::config(format!(
                "topic `{topic}` is in the order group `{}`, but this relay's message type has {own}; write \
                 `ordered(group = \"{0}\")`, or take the topic out of the group with `{1} ungroup {topic}`",
                known.escape_debug(),
                self.command
            )));
        }
        Ok(())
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
        wanted.retain(|it| it.name.is_empty() && topics.contains(&it.topic));
        self.subscribe_all(connection, &wanted).await
    }

    async fn subscribe_all(
        &self,
        connection: &mut Connection,
        wanted: &[Subscription<'_>],
    ) -> Result<(), Error> {
        let joined = add_subscribers(connection, wanted).await?;
        for queue in &joined {
            tracing::info!(topic = queue.topic, subscriber = queue.name(), "subscribed");
        }
        if !joined.is_empty() {
            // This only leads to warnings, so a failure does not stop the relay.
            let _ = Box::pin(self.warn_about_renames(connection, &joined)).await;
        }
        Ok(())
    }

    async fn warn_about_renames(
        &self,
        connection: &mut Connection,
        joined: &[Queue<String>],
    ) -> Result<(), Error> {
        let listed = with_session!(connection, "listing subscribers", |session| session
            .subscribers())?;
        let relays = with_session!(connection, "listing relays", |session| session
            .live_relays())?;
        let deploy = self.deploy(&listed);
        for queue in joined {
            for rename in deploy.likely_renames(queue.borrowed(), &relays) {
                tracing::warn!(topic = queue.topic, "{}", rename.warning(&self.command));
            }
        }
        Ok(())
    }

    /// Fails if one of the relay's handlers or forwards would subscribe although it is running under another name.
    pub(crate) async fn check_names(&self, connection: &mut Connection) -> Result<(), Error> {
        let listed = with_session!(connection, "listing subscribers", |session| session
            .subscribers())?;
        let deploy = self.deploy(&listed);
        if deploy.new_handlers().next().is_none() {
            return Ok(());
        }
        let relays = with_session!(connection, "listing relays", |session| session
            .live_relays())?;
        let rename = deploy.rename_of_running_handler(&relays);
        let refusal = rename.map(|it| it.refusal(&self.command, self.ready_made.is_some()));
        refusal.map_or(Ok(()), |it| Err(Error::config(it)))
    }

    fn deploy<'a>(&'a self, listed: &'a [store::Subscribed]) -> Deploy<'a> {
        let own = self.handlers.iter().map(|it| Named {
            queue: Queue::of_subscriber(it.topic, it.name),
            function: it.function,
            crate_name: it.crate_name,
            is_forward: it.is_forward,
        });
        Deploy {
            own: own.collect(),
            relay_name: self.relay_name.as_deref(),
            ready_made: self.ready_made.as_ref(),
            listed: listed.iter().map(|it| it.queue()).collect(),
        }
    }
}

const TRIES: u32 = 5;

/// The number of topics that are recorded in a group.
fn members(recorded: &BTreeMap<String, Recorded>, group: Option<&str>) -> usize {
    group.map_or(0, |group| {
        recorded
            .values()
            .filter(|row| row.group.as_deref() == Some(group))
            .count()
    })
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

/// Returns the queues of the subscribers that were missing.
async fn add_subscribers(
    connection: &mut Connection,
    wanted: &[Subscription<'_>],
) -> Result<Vec<Queue<String>>, Error> {
    if wanted.is_empty() {
        return Ok(Vec::new());
    }
    let mut tries = 1;
    loop {
        match with_session!(connection, "subscribing to a topic", |session| session
            .subscribe(wanted))
        {
            // The change can conflict with a concurrent unsubscribe.
            Err(error) if error.is_retryable() && tries < TRIES => tries += 1,
            joined => return joined,
        }
    }
}
