//! Statistics: message counts by topic, version and state, and the relays that serve them.

use std::{
    collections::{BTreeMap, HashSet, btree_map::Entry},
    fmt,
    future::{Future, IntoFuture},
    pin::Pin,
    sync::Arc,
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use super::{
    activity::{self, Activity},
    received,
    story::outage_of,
};
use crate::{
    Error, Outbox,
    error::Context as _,
    meter,
    row::route::{Queue, Route},
    store::{
        self, ALL, DatabasePool, FailingCount, LiveRelay, OutboxStatus, Paused, RouteCount,
        SourceStats, Store, Unavailable, pause_of,
    },
};

/// The state of an outbox: message counts, live relays and paused topics.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stats {
    /// One entry for each topic and version that has rows, sorted by topic and then by version.
    pub routes: Vec<RouteStats>,
    /// The relays that were seen within the last 30 s, sorted by start time.
    pub relays: Vec<LiveRelay>,
    /// The current rates of each topic or subscriber that is not idle, for all versions together.
    pub activity: BTreeMap<String, Activity>,
    /// The [sources](crate::docs::receiving), by name. Their gaps are reported only to a role that may read `outbox_sources`.
    pub sources: BTreeMap<String, SourceStats>,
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
    /// The number of messages that are delayed, postponed or in backoff.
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
    /// Like `oldest_due`, but without the messages of blocked keys, which no relay may deliver yet.
    pub oldest_ready: Option<Duration>,
    /// Whether messages are waiting (pending, or claimed with an expired lease) while no live relay serves this topic and
    /// version. Messages that were published as ordered need a relay whose message type is `ordered` too.
    pub unrouted: bool,
    /// Whether the topic is paused, either individually or by a pause of all topics.
    pub paused: bool,
    /// The current outage, if the topic's handler or sink reports that its dependency is unavailable. It has the latest reason
    /// and, if one was given, the time until which the relays wait.
    pub unavailable: Option<Unavailable>,
    /// The number of keys that are blocked by a failed or postponed message. Only ordered topics have blocked keys. Each key is
    /// counted once, under the version of the message that blocks it.
    pub blocked_keys: u64,
    /// Whether the topic is ordered by key, or has messages that were published as ordered; see [Order](crate::docs::order).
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
    /// The number of messages that their handler has postponed, and whose delay has not ended. Like the failing messages, they are
    /// included in `due` or `scheduled`, and are counted among the next messages to become due, up to the [limit](Stats::limit).
    pub postponed: u64,
    /// The time since the oldest postponed message was published.
    pub oldest_postponed: Option<Duration>,
    /// The id of the message that was postponed most recently.
    pub last_postponed: Option<Uuid>,
}

/// Default limit on the rows counted for each route and state.
const LIMIT: u64 = 10_000;

/// A quick query counts up to this limit first. It repeats the count with a higher limit if that reads at most `QUICK_ROWS` rows.
const QUICK_LIMIT: u64 = 100;
const QUICK_ROWS: u64 = 250_000;

/// A query for statistics, created by [`Outbox::stats`].
#[must_use = "the query does nothing unless you `.await` it"]
pub struct StatsQuery {
    store: Result<Arc<dyn Store>, Error>,
    limit: Option<u64>,
    is_quick: bool,
    topic: Option<String>,
    hides_details: bool,
}

