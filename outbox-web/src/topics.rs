//! The status and problems of each topic, aggregated over its versions.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use outbox::{Paused, Stats, Unavailable};
use uuid::Uuid;

/// A topic's counts and status.
#[derive(Debug, Default)]
pub(crate) struct Topic<'s> {
    pub(crate) name: &'s str,
    pub(crate) due: u64,
    /// The due messages by how long they have been due: under a minute, under ten minutes, under an hour, and longer.
    pub(crate) due_by_age: [u64; 4],
    /// Messages that were published with a delay or are in backoff.
    pub(crate) scheduled: u64,
    /// Messages that have failed and are waiting for a retry.
    pub(crate) failing: u64,
    pub(crate) failing_since: Option<SystemTime>,
    pub(crate) last_error: Option<&'s str>,
    pub(crate) last_failed: Option<Uuid>,
    pub(crate) dead: u64,
    /// Keys that are blocked by a failed message.
    pub(crate) held_up: u64,
    pub(crate) oldest_due: Option<Duration>,
    /// Versions that have waiting messages and no live relay.
    pub(crate) unrouted: Vec<u32>,
    pub(crate) versions: usize,
    /// The pause of this topic alone, if any.
    pub(crate) paused: Option<&'s Paused>,
    /// Whether all topics are paused.
    pub(crate) waits_with_all: bool,
    pub(crate) unavailable: Option<&'s Unavailable>,
}

/// A problem that keeps messages from being delivered. The variants are ordered from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    Unrouted,
    /// A dependency of the topic's handler or sink is unavailable.
    Unavailable,
    Failing,
    HeldUp,
    Dead,
    Late,
    Paused,
}

/// A topic is late if a message has been due for longer than this. Relays that keep up deliver sooner.
const LATE: Duration = Duration::from_secs(60);

/// Lists every topic that has messages, a relay or a pause, with the most severe problems first.
pub(crate) fn topics(stats: &Stats) -> Vec<Topic<'_>> {
    let mut topics = BTreeMap::new();
    let served = stats.relays.iter().flat_map(|relay| &relay.routes);
    let served = served.map(|(name, _)| name);
    for name in served.chain(stats.paused.iter().map(|paused| &paused.topic)) {
        topics.entry(&**name).or_insert_with(|| Topic::new(name));
    }
    for route in &stats.routes {
        let name = &*route.topic;
        let topic = topics.entry(name).or_insert_with(|| Topic::new(name));
        topic.due += route.due;
        for (sum, due) in topic.due_by_age.iter_mut().zip(route.due_by_age) {
            *sum += due;
        }
        topic.scheduled += route.scheduled;
        topic.unavailable = topic.unavailable.or(route.unavailable.as_ref());
        topic.failing += route.failing;
        topic.failing_since = [topic.failing_since, route.failing_since]
            .into_iter()
            .flatten()
            .min();
        if route.last_error.is_some() {
            topic.last_error = route.last_error.as_deref();
            topic.last_failed = route.last_failed;
        }
        topic.dead += route.dead;
        topic.held_up += route.held_up;
        topic.oldest_due = topic.oldest_due.max(route.oldest_due);
        topic.versions += 1;
        if route.unrouted {
            topic.unrouted.push(route.version);
        }
    }
    for paused in &stats.paused {
        if let Some(topic) = topics.get_mut(&*paused.topic) {
            topic.paused = Some(paused);
        }
    }
    let mut topics: Vec<_> = topics.into_values().collect();
    for topic in &mut topics {
        topic.waits_with_all = stats.all_paused.is_some();
    }
    topics.sort_by_key(|topic| {
        let worst = topic.troubles().into_iter().next();
        (
            worst.is_none(),
            worst,
            std::cmp::Reverse((topic.oldest_due, topic.due, topic.dead)),
            topic.name,
        )
    });
    topics
}

impl<'s> Topic<'s> {
    fn new(name: &'s str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// The number of pending messages.
    pub(crate) fn waiting(&self) -> u64 {
        self.due + self.scheduled
    }

    /// The topic's problems, most severe first.
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let is_late = self.oldest_due.is_some_and(|age| age > LATE);
        let is_paused = self.paused.is_some() || self.waits_with_all;
        let all = [
            (Trouble::Unrouted, !self.unrouted.is_empty()),
            (Trouble::Unavailable, self.unavailable.is_some()),
            (Trouble::Failing, self.failing > 0),
            (Trouble::HeldUp, self.held_up > 0),
            (Trouble::Dead, self.dead > 0),
            (
                Trouble::Late,
                is_late && self.unrouted.is_empty() && !is_paused,
            ),
            (Trouble::Paused, self.paused.is_some()),
        ];
        let found = all.into_iter().filter(|(_, is_there)| *is_there);
        found.map(|(trouble, _)| trouble).collect()
    }
}
