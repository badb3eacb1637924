//! Checks that a topic has a publisher, a reader, and a forward between them if the reader has a source.
//!
//! A missing end may exist and only lack a file, so it makes a verdict unknown instead of breaking. A new topic is deployed first to
//! the readers that share its table, which would miss messages otherwise, and then to the publisher, the forward and the receivers.

use std::collections::BTreeSet;

use super::{
    Finding, Kind, Verdict,
    topic::{Party, Runtime, Topic, new, remaining, replaced},
};
use crate::{
    schema::{Schema, advice::Edit},
    service::Reader,
};

impl<'s> Topic<'s> {
    /// Whether the checked build begins to publish the topic, and no service reads it.
    pub(super) fn is_new_and_unread(&self) -> bool {
        !self.writers.is_empty()
            && self.writers.iter().all(|(party, _)| party.is_new)
            && remaining(&self.readers, Reader::consumes).is_empty()
    }

    /// `starts_unread` is whether the checked build has such a topic. A topic that it stops may then only have been renamed.
    pub(super) fn loose_ends(&self, starts_unread: bool) -> Vec<Finding> {
        let publishers = remaining(&self.writers, |_| true);
        if publishers.is_empty() {
            self.unpublished(starts_unread)
        } else {
            [self.unforwarded(&publishers), self.unread(&publishers)].concat()
        }
    }

    fn unpublished(&self, starts_unread: bool) -> Vec<Finding> {
        let receivers = remaining(&self.readers, receives);
        // A ready-made relay does not need the topics that its patterns match.
        let readers = self
            .services(|party, reader| party.runtime != Runtime::ReadyMadeRelay || receives(reader));
        let finding = |service: &str| {
            let is_external = self.external.contains(service);
            let is_ours = service == self.service;
            if self.changes_writers() {
                let what = "reads it, but this build no longer publishes it";
                let renamed = "This build also starts a topic that no service reads. If that replaces this one, deploy its readers first.";
                let finding = self.loose_end(
                    Kind::Unpublished,
                    service,
                    what,
                    starts_unread.then(|| renamed.to_owned()),
                );
                return if starts_unread {
                    finding
                } else {
                    finding.advise("Remove the reader once its messages are delivered.")
                };
            }
            let is_unknown =
                is_ours && (self.changes_readers() || receivers.contains(service) && !is_external);
            let (what, advice) = if is_external {
                (
                    "reads it from an external publisher, whose payloads are not checked",
                    "Test the change with real payloads.".to_owned(),
                )
            } else {
                (
                    "reads it, but no service publishes it",
                    format!(
                        "Deploy its publisher first, and pass that file to --against. {}",
                        self.how_to_declare("publishes")
                    ),
                )
            };
            let finding = self.loose_end(
                Kind::Unpublished,
                service,
                what,
                is_unknown.then_some(advice),
            );
            if is_ours && !is_unknown && !is_external && replaced(&self.readers).next().is_none() {
                finding.advise("Deploy its publisher next. If that is deployed already, pass its file to --against.")
            } else {
                finding
            }
        };
        readers.into_iter().map(finding).collect()
    }

    fn unforwarded(&self, publishers: &BTreeSet<&str>) -> Vec<Finding> {
        // Passing on received messages does not get them out of the publisher's table.
        let forwarders = self.services(|party, reader| {
            forwards(reader)
                && (!receives(reader) || publishers.contains(party.name))
                && (party.runtime != Runtime::ReadyMadeRelay || publishers.is_subset(&self.relayed))
        });
        if !forwarders.is_empty() || !self.external.is_disjoint(publishers) {
            return Vec::new();
        }
        let finding = |service: &&str| {
            let is_ours = *service == self.service
                || publishers.contains(self.service)
                || self.is_left_by_new_relay
                || replaced(&self.readers).any(forwards);
            let advice = format!(
                "Forward it in the router of {}, or describe the ready-made relay that forwards it with `outbox describe --relay`. {}",
                Vec::from_iter(publishers.iter().copied()).join(" or "),
                self.how_to_declare("forwards")
            );
            self.loose_end(
                Kind::Unpublished,
                service,
                if self.relayed.is_empty() {
                    "receives it, but no service forwards it"
                } else {
                    "receives it, but no service forwards it for every publisher"
                },
                is_ours.then_some(advice),
            )
        };
        remaining(&self.readers, receives)
            .difference(&self.external)
            .map(finding)
            .collect()
    }

