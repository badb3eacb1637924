//! Forwards messages until shutdown, and periodically scans for new topics. A relay's topics are fixed, so a new topic starts a new
//! relay while the previous one finishes its in-flight messages.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use outbox::{Forwards, Relay, RelayHandle, Retention, Stats, source::UNROUTED};
use tokio::task::JoinSet;

use super::{
    config::{Config, Target, Time},
    destination::Destination,
    patterns::Found,
    plan::{Plan, Scan, plan},
    status::Status,
};
use crate::{
    database::{Database, Pool, each},
    failure::Failure,
};

/// The minimum interval between scans for new topics.
const LOOK: Duration = Duration::from_secs(5);

/// The maximum number of versions of a topic that [`Forwards::ordered`] accepts.
const MOST_VERSIONS: u32 = 100;

/// The wait after a scan is at least this many times the scan's duration, which limits the load of slow scans.
const PART: u32 = 20;

/// The topics that a relay forwards.
type Topics = BTreeMap<String, Served>;

/// How one topic is forwarded.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Served {
    versions: BTreeSet<u32>,
    /// Whether to send one message of a key at a time, because the configuration says so or the messages were published as ordered.
    is_ordered: bool,
    has_tenants: bool,
}

pub(crate) struct Server<'c> {
    database: &'c Database,
    config: &'c Config,
    status: Arc<Status>,
    /// The running relay and its topics.
    current: Option<(RelayHandle, Topics)>,
    /// Replaced relays that are still shutting down.
    ending: JoinSet<()>,
    /// Topics that another relay delivers. They stay excluded even while that relay is absent, such as during a deploy.
    left: BTreeSet<String>,
    /// Topics that match a prefix, but that a source receives.
    received: BTreeSet<String>,
    /// Topics that match no entry and that no relay delivers. Each is logged once.
    nobodys: BTreeSet<String>,
}

impl<'c> Server<'c> {
    pub(crate) fn new(database: &'c Database, config: &'c Config, status: Arc<Status>) -> Self {
        Self {
            database,
            config,
            status,
            current: None,
            ending: JoinSet::new(),
            left: BTreeSet::new(),
            received: BTreeSet::new(),
            nobodys: BTreeSet::new(),
        }
    }

    /// Starts forwarding the topics that are in the table. A conflict with another relay is an error here, but only a warning once the
    /// relay is running.
    pub(crate) async fn start(&mut self) -> Result<(), Failure> {
        let plan = self.scan().await?;
        if let Some(taken) = plan.taken.first() {
            return Err(Failure::Usage(taken.to_string()));
        }
        self.follow(&plan).await
    }

    /// Runs until `stop` completes.
    pub(crate) async fn run(mut self, stop: impl Future<Output = ()>) {
        let mut stop = pin!(stop);
        let mut wait = LOOK;
        loop {
            tokio::select! {
                () = &mut stop => break,
                () = tokio::time::sleep(wait) => {}
            }
            let began = Instant::now();
            let looked = tokio::select! {
                () = &mut stop => break,
                looked = self.look() => looked,
            };
            self.status.looked(looked);
            wait = LOOK.max(began.elapsed() * PART);
            while self.ending.try_join_next().is_some() {}
        }
        tracing::info!("shutting down: waiting for in-flight messages");
        if let Some((relay, _)) = self.current.take() {
            self.ending.spawn(end(relay));
        }
        self.ending.join_all().await;
    }

    /// Scans for new topics.
    async fn look(&mut self) -> Result<(), Failure> {
        let plan = self.scan().await?;
        for taken in &plan.taken {
            if self.left.insert(taken.topic.clone()) {
                tracing::warn!("{taken}");
            }
        }
        self.follow(&plan).await
    }

    /// Warns once for each topic that has pending messages and no relay to deliver them, because its name may be misspelled.
    fn warn_of_left(&mut self, stats: &Stats) {
        for route in stats.routes.iter().filter(|route| route.unrouted) {
            let found = self.config.patterns.of(&route.topic);
            if route.topic == UNROUTED {
                if !self.config.sources.is_empty() && self.nobodys.insert(route.topic.clone()) {
                    tracing::warn!(
                        "records are waiting under {UNROUTED}; add their topics to `topics` or `ignore` of their source"
                    );
                }
            } else if matches!(found, Found::Nothing) && self.nobodys.insert(route.topic.clone()) {
                tracing::warn!(topic = ?route.topic, "messages are pending, but no entry in [forward] matches their topic");
            }
        }
    }

