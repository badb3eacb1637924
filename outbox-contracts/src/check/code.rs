//! Decides when custom code makes a verdict unknown.
//!
//! A schema can't show what a function accepts. But a deploy can't break a writer and a reader if both run the same code, or if neither
//! their code nor the values that reach it change. Other services' code is deployed and can't change. For the checked build, paths and
//! samples can prove a change, and only the user can vouch that there is none.

use std::collections::BTreeSet;

use super::{
    Finding, Kind, Options, Verdict,
    edits::{Difference, affects_payloads, decodes, encodes, reader_sites},
    pair::Pair,
    topic::{Party, Topic, new, replaced},
};
use crate::schema::{
    Code, Fields, Schema, has_rules,
    inventory::{Origin, Site, encloses, overlaps},
    is_within,
};

/// The start of each finding that asks for a declaration.
const UNDECLARED: &str = "the files can't show whether the type";

impl<'s> Pair<'_, 's> {
    pub(super) fn custom_code(&self, read: &Schema, options: &Options) -> Vec<Finding> {
        let mut findings = self.edited_code(read, options);
        let mut code = self.code(read);
        // A publisher validates with its own type, so the same type in the same build accepts the message.
        if self.from.is_new && self.to.is_new && read == self.written {
            code.retain(|(_, site)| site.kind == Code::Conversion);
        }
        if code.is_empty() {
            return findings;
        }
        let differences = self.differences(read);
        let guards = self.written.sites();
        let wanted = Fields::of(&read.reads);
        let written = Fields::of(&self.written.writes);
        // Files of earlier releases do not show whether an uninspected type rejects unknown fields.
        let is_probed = !read.uninspected().is_empty();
        let needs_declaration = |site: &Site| !site.is_trusted() && !options.is_code_unchanged;
        for (party, site) in code {
            let is_uninspected = site.origin == Origin::Uninspected;
            // A custom `Deserialize` also sees the fields that its schema omits.
            let sees_all =
                site.kind == Code::Deserialize && !site.typed && !(is_uninspected && is_probed);
            let reaches =
                |path: &str| overlaps(path, &site.field) && (sees_all || wanted.includes(path));
            if !reaches(&site.field) {
                continue;
            }
            // Code that has not changed can't depend on a field that is new to its type.
            let ignores_new_fields =
                !self.from.is_new && (is_uninspected || site.stable && site.kind == Code::Validate);
            let matters = |difference: &&Difference| {
                reaches(&difference.path)
                    && difference.concerns(&site)
                    && (!ignores_new_fields || written.includes(&difference.path))
                    && !(site.kind == Code::Serialize && site.typed)
            };
            match differences.iter().find(matters) {
                _ if party.is_new && needs_declaration(&site) => {
                    findings.push(self.topic.undeclared(party.name, &site))
                }
                Some(_) if is_uninspected && !site.stable => {
                    findings.push(self.topic.undeclared(party.name, &site))
                }
                Some(difference) => findings.push(self.reached(party, &site, &difference.path)),
                // The writer's own code decides which values reach the reader's code.
                None if self.from.is_new => {
                    let guards = guards.iter().filter(|guard| {
                        guard.origin != Origin::Uninspected
                            && reaches(&guard.field)
                            && needs_declaration(guard)
                    });
                    findings
                        .extend(guards.map(|guard| self.topic.undeclared(self.from.name, guard)));
                }
                None => {}
            }
        }
        findings
    }

    /// Whether custom code replaces a schema at this path, so that a difference between the schemas proves nothing.
    pub(super) fn is_opaque(&self, read: &Schema, path: &str) -> bool {
        let replaces = |site: &Site| {
            is_within(path, &site.field)
                && !site.typed
                && site.origin != Origin::Uninspected
                && match site.kind {
                    // A reader can reject a field that it does not declare, however it is encoded.
                    Code::Serialize => Fields::of(&read.reads).includes(&site.field),
                    kind => kind == Code::Deserialize,
                }
        };
        self.code(read).iter().any(|(_, site)| replaces(site))
    }

    pub(super) fn is_converted(&self) -> bool {
        self.is_remote() && decodes(self.reader)
    }

    fn reached(&self, party: Party<'_>, site: &Site, path: &str) -> Finding {
        let what = format!(
            "{party} has {}, and that code may not accept this change",
            site.custom()
        );
        let advice = format!(
            "Test it with real payloads, then pass --allow-unknown {}.",
            self.topic.name
        );
        self.finding(Verdict::Unknown, Kind::CustomCode, what)
            .at(path)
            .advise(advice)
    }

    /// The code through which a payload passes after its publisher has validated it, and the build that has it. Code that both sides
    /// share is left out.
    fn code(&self, read: &Schema) -> Vec<(Party<'s>, Site)> {
        let of_writer = self.written.sites();
        let of_reader = reader_sites(self.reader, read);
        let mut code = Vec::new();
        if !of_writer.is_empty() || !of_reader.is_empty() {
            let mut changes = self.written.payload_changes(read);
            changes.retain(affects_payloads);
            let is_shared = |site: &Site, others: &[Site]| {
                let has_same_input = site.is_known()
                    || !changes
                        .iter()
                        .any(|change| encloses(&site.field, &change.path));
                has_same_input && others.iter().any(|other| is_same_code(site, other))
            };
            let writes = |site: &&Site| {
                site.kind == Code::Serialize
                    || site.kind == Code::Unprobed && has_rules(&read.reads)
            };
            let writing = of_writer
                .iter()
                .filter(writes)
                .filter(|site| !is_shared(site, &of_reader));
            code.extend(writing.map(|site| (self.from, site.clone())));
            let written = Fields::of(&self.written.writes);
            let reads = |site: &&Site| {
                // A rule also runs on a field's default, and an alias reads another field.
                let needs_value = site.kind == Code::Deserialize
                    && !matches!(site.origin, Origin::Alias | Origin::Unnamed);
                site.kind != Code::Serialize
                    && (!needs_value || written.includes(&site.field))
                    && self.written.may_write(&site.variants)
            };
            let reading = of_reader
                .iter()
                .filter(|site| !is_shared(site, &of_writer))
                .filter(reads);
            code.extend(reading.map(|site| (self.to, site.clone())));
        }
        if self.is_converted() {
            code.push((self.to, read.unnamed_site("", Code::Deserialize)));
        }
        let mut readers = self.topic.readers.iter();
        if self.is_remote()
            && readers.any(|(party, reader)| party.name == self.from.name && encodes(reader))
        {
            code.push((self.from, self.written.unnamed_site("", Code::Serialize)));
        }
        code
    }
}

