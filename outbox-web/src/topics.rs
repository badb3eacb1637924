//! The status and problems of each topic, aggregated over its versions.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use maud::{Markup, html};
use outbox::{
    Paused, Stats, Unavailable,
    operator::{Activity, Bottleneck, Endpoint, EndpointRole},
};
use uuid::Uuid;

use crate::shown::{COUNTED, count, number};

/// A topic's counts and status.
#[derive(Debug, Default)]
pub(crate) struct Topic<'s> {
    pub(crate) name: &'s str,
    /// The limit at which the counts stopped.
    limit: Option<u64>,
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
    /// Like `oldest_due`, without blocked keys and without versions that no relay serves.
    pub(crate) oldest_ready: Option<Duration>,
    pub(crate) running: u64,
    pub(crate) activity: Option<&'s Activity>,
    /// The handler or destination, as the newest relay reports it.
    pub(crate) consumer: Option<&'s Endpoint>,
    pub(crate) failing_source: Option<&'s Endpoint>,
    /// Versions that have waiting messages and no live relay.
    pub(crate) unrouted: Vec<u32>,
    pub(crate) versions: usize,
    /// The pause of this topic alone, if any.
    pub(crate) paused: Option<&'s Paused>,
    /// Whether any pause applies to its messages: its own, that of a subscriber's topic, or that of all topics.
    pub(crate) is_paused: bool,
    pub(crate) unavailable: Option<&'s Unavailable>,
}

/// A problem that keeps messages from being delivered. The variants are ordered from most to least severe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    Unrouted,
    /// A dependency of the topic's handler or sink is unavailable.
    Unavailable,
    SourceFailing,
    HeldUp,
    Failing,
    Slow,
    Dead,
    RateLimited,
    /// Messages are overdue, and no other problem explains it.
    Late,
    Paused,
}

/// A topic is late if a message has been due for longer than this. Relays that keep up deliver sooner.
const LATE: Duration = Duration::from_secs(60);

/// Lists every topic that has messages, a relay or a pause, with the most severe problems first.
pub(crate) fn topics(stats: &Stats) -> Vec<Topic<'_>> {
    let mut topics = BTreeMap::new();
    let served = stats.relays.iter().flat_map(|relay| &relay.routes);
    // The copies for an unnamed handler, `topic@`, are listed only while there are some.
    let served = served
        .map(|(name, _)| name)
        .filter(|name| !name.ends_with('@'));
    for name in served.chain(stats.paused.iter().map(|paused| &paused.topic)) {
        topics.entry(&**name).or_insert_with(|| Topic::new(name));
    }
    for route in &stats.routes {
        let name = &*route.topic;
        let topic = topics.entry(name).or_insert_with(|| Topic::new(name));
        topic.due += route.due;
        topic.limit = stats.limit;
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
        } else {
            topic.oldest_ready = topic.oldest_ready.max(route.oldest_ready);
        }
        topic.running += route.processing;
        topic.is_paused |= route.paused;
    }
    for paused in &stats.paused {
        if let Some(topic) = topics.get_mut(&*paused.topic) {
            topic.paused = Some(paused);
        }
    }
    let mut topics: Vec<_> = topics.into_values().collect();
    add_reports(&mut topics, stats);
    topics.sort_by_cached_key(|topic| {
        let worst = topic.troubles().into_iter().next();
        (
            worst.is_none(),
            worst,
            // Healthy topics keep their places while messages come and go.
            worst.map(|_| std::cmp::Reverse((topic.oldest_due, topic.due, topic.dead))),
            topic.name,
        )
    });
    topics
}

/// Adds what the live relays report about each topic.
fn add_reports<'s>(topics: &mut [Topic<'s>], stats: &'s Stats) {
    let (mut consumers, mut sources, mut outages) =
        (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
    for relay in &stats.relays {
        outages.extend(
            relay
                .unavailable
                .iter()
                .map(|outage| (&*outage.topic, outage)),
        );
        for endpoint in &relay.endpoints {
            if endpoint.role != EndpointRole::Source {
                consumers.insert((&*endpoint.topic, endpoint.subscriber.as_deref()), endpoint);
            } else if endpoint.error.is_some() {
                sources.insert(&*endpoint.topic, endpoint);
            }
        }
    }
    for topic in topics {
        let queue = split(topic.name);
        topic.activity = stats.activity_of(topic.name);
        topic.consumer = consumers.get(&queue).copied();
        topic.failing_source = sources.get(queue.0).copied();
        // A destination can be unavailable before the first message is published.
        topic.unavailable = topic.unavailable.or(outages.get(topic.name).copied());
    }
}

/// Splits a name such as `orders.placed@mailer` into the topic and the subscriber's name.
pub(crate) fn split(name: &str) -> (&str, Option<&str>) {
    let (topic, subscriber) = name.split_once('@').unwrap_or((name, ""));
    (topic, Some(subscriber).filter(|name| !name.is_empty()))
}

impl<'s> Topic<'s> {
    pub(crate) fn new(name: &'s str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Formats one of the topic's counts, with a `+` if there may be more.
    pub(crate) fn number(&self, rows: u64) -> Markup {
        match self
            .limit
            .is_some_and(|limit| (limit..COUNTED).contains(&rows))
        {
            true => html! { (count(rows)) "+" },
            false => number(rows),
        }
    }

    /// The number of pending messages.
    pub(crate) fn waiting(&self) -> u64 {
        self.due + self.scheduled
    }

    /// Whether none of the topic's messages can currently be delivered.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_paused || self.unavailable.is_some() || self.unrouted.len() == self.versions
    }

    /// The topic's problems, most severe first.
    pub(crate) fn troubles(&self) -> Vec<Trouble> {
        let bottleneck = self
            .activity
            .and_then(|activity| activity.bottleneck)
            .filter(|_| !self.is_stopped());
        let is_late = self.oldest_ready > Some(LATE) && !self.is_stopped() && bottleneck.is_none();
        let all = [
            (Trouble::Unrouted, !self.unrouted.is_empty()),
            (Trouble::Unavailable, self.unavailable.is_some()),
            (Trouble::SourceFailing, self.failing_source.is_some()),
            (Trouble::HeldUp, self.held_up > 0),
            (Trouble::Failing, self.failing > 0),
            (Trouble::Slow, bottleneck == Some(Bottleneck::SlowCalls)),
            (Trouble::Dead, self.dead > 0),
            (
                Trouble::RateLimited,
                bottleneck == Some(Bottleneck::RateLimit),
            ),
            (Trouble::Late, is_late),
            (Trouble::Paused, self.paused.is_some()),
        ];
        let found = all.into_iter().filter(|(_, is_there)| *is_there);
        found.map(|(trouble, _)| trouble).collect()
    }
}
