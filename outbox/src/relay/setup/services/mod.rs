//! Decides what the start of a relay records about its service and its topics, and whether the relay may start. There is no I/O here.
//!
//! Relays that serve one queue divide its messages. That is right for the replicas and builds of a service, and a loss for two services.
//! The tables therefore have an entry for each service and queue, which stays until an operator removes it. A start adds or updates its
//! service's entries. Only a new entry can be refused, so a restart and a rollback always work.
//!
//! * `rules.rs` finds the conflicts of new entries, and `refusal.rs` describes them.
//! * `inherit.rs` gives a new topic the readers of its enum and of the patterns that match it, before any relay can deliver its messages.

mod inherit;
mod refusal;
mod rules;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

pub use self::inherit::left_to;
use self::rules::Conflicts;
use crate::{
    Error,
    event::EnumOf,
    handler::AnyState,
    relay::builder::{AnyBuilder, ready_made::ReadyMade, service::Service, sources::Plan},
    router::{AnyEntry, Callee, Work},
    row::{lane::Order, route::Queue},
    store::{Changes, ServiceEntry, ServiceRole, Topics},
};

/// Whether a conflict refuses the relay.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    Apply,
    /// The relay is already running, and a restore has removed its entries.
    Skip,
}

/// All that a relay records.
#[derive(Debug)]
pub(crate) struct Start {
    service: Service,
    topics: BTreeMap<&'static str, Topic>,
    /// The entries of the relay's handlers, forwards, sources and patterns.
    entries: Vec<ServiceEntry>,
    /// Whether the errors name the settings of a file, and not those of the builder.
    is_ready_made: bool,
    /// See [`ReadyMade::has_samples`].
    pub(super) has_samples: bool,
    /// How to call the `outbox` command for the table.
    command: String,
}

/// What the relay's handlers and forwards know about a topic.
#[derive(Debug, Default)]
struct Topic {
    is_ordered: bool,
    /// The order groups of their message types, with an empty one for a type that has none. A forward without a type follows the database.
    groups: Vec<&'static str>,
    all_have_names: bool,
    enums: Vec<EnumOf>,
}

impl Start {
    pub(super) fn of(
        builder: &AnyBuilder,
        state: &AnyState,
        sources: &[Arc<Plan>],
        command: String,
    ) -> Self {
        let service = &builder.service;
        let ready_made = builder.config.ready_made.as_ref();
        let has_samples = ready_made.is_some_and(|relay| relay.has_samples);
        let mut topics = BTreeMap::<_, Topic>::new();
        let mut entries = ready_made
            .map(|relay| relay.patterns.clone())
            .unwrap_or_default();
        for entry @ AnyEntry { info, enum_of, .. } in
            builder.entries.iter().filter(|_| !has_samples)
        {
            let topic = topics.entry(info.topic).or_default();
            topic.is_ordered |= info.order != Order::None;
            topic
                .groups
                .extend(info.is_typed().then_some(info.lineage.group));
            topic.all_have_names |= info.all_have_names;
            topic.enums.extend(*enum_of);
            let code = match entry.work {
                _ if ready_made.is_some() => ReadyMade::kind_of(info.name),
                Work::Many(Callee::Sink(exit)) => {
                    (exit.destination)(state.of(entry.module), exit.slot, info.topic).0
                }
                _ => entry.path.unwrap_or(info.name),
            };
            let whole = enum_of.filter(|enum_of| enum_of.is_whole);
            entries.push(ServiceEntry {
                whole_enum: whole.is_some(),
                enum_name: whole.and_then(|enum_of| enum_of.name).map(str::to_owned),
                ..service.entry(
                    info.topic,
                    ServiceRole::Deliver,
                    info.subscriber.unwrap_or_default(),
                    code,
                )
            });
        }
        for source in sources {
            let received = source.converter.topics.keys();
            entries.extend(
                received.map(|topic| service.entry(topic, ServiceRole::Receive, "", source.name)),
            );
        }
        // A queue may have a handler for each version, and a topic several sources. The first one stands for all.
        entries.sort_by(|one, other| job(one).cmp(&job(other)));
        entries.dedup_by(|one, other| job(one) == job(other));
        Self {
            service: service.clone(),
            topics,
            entries,
            is_ready_made: ready_made.is_some(),
            has_samples,
            command,
        }
    }

