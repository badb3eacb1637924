//! What is in the table: per topic, version and state; and who serves it.

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    fmt,
    future::{Future, IntoFuture},
    pin::Pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use crate::{
    Error, LiveRelay, Outbox, Paused, Unavailable,
    error::Context as _,
    meter,
    operator::pause::unavailable,
    store::{self, ALIVE, ALL, DatabasePool, FailingCount, RouteCount, Store, environment},
    subscriber::is_of_topic,
};

/// How many messages wait, run, are kept and are dead; which relays live, and which topics are paused.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// One entry per topic and version that has rows, in that order.
    pub routes: Vec<RouteStats>,
    /// The relays that were seen within the last 30 s, in the order of their start.
    pub relays: Vec<LiveRelay>,
    /// The topics that were paused by name, in the order of their names.
    pub paused: Vec<Paused>,
    /// The pause of [all topics](Outbox::pause_all), if there is one.
    pub all_paused: Option<Paused>,
    /// The [environment](crate::OutboxBuilder::environment) that the tables belong to, if it has a name.
    pub environment: Option<String>,
    /// No more rows than this were counted of each route and state: a count that is as high means "so many
    /// or more". `None`: all were counted.
    pub limit: Option<u64>,
}

/// The messages of one topic and version.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteStats {
    /// The topic.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// Waiting for a relay, their time has come.
    pub due: u64,
    /// Of those due, how many have been so for less than a minute, than ten minutes, than an hour, and for longer. Counts at the
    /// [limit](Stats::limit) are taken for the longest time.
    pub due_by_age: [u64; 4],
    /// Delayed or in backoff.
    pub scheduled: u64,
    /// Of those scheduled, the ones that were published with a delay. All of them, where more are scheduled than were counted.
    pub delayed: u64,
    /// Leased by a relay.
    pub processing: u64,
    /// Delivered and kept.
    pub delivered: u64,
    /// Given up.
    pub dead: u64,
    /// How long the oldest due message has been due.
    pub oldest_due: Option<Duration>,
    /// Messages wait (pending, or left behind by a relay whose lease expired), and no live relay serves
    /// this topic and version.
    pub unrouted: bool,
    /// The topic is paused, by its name or with all others.
    pub paused: bool,
    /// A relay serves it, and something that its handler or sink needs is unavailable: what was said last, and until when they
    /// wait, if they were told.
    pub unavailable: Option<Unavailable>,
    /// Keys of an ordered topic that are held up by a message that failed.
    pub held_up: u64,
    /// Messages were published in the order of their keys; see [Order](crate::docs::order).
    pub ordered: bool,
    /// Messages were published with a tenant; see [Tenants](crate::docs::tenants).
    pub tenants: bool,
    /// Those that have failed and wait for their next attempt: of an ordered topic a part of those due, else of those
    /// scheduled.
    pub failing: u64,
    /// When the first of them failed first, as far as their last ten errors tell.
    pub failing_since: Option<SystemTime>,
    /// The latest of their errors.
    pub last_error: Option<String>,
    /// The message that had it.
    pub last_failed: Option<Uuid>,
}

/// How many rows of a route and state are counted, unless all have to be.
const LIMIT: u64 = 10_000;

/// A question for statistics; made by [`Outbox::stats`].
#[must_use = "it is asked when it is awaited"]
pub struct StatsQuery {
    store: Result<Arc<dyn Store>, Error>,
    limit: Option<u64>,
}

impl Outbox {
    /// Counts the rows of the table, when it is awaited: `outbox.stats(&pool).await?`. Up to 10,000 rows
    /// per route and state are counted, all by index, so that it costs little however large the table is;
    /// `outbox.stats(&pool).exact().await?` counts them all.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for route in outbox.stats(pool).await?.routes {
    ///     println!("{}: {} due, {} dead", route.topic, route.due, route.dead);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`]; [`Error::is_schema_mismatch`] without the table.
    pub fn stats(&self, pool: &impl DatabasePool) -> StatsQuery {
        StatsQuery {
            store: store::reach(self.prepared(), pool),
            limit: Some(LIMIT),
        }
    }
}

