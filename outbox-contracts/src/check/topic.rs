//! The writers and readers of one topic, and the findings that concern all of them.

use std::{collections::BTreeSet, fmt};

use super::{Finding, Kind, Options, Verdict, pair::Pair};
use crate::{
    schema::{Schema, advice::Step},
    service::Reader,
};

/// The build to which a writer or a reader belongs.
#[derive(Debug, Clone, Copy)]
pub(super) struct Party<'s> {
    pub(super) name: &'s str,
    /// The build's file or relay, if its service has several deployed builds.
    pub(super) origin: Option<&'s str>,
    /// Whether it is the checked build.
    pub(super) is_new: bool,
    /// Whether it is any build of the checked service.
    pub(super) is_ours: bool,
}

impl Party<'_> {
    /// Whether the checked build replaces this one.
    pub(super) fn is_replaced(self) -> bool {
        self.is_ours && !self.is_new
    }
}

impl fmt::Display for Party<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.is_new, self.is_ours) {
            (true, _) => f.write_str("this build"),
            (false, true) => write!(f, "the deployed build of {}", self.name),
            (false, false) => f.write_str(self.name),
        }?;
        self.origin
            .map_or(Ok(()), |origin| write!(f, " ({origin})"))
    }
}

pub(super) struct Topic<'s> {
    pub(super) name: &'s str,
    /// The name of the checked service.
    pub(super) service: &'s str,
    pub(super) writers: Vec<(Party<'s>, &'s Schema)>,
    pub(super) readers: Vec<(Party<'s>, &'s Reader)>,
}

/// The writers or readers of the checked build.
pub(super) fn new<'s, T>(all: &[(Party<'s>, &'s T)]) -> impl Iterator<Item = &'s T> {
    all.iter()
        .filter(|(party, _)| party.is_new)
        .map(|(_, one)| *one)
}

/// The writers or readers of the builds that the checked build replaces.
pub(super) fn replaced<'s, T>(all: &[(Party<'s>, &'s T)]) -> impl Iterator<Item = &'s T> + Clone {
    all.iter()
        .filter(|(party, _)| party.is_replaced())
        .map(|(_, one)| *one)
}

/// The services that have a matching writer or reader after the deploy.
pub(super) fn remaining<'s, T>(
    all: &[(Party<'s>, &'s T)],
    matches: impl Fn(&T) -> bool,
) -> BTreeSet<&'s str> {
    let remaining = all
        .iter()
        .filter(|(party, one)| !party.is_replaced() && matches(one));
    remaining.map(|(party, _)| party.name).collect()
}

impl<'s> Topic<'s> {
    pub(super) fn new(name: &'s str, service: &'s str) -> Self {
        Self {
            name,
            service,
            writers: Vec::new(),
            readers: Vec::new(),
        }
    }

    pub(super) fn finding(&self, verdict: Verdict, kind: Kind, what: String) -> Finding {
        Finding {
            topic: Some(self.name.to_owned()),
            ..Finding::new(verdict, kind, what)
        }
    }

    pub(super) fn findings(&self, options: &Options) -> Vec<Finding> {
        let mut findings = [
            self.loose_ends(),
            self.routing(),
            self.withdrawn_guarantees(),
            self.key_functions(options),
        ]
        .concat();
        for &(from, written) in &self.writers {
            for &(to, reader) in self
                .readers
                .iter()
                .filter(|(to, _)| from.is_new || to.is_new)
            {
                findings.extend(
                    Pair {
                        topic: self,
                        from,
                        written,
                        to,
                        reader,
                    }
                    .findings(options),
                );
            }
        }
        findings
    }

