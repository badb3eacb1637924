//! The two rules for a new entry.
//!
//! 1. It must not take a queue or a received topic of another service, unless one of the two shares it with the other.
//! 2. Its service must not have the same code on the topic under another subscriber name that this build does not serve. The two builds
//!    would each handle every message, and the old name's backlog would be overtaken.

use std::collections::BTreeSet;

use super::{entries_of, job};
use crate::{
    row::pattern,
    store::{ServiceEntry, Topics},
};

/// A new entry, and a recorded one that it conflicts with.
#[derive(Debug, Clone, Copy)]
pub(super) struct Conflict<'e> {
    pub(super) new: &'e ServiceEntry,
    pub(super) old: &'e ServiceEntry,
}

#[derive(Debug, Default)]
pub(super) struct Conflicts<'e> {
    /// These break the first rule.
    pub(super) taken: Vec<Conflict<'e>>,
    /// These break the second rule.
    pub(super) renamed: Vec<Conflict<'e>>,
    /// These would break the second rule if their code were the same. They may be a rename together with a refactoring.
    pub(super) replaced: Vec<Conflict<'e>>,
}

impl<'e> Conflicts<'e> {
    pub(super) fn of(wanted: &'e [ServiceEntry], recorded: &'e Topics) -> Self {
        let served = BTreeSet::from_iter(wanted.iter().map(job));
        let mut conflicts = Self::default();
        for new in wanted.iter().filter(|entry| is_new(entry, recorded)) {
            for old in entries_of(recorded, &new.topic) {
                let is_given_up = old.service == new.service
                    && old.role == new.role
                    && !served.contains(&job(old));
                if compete(new, old) {
                    conflicts.taken.push(Conflict { new, old });
                } else if is_given_up && old.code == new.code {
                    conflicts.renamed.push(Conflict { new, old });
                } else if is_given_up {
                    conflicts.replaced.push(Conflict { new, old });
                }
            }
            if new.is_pattern() {
                let narrower = recorded.values().flat_map(|row| &row.services);
                let narrower = narrower.filter(|old| {
                    old.is_pattern() && old.topic != new.topic && covers(new, &old.topic)
                });
                let taken = narrower.filter(|old| compete(new, old));
                conflicts
                    .taken
                    .extend(taken.map(|old| Conflict { new, old }));
            }
        }
        conflicts
    }
}

pub(super) fn is_new(entry: &ServiceEntry, recorded: &Topics) -> bool {
    let mut known = entries_of(recorded, &entry.topic).iter();
    !known.any(|old| entry.replaces(old))
}

/// Whether the services of two entries would divide the messages of a topic by mistake.
pub(super) fn compete(one: &ServiceEntry, other: &ServiceEntry) -> bool {
    one.service != other.service
        && one.has_job_of(other)
        && !one.shares_with.contains(&other.service)
        && !other.shares_with.contains(&one.service)
}

/// Whether the entry of a pattern applies to a topic, or to a narrower pattern.
pub(super) fn covers(entry: &ServiceEntry, topic: &str) -> bool {
    pattern::matches(&entry.topic, topic)
        && !entry
            .except
            .iter()
            .any(|except| pattern::matches(except, topic))
}