    fn unread(&self, publishers: &BTreeSet<&'s str>) -> Vec<Finding> {
        // A ready-made relay only passes messages on, so there must be a reader behind it.
        let lacks = |matches: fn(&Reader) -> bool| {
            self.services(|party, reader| {
                party.runtime != Runtime::ReadyMadeRelay && matches(reader)
            })
            .is_empty()
        };
        let (services, what, other_side) = if lacks(Reader::consumes) {
            (
                publishers.clone(),
                "publishes it, but no service reads it",
                "reader",
            )
        } else if lacks(receives) {
            let forwarders = &remaining(&self.readers, forwards) | &(&self.external & publishers);
            (
                forwarders,
                "forwards it, but no service receives it",
                "receiver",
            )
        } else {
            return Vec::new();
        };
        let is_new_topic = self.writers.iter().all(|(party, _)| party.is_new);
        let finding = |service: &str| {
            let is_changed = !is_new_topic && self.changes_writers() || self.changes_readers();
            let drops_consumer =
                replaced(&self.readers).any(Reader::consumes) && lacks(Reader::consumes);
            let is_unknown = is_changed && (drops_consumer || !self.keeps_forwards());
            let mut advice = format!("Pass the file of its {other_side} to --against.");
            if !remaining(&self.readers, forwards).is_empty() {
                advice += " For a partner that has none, write one with `outbox describe`. To keep the partner on its version, put the change \
                    into a new version with a reversible step, and pin the forward with `sends`.";
            }
            let finding = self.loose_end(Kind::Unread, service, what, is_unknown.then_some(advice));
            if is_new_topic && !is_unknown {
                finding.advise("The topic is new. Deploy the readers that share its table first, and those behind a broker next. A broker may not keep messages until then.")
            } else {
                finding
            }
        };
        services.into_iter().map(finding).collect()
    }

    /// Without advice, the finding is only a note.
    fn loose_end(&self, kind: Kind, service: &str, what: &str, advice: Option<String>) -> Finding {
        let finding = |verdict| {
            self.finding(verdict, kind, format!("{service} {what}"))
                .affects(service)
        };
        match advice {
            Some(advice) => finding(Verdict::Unknown).advise(advice),
            None => finding(Verdict::Safe),
        }
    }

    fn how_to_declare(&self, verb: &str) -> String {
        let topic = self.name;
        format!(
            "If a program without a file {verb} it, add `.external(\"{topic}\")` to the `Service`, or `--external {topic}` to `outbox describe`."
        )
    }

    /// The services that have a matching reader after the deploy.
    fn services(&self, matches: impl Fn(Party<'s>, &Reader) -> bool) -> BTreeSet<&'s str> {
        let readers = self
            .readers
            .iter()
            .filter(|(party, reader)| !party.is_replaced() && matches(*party, reader));
        readers.map(|(party, _)| party.name).collect()
    }

    /// Whether the new build publishes the topic differently than a build that it replaces.
    fn changes_writers(&self) -> bool {
        differ(new(&self.writers), replaced(&self.writers))
    }

    /// Whether the new build changes or drops a reader that is deployed.
    fn changes_readers(&self) -> bool {
        let versions = |reader: &'s Reader| &reader.versions;
        let drops = |has: fn(&Reader) -> bool| {
            replaced(&self.readers).any(has) && !new(&self.readers).any(has)
        };
        drops(forwards)
            || drops(Reader::consumes)
            || replaced(&self.readers).next().is_some()
                && differ(
                    new(&self.readers).flat_map(versions),
                    replaced(&self.readers).flat_map(versions),
                )
    }
}

fn receives(reader: &Reader) -> bool {
    !reader.sources.is_empty()
}

fn forwards(reader: &Reader) -> bool {
    !reader.forwards.is_empty()
}

fn differ<'s>(
    some: impl Iterator<Item = &'s Schema>,
    others: impl Iterator<Item = &'s Schema>,
) -> bool {
    let some = Vec::from_iter(some);
    let others = Vec::from_iter(others);
    let lacks = |all: &[&Schema], one: &Schema| all.iter().all(|other| !is_equivalent(one, other));
    some.iter().any(|one| lacks(&others, one)) || others.iter().any(|other| lacks(&some, other))
}

/// Whether two schemas differ at most in names and descriptions.
fn is_equivalent(one: &Schema, other: &Schema) -> bool {
    let is_cosmetic = || {
        one.changes(other)
            .iter()
            .all(|change| change.edit == Edit::Annotation && !change.is_breaking())
    };
    one == other || one.version == other.version && is_cosmetic()
}