impl Outbox {
    /// Returns a query for the outbox's statistics. Run it with `outbox.stats(&pool).await?`.
    ///
    /// The query counts at most 10,000 rows for each route and state and always uses an index, so it is cheap however large the
    /// table is. To count all rows, use `outbox.stats(&pool).exact().await?`.
    ///
    /// On Postgres, the versions of an ordered topic share the limit for the waiting messages of each lane.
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
            is_quick: false,
            topic: None,
            hides_details: false,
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
        self.is_quick = false;
        self
    }

    /// Lowers the [limit](Stats::limit) to 1,000 or 100 if so many topics have many rows that counting them would be slow. Such a
    /// count sets no gauges.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let stats = outbox::Outbox::default().stats(pool).quick().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn quick(mut self) -> Self {
        self.limit = Some(QUICK_LIMIT);
        self.is_quick = true;
        self
    }

    /// Sets the [limit](Stats::limit) to this many rows. With 1, the result says which topics have messages in which states. With 0, it
    /// has no [routes](Stats::routes), and the messages are not read at all. A limit below the default sets no gauges.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let paused = outbox::Outbox::default().stats(pool).up_to(0).await?.paused;
    /// # Ok(())
    /// # }
    /// ```
    pub fn up_to(mut self, rows: u64) -> Self {
        self.limit = Some(rows);
        self.is_quick = false;
        self
    }

    /// Counts only the rows of this topic and of all its subscribers. The relays and pauses are still those of the whole outbox.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let stats = outbox::Outbox::default().stats(pool).topic("orders.placed").exact().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn topic(mut self, topic: &str) -> Self {
        self.topic = Some(Queue::parse(topic).topic.to_owned());
        self
    }

    /// Omits the error's [detail](crate::HandlerError::detail), which can quote a payload, from each [`RouteStats::last_error`].
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let stats = outbox::Outbox::default().stats(pool).ignore_details().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn ignore_details(mut self) -> Self {
        self.hides_details = true;
        self
    }

    /// Alerts rely on the gauges, so a partial count must not lower them. A quick count is made for a person, at no regular interval, so
    /// its gauges would go stale.
    fn sets_gauges(&self) -> bool {
        self.topic.is_none() && !self.is_quick && self.limit.is_none_or(|limit| limit >= LIMIT)
    }

    async fn ask(self) -> Result<Stats, Error> {
        let sets_gauges = self.sets_gauges();
        let stats = self.read().await;
        if stats.is_err() && sets_gauges {
            meter::backlog_unknown();
        }
        stats
    }

    async fn read(mut self) -> Result<Stats, Error> {
        let sets_gauges = self.sets_gauges();
        let reached = self.store?;
        let store = reached.admin();
        let topic = self.topic.as_deref();
        let mut counts = match self.limit {
            Some(0) => Vec::new(),
            limit => store
                .quick_stats(topic, limit)
                .await
                .context("counting messages")?,
        };
        if self.is_quick {
            let capped: u64 = counts.iter().map(|count| count.capped(QUICK_LIMIT)).sum();
            let higher = [LIMIT, LIMIT / 10]
                .into_iter()
                .find(|limit| limit * capped <= QUICK_ROWS);
            self.limit = higher.or(self.limit);
            // The variants of a lane share the limit, so a lane may have been cut short although no count shows it.
            let may_be_cut = |count: &RouteCount| {
                !count.is_exact && (count.capped(QUICK_LIMIT) > 0 || count.route.lane.is_some())
            };
            if higher.is_some() && counts.iter().any(may_be_cut) {
                counts = store
                    .quick_stats(topic, self.limit)
                    .await
                    .context("counting messages")?;
            }
        }
        counts.iter_mut().for_each(|count| count.cap(self.limit));
        let may_fail = counts
            .iter()
            .filter(|count| count.scheduled > 0 || blocks_key(count));
        let may_fail: HashSet<_> = may_fail.map(|count| count.route.clone()).collect();
        let failing = if may_fail.is_empty() {
            Ok(Vec::new())
        } else {
            store
                .failing(may_fail, topic, self.limit, self.hides_details)
                .await
        };
        let failing = failing.context("counting failing messages")?;
        let OutboxStatus {
            relays,
            mut paused,
            outages,
            topics,
            environment,
        } = store
            .status()
            .await
            .context("listing relays, pauses and topics")?;
        let sources = if topics.values().any(|topic| topic.is_received) {
            store.sources().await.context("listing sources")?
        } else {
            Vec::new()
        };

        let mut routes = Vec::new();
        for ((name, _), mut sum) in add_up(&counts, failing, &relays) {
            let queue = sum.count.route.queue.borrowed();
            let is_paused = pause_of(&paused, queue).is_some();
            let outage = outage_of(queue, &outages, &relays).cloned();
            sum.is_ordered |= topics
                .get(queue.topic)
                .is_some_and(|topic| topic.is_ordered);
            routes.push(RouteStats::new(name, sum, self.limit, is_paused, outage));
        }
        paused.sort_by(|a, b| a.topic.cmp(&b.topic));
        let (all_paused, paused): (Vec<_>, Vec<_>) =
            paused.into_iter().partition(|paused| paused.topic == ALL);
        let stats = Stats {
            activity: activity::add_up(&relays, &routes),
            sources: received::with_errors(sources, &relays),
            routes,
            relays,
            paused,
            all_paused: all_paused.into_iter().next(),
            environment,
            limit: self.limit,
        };
        if sets_gauges {
            meter::backlog(&stats, &reached.place());
        }
        Ok(stats)
    }
}

/// The routes of one queue and version, added up. They differ in their lanes, blocked keys, seals and shares.
struct Sum {
    count: RouteCount,
    failing: Option<FailingCount>,
    postponed: Option<FailingCount>,
    /// How many of the failing and postponed rows are counted as scheduled. A row that blocks its key keeps its due time.
    in_backoff: u64,
    oldest_ready: Option<Duration>,
    blocked_keys: u64,
    is_unrouted: bool,
    is_ordered: bool,
    has_tenants: bool,
}