    /// Reports a topic without a reader or without a publisher. If the new build changes the topic, the verdict is unknown, because
    /// the other side may exist and only lack a file.
    fn loose_ends(&self) -> Vec<Finding> {
        let (publishers, consumers) = (
            remaining(&self.writers, |_| true),
            remaining(&self.readers, Reader::consumes),
        );
        let forwarders = remaining(&self.readers, |reader| !reader.forwards.is_empty());
        let receivers = remaining(&self.readers, |reader| !reader.sources.is_empty());
        let (kind, services, what, other_side) = match (publishers.is_empty(), consumers.is_empty())
        {
            (false, false) if receivers.is_empty() => (
                Kind::Unread,
                forwarders,
                "forwards it, but no service receives it",
                "receiver",
            ),
            (false, false) => return Vec::new(),
            (false, true) => (
                Kind::Unread,
                publishers,
                "publishes it, but no service reads it",
                "reader",
            ),
            (true, _) => (
                Kind::Unpublished,
                remaining(&self.readers, |_| true),
                "reads it, but no service publishes it",
                "publisher",
            ),
        };
        let is_changed = !services.is_empty() && self.is_changed();
        let finding = |service: &str| {
            let verdict = if is_changed {
                Verdict::Unknown
            } else {
                Verdict::Safe
            };
            let finding = self
                .finding(verdict, kind, format!("{service} {what}"))
                .affects(service);
            match is_changed {
                true => finding.advise(format!("Pass the file of its {other_side} to --against. If there is none, pass --allow-unknown {}.", self.name)),
                false => finding,
            }
        };
        services.into_iter().map(finding).collect()
    }

    /// Whether the new build writes or reads the topic differently than a build that it replaces.
    fn is_changed(&self) -> bool {
        let differ = |some: Vec<&Schema>, others: Vec<&Schema>| {
            let lacks =
                |all: &[&Schema], one: &Schema| all.iter().all(|other| !is_equivalent(one, other));
            some.iter().any(|one| lacks(&others, one))
                || others.iter().any(|other| lacks(&some, other))
        };
        let versions = |reader: &'s Reader| &reader.versions;
        differ(
            new(&self.writers).collect(),
            replaced(&self.writers).collect(),
        ) || differ(
            new(&self.readers).flat_map(versions).collect(),
            replaced(&self.readers).flat_map(versions).collect(),
        ) || new(&self.readers).any(Reader::consumes)
            != replaced(&self.readers).any(Reader::consumes)
    }

    /// Reports the guarantees that the published messages lose, also if they get a new version.
    fn withdrawn_guarantees(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for written in new(&self.writers) {
            let changes = self
                .predecessors(written)
                .flat_map(|before| before.terms().changes(written.terms()));
            for change in changes {
                let Step::Withdrawn(why) = change.step else {
                    continue;
                };
                let mut services = remaining(&self.readers, Reader::consumes);
                services.extend(services.is_empty().then_some(self.service));
                findings.extend(services.into_iter().map(|service| {
                    self.finding(Verdict::Breaks, Kind::Delivery, format!("{}, which affects {service}: {why}", change.what))
                        .of_version(written.version)
                        .affects(service)
                        .advise(format!("Undo the change. If {service} does not rely on it, pass --allow-breaking {}.", self.name))
                }));
            }
        }
        findings
    }

    /// The deployed messages that a message of the new build replaces: those of its version, or else all of them.
    pub(super) fn predecessors(&self, written: &Schema) -> impl Iterator<Item = &'s Schema> {
        let has_version = replaced(&self.writers).any(|before| before.version == written.version);
        // A message that the new build still publishes with another type is not replaced.
        let is_kept = move |before: &Schema| {
            has_version && before != written && new(&self.writers).any(|other| other == before)
        };
        replaced(&self.writers).filter(move |before| {
            (!has_version || before.version == written.version) && !is_kept(before)
        })
    }
}

/// Whether two schemas differ at most in names and descriptions.
fn is_equivalent(one: &Schema, other: &Schema) -> bool {
    let is_cosmetic = || {
        one.changes(other)
            .iter()
            .all(|change| change.step == Step::Annotation && !change.is_breaking())
    };
    one == other || one.version == other.version && is_cosmetic()
}
