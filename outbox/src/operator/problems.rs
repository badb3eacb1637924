//! The status and problems of each topic, aggregated over its versions.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use super::{Activity, Bottleneck, Endpoint, EndpointRole, Paused, RouteStats, Stats, Unavailable};
use crate::{row::route::Queue, store::pause_of};

/// The counts and problems of a topic or a subscriber, for all versions together. Returned by [`Stats::topics`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct TopicStatus<'s> {
    /// The topic, or the topic and subscriber, such as `orders.placed@mailer`.
    pub name: &'s str,
    /// The statistics of each version that has rows.
    pub versions: Vec<&'s RouteStats>,
    /// The [limit](Stats::limit) at which the counts stopped.
    pub limit: Option<u64>,
    /// The number of messages that are due and waiting for a relay.
    pub due: u64,
    /// The due messages by how long they have been due: under a minute, under ten minutes, under an hour, and longer.
    pub due_by_age: [u64; 4],
    /// The number of messages that are delayed or in backoff.
    pub scheduled: u64,
    /// The number of messages that have failed and are waiting for a retry.
    pub failing: u64,
    /// The time of the earliest failure among the failing messages.
    pub failing_since: Option<SystemTime>,
    /// The most recent error of the highest version that has failing messages.
    pub last_error: Option<&'s str>,
    /// The id of the message that `last_error` belongs to.
    pub last_failed: Option<Uuid>,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of blocked keys.
    pub blocked_keys: u64,
    /// How long the oldest due message has been due.
    pub oldest_due: Option<Duration>,
    /// Like `oldest_due`, without blocked keys and without versions that no relay serves.
    pub oldest_ready: Option<Duration>,
    /// The number of messages that a relay has claimed and not yet settled.
    pub running: u64,
    /// The current rates, unless the topic is idle.
    pub activity: Option<&'s Activity>,
    /// The handler or destination, as the newest relay reports it.
    pub consumer: Option<&'s Endpoint>,
    /// The topic's sources that report an error.
    pub failing_sources: Vec<&'s Endpoint>,
    /// Versions that have waiting messages and no live relay.
    pub unrouted: Vec<u32>,
    /// The topic's own pause or the one that it inherits: that of a subscriber's topic or, if it has rows, that of all topics.
    pub paused: Option<&'s Paused>,
    /// The current outage of the handler's or sink's dependency.
    pub unavailable: Option<&'s Unavailable>,
}

/// A problem that keeps messages from being delivered. The variants are ordered from most to least severe, and the fields of
/// [`TopicStatus`] have the details.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Problem {
    /// Messages are waiting in a version that no live relay serves.
    Unrouted,
    /// A dependency of the topic's handler or sink is unavailable.
    Unavailable,
    /// A source of the topic reports an error.
    SourceFailing,
    /// Keys are blocked; [`Outbox::blocked_keys`](crate::Outbox::blocked_keys) lists them.
    Blocked,
    /// Messages have failed and are waiting for a retry.
    Failing,
    /// Messages wait because the handler or sink is slow.
    Slow,
    /// The topic has dead letters.
    Dead,
    /// Messages wait because the handler or sink runs at its rate limit.
    RateLimited,
    /// A message has been due for more than a minute, and no other problem explains it.
    Late,
    /// An operator has paused delivery.
    Paused,
    /// A dependency was unavailable at the last call, but no message is waiting or running, so nothing has tested it since. This needs no
    /// attention.
    WasUnavailable,
}

/// A topic is late if a message has been due for longer than this. Relays that keep up deliver sooner.
const LATE: Duration = Duration::from_mins(1);