/// Adds up the routes, by the name of their queue and by version.
fn add_up(
    counts: &[RouteCount],
    failing: Vec<FailingCount>,
    relays: &[LiveRelay],
) -> BTreeMap<(String, u32), Sum> {
    let name = |route: &Route<String>| (route.queue.to_string(), route.variant.number());
    let mut sums = BTreeMap::new();
    for count in counts {
        let sum = match sums.entry(name(&count.route)) {
            Entry::Vacant(entry) => entry.insert(Sum {
                count: count.clone(),
                failing: None,
                postponed: None,
                in_backoff: 0,
                oldest_ready: None,
                blocked_keys: 0,
                is_unrouted: false,
                is_ordered: false,
                has_tenants: false,
            }),
            Entry::Occupied(entry) => {
                let sum = entry.into_mut();
                sum.count.add(count);
                sum
            }
        };
        if count.route.blocked_key.is_none() {
            sum.oldest_ready = sum.oldest_ready.max(count.oldest_due);
        }
        let waits = count.due + count.scheduled + count.expired > 0;
        sum.is_unrouted |= waits && !relays.iter().any(|relay| relay.serves(&count.route));
        sum.is_ordered |= count.route.lane.is_some();
        sum.has_tenants |= count.route.variant.share > 0;
    }
    for route in blocking(counts, &failing) {
        sums.entry(name(route))
            .and_modify(|sum| sum.blocked_keys += 1);
    }
    for failing in failing {
        let Some(sum) = sums.get_mut(&name(&failing.route)) else {
            continue;
        };
        if failing.route.blocked_key.is_none() {
            sum.in_backoff += failing.count;
        }
        let total = if failing.is_postponed {
            &mut sum.postponed
        } else {
            &mut sum.failing
        };
        match total {
            Some(total) => total.add(failing),
            None => *total = Some(failing),
        }
    }
    sums
}

/// Whether the route is part of a blocked key's queue. Retained delivered rows stay in that route, but block nothing.
fn blocks_key(count: &RouteCount) -> bool {
    count.route.blocked_key.is_some()
        && count.due + count.scheduled + count.processing + count.dead > 0
}

/// Returns one route for each blocked key: the route of the message that blocks it. `counts` is sorted by route.
fn blocking<'c>(counts: &'c [RouteCount], failing: &[FailingCount]) -> Vec<&'c Route<String>> {
    let failing = HashSet::<_>::from_iter(failing.iter().map(|failing| &failing.route));
    let keys = counts.chunk_by(|RouteCount { route: a, .. }, RouteCount { route: b, .. }| {
        a.queue == b.queue && a.blocked_key == b.blocked_key
    });
    let first = keys.filter_map(|routes| {
        let routes = routes.iter().filter(|count| blocks_key(count));
        routes.max_by_key(|count| {
            let has_failed = failing.contains(&&count.route);
            (
                count.dead > 0,
                has_failed,
                count.processing > 0,
                count.oldest_due,
            )
        })
    });
    first.map(|count| &count.route).collect()
}

impl RouteStats {
    fn new(
        topic: String,
        sum: Sum,
        limit: Option<u64>,
        is_paused: bool,
        unavailable: Option<Unavailable>,
    ) -> Self {
        let Sum { count, failing, .. } = sum;
        let is_counted = limit.is_none_or(|limit| count.scheduled < limit);
        Self {
            topic,
            version: count.route.variant.number(),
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
            delayed: if is_counted {
                count.scheduled.saturating_sub(sum.in_backoff)
            } else {
                count.scheduled
            },
            processing: count.processing,
            delivered: count.delivered,
            dead: count.dead,
            oldest_due: count.oldest_due,
            oldest_ready: sum.oldest_ready,
            unrouted: sum.is_unrouted,
            paused: is_paused,
            unavailable,
            blocked_keys: sum.blocked_keys,
            ordered: sum.is_ordered,
            tenants: sum.has_tenants,
            failing: failing.as_ref().map_or(0, |failing| failing.count),
            failing_since: failing
                .as_ref()
                .and_then(|failing| Some(failing.since?.into())),
            last_failed: failing.as_ref().and_then(|failing| failing.id),
            last_error: failing.and_then(|failing| failing.error),
            postponed: sum
                .postponed
                .as_ref()
                .map_or(0, |postponed| postponed.count),
            oldest_postponed: sum
                .postponed
                .as_ref()
                .and_then(|postponed| postponed.oldest),
            last_postponed: sum.postponed.and_then(|postponed| postponed.id),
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

    // Inlined, so that only a program that awaits this future compiles it.
    #[inline]
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.ask())
    }
}

impl fmt::Debug for StatsQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StatsQuery")
            .field("limit", &self.limit)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
