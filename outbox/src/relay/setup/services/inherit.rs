//! Gives a topic the readers that have asked for it before it existed.
//!
//! A fan-out makes copies only for the subscribers that have joined. Without this, the first relay of a new topic would deliver and delete
//! its messages until the relays of the other readers know the topic too. A topic inherits only when it gets its first reader, so a later
//! `unsubscribe` holds.

use std::cmp::Reverse;

use super::{
    Start, entries_of,
    rules::{compete, covers, is_new},
};
use crate::{
    event::EnumOf,
    row::route::UNROUTED,
    store::{Recorded, ServiceEntry, Topics},
};

impl Start {
    /// The entries that this relay's new topics inherit. `rows` already has the relay's own entries.
    pub(super) fn inherited(&self, recorded: &Topics, rows: &Topics) -> Vec<ServiceEntry> {
        let all = rows.values().flat_map(|row| &row.services);
        let mut patterns = Vec::from_iter(all.filter(|entry| entry.is_pattern()));
        patterns.sort_by_key(|entry| Reverse(entry.topic.len()));
        let mut inherited = Vec::new();
        for (&name, topic) in self
            .topics
            .iter()
            .filter(|(name, _)| !has_readers(recorded, name))
        {
            let row = &rows[name];
            // A variant that a relay has served before the services were recorded is not new, so a reader that lacks it does so on purpose.
            let was_served = recorded
                .get(name)
                .is_some_and(|row| row.is_ordered || row.has_unnamed_handler);
            let of_enums = topic
                .enums
                .iter()
                .filter(|_| !was_served)
                .flat_map(|enum_of| readers_of_enum(*enum_of, recorded));
            let of_patterns = patterns
                .iter()
                .copied()
                .filter(|entry| covers(entry, name) && !is_received(name, row));
            let mut heirs = Vec::<ServiceEntry>::new();
            for entry in of_enums.chain(of_patterns) {
                let is_served = row.services.iter().any(|own| own.has_job_of(entry));
                let is_possible = !(topic.all_have_names && entry.subscriber.is_empty());
                // The narrowest pattern gets a queue. The readers of an enum have already agreed on theirs.
                let is_taken = heirs.iter().any(|heir| {
                    heir.replaces(entry) || (entry.is_pattern() && compete(heir, entry))
                });
                if is_possible && !is_served && !is_taken {
                    heirs.push(ServiceEntry {
                        topic: name.to_owned(),
                        except: Vec::new(),
                        ..entry.clone()
                    });
                }
            }
            inherited.append(&mut heirs);
        }
        inherited
    }

    /// This relay's entries for the recorded topics that a new pattern matches. The relay itself finds a topic only when it has messages.
    pub(super) fn matched_by_new_patterns(&self, recorded: &Topics) -> Vec<ServiceEntry> {
        let patterns = self
            .entries
            .iter()
            .filter(|entry| entry.is_pattern() && is_new(entry, recorded));
        let matched = patterns.flat_map(|pattern| {
            let topics = recorded.iter().filter(|(topic, row)| {
                let is_read = row
                    .services
                    .iter()
                    .any(|entry| entry.delivers() && !entry.is_pattern());
                is_read && covers(pattern, topic) && !is_received(topic, row)
            });
            topics.map(|(topic, _)| {
                self.service
                    .entry(topic, pattern.role, &pattern.subscriber, &pattern.code)
            })
        });
        matched
            .filter(|entry| !self.entries.contains(entry))
            .collect()
    }
}

/// Returns the service to which a pattern leaves a queue that it matches. `wanted` is the entry that the pattern's service would add.
#[must_use]
pub fn left_to<'e>(
    pattern: &str,
    wanted: &ServiceEntry,
    recorded: &'e [ServiceEntry],
) -> Option<&'e str> {
    let of_topic = || recorded.iter().filter(|entry| entry.topic == wanted.topic);
    if of_topic().any(|entry| wanted.replaces(entry)) {
        return None;
    }
    let narrower = recorded.iter().filter(|entry| {
        entry.is_pattern() && entry.topic.len() > pattern.len() && covers(entry, &wanted.topic)
    });
    let other = of_topic()
        .chain(narrower)
        .find(|entry| compete(entry, wanted))?;
    Some(&other.service)
}

fn has_readers(recorded: &Topics, topic: &str) -> bool {
    entries_of(recorded, topic)
        .iter()
        .any(ServiceEntry::delivers)
}

/// A pattern does not forward a received topic, because that could send its messages back to where they came from.
fn is_received(topic: &str, row: &Recorded) -> bool {
    topic == UNROUTED || row.is_received || !row.services.iter().all(ServiceEntry::delivers)
}

/// The entries that read the whole enum, on every one of its variants that has readers.
fn readers_of_enum(enum_of: EnumOf, recorded: &Topics) -> Vec<&ServiceEntry> {
    let known = enum_of
        .topics()
        .filter(|topic| has_readers(recorded, topic));
    let readers = known.map(|topic| {
        let entries = entries_of(recorded, topic).iter();
        Vec::from_iter(
            entries.filter(|entry| entry.whole_enum && entry.enum_name.as_deref() == enum_of.name),
        )
    });
    let common = readers.reduce(|mut common, next| {
        common.retain(|entry| next.iter().any(|other| other.replaces(entry)));
        common
    });
    common.unwrap_or_default()
}