impl StatsQuery {
    /// Counts all rows, however many they are.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let stats = outbox.stats(pool).exact().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn exact(mut self) -> Self {
        self.limit = None;
        self
    }

    async fn ask(self) -> Result<Stats, Error> {
        let reached = self.store?;
        let store = reached.admin();
        let counts = store.stats(self.limit).await;
        let counts = counts.context("counting messages")?;
        let relays = store.relays(ALIVE).await.context("listing relays")?;
        let paused = store.paused().await;
        let mut paused = paused.context("listing paused topics")?;
        let waits = unavailable(store, &paused).await;
        let waits = waits.context("listing paused topics")?;
        let environment = environment(&paused).map(str::to_owned);
        paused.retain(Paused::is_by_person);
        paused.sort_by(|a, b| a.topic.cmp(&b.topic));
        let (all_paused, paused): (Vec<_>, Vec<_>) =
            paused.into_iter().partition(|paused| paused.topic == ALL);
        let all_paused = all_paused.into_iter().next();
        // An ordered topic has several places in the table, and a version may have several tags.
        let mut routes: BTreeMap<_, RouteCount> = BTreeMap::new();
        let mut unrouted = BTreeSet::new();
        for count in counts {
            let route = (count.topic.clone(), count.version.number());
            if is_unrouted(&count, &relays) {
                unrouted.insert(route.clone());
            }
            match routes.entry(route) {
                Entry::Vacant(entry) => drop(entry.insert(count)),
                Entry::Occupied(mut entry) => entry.get_mut().add(&count),
            }
        }
        let mut failing: BTreeMap<_, FailingCount> = BTreeMap::new();
        let may_fail = |route: &RouteCount| route.scheduled + route.held_up > 0;
        if routes.values().any(may_fail) {
            let found = store.failing(self.limit).await;
            for found in found.context("looking for failing messages")? {
                match failing.entry((found.topic.clone(), found.version.number())) {
                    Entry::Vacant(entry) => drop(entry.insert(found)),
                    Entry::Occupied(mut entry) => entry.get_mut().add(found),
                }
            }
        }
        let routes = routes.into_iter().map(|(route, count)| {
            let failing = failing.remove(&route);
            let is_paused =
                all_paused.is_some() || paused.iter().any(|paused| paused.topic == count.topic);
            let is_unrouted = unrouted.contains(&route);
            RouteStats::new(
                count,
                failing,
                self.limit,
                &relays,
                is_paused,
                is_unrouted,
                &waits,
            )
        });
        let stats = Stats {
            routes: routes.collect(),
            relays,
            paused,
            all_paused,
            environment,
            limit: self.limit,
        };
        meter::backlog(&stats, &reached.place());
        Ok(stats)
    }
}

/// Whether rows wait that no live relay would claim.
fn is_unrouted(count: &RouteCount, relays: &[LiveRelay]) -> bool {
    let mut claims = relays.iter().flat_map(|relay| &relay.claims);
    let is_served =
        claims.any(|(topic, served)| is_of_topic(&count.topic, topic) && *served == count.version);
    let waits = count.due + count.scheduled + count.expired > 0;
    waits && !is_served
}

impl RouteStats {
    fn new(
        count: RouteCount,
        failing: Option<FailingCount>,
        limit: Option<u64>,
        relays: &[LiveRelay],
        is_paused: bool,
        is_unrouted: bool,
        unavailable: &[Unavailable],
    ) -> Self {
        let version = count.version.number();
        let failed = failing.as_ref().map_or(0, |failing| failing.count);
        let is_counted = limit.is_none_or(|limit| count.scheduled < limit);
        Self {
            version,
            due: count.due,
            due_by_age: {
                let [minute, ten, hour] = count.due_for;
                [
                    count.due.saturating_sub(minute),
                    minute.saturating_sub(ten),
                    ten.saturating_sub(hour),
                    hour,
                ]
            },
            scheduled: count.scheduled,
            delayed: match is_counted && !count.is_ordered {
                true => count.scheduled.saturating_sub(failed),
                false => count.scheduled,
            },
            processing: count.processing,
            delivered: count.delivered,
            dead: count.dead,
            oldest_due: count.oldest_due,
            unrouted: is_unrouted,
            paused: is_paused,
            unavailable: unavailable
                .iter()
                .chain(relays.iter().flat_map(|relay| &relay.unavailable))
                .find(|lacks| lacks.topic == count.topic)
                .cloned(),
            held_up: count.held_up,
            ordered: count.is_ordered,
            tenants: count.has_tenants,
            failing: failed,
            failing_since: failing
                .as_ref()
                .and_then(|failing| Some(failing.since?.into())),
            last_failed: failing.as_ref().and_then(|failing| failing.id),
            last_error: failing.and_then(|failing| failing.error),
            topic: count.topic,
        }
    }

    /// All that waits: due, delayed or in backoff.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let stats = outbox.stats(pool).await?;
    /// let waiting: u64 = stats.routes.iter().map(|route| route.pending()).sum();
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn pending(&self) -> u64 {
        self.due + self.scheduled
    }
}

impl IntoFuture for StatsQuery {
    type Output = Result<Stats, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<Stats, Error>> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.ask())
    }
}

impl fmt::Debug for StatsQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatsQuery")
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}