impl Stats {
    /// Lists every topic and subscriber that has messages, a relay or a pause, with the most severe problems first. The pause of a topic
    /// that has only named subscribers is reported with them.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let stats = outbox::Outbox::default().stats(pool).await?;
    /// for topic in stats.topics() {
    ///     println!("{}: {:?}", topic.name, topic.problems());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn topics(&self) -> Vec<TopicStatus<'_>> {
        self.listed(|name| name)
    }

    /// Like [`topics`](Self::topics), with one entry for each handler: the copies for an unnamed handler, `topic@`, count towards `topic`.
    ///
    /// ```no_run
    /// # fn example(stats: &outbox::operator::Stats) {
    /// for handler in stats.handlers() {
    ///     println!("{}: {} dead", handler.name, handler.dead);
    /// }
    /// # }
    /// ```
    #[must_use]
    pub fn handlers(&self) -> Vec<TopicStatus<'_>> {
        self.listed(|name| name.trim_suffix('@'))
    }

    fn listed(&self, name_of: fn(&str) -> &str) -> Vec<TopicStatus<'_>> {
        let mut topics = BTreeMap::new();
        let served = self.relays.iter().flat_map(|relay| &relay.routes);
        // The copies for an unnamed handler, `topic@`, are listed only while there are some.
        let served = served
            .map(|(name, _)| name)
            .filter(|name| !name.ends_with('@'));
        for name in served {
            let name = name_of(name);
            topics.entry(name).or_insert_with(|| TopicStatus::new(name));
        }
        for route in &self.routes {
            let name = name_of(&route.topic);
            let topic = topics.entry(name).or_insert_with(|| TopicStatus::new(name));
            topic.due += route.due;
            topic.limit = self.limit;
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
            topic.blocked_keys += route.blocked_keys;
            topic.oldest_due = topic.oldest_due.max(route.oldest_due);
            topic.versions.push(route);
            if route.unrouted {
                topic.unrouted.push(route.version);
            } else {
                topic.oldest_ready = topic.oldest_ready.max(route.oldest_ready);
            }
            topic.running += route.processing;
            topic.paused =
                pause_of(&self.paused, Queue::parse(&route.topic)).or(self.all_paused.as_ref());
        }
        for paused in &self.paused {
            let name = name_of(&paused.topic);
            let mut has_subscribers = false;
            for topic in topics.values_mut() {
                if topic
                    .name
                    .split_once('@')
                    .is_some_and(|(of, _)| of == paused.topic)
                {
                    topic.paused.get_or_insert(paused);
                    has_subscribers = true;
                }
            }
            if !has_subscribers || topics.contains_key(name) {
                let topic = topics.entry(name).or_insert_with(|| TopicStatus::new(name));
                topic.paused = Some(paused);
            }
        }
        let mut topics: Vec<_> = topics.into_values().collect();
        // A relay can receive a topic that it does not deliver, and a failing source may not have stored any message yet.
        for source in self.relays.iter().flat_map(|relay| &relay.endpoints) {
            if source.error.is_some()
                && topics
                    .iter()
                    .all(|topic| Queue::parse(topic.name).topic != source.topic)
            {
                topics.push(TopicStatus::new(&source.topic));
            }
        }
        add_reports(&mut topics, self);
        topics.sort_by_cached_key(|topic| {
            let worst = topic.problems().into_iter().next();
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
}

/// Adds what the live relays report about each topic.
fn add_reports<'s>(topics: &mut [TopicStatus<'s>], stats: &'s Stats) {
    let mut consumers = BTreeMap::new();
    let mut outages = BTreeMap::new();
    let mut sources = BTreeSet::<&Endpoint>::new();
    for relay in &stats.relays {
        outages.extend(
            relay
                .unavailable
                .iter()
                .map(|outage| (&*outage.topic, outage)),
        );
        for endpoint in &relay.endpoints {
            if endpoint.role != EndpointRole::Source {
                consumers.insert(
                    (
                        &*endpoint.topic,
                        endpoint.subscriber.as_deref().unwrap_or_default(),
                    ),
                    endpoint,
                );
            } else if endpoint.error.is_some() {
                sources.insert(endpoint);
            }
        }
    }
    for topic in topics {
        let queue = topic.name.split_once('@').unwrap_or((topic.name, ""));
        topic.activity = stats.activity_of(topic.name);
        topic.consumer = consumers.get(&queue).copied();
        topic.failing_sources = sources
            .iter()
            .copied()
            .filter(|source| source.topic == queue.0)
            .collect::<Vec<_>>();
        // A destination can be unavailable before the first message is published.
        topic.unavailable = topic.unavailable.or(outages.get(topic.name).copied());
    }
}

impl<'s> TopicStatus<'s> {
    /// The status of a topic that has no messages and no relay.
    #[must_use]
    pub fn new(name: &'s str) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// The number of pending messages.
    #[must_use]
    pub fn waiting(&self) -> u64 {
        self.due + self.scheduled
    }

    /// Whether none of the topic's messages can currently be delivered. This is also true if the topic has no messages.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.paused.is_some()
            || self.unavailable.is_some()
            || self.unrouted.len() == self.versions.len()
    }

    /// The topic's problems, most severe first.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let bottleneck = self
            .activity
            .and_then(|activity| activity.bottleneck)
            .filter(|_| !self.is_stopped());
        let is_late = self.oldest_ready > Some(LATE) && !self.is_stopped() && bottleneck.is_none();
        let is_idle = self.waiting() + self.running == 0;
        let all = [
            (Problem::Unrouted, !self.unrouted.is_empty()),
            (Problem::Unavailable, self.unavailable.is_some() && !is_idle),
            (Problem::SourceFailing, !self.failing_sources.is_empty()),
            (Problem::Blocked, self.blocked_keys > 0),
            (Problem::Failing, self.failing > 0),
            (Problem::Slow, bottleneck == Some(Bottleneck::SlowCalls)),
            (Problem::Dead, self.dead > 0),
            (
                Problem::RateLimited,
                bottleneck == Some(Bottleneck::RateLimit),
            ),
            (Problem::Late, is_late),
            (Problem::Paused, self.paused.is_some()),
            (
                Problem::WasUnavailable,
                self.unavailable.is_some() && is_idle,
            ),
        ];
        let found = all.into_iter().filter(|(_, is_there)| *is_there);
        found.map(|(problem, _)| problem).collect()
    }
}
