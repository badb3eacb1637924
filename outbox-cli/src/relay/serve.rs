//! Forwards until it is told to stop, and looks for new topics meanwhile. A relay's topics are fixed: for new ones another
//! relay begins, and the one before it ends what it has under way.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use outbox::{Forwards, Relay, RelayHandle, Retention, Stats};
use tokio::task::JoinSet;

use super::{
    config::{Config, Target, Time},
    destination::Destination,
    patterns::Found,
    plan::{Plan, plan},
    status::Status,
};
use crate::{
    commands::topics,
    database::{Database, Pool, each},
    failure::Failure,
};

/// How often it looks for new topics, unless a look takes long.
const LOOK: Duration = Duration::from_secs(5);

/// How many versions of an ordered topic [`Forwards::ordered`] takes.
const MOST_VERSIONS: u32 = 100;

/// A look takes no more than one part in so many of the time.
const PART: u32 = 20;

/// The topics that a relay forwards.
type Topics = BTreeMap<String, Served>;

/// What it forwards of one.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Served {
    versions: BTreeSet<u32>,
    /// One message of a key at a time, because the file says so, or because they were published in order.
    is_ordered: bool,
    has_tenants: bool,
}

pub(crate) struct Server<'c> {
    database: &'c Database,
    config: &'c Config,
    status: Arc<Status>,
    /// The relay that runs, and its topics.
    current: Option<(RelayHandle, Topics)>,
    /// Relays that end.
    ending: JoinSet<()>,
    /// Topics that another relay delivers. They are left to it even while it is not seen, as in a deploy.
    left: BTreeSet<String>,
    /// Topics that no line is for, and no relay delivers.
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
            nobodys: BTreeSet::new(),
        }
    }

    /// Begins with what is in the table. A mistake is an error here, and a warning once messages are under way.
    pub(crate) async fn start(&mut self) -> Result<(), Failure> {
        let stats = topics::stats(self.database).await?;
        self.status.counted(&stats);
        self.warn_of_left(&stats);
        let plan = self.plan(&stats);
        if let Some(taken) = plan.taken.first() {
            return Err(Failure::Usage(taken.to_string()));
        }
        self.follow(&plan).await
    }

    /// Goes on until the future ends.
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
        tracing::info!("stopping: waiting for what is under way");
        if let Some((relay, _)) = self.current.take() {
            self.ending.spawn(end(relay));
        }
        self.ending.join_all().await;
    }

    /// Looks for new topics.
    async fn look(&mut self) -> Result<(), Failure> {
        let stats = topics::stats(self.database).await?;
        self.status.counted(&stats);
        self.warn_of_left(&stats);
        let plan = self.plan(&stats);
        for taken in &plan.taken {
            if self.left.insert(taken.topic.clone()) {
                tracing::warn!("{taken}");
            }
        }
        self.follow(&plan).await
    }

    /// Says once of each topic that its messages wait and nobody delivers them: it may be misspelt.
    fn warn_of_left(&mut self, stats: &Stats) {
        for route in stats.routes.iter().filter(|route| route.unrouted) {
            let found = self.config.patterns.of(&route.topic);
            if matches!(found, Found::Nothing) && self.nobodys.insert(route.topic.clone()) {
                tracing::warn!(topic = ?route.topic, "messages wait, and no line of [forward] is for their topic");
            }
        }
    }

    fn plan(&self, stats: &Stats) -> Plan<'c, Target> {
        let mut plan = plan(&self.config.patterns, &self.config.name, stats);
        let left = &self.left;
        plan.forwards
            .retain(|topic, forward| forward.is_named || !left.contains(topic));
        plan
    }

    /// Has a relay forward what the plan says, and what it forwards already: a topic without rows may get some.
    async fn follow(&mut self, plan: &Plan<'c, Target>) -> Result<(), Failure> {
        let before = self.current.as_ref().map(|(_, topics)| topics);
        let mut topics = before.cloned().unwrap_or_default();
        topics.retain(|topic, _| !self.left.contains(topic) || plan.forwards.contains_key(topic));
        for (topic, forward) in &plan.forwards {
            if !forward.is_named {
                // One of many, whose missing destination must not stop the others.
                forward.line.to.trust(topic);
            }
            let served = topics.entry(topic.clone()).or_default();
            served.versions.extend(&forward.versions);
            served.is_ordered |= forward.is_ordered || forward.line.is_ordered;
            served.has_tenants |= forward.has_tenants;
        }
        if topics.is_empty() || before == Some(&topics) {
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
        self.status.runs(relay.clone());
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
                    // A version far from the others, which plain SQL can write, must not end the relay.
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
        for (topic, _) in topics.iter().filter(|(_, served)| served.has_tenants) {
            builder = builder.tenants(topic);
        }
        match (&settings.listener, &database.pool) {
            (Some(url), _) => builder = builder.listener(url.as_str()),
            // A pooler hands on no notification.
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
        tracing::warn!("a relay did not stop well: {error}");
    }
}
