//! Decides which topics to forward, from those that the configuration names, those in the table, and those of other relays.

use std::collections::{BTreeMap, BTreeSet};

use outbox::{
    __private::left_to,
    operator::{ServiceEntry, Stats},
    source::UNROUTED,
};

use super::{
    config::{Config, Target},
    patterns::{Found, Patterns, split_queue},
};
use crate::{commands::topics, database::Database, failure::Failure, hint::OUTBOX, show::word};

/// The topics that a scan found in the database.
pub(crate) struct Scan {
    pub(crate) stats: Stats,
    /// Topics that match a prefix entry, but that a source of any service receives into these tables. They are not forwarded, because
    /// that could send their messages back to where they came from.
    pub(crate) received: BTreeSet<String>,
    pub(crate) services: Vec<ServiceEntry>,
}

impl Scan {
    pub(crate) async fn of<T>(
        database: &Database,
        patterns: &Patterns<T>,
    ) -> Result<Self, Failure> {
        let stats = topics::stats(database).await?;
        let mut received = BTreeSet::new();
        if patterns.has_prefixes() {
            // A source registers a topic before it stores a row, so this later query covers every received row in `stats`.
            received.extend(database.outbox.received_topics(&database.handle).await?);
            received.retain(|topic| {
                topic != UNROUTED && matches!(patterns.of(topic), Found::Prefix(..))
            });
        }
        let services = database.outbox.services(&database.handle).await?;
        Ok(Self {
            stats,
            received,
            services,
        })
    }
}

/// The topics to forward, and the matching queues that are left to other services.
pub(crate) struct Plan<'c> {
    /// Keyed by topic.
    pub(crate) forwards: BTreeMap<String, Forward<'c>>,
    pub(crate) taken: BTreeSet<Taken>,
}

impl Plan<'_> {
    /// The queues of a topic that are left to other services.
    pub(crate) fn left_of(&self, topic: &str) -> impl Iterator<Item = &Taken> {
        self.taken.iter().filter(move |taken| taken.topic == topic)
    }
}

/// Where the messages of a topic go.
pub(crate) struct Forward<'c> {
    pub(crate) versions: BTreeSet<u32>,
    pub(crate) line: &'c Target,
    /// Whether the configuration names this topic exactly, in an entry or a schedule.
    pub(crate) is_named: bool,
    /// Whether the topic is ordered by its entry, by its schema, or by its publishers.
    pub(crate) is_ordered: bool,
    /// Whether any of its messages were published with a tenant.
    pub(crate) has_tenants: bool,
}

/// A queue that matches a pattern, but that another service delivers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Taken {
    pub(crate) topic: String,
    pub(crate) subscriber: String,
    pattern: String,
    pub(crate) service: String,
}

impl std::fmt::Display for Taken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            topic,
            pattern,
            service,
            ..
        } = self;
        write!(
            f,
            "\"{pattern}\" matches the topic {topic}, but leaves it to the service {service:?}, which already delivers it; add \
             \"{topic}\" = false to [forward], or, if both need every message, give the topic an entry with a `subscriber` of its own"
        )
    }
}

/// Builds the plan. A pattern leaves a queue to another service that has it, unless one of them shares it. The library checks the topics
/// that the configuration names exactly, and a pattern at its first start.
pub(crate) fn plan<'c>(config: &'c Config, scan: &Scan) -> Plan<'c> {
    let patterns = &config.patterns;
    let scheduled = &config.schedules.topics;
    let Scan {
        stats,
        received,
        services,
    } = scan;
    let others = stats
        .relays
        .iter()
        .filter(|relay| !relay.is_named(&config.service.name));
    // After the fan-out, a topic may have only subscribers' copies.
    let found = stats.routes.iter().filter_map(|route| {
        let (topic, subscriber) = split_queue(&route.topic);
        let is_ours = topic == route.topic || patterns.target(topic)?.serves(subscriber);
        is_ours.then_some((topic, route.version, route.ordered, route.tenants))
    });
    // A topic whose relay keeps up has no rows.
    let served = others.flat_map(|relay| &relay.routes);
    let served = served.map(|(queue, version)| (split_queue(queue).0, *version, false, false));
    // A message that is published by plain SQL without a version has version 1.
    let named = patterns
        .topics()
        .chain(scheduled.iter().map(String::as_str))
        .map(|topic| (topic, 1, false, false));
    let mut plan = Plan {
        forwards: BTreeMap::<_, Forward<'c>>::new(),
        taken: BTreeSet::new(),
    };
    let routes = named
        .chain(found)
        .chain(served)
        .filter(|(_, version, ..)| *version > 0);
    for (topic, version, is_ordered, has_tenants) in routes {
        let (line, is_named) = match patterns.of(topic) {
            Found::Exact(line) => (line, true),
            Found::Prefix(_, line) if scheduled.contains(topic) => (line, true),
            Found::Prefix(..) if topic == UNROUTED || received.contains(topic) => continue,
            Found::Prefix(prefix, line) => {
                let pattern = format!("{prefix}*");
                let taken = Vec::from_iter(line.outputs.iter().filter_map(|output| {
                    Some(Taken {
                        service: left_to(&pattern, &config.entry(topic, output), services)?
                            .to_owned(),
                        topic: topic.to_owned(),
                        subscriber: output.name().to_owned(),
                        pattern: pattern.clone(),
                    })
                }));
                let is_left = taken.len() == line.outputs.len();
                plan.taken.extend(taken);
                if is_left {
                    continue;
                }
                (line, false)
            }
            Found::Stays | Found::Nothing => continue,
        };
        let forward = plan.forwards.entry(topic.to_owned());
        let forward = forward.or_insert_with(|| Forward {
            versions: BTreeSet::new(),
            line,
            is_named,
            is_ordered: line
                .is_ordered
                .unwrap_or_else(|| config.ordered_by_schema.contains(topic)),
            has_tenants: false,
        });
        forward.is_ordered |= is_ordered;
        forward.has_tenants |= has_tenants;
        forward.versions.insert(version);
    }
    plan
}

/// Describes what an edit of the file has left behind: the subscribers of forwarded topics whose copies no relay delivers, and the stored
/// patterns that the file no longer has.
pub(crate) fn abandoned(
    config: &Config,
    Scan {
        stats, services, ..
    }: &Scan,
) -> BTreeSet<String> {
    let current = BTreeSet::from_iter(config.pattern_entries().iter().map(ServiceEntry::queue));
    let stored = services
        .iter()
        .filter(|entry| entry.service == config.service.name && entry.topic.ends_with('*'));
    let patterns = stored.filter(|entry| !current.contains(&entry.queue())).map(|entry| {
        format!(
            "new topics still get the subscriber {}, which this file no longer has; to end that, run `{OUTBOX} services --forget {} {}`, \
             and restart this relay",
            entry.queue(),
            word(&entry.service),
            word(&entry.topic)
        )
    });
    let queues = stats.routes.iter().filter(|route| route.unrouted);
    let described = queues.filter_map(|route| {
        let (topic, subscriber) = route.topic.split_once('@')?;
        let queue = word(&route.topic);
        (!config.patterns.target(topic)?.serves(subscriber)).then(|| {
            format!(
                "messages are waiting for the subscriber {queue}, which no relay serves; if you removed or renamed it, run \
                 `{OUTBOX} unsubscribe {queue}`, with `--to NAME` to keep the messages"
            )
        })
    });
    described.chain(patterns).collect()
}
