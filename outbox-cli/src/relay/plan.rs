//! Decides which topics to forward, from those that the configuration names and those found in the table.

use std::collections::{BTreeMap, BTreeSet};

use outbox::{LiveRelay, Stats, source::UNROUTED};

use super::patterns::{Found, Patterns};
use crate::{
    commands::topics,
    database::{Database, each},
    failure::Failure,
};

/// The topics that a scan found in the database.
pub(crate) struct Scan {
    pub(crate) stats: Stats,
    /// Topics that match a prefix entry, but that a source of any service receives into these tables. They are not forwarded, because
    /// that could send their messages back to where they came from.
    pub(crate) received: BTreeSet<String>,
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
            received.extend(each!(database, pool => database.outbox.received_topics(pool).await)?);
            received.retain(|topic| {
                topic != UNROUTED && matches!(patterns.of(topic), Found::Prefix(..))
            });
        }
        Ok(Self { stats, received })
    }
}

/// The topics to forward, and the matching topics that are left to another relay.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan<'c, T> {
    /// Keyed by topic.
    pub(crate) forwards: BTreeMap<String, Forward<'c, T>>,
    pub(crate) taken: Vec<Taken>,
}

/// Where the messages of a topic go.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Forward<'c, T> {
    pub(crate) versions: BTreeSet<u32>,
    pub(crate) line: &'c T,
    /// Whether the configuration names this topic exactly.
    pub(crate) is_named: bool,
    /// Whether the topic's messages were published as ordered.
    pub(crate) is_ordered: bool,
    /// Whether any of its messages were published with a tenant.
    pub(crate) has_tenants: bool,
}

/// A topic that matches a prefix entry, but that another relay already delivers.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Taken {
    pub(crate) topic: String,
    /// The entry's prefix, without the `*`.
    pub(crate) pattern: String,
    /// The other relay.
    pub(crate) relay: String,
}

impl std::fmt::Display for Taken {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            topic,
            pattern,
            relay,
        } = self;
        write!(
            f,
            "\"{pattern}*\" matches the topic {topic}, which relay {relay} already delivers; add \"{topic}\" = false to [forward], \
             or set it to a destination; if that relay runs another version of this file, give both the same `name` in [relay]"
        )
    }
}

/// Builds the plan for the relays called `name`. A topic that a relay with a different name delivers is left to that relay, unless an
/// entry names the topic exactly.
pub(crate) fn plan<'c, T>(patterns: &'c Patterns<T>, name: &str, scan: &Scan) -> Plan<'c, T> {
    let Scan { stats, received } = scan;
    let others = stats.relays.iter().filter(|relay| !relay.is_named(name));
    let others: Vec<&LiveRelay> = others.collect();
    let found = stats
        .routes
        .iter()
        .map(|route| (&*route.topic, route.version, route.ordered, route.tenants));
    // A message that is published by plain SQL without a version has version 1.
    let named = patterns.topics().map(|topic| (topic, 1, false, false));
    let mut plan = Plan {
        forwards: BTreeMap::<_, Forward<'c, T>>::new(),
        taken: Vec::new(),
    };
    let routes = named.chain(found).filter(|(_, version, ..)| *version > 0);
    for (topic, version, is_ordered, has_tenants) in routes {
        let (line, is_named) = match patterns.of(topic) {
            Found::Exact(line) => (line, true),
            Found::Prefix(..) if topic == UNROUTED || received.contains(topic) => continue,
            Found::Prefix(pattern, line) => {
                let delivers = |relay: &&&LiveRelay| relay.routes.iter().any(|(of, _)| of == topic);
                if let Some(relay) = others.iter().find(delivers) {
                    plan.taken.push(Taken {
                        topic: topic.to_owned(),
                        pattern: pattern.to_owned(),
                        relay: relay.id.to_string(),
                    });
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
            is_ordered: false,
            has_tenants: false,
        });
        forward.is_ordered |= is_ordered;
        forward.has_tenants |= has_tenants;
        forward.versions.insert(version);
    }
    // A topic appears once for each of its versions.
    plan.taken.dedup();
    plan
}