impl Topic<'_> {
    /// Reports the functions that compute a key or a tenant in the checked build and in the build that it replaces.
    pub(super) fn key_functions(&self, options: &Options) -> Vec<Finding> {
        let functions = |schema: &Schema| {
            let terms = schema.terms();
            let mut sites = schema.inventory().keys;
            if sites.is_empty() {
                let computed = terms
                    .key
                    .iter()
                    .chain(&terms.tenant)
                    .filter(|key| key.computed);
                sites.extend(computed.map(|key| schema.unnamed_site(&key.field, Code::Serialize)));
            }
            sites
        };
        // A receiver computes the key again, with its own type.
        let received = new(&self.readers)
            .filter(|reader| !reader.sources.is_empty())
            .flat_map(|reader| &reader.versions);
        let deployed = replaced(&self.writers)
            .chain(replaced(&self.readers).flat_map(|reader| &reader.versions));
        let deployed = Vec::from_iter(deployed.flat_map(functions));
        let finding = |site: Site| {
            let mut before = deployed
                .iter()
                .filter(|old| old.origin != Origin::Unnamed && old.has_place_of(&site));
            let is_kept = before.clone().any(|old| old.matches(&site));
            let Some(old) = before.next().filter(|_| !is_kept) else {
                return (!site.is_trusted() && !options.is_code_unchanged)
                    .then(|| self.undeclared(self.service, &site));
            };
            let (verdict, kind, flag, how) = match old.changed_sample(&site) {
                Some(sample) => (Verdict::Breaks, Kind::Delivery, "breaking", sample),
                None => (
                    Verdict::Unknown,
                    Kind::CustomCode,
                    "unknown",
                    format!("`{}` became `{}`", old.code, site.code),
                ),
            };
            let what =
                format!("the function that computes the key or the tenant has changed: {how}");
            let advice = format!(
                "Undo the change, or wait until the stored messages are delivered and pass --allow-{flag} {}.",
                self.name
            );
            Some(
                self.finding(verdict, kind, what)
                    .at(&site.field)
                    .affects(self.service)
                    .advise(advice),
            )
        };
        new(&self.writers)
            .chain(received)
            .filter(|_| !deployed.is_empty())
            .flat_map(functions)
            .filter_map(finding)
            .collect()
    }

    /// Asks for the declaration that a type of `service` lacks.
    fn undeclared(&self, service: &str, site: &Site) -> Finding {
        let name = &site.owner;
        let (question, advice) = match site.origin {
            Origin::Uninspected => (
                "has custom code",
                format!(
                    "Add `#[outbox::payload]` to the type. If you can't, add `.stable_type({name:?})` to the `Service` of {service}."
                ),
            ),
            _ => (
                "has the same custom code as before",
                format!(
                    "To vouch that its code does not change, add `.stable_type({name:?})` to the `Service` of {service}."
                ),
            ),
        };
        let what = format!("{UNDECLARED} `{name}` of {service} {question}");
        self.finding(Verdict::Unknown, Kind::CustomCode, what)
            .at(&site.field)
            .affects(service)
            .advise(advice)
    }
}

/// Keeps one request for each undeclared type. A topic that the user has allowed must not hide the type's other uses.
pub(super) fn report_types_once(findings: &mut Vec<Finding>, options: &Options) {
    findings.sort_by_cached_key(|finding| {
        let is_allowed = finding
            .topic
            .as_ref()
            .is_some_and(|topic| options.allow_unknown.contains(topic));
        (is_allowed, finding.what.clone())
    });
    let mut reported = BTreeSet::new();
    findings.retain(|finding| {
        match finding
            .what
            .strip_prefix(UNDECLARED)
            .and_then(|rest| rest.rsplit_once(" has "))
        {
            Some((name, _)) => reported.insert(name.to_owned()),
            None => true,
        }
    });
}

fn is_same_code(one: &Site, other: &Site) -> bool {
    let is_vouched =
        one.stable && other.stable && one.owner == other.owner && one.origin != Origin::Unnamed;
    (one.is_known() || is_vouched)
        && one.origin == other.origin
        && one.kind != Code::Unprobed
        // Encoding without a name was found by output that does not fit the schema.
        && !(one.kind == Code::Serialize && one.code.is_empty())
        && one.matches(other)
}
