//! The current rates of each topic, added up from the heartbeats of the live relays.

use std::{collections::BTreeMap, time::Duration};

use super::stats::{RouteStats, Stats};
use crate::{
    row::route::Queue,
    store::{LiveRelay, RecentWork},
};

/// Messages that have been due for this long are a backlog. Shorter waits are normal in a burst.
pub(super) const BEHIND: Duration = Duration::from_secs(10);

/// Shorter calls are not reported as the reason for a backlog.
const SLOW_CALL: Duration = Duration::from_millis(50);

/// The work of all live relays on one topic or subscriber, over about the last 30 s. See [`Stats::activity`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Activity {
    /// The rate of deliveries.
    pub delivered_per_hour: u64,
    /// The rate of failed attempts, including those that found a dependency unavailable.
    pub failed_per_hour: u64,
    /// The number of calls of the handler or sink that were running at the last heartbeats.
    pub running: u64,
    /// The mean duration of the calls that have ended, or the mean age of the running calls if that is longer.
    pub call_time: Duration,
    /// Why messages have been waiting for 10 s or more, if the handler or sink is the reason.
    pub bottleneck: Option<Bottleneck>,
}

/// Why a working handler or sink does not keep up with its messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Bottleneck {
    /// It is busy most of the time, and its calls take 50 ms or more.
    SlowCalls,
    /// It has used up its `rate`.
    RateLimit,
}

impl Stats {
    /// Returns the [activity](field@Self::activity) that belongs to a [`RouteStats::topic`], or `None` if the topic is idle.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let stats = outbox::Outbox::default().stats(pool).await?;
    /// if let Some(activity) = stats.activity_of("orders.placed@mailer") {
    ///     println!("{} an hour, {:?} each", activity.delivered_per_hour, activity.call_time);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn activity_of(&self, topic: &str) -> Option<&Activity> {
        self.activity
            .get(&Queue::parse(topic).reported().to_string())
    }
}

pub(super) fn add_up(relays: &[LiveRelay], routes: &[RouteStats]) -> BTreeMap<String, Activity> {
    let mut queues = BTreeMap::<_, (Vec<_>, Vec<_>)>::new();
    for work in relays.iter().flat_map(|relay| &relay.activity) {
        let queue = Queue {
            topic: &work.topic,
            subscriber: &work.subscriber,
        };
        queues.entry(queue.to_string()).or_default().0.push(work);
    }
    for route in routes {
        let name = Queue::parse(&route.topic).reported().to_string();
        if let Some((_, routes)) = queues.get_mut(&name) {
            routes.push(route);
        }
    }
    queues
        .into_iter()
        .map(|(name, (work, routes))| (name, Activity::of(&work, &routes)))
        .collect()
}

impl Activity {
    fn of(work: &[&RecentWork], routes: &[&RouteStats]) -> Self {
        let sum = |of: &dyn Fn(&RecentWork) -> u64| {
            work.iter()
                .map(|work| of(work))
                .fold(0, u64::saturating_add)
        };
        let hourly =
            |count: u64, work: &RecentWork| count.saturating_mul(3_600_000) / work.period_ms.max(1);
        let mean = |micros: u64, calls: u64| Duration::from_micros(micros / calls.max(1));
        let running = sum(&|work| work.running);
        let running_for = mean(sum(&|work| work.running_us), running);
        let call_time = mean(sum(&|work| work.calls_us), sum(&|work| work.calls)).max(running_for);

        // A message that a relay has prefetched is no longer due in the table, but still waits.
        let waits_in_relay = work.iter().any(|work| {
            work.has_waiting && Duration::from_millis(work.delay_ms).max(running_for) >= BEHIND
        });
        let is_behind = routes.iter().any(|route| {
            let is_stopped = route.paused || route.unrouted || route.unavailable.is_some();
            !is_stopped
                && (route.oldest_ready >= Some(BEHIND) || (waits_in_relay && route.processing > 0))
        });
        let is_busy = |work: &&RecentWork| {
            work.calls_us.saturating_add(work.running_us) / 1_000 > work.period_ms / 2
        };
        let bottleneck = if work.iter().any(|work| work.is_rate_limited) {
            Some(Bottleneck::RateLimit)
        } else {
            (call_time >= SLOW_CALL && work.iter().any(is_busy)).then_some(Bottleneck::SlowCalls)
        };
        Self {
            delivered_per_hour: sum(&|work| hourly(work.delivered, work)),
            failed_per_hour: sum(&|work| hourly(work.failed, work)),
            running,
            call_time,
            bottleneck: bottleneck.filter(|_| is_behind),
        }
    }
}
