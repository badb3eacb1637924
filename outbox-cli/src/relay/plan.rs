//! Which topics of an outbox go where: those that the configuration names, and those that were found in the table.

use std::collections::{BTreeMap, BTreeSet};

use outbox::{LiveRelay, Stats};

use super::patterns::{Found, Patterns};

/// What is forwarded, and what is not though a line would take it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan<'c, T> {
    /// By topic.
    pub(crate) forwards: BTreeMap<String, Forward<'c, T>>,
    pub(crate) taken: Vec<Taken>,
}

/// Where the messages of a topic go.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Forward<'c, T> {
    pub(crate) versions: BTreeSet<u32>,
    pub(crate) line: &'c T,
    /// The configuration has a line for this topic alone.
    pub(crate) is_named: bool,
    /// Its messages were published in the order of their keys.
    pub(crate) is_ordered: bool,
    /// Some were published with a tenant.
    pub(crate) has_tenants: bool,
}

/// A topic that a line takes by its beginning, though another relay delivers it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Taken {
    pub(crate) topic: String,
    /// The line.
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
            "\"{pattern}*\" takes the topic {topic}, which relay {relay} delivers as well; write \"{topic}\" = false, \
             or the name of its destination; if that relay only runs another version of this file, give both the same \
             `name` in [relay]"
        )
    }
}

/// Plans for relays of this name, by what is in the table. What a relay with another name delivers is left to it, unless
/// a line names the topic.
pub(crate) fn plan<'c, T>(patterns: &'c Patterns<T>, name: &str, stats: &Stats) -> Plan<'c, T> {
    let others = stats.relays.iter().filter(|relay| !relay.is_named(name));
    let others: Vec<&LiveRelay> = others.collect();
    let found = stats
        .routes
        .iter()
        .map(|route| (&*route.topic, route.version, route.ordered, route.tenants));
    // Who publishes by plain SQL and says no version writes the first.
    let named = patterns.topics().map(|topic| (topic, 1, false, false));
    let mut plan = Plan {
        forwards: BTreeMap::<_, Forward<'c, T>>::new(),
        taken: Vec::new(),
    };
    let routes = named.chain(found).filter(|(_, version, ..)| *version > 0);
    for (topic, version, is_ordered, has_tenants) in routes {
        let (line, is_named) = match patterns.of(topic) {
            Found::Exact(line) => (line, true),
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
    // One may be there in several versions.
    plan.taken.dedup();
    plan
}
