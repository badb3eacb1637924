//! Statistics: message counts by topic, version and state, and the relays that serve them.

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

/// The state of an outbox: message counts, live relays and paused topics.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// One entry for each topic and version that has rows, sorted by topic and then by version.
    pub routes: Vec<RouteStats>,
    /// The relays that were seen within the last 30 s, sorted by start time.
    pub relays: Vec<LiveRelay>,
    /// The topics that were paused individually, sorted by name.
    pub paused: Vec<Paused>,
    /// The pause of [all topics](Outbox::pause_all), if there is one.
    pub all_paused: Option<Paused>,
    /// The [environment](crate::OutboxBuilder::environment) that the tables belong to, if it has a name.
    pub environment: Option<String>,
    /// The maximum number of rows counted for each route and state. If a count reaches this limit, the real number may be higher.
    /// `None` if all rows were counted.
    pub limit: Option<u64>,
}

/// Statistics for the messages of one topic and version.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteStats {
    /// The topic.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// The number of messages that are due and waiting for a relay.
    pub due: u64,
    /// The due messages, grouped by how long they have been due: under a minute, under ten minutes, under an hour, and longer. If
    /// a count reaches the [limit](Stats::limit), the messages are attributed to the oldest group.
    pub due_by_age: [u64; 4],
    /// The number of messages that are delayed or in backoff.
    pub scheduled: u64,
    /// The number of scheduled messages that were published with a delay. Equal to `scheduled` if that count reached the limit.
    pub delayed: u64,
    /// The number of messages that a relay has claimed and not yet settled.
    pub processing: u64,
    /// The number of delivered messages that are retained.
    pub delivered: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// How long the oldest due message has been due.
    pub oldest_due: Option<Duration>,
    /// Whether messages are waiting (pending, or claimed with an expired lease) while no live relay serves this topic and
    /// version.
    pub unrouted: bool,
    /// Whether the topic is paused, either individually or by a pause of all topics.
    pub paused: bool,
    /// The current outage, if the topic's handler or sink reports that its dependency is unavailable. It has the latest reason
    /// and, if one was given, the time until which the relays wait.
    pub unavailable: Option<Unavailable>,
    /// The number of keys that are blocked by a failed message. Only ordered topics have blocked keys.
    pub held_up: u64,
    /// Whether messages were published as ordered by key; see [Order](crate::docs::order).
    pub ordered: bool,
    /// Whether messages were published with a tenant; see [Tenants](crate::docs::tenants).
    pub tenants: bool,
    /// The number of messages that have failed and are waiting for a retry. They are included in `due` for an ordered topic, and
    /// in `scheduled` otherwise.
    pub failing: u64,
    /// The time of the earliest failure among the failing messages. Only the last ten errors of each message are stored, so the
    /// first failure may have been earlier.
    pub failing_since: Option<SystemTime>,
    /// The most recent error among the failing messages.
    pub last_error: Option<String>,
    /// The id of the message that `last_error` belongs to.
    pub last_failed: Option<Uuid>,
}

/// Default limit on the rows counted for each route and state.
const LIMIT: u64 = 10_000;

/// A query for statistics, created by [`Outbox::stats`].
#[must_use = "the query does nothing unless you `.await` it"]
pub struct StatsQuery {
    store: Result<Arc<dyn Store>, Error>,
    limit: Option<u64>,
}

impl Outbox {
    /// Returns a query for the outbox's statistics. Run it with `outbox.stats(&pool).await?`.
    ///
    /// The query counts at most 10,000 rows for each route and state and always uses an index, so it is cheap however large the
    /// table is. To count all rows, use `outbox.stats(&pool).exact().await?`.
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
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the table is missing.
    pub fn stats(&self, pool: &impl DatabasePool) -> StatsQuery {
        StatsQuery {
            store: store::reach(self.prepared(), pool),
            limit: Some(LIMIT),
        }
    }
}

impl StatsQuery {
    /// Counts all rows, without a limit.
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
        // Merge the counts: an ordered topic's rows are spread over lanes and key queues, and a version may have several tags.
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
            for found in found.context("counting failing messages")? {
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

/// Whether there are waiting rows that no live relay would claim.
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

    /// The number of pending messages: due, delayed or in backoff.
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
