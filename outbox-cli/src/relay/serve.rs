//! Forwards messages until shutdown, and periodically scans for new topics. A relay's topics are fixed, so a new topic starts a new
//! relay while the previous one finishes its in-flight messages.

use std::{
    collections::BTreeSet,
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use outbox::{relay::RelayHandle, source::UNROUTED};
use tokio::task::JoinSet;

use super::{
    assemble::{self, Served, Topics},
    config::Config,
    patterns::Found,
    plan::{Plan, Scan, Taken, abandoned, plan},
    status::Status,
};
use crate::{database::Database, failure::Failure};

/// The minimum interval between scans for new topics.
const LOOK: Duration = Duration::from_secs(5);

/// The wait after a scan is at least this many times the scan's duration, which limits the load of slow scans.
const PART: u32 = 20;

pub(crate) struct Server<'c> {
    database: &'c Database,
    config: &'c Config,
    status: Arc<Status>,
    /// The running relay and its topics.
    current: Option<(RelayHandle, Topics)>,
    /// Replaced relays that are still shutting down.
    ending: JoinSet<()>,
    /// The queues that were left to other services. Each is logged once.
    left: BTreeSet<Taken>,
    /// Topics that match a prefix, but that a source receives.
    received: BTreeSet<String>,
    /// Topics that match no entry and that no relay delivers. Each is logged once.
    nobodys: BTreeSet<String>,
    /// The warnings about abandoned subscribers that applied at the last scan.
    abandoned: BTreeSet<String>,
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
            abandoned: BTreeSet::new(),
        }
    }

    /// Stores the patterns, and starts forwarding the topics that are in the table.
    pub(crate) async fn start(&mut self) -> Result<(), Failure> {
        let (scan, plan) = self.scan().await?;
        assemble::check_persistence(self.config).await?;
        if plan.forwards.is_empty() {
            let samples = assemble::without_topics(self.database, self.config)?;
            drop(samples.build().await.map_err(assemble::refusal)?);
        }
        self.follow(&plan, false).await?;
        // If the start is refused, the advice of these warnings would contradict the error's.
        self.warn_of_left(&scan);
        Ok(())
    }

    /// Runs until `stop` completes.
    pub(crate) async fn run(mut self, stop: impl Future<Output = ()>) {
        let mut stop = pin!(stop);
        let mut wait = LOOK;
        let mut previous = Duration::ZERO;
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
            // A timeout during an outage, or one slow login, says nothing about the cost of a scan.
            let took = if looked.is_ok() {
                began.elapsed()
            } else {
                Duration::ZERO
            };
            wait = LOOK.max(took.min(previous) * PART);
            previous = took;
            self.status.looked(looked);
            while self.ending.try_join_next().is_some() {}
        }
        self.status.stops();
        tracing::info!("shutting down: waiting for in-flight messages");
        if let Some((relay, _)) = self.current.take() {
            self.ending.spawn(end(relay));
        }
        self.ending.join_all().await;
    }

    /// Scans for new topics.
    async fn look(&mut self) -> Result<(), Failure> {
        let (scan, plan) = self.scan().await?;
        self.warn_of_left(&scan);
        self.follow(&plan, true).await
    }

    /// Warns once for each topic that has pending messages and no relay to deliver them, because its name may be misspelled.
    fn warn_of_left(&mut self, scan: &Scan) {
        let stats = &scan.stats;
        let abandoned = abandoned(self.config, scan);
        for warning in abandoned.difference(&self.abandoned) {
            tracing::warn!("{warning}");
        }
        self.abandoned = abandoned;
        let published = stats
            .routes
            .iter()
            .filter(|route| !route.topic.contains('@'));
        for route in published.filter(|route| route.unrouted) {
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

    async fn scan(&mut self) -> Result<(Scan, Plan<'c>), Failure> {
        let scan = Scan::of(self.database, &self.config.patterns).await;
        self.status.scanned(scan.is_ok());
        let scan = scan?;
        for topic in scan.received.difference(&self.received) {
            tracing::info!(
                topic,
                "a `*` pattern does not forward a received topic; to forward the topic, name it in [forward]"
            );
        }
        let plan = plan(self.config, &scan);
        self.received.clone_from(&scan.received);
        Ok((scan, plan))
    }

    /// Starts a new relay if the plan changes the forwarded topics. Topics that are already forwarded are kept even if they have no
    /// rows, because they may get more.
    async fn follow(&mut self, plan: &Plan<'c>, is_running: bool) -> Result<(), Failure> {
        for taken in &plan.taken {
            if self.left.insert(taken.clone()) {
                tracing::warn!("{taken}");
            }
        }
        let before = self.current.as_ref().map(|(_, topics)| topics);
        let mut topics = before.cloned().unwrap_or_default();
        topics.retain(|topic, _| !self.received.contains(topic));
        assemble::extend(&mut topics, plan);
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
        let builder = assemble::builder(self.database, self.config, &topics, is_running)?;
        let relay = builder.error_text(self.status.hider()).build().await;
        let relay = relay.map_err(assemble::refusal)?;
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
}

async fn end(relay: RelayHandle) {
    if let Err(error) = relay.shutdown().await {
        tracing::warn!("a relay did not shut down cleanly: {error}");
    }
}
