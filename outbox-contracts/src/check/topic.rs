//! The writers and readers of one topic, and the findings that concern all of them.

use std::{collections::BTreeSet, fmt};

use super::{Finding, Kind, Verdict, pair::Pair};
use crate::{
    schema::{Schema, advice::Edit},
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
    pub(super) runtime: Runtime,
}

/// The kind of program that reads the messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Runtime {
    /// A Rust router.
    Library,
    /// `outbox relay`. Its readers list only the versions that it validates, which may be none.
    ReadyMadeRelay,
    /// A webhook or a broker's consumer.
    Direct,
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
    /// The services that declare the topic external after the deploy.
    pub(super) external: BTreeSet<&'s str>,
    /// Whether the checked build has a ready-made relay that leaves the topic in its table.
    pub(super) is_left_by_new_relay: bool,
    /// The services from whose tables a ready-made relay forwards the topic after the deploy.
    pub(super) relayed: BTreeSet<&'s str>,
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
            external: BTreeSet::new(),
            is_left_by_new_relay: false,
            relayed: BTreeSet::new(),
        }
    }

    pub(super) fn finding(&self, verdict: Verdict, kind: Kind, what: String) -> Finding {
        Finding {
            topic: Some(self.name.to_owned()),
            ..Finding::new(verdict, kind, what)
        }
    }

    /// Adds one of the topics in the table of a build's ready-made relay.
    pub(super) fn add_relay(&mut self, party: Party<'s>, reader: &'s Reader) {
        let runtime = Runtime::ReadyMadeRelay;
        if reader.forwards.is_empty() {
            self.is_left_by_new_relay |= party.is_new
        } else {
            self.readers.push((Party { runtime, ..party }, reader))
        }
    }

    /// Whether the checked build has a ready-made relay that forwards the topic, and so takes rows of any version.
    pub(super) fn has_new_relay(&self) -> bool {
        let mut parties = self.readers.iter().map(|(party, _)| party);
        parties.any(|party| party.is_new && party.runtime == Runtime::ReadyMadeRelay)
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = [
            self.routing(),
            self.withdrawn_guarantees(),
            self.key_functions(),
            self.whole_functions(),
        ]
        .concat();
        for &writer in &self.writers {
            for &(to, reader) in &self.readers {
                let arriving = self.arriving(writer, (to, reader)).into_iter();
                for (from, written) in arriving.filter(|(from, _)| from.is_new || to.is_new) {
                    let pair = Pair {
                        topic: self,
                        from,
                        written,
                        to,
                        reader,
                    };
                    findings.extend(pair.findings_for_runtime());
                }
            }
        }
        findings
    }

    /// Reports the guarantees that the published messages lose, also if they get a new version.
    fn withdrawn_guarantees(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for written in new(&self.writers) {
            let changes = self
                .predecessors(written)
                .flat_map(|before| before.terms().changes(written.terms()));
            for change in changes {
                let Edit::Withdrawn(why) = change.edit else {
                    continue;
                };
                let mut services = remaining(&self.readers, Reader::consumes);
                services.extend(services.is_empty().then_some(self.service));
                findings.extend(services.into_iter().map(|service| {
                    self.finding(
                        Verdict::Breaks,
                        Kind::Delivery,
                        format!("{}, which affects {service}: {why}", change.what),
                    )
                    .of_version(written.version)
                    .affects(service)
                    .advise(format!(
                        "Undo the change. Allow it only if {service} does not rely on it."
                    ))
                }));
            }
        }
        findings
    }

    /// The deployed messages that a message of the new build replaces: those of its version, published or pinned, or else all of them.
    pub(super) fn predecessors(&self, written: &Schema) -> impl Iterator<Item = &'s Schema> {
        let has_version = replaced(&self.writers).any(|before| before.version == written.version);
        // A message that the new build still publishes with another type is not replaced.
        let is_kept = move |before: &Schema| {
            has_version && before != written && new(&self.writers).any(|other| other == before)
        };
        let pinned = self
            .pinned_before(written.version)
            .filter(move |_| !has_version);
        let takes_all = !has_version && pinned.clone().next().is_none();
        let published = replaced(&self.writers).filter(move |before| {
            (takes_all || before.version == written.version) && !is_kept(before)
        });
        published.chain(pinned)
    }
}

impl Pair<'_, '_> {
    /// Only the library claims rows by their version and terms. Other readers get every message.
    fn findings_for_runtime(&self) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        let version = self.written.version;
        let mut findings = match (to.runtime, self.reader.version(version)) {
            (Runtime::Library, _) => return self.findings(),
            (Runtime::ReadyMadeRelay, None) => Vec::new(),
            (Runtime::Direct, None) if to.is_replaced() => {
                let what = format!(
                    "{from} publishes v{version}, but {to} reads only {}",
                    self.reader.versions_name()
                );
                let advice =
                    format!("First deploy a build that handles v{version} without publishing it.");
                vec![
                    self.finding(Verdict::Breaks, Kind::Version, what)
                        .advise(advice),
                ]
            }
            _ => self.findings(),
        };
        findings.retain(|finding| finding.kind != Kind::Delivery);
        if to.runtime == Runtime::ReadyMadeRelay
            && !to.is_replaced()
            && !self.is_remote()
            && self.written.terms().sealed
        {
            let what =
                format!("{from} seals the messages, which the ready-made relay of {to} can't open");
            let advice = "Forward the topic from a Rust router that has the seal, and set it to false in [forward].";
            findings.push(
                self.finding(Verdict::Breaks, Kind::Delivery, what)
                    .advise(advice),
            );
        }
        findings
    }
}
