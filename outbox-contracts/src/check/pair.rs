//! Compares one writer of a topic with one reader.

use super::{
    Finding, Kind, Verdict,
    topic::{Party, Topic, replaced},
};
use crate::{
    schema::{Fields, Mismatch, Schema, Terms, key_name, same_key},
    service::Reader,
};

/// A writer and a reader, of which at least one belongs to the checked build.
pub(super) struct Pair<'t, 's> {
    pub(super) topic: &'t Topic<'s>,
    pub(super) from: Party<'s>,
    pub(super) written: &'s Schema,
    pub(super) to: Party<'s>,
    pub(super) reader: &'s Reader,
}

impl Pair<'_, '_> {
    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = self.delivery();
        let read = match self.reader.version(self.written.version) {
            // A source's `decode` function gets the bodies of all versions.
            None if self.is_converted() => self.reader.versions.last(),
            read => read,
        };
        match read {
            Some(read) => {
                let rejected = read.compare(self.written);
                findings.extend(self.payloads(read, &rejected));
                findings.extend(self.lost_fields(read, &rejected));
                findings.extend(self.misreadings(read, &rejected));
                findings.extend(self.custom_code(read));
            }
            None => findings.push(self.unread_version()),
        }
        findings
    }

    pub(super) fn finding(&self, verdict: Verdict, kind: Kind, what: String) -> Finding {
        self.topic
            .finding(verdict, kind, what)
            .of_version(self.written.version)
            .affects(self.to.name)
    }

    /// Whether the messages reach the reader through a broker, instead of a shared table.
    pub(super) fn is_remote(&self) -> bool {
        !self.reader.sources.is_empty() && self.from.name != self.to.name
    }

    /// Advises to change the other service first. Each clause says what its next build must do, if it is the reader or the writer.
    pub(super) fn in_order(&self, finding: Finding, of_reader: &str, of_writer: &str) -> Finding {
        match (self.from.is_ours, self.to.is_ours) {
            (_, false) => finding.after(self.to.name, of_reader),
            (false, _) => finding.after(self.from.name, of_writer),
            _ if self.from.is_replaced() => {
                finding.advise("Keep reading the old messages, and put changes into a new version.")
            }
            _ if self.to.is_replaced() => {
                finding.advise("Put the change into a new version of the message.")
            }
            _ => finding.advise(format!("Change the reader so that it {of_reader}.")),
        }
    }

    fn unread_version(&self) -> Finding {
        let Self { from, to, .. } = self;
        let version = self.written.version;
        let read = self.reader.versions_name();
        let what = format!("{from} publishes v{version}, but {to} reads only {read}");
        if to.is_replaced() {
            let advice = "These messages wait for a relay of this build, also after a rollback.";
            return self
                .finding(Verdict::Safe, Kind::Version, what)
                .advise(advice);
        }
        let finding = self.finding(Verdict::Breaks, Kind::Version, what);
        self.in_order(
            finding,
            &if self.is_remote()
                && from.is_new
                && self
                    .reader
                    .versions
                    .iter()
                    .any(|read| read.version < version)
            {
                format!("reads v{version}. To keep it on {read}, pin its forward with `sends`")
            } else {
                format!("reads v{version}")
            },
            &format!("publishes only {read}"),
        )
    }

    fn payloads(&self, read: &Schema, rejected: &[Mismatch]) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        let problems = rejected
            .iter()
            .filter(|problem| !self.is_opaque(read, &problem.path));
        let findings = problems.map(|problem| {
            if !problem.is_certain {
                let what = format!(
                    "{to} may be unable to read what {from} publishes: {}",
                    problem.why
                );
                let advice = "Give both schemas the same rule, or test it with real payloads.";
                return self
                    .finding(Verdict::Unknown, Kind::Payload, what)
                    .at(&problem.path)
                    .advise(advice);
            }
            let what = format!("{to} can't read what {from} publishes: {}", problem.why);
            let finding = self
                .finding(Verdict::Breaks, Kind::Payload, what)
                .shown_by(problem.payload.as_ref())
                .at(&problem.path);
            self.in_order(
                finding,
                "accepts both the old and the new payloads, best as two versions",
                "publishes only payloads that this build accepts",
            )
        });
        findings.collect()
    }

    /// Reports the optional fields that a reader would no longer get, and those that it reads although the writer lacks them.
    fn lost_fields(&self, read: &Schema, rejected: &[Mismatch]) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        if self.reader.handlers.is_empty() || read == self.written {
            return Vec::new();
        }
        let wanted = Fields::of(&read.reads);
        let written = Fields::of(&self.written.writes);
        let is_silent = |field: &String| {
            rejected.iter().all(|problem| problem.path != *field) && !self.is_opaque(read, field)
        };
        let mut findings = Vec::new();
        for before in self
            .topic
            .predecessors(self.written)
            .filter(|_| from.is_new)
        {
            let before = Fields::of(&before.writes);
            for (field, name) in before
                .renamed(&written, &wanted)
                .into_iter()
                .filter(|_| rejected.is_empty())
            {
                let what = format!(
                    "this build replaces `{name}` by a name that {to} would read as another variant"
                );
                findings.push(
                    self.in_order(
                        self.finding(Verdict::Breaks, Kind::LostField, what)
                            .at(&field),
                        "knows both names",
                        "",
                    ),
                );
            }
            for field in before.lost(&written, &wanted).into_iter().filter(is_silent) {
                let what = format!(
                    "this build no longer writes the field; {to} reads it, and would get no value"
                );
                // A service that shares one type between its publisher and its handler can only drop a field from both at once.
                findings.push(if to.is_replaced() {
                    self.finding(
                        Verdict::Safe,
                        Kind::LostField,
                        what + " until it is replaced",
                    )
                    .at(&field)
                } else {
                    self.in_order(
                        self.finding(Verdict::Breaks, Kind::LostField, what)
                            .at(&field),
                        "does not read the field",
                        "",
                    )
                });
            }
        }
        if to.is_new && !from.is_ours {
            let unwritten = wanted.lost(&written, &wanted).into_iter().filter(is_silent);
            findings.extend(unwritten.map(|field| self.unwritten_field(&field, &wanted, &written)));
        }
        findings
    }

    /// A reader may get a field before its writer does. But if it drops a neighbouring field at the same time, it has probably renamed it.
    fn unwritten_field(&self, field: &str, wanted: &Fields, written: &Fields) -> Finding {
        let parent = |path: &str| path.rsplit_once('.').map(|(parent, _)| parent.to_owned());
        let deployed =
            replaced(&self.topic.readers).filter_map(|before| before.version(self.written.version));
        let deployed = Vec::from_iter(deployed.map(|before| Fields::of(&before.reads)));
        let dropped = deployed
            .iter()
            .flat_map(|before| before.lost(wanted, written))
            .find(|dropped| parent(dropped) == parent(field));
        let what = format!(
            "this build reads the optional field, but {} does not write it",
            self.from
        );
        let Some(dropped) =
            dropped.filter(|_| !deployed.iter().any(|before| before.includes(field)))
        else {
            return self.finding(Verdict::Safe, Kind::LostField, what).at(field);
        };
        let advice = format!("If it is `{dropped}` under a new name, restore that name.");
        self.finding(Verdict::Unknown, Kind::LostField, what)
            .at(field)
            .advise(advice)
    }

    /// Compares the terms. A relay claims the rows of ordered messages and of tenants only if its own type declares them.
    fn delivery(&self) -> Vec<Finding> {
        let Self { from, to, .. } = self;
        let written = self.written.terms();
        let declares =
            |has: fn(&Terms) -> bool| self.reader.versions.iter().any(|read| has(read.terms()));
        let read = self.reader.version(self.written.version).map(Schema::terms);
        let mut findings = Vec::new();
        if self.is_remote() {
            if let Some(read) = read.filter(|read| read.ordered.is_some())
                && (written.ordered.is_none() || !same_key(&written.key, &read.key))
            {
                let what = format!(
                    "{to} handles the messages in the order of their arrival, because {from} does not order them by {}",
                    key_name(&read.key)
                );
                findings.push(self.finding(Verdict::Safe, Kind::Delivery, what));
            }
            return findings;
        }
        // Rows that the old build does not claim merely wait for the checked build, which is compared separately.
        if to.is_replaced() {
            return findings;
        }
        for (attribute, is_written, is_read) in [
            (
                "`ordered`",
                written.ordered.is_some(),
                declares(|terms| terms.ordered.is_some()),
            ),
            (
                "`#[outbox(tenant)]`",
                !written.tenant.is_empty(),
                declares(|terms| !terms.tenant.is_empty()),
            ),
        ] {
            if is_written && !is_read {
                let what = format!(
                    "{from} publishes with {attribute}, which {to} does not declare, so its relays would not claim the messages"
                );
                let finding = self.finding(Verdict::Breaks, Kind::Delivery, what);
                findings.push(self.in_order(
                    finding,
                    &format!("declares {attribute}"),
                    &format!("publishes without {attribute}"),
                ));
            }
        }
        let was_sealed = replaced(&self.topic.writers).any(|before| before.terms().sealed);
        if from.is_new && written.sealed && !was_sealed && !declares(|terms| terms.sealed) {
            let what = format!(
                "this build seals the messages, and the file of {to} does not show that its relays have the seal"
            );
            findings.push(self.in_order(
                self.finding(Verdict::Unknown, Kind::Delivery, what),
                "declares `sealed`",
                "",
            ));
        }
        findings
    }
}