    async fn scan(&mut self) -> Result<Plan<'c, Target>, Failure> {
        let scan = Scan::of(self.database, &self.config.patterns).await?;
        self.status.counted(&scan.stats);
        self.warn_of_left(&scan.stats);
        for topic in scan.received.difference(&self.received) {
            tracing::info!(
                topic,
                "a `*` pattern does not forward a received topic; to forward the topic, name it in [forward]"
            );
        }
        let mut plan = plan(&self.config.patterns, &self.config.name, &scan);
        self.received = scan.received;
        let left = &self.left;
        plan.forwards
            .retain(|topic, forward| forward.is_named || !left.contains(topic));
        Ok(plan)
    }

    /// Starts a new relay if the plan changes the forwarded topics. Topics that are already forwarded are kept even if they have no
    /// rows, because they may get more.
    async fn follow(&mut self, plan: &Plan<'c, Target>) -> Result<(), Failure> {
        let before = self.current.as_ref().map(|(_, topics)| topics);
        let mut topics = before.cloned().unwrap_or_default();
        topics.retain(|topic, _| !self.left.contains(topic) || plan.forwards.contains_key(topic));
        topics.retain(|topic, _| !self.received.contains(topic));
        for (topic, forward) in &plan.forwards {
            if !forward.is_named {
                // A prefix matches many topics, and a missing destination for one of them must not stop the others.
                forward.line.to.trust(topic);
            }
            let served = topics.entry(topic.clone()).or_default();
            served.versions.extend(&forward.versions);
            served.is_ordered |= forward.is_ordered || forward.line.is_ordered;
            served.has_tenants |= forward.has_tenants;
        }
        if topics.is_empty() {
            // If a relay is running, its last topic has just been excluded.
            self.status.runs(None);
            if let Some((before, _)) = self.current.take() {
                self.ending.spawn(end(before));
            }
            return Ok(());
        }
        if before == Some(&topics) {
            return Ok(());
        }
        let relay = self.relay(&topics).await?;
        for (topic, served) in &topics {
            if before.and_then(|before| before.get(topic)) != Some(served) {
                let Served {
                    versions,
                    is_ordered,
                    ..
                } = served;
                tracing::info!(topic, ?versions, in_order = is_ordered, "forwarding");
            }
        }
        self.status.runs(Some(relay.clone()));
        if let Some((before, _)) = self.current.replace((relay.spawn(), topics)) {
            self.ending.spawn(end(before));
        }
        Ok(())
    }

    async fn relay(&self, topics: &Topics) -> Result<Relay<Forwards<Destination>>, Failure> {
        let mut forwards = Forwards::new();
        for (topic, served) in topics {
            let (Found::Exact(line) | Found::Prefix(_, line)) = self.config.patterns.of(topic)
            else {
                continue;
            };
            let (versions, to) = (&served.versions, line.to.clone());
            forwards = match (versions.first(), versions.last()) {
                (Some(&oldest), Some(&newest)) if served.is_ordered => {
                    // Plain SQL can insert a version far from the others, and that must not stop the relay.
                    let newest = newest.min(oldest.saturating_add(MOST_VERSIONS - 1));
                    forwards.ordered(topic, oldest..=newest, to)?
                }
                _ => forwards.topic(topic, versions.iter().copied(), to)?,
            };
        }
        let settings = &self.config.relay;
        let database = self.database;
        let mut builder = each!(database, pool => Relay::forwarding(pool, forwards))
            .outbox(&database.outbox)
            .name(&self.config.name)
            .error_text(self.status.hider());
        builder = self.config.sources.add_to(builder);
        for (topic, _) in topics.iter().filter(|(_, served)| served.has_tenants) {
            builder = builder.tenants(topic);
        }
        match (&settings.listener, &database.pool) {
            (Some(url), _) => builder = builder.listener(url.as_str()),
            // A pooler does not pass on notifications.
            (None, Pool::Postgres(pool)) if !database.is_pooled => {
                builder = builder.listener((*pool.connect_options()).clone());
            }
            (None, Pool::Replicated(_, url)) if !database.is_pooled => {
                builder = builder.listener(url)
            }
            _ => {}
        }
        if let Some(calls) = settings.concurrency {
            builder = builder.concurrency(calls);
        }
        if let Some(attempts) = settings.max_attempts {
            builder = builder.max_attempts(attempts);
        }
        if let Some(Time(timeout)) = settings.timeout {
            builder = builder.handler_timeout(timeout);
        }
        if let Some(Time(lease)) = settings.lease {
            builder = builder.lease(lease);
        }
        if let Some(Time(grace)) = settings.grace {
            builder = builder.grace(grace);
        }
        if let Some(Time(interval)) = settings.poll_interval {
            builder = builder.poll_interval(interval);
        }
        if let Some(Time(delay)) = settings.max_delay {
            builder = builder.max_delay(delay);
        }
        if let Some(Time(timeout)) = settings.sink_check_timeout {
            builder = builder.sink_check_timeout(timeout);
        }
        let mut retention = Retention::new();
        if let Some(Time(age)) = settings.keep_delivered {
            retention = retention.delivered(age);
        }
        if let Some(Time(age)) = settings.keep_dead {
            retention = retention.dead(age);
        }
        Ok(builder.retention(retention).build().await?)
    }
}

async fn end(relay: RelayHandle) {
    if let Err(error) = relay.shutdown().await {
        tracing::warn!("a relay did not shut down cleanly: {error}");
    }
}
