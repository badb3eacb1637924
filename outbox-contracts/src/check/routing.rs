//! Checks the changes in where a topic's messages go: forwards, sources and subscribers.

use super::{
    Finding, Kind, Verdict,
    topic::{Topic, new, remaining, replaced},
};
use crate::{
    schema::advice::Edit,
    service::{Entry, Reader},
};

impl Topic<'_> {
    pub(super) fn routing(&self) -> Vec<Finding> {
        [
            self.lost_forward(),
            self.changed_readers(),
            self.competitors(),
            self.abandoned_subscribers(),
        ]
        .concat()
    }

    /// Reports the services that receive a topic which the new build stops forwarding.
    fn lost_forward(&self) -> Vec<Finding> {
        let forwards = |reader: &Reader| !reader.forwards.is_empty();
        if !replaced(&self.readers).any(forwards) || new(&self.readers).any(forwards) {
            return Vec::new();
        }
        // Another service may have taken over, but the files don't say which database and broker it uses.
        let others = remaining(&self.readers, |reader| {
            forwards(reader) && reader.sources.is_empty()
        });
        let verdict = if others.is_empty() && !self.external.contains(self.service) {
            Verdict::Breaks
        } else {
            Verdict::Unknown
        };
        let finding = |service: &str| {
            let what = format!(
                "{service} receives it from a broker, but this build no longer forwards it"
            );
            self.finding(verdict, Kind::Unpublished, what)
                .affects(service)
                .after(service, "does not receive it")
        };
        let receivers = remaining(&self.readers, |reader| !reader.sources.is_empty());
        receivers
            .into_iter()
            .filter(|service| *service != self.service)
            .map(finding)
            .collect()
    }

    /// Reports the sinks and sources that the new build replaces, and the guarantees that a received message's own type withdraws.
    fn changed_readers(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for before in replaced(&self.readers) {
            let sinks = Vec::from_iter(
                new(&self.readers)
                    .flat_map(|reader| &reader.forwards)
                    .map(|sink| &sink.name),
            );
            let sources = Vec::from_iter(
                new(&self.readers)
                    .flat_map(|reader| &reader.sources)
                    .map(|source| &source.name),
            );
            let gone = before
                .forwards
                .iter()
                .filter(|sink| !sinks.is_empty() && !sinks.contains(&&sink.name));
            let gone = gone.chain(before.sources.iter().filter(|source| {
                new(&self.readers).count() > 0 && !sources.contains(&&source.name)
            }));
            findings.extend(gone.map(|entry| {
                let advice = "Check that the messages still reach their readers.";
                self.finding(
                    Verdict::Unknown,
                    Kind::Unpublished,
                    format!("this build no longer uses `{}` for it", entry.name),
                )
                .advise(advice)
            }));
            let successors = new(&self.readers).filter(|reader| !reader.sources.is_empty());
            let changes = successors.filter_map(|reader| {
                Some(
                    before
                        .versions
                        .last()?
                        .terms()
                        .changes(reader.versions.last()?.terms()),
                )
            });
            for change in changes.min_by_key(Vec::len).into_iter().flatten() {
                let Edit::Withdrawn(why) = change.edit else {
                    continue;
                };
                let finding = self.finding(
                    Verdict::Breaks,
                    Kind::Delivery,
                    format!("{} in the received type: {why}", change.what),
                );
                findings.push(finding.affects(self.service).advise("Undo the change."));
            }
        }
        findings
    }

    /// Reports the services with which a new handler or forward would share one copy of each message.
    fn competitors(&self) -> Vec<Finding> {
        let publishers = remaining(&self.writers, |_| true);
        let mut findings = Vec::new();
        for entry in new(&self.readers)
            .filter(|reader| reader.sources.is_empty())
            .flat_map(Reader::entries)
        {
            let competes =
                |reader: &Reader| reader.sources.is_empty() && has_subscriber_of(reader, entry);
            if replaced(&self.readers).any(competes) {
                continue;
            }
            for service in remaining(&self.readers, competes)
                .into_iter()
                .filter(|service| *service != self.service)
            {
                // Several publishers may well have a database each.
                let may_be_apart = publishers.len() > 1;
                let name = entry
                    .subscriber
                    .as_ref()
                    .map_or("without a subscriber name".to_owned(), |name| {
                        format!("as the subscriber `{name}`")
                    });
                let what = format!(
                    "this build and {service} both read it {name}, so in one database each would get only some of the messages"
                );
                let finding = self.finding(
                    if may_be_apart {
                        Verdict::Unknown
                    } else {
                        Verdict::Breaks
                    },
                    Kind::Delivery,
                    what,
                );
                findings.push(finding.affects(service).advise(format!(
                    "If both need every message, give `{}` a subscriber name of its own. If it moves from {service} to this build, keep its \
                     name, call `shares_with` on the relay's builder, and allow this finding until {service} has given it up.",
                    entry.name
                )));
            }
        }
        findings
    }

    fn abandoned_subscribers(&self) -> Vec<Finding> {
        let entries = replaced(&self.readers).flat_map(Reader::entries);
        let abandoned = entries.filter(|entry| {
            remaining(&self.readers, |reader| has_subscriber_of(reader, entry)).is_empty()
        });
        let findings = abandoned
            .filter_map(|entry| entry.subscriber.as_ref())
            .map(|name| {
                self.finding(
                    Verdict::Safe,
                    Kind::Unread,
                    format!("this build drops the subscriber `{name}`, which still gets copies"),
                )
                .advise(
                    "If it is retired, run `outbox unsubscribe` after the deploy. If it is renamed, stop the old build and run \
                     `outbox unsubscribe` with `--to` before the deploy.",
                )
            });
        findings.collect()
    }
}

pub(super) fn has_subscriber_of(reader: &Reader, entry: &Entry) -> bool {
    reader
        .entries()
        .any(|other| other.subscriber == entry.subscriber)
}
