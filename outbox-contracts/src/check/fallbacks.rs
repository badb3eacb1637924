//! Reports the payloads on which a Rust reader fails or falls back, although its schema allows them.

use super::{Finding, Kind, Verdict, edits::encodes, pair::Pair, topic::Runtime};
use crate::schema::{
    Mismatch, Schema, lists_to_sets,
    serde_model::{Exchange, Harm, Misreading},
};

impl Pair<'_, '_> {
    pub(super) fn misreadings(&self, read: &Schema, rejected: &[Mismatch]) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        if to.runtime != Runtime::Library || self.is_converted() {
            return Vec::new();
        }
        let writers = if from.is_new {
            self.deployed_writers()
                .into_iter()
                .map(|(before, _)| before)
                .collect()
        } else {
            vec![self.written]
        };
        let readers = if to.is_new {
            self.deployed_readers(read)
                .into_iter()
                .map(|(before, _)| before)
                .collect()
        } else {
            vec![read]
        };
        let before = readers
            .iter()
            .flat_map(|reader| writers.iter().map(|writer| Exchange { reader, writer }));
        let before = Vec::from_iter(before);
        let mut found = read.misreadings(self.written, &before);
        // A forward sends the stored payload, whatever its type has made of it.
        let uses_values = !self.reader.handlers.is_empty() || encodes(self.reader);
        found.retain(|one| {
            let is_relevant = match one.harm {
                Harm::Rejected | Harm::Unreadable => true,
                // The pairs with a deployed build show what an edit loses.
                _ => uses_values && !(from.is_new && to.is_new && read == self.written),
            };
            is_relevant && rejected.iter().all(|problem| problem.path != one.path)
        });
        let mut findings = Vec::from_iter(found.into_iter().map(|one| self.misreading(read, one)));
        if uses_values {
            findings.extend(self.new_sets(read, &before));
        }
        findings
    }

    /// A reader may choose to read a list as a set. That is reported only if this build turns the reader's list into a set, or the
    /// writer's set into a list.
    fn new_sets(&self, read: &Schema, before: &[Exchange<'_>]) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        let now = Exchange {
            reader: read,
            writer: self.written,
        };
        if before.is_empty() || before.contains(&now) {
            return Vec::new();
        }
        let mut paths = lists_to_sets(&self.written.writes, &read.reads);
        for old in before {
            if paths.is_empty() {
                break;
            }
            let mut edited = lists_to_sets(&old.reader.reads, &read.reads);
            edited.extend(lists_to_sets(&self.written.writes, &old.writer.writes));
            paths.retain(|path| edited.contains(path));
        }
        paths.retain(|path| !self.is_opaque(read, path));
        let findings = paths.iter().map(|path| {
            let what = format!(
                "{from} publishes a list, which {to} reads as a set, without its duplicates and its order"
            );
            self.finding(Verdict::Breaks, Kind::LostField, what)
                .at(path)
                .advise("Undo the change, or put it into a new version of the message.")
        });
        findings.collect()
    }

    fn misreading(&self, read: &Schema, found: Misreading) -> Finding {
        let Self { from, to, .. } = self;
        let Misreading {
            path,
            why,
            harm,
            payload,
            ..
        } = found;
        let kind = match harm {
            Harm::Rejected | Harm::Unreadable => Kind::Payload,
            _ => Kind::LostField,
        };
        // A reader without notes may be of an earlier release, or in another language.
        let is_certain = match harm {
            Harm::Undecided => false,
            Harm::Unreadable => read == self.written,
            Harm::Rejected => read.has_notes() || to.is_ours,
            _ => (read.has_notes() || to.is_ours && from.is_ours) && !self.is_opaque(read, &path),
        };
        if !is_certain {
            let what = format!("{to} may misread what {from} publishes: {why}");
            let advice = "Test it with real payloads.";
            return self
                .finding(Verdict::Unknown, kind, what)
                .at(&path)
                .advise(advice);
        }
        let what = format!("{to} misreads what {from} publishes: {why}");
        let finding = self.finding(Verdict::Breaks, kind, what);
        self.in_order(
            finding.shown_by(payload.as_ref()).at(&path),
            "reads both the old and the new payloads as they are meant, best as two versions",
            "publishes only payloads that this build reads as they are meant",
        )
    }
}