    /// Returns the changes to these rows, or the reason why the relay must not start.
    pub(super) fn decide(&self, recorded: &Topics, rules: Rules) -> Result<Changes, Error> {
        self.check_groups(recorded)?;
        let mut wanted = self.entries.clone();
        wanted.extend(self.matched_by_new_patterns(recorded));
        let conflicts = Conflicts::of(&wanted, recorded);
        if rules == Rules::Apply
            && let Some(refusal) = self.refusal(&conflicts, recorded)
        {
            return Err(Error::config(refusal));
        }
        let mut rows = recorded.clone();
        for (&name, topic) in &self.topics {
            let row = rows.entry(name.to_owned()).or_default();
            row.is_ordered |= topic.is_ordered;
            row.group = row
                .group
                .take()
                .or_else(|| topic.group().map(str::to_owned));
        }
        for entry in &wanted {
            add(&mut rows, entry);
        }
        let inherited = self.inherited(recorded, &rows);
        for entry in &inherited {
            add(&mut rows, entry);
        }
        rows.retain(|topic, row| recorded.get(topic) != Some(row));

        // An unnamed handler of this relay joins by itself, once it sees the other subscribers.
        let own = wanted.iter().filter(|entry| {
            !(entry.subscriber.is_empty() && self.topics.contains_key(&*entry.topic))
        });
        let joining = own.chain(&inherited).filter(|entry| {
            entry.delivers() && !entry.is_pattern() && rows.contains_key(&entry.topic)
        });
        let subscribers = joining.map(|entry| {
            let all_have_names = self
                .topics
                .get(&*entry.topic)
                .is_some_and(|topic| topic.all_have_names);
            (
                Queue::of_subscriber(&entry.topic, &entry.subscriber).owned(),
                all_have_names,
            )
        });
        Ok(Changes {
            subscribers: subscribers.collect(),
            warnings: self.warnings(&conflicts, recorded),
            rows,
        })
    }

    /// The changes for a role that may not add subscribers.
    pub(super) fn without_subscribers(&self, mut changes: Changes) -> Changes {
        let queues = std::mem::take(&mut changes.subscribers).into_keys();
        let queues = Vec::from_iter(queues.map(|queue| format!("`{queue}`")));
        changes.warnings.push(format!(
            "this relay's role may not add subscribers, so {} will miss messages until their own relays know the topics; run \
             `{} grants relay` for the privileges",
            queues.join(", "),
            self.command
        ));
        changes
    }

    /// The topics whose message types name an order group.
    pub(super) fn grouped(&self) -> impl Iterator<Item = &'static str> {
        self.topics
            .iter()
            .filter_map(|(name, topic)| topic.group().map(|_| *name))
    }

    /// Fails if the database has one of the relay's topics in another order group.
    fn check_groups(&self, recorded: &Topics) -> Result<(), Error> {
        for (&name, topic) in &self.topics {
            let known = recorded.get(name).and_then(|row| row.group.as_deref());
            let Some(known) = known.or(topic.group()) else {
                continue;
            };
            let own = match topic.groups.iter().find(|own| **own != known) {
                None => continue,
                Some(&"") => "no group".to_owned(),
                Some(own) => format!("the group `{own}`"),
            };
            return Err(Error::config(format!(
                "topic `{name}` is in the order group `{}`, but this relay's message type has {own}; write \
                 `ordered(group = \"{0}\")`, or take the topic out of the group with `{1} ungroup {name}`",
                known.escape_debug(),
                self.command
            )));
        }
        Ok(())
    }

    /// Warns about each order group that has a single topic. The variants of an `#[outbox::event]` do not name their group by hand.
    pub(super) fn warn_about_lone_topics(&self, recorded: &Topics) {
        for (&name, topic) in &self.topics {
            let Some(group) = topic.group() else {
                continue;
            };
            let members = recorded
                .values()
                .filter(|row| row.group.as_deref() == Some(group));
            if topic.enums.iter().all(|enum_of| enum_of.name.is_some()) && members.count() == 1 {
                tracing::warn!(
                    topic = name,
                    group,
                    "this is the only topic of its order group, so it shares its order with no other; if the group's name is mistyped, correct it \
                     and run `{} ungroup {name}`",
                    self.command
                );
            }
        }
    }
}

impl Topic {
    fn group(&self) -> Option<&'static str> {
        self.groups.iter().copied().find(|group| !group.is_empty())
    }
}

fn job(entry: &ServiceEntry) -> (&str, ServiceRole, &str) {
    (&entry.topic, entry.role, &entry.subscriber)
}

fn entries_of<'r>(rows: &'r Topics, topic: &str) -> &'r [ServiceEntry] {
    rows.get(topic).map_or(&[], |row| &row.services)
}

/// Adds an entry, or updates the earlier one of its service.
fn add(rows: &mut Topics, entry: &ServiceEntry) {
    let row = rows.entry(entry.topic.clone()).or_default();
    row.has_unnamed_handler |=
        entry.delivers() && entry.subscriber.is_empty() && !entry.is_pattern();
    match row.services.iter_mut().find(|old| entry.replaces(old)) {
        Some(old) => old.clone_from(entry),
        None => row.services.push(entry.clone()),
    }
}
