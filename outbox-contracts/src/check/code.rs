//! Decides when custom code makes a verdict unknown.
//!
//! A schema can't show what a function accepts. But a deploy can't break a writer and a reader if both run the same code, or if neither
//! their code nor the values that reach it change. Other services' code is deployed and can't change. The checked build's code counts as
//! unchanged if both files have its results for the samples, and these agree.

use super::{
    Finding, Kind, Verdict,
    edits::{Difference, affects_payloads, decodes, encodes, is_among, reader_sites},
    pair::Pair,
    topic::{Party, Topic, new, replaced},
};
use crate::schema::{
    Code, Custom, DECODE, ENCODE, FROM, Fields, STEP, Schema,
    advice::Edit,
    has_rules,
    inventory::{Origin, Site},
    paths::{encloses, is_within, overlaps},
};
use crate::service::Reader;

const TEST_IT: &str = "Test it with real payloads.";

impl<'s> Pair<'_, 's> {
    pub(super) fn custom_code(&self, read: &Schema) -> Vec<Finding> {
        if let Some(step) = read.functions().iter().find(|site| site.code == STEP) {
            return self.through_step(read, step);
        }
        let mut findings = self.edited_code(read);
        let (mut code, shared) = self.code(read);
        // A publisher validates with its own type, so the same type in the same build accepts the message.
        if self.from.is_new && self.to.is_new && read == self.written {
            code.retain(|(_, site)| site.kind == Code::Conversion);
        }
        let shared = shared
            .iter()
            .filter(|site| !site.is_known() && self.from.is_new != self.to.is_new);
        findings.extend(shared.map(|site| self.topic.trusted(site)));
        if code.is_empty() {
            return findings;
        }
        let differences = self.differences(read);
        let guards = self.written.sites();
        let wanted = Fields::of(&read.reads);
        let written = Fields::of(&self.written.writes);
        // Files of earlier releases do not show whether an uninspected type rejects unknown fields.
        let is_probed = !read.uninspected().is_empty();
        let before = [self.deployed_writers(), self.deployed_readers(read)];
        let before = Vec::from_iter(before.iter().flatten().flat_map(|(_, sites)| sites));
        let judge = |site: &Site| {
            let is_unchanged = match site.origin {
                Origin::Unnamed if site.kind == Code::Conversion => {
                    self.topic.keeps_function(read.version, FROM)
                }
                Origin::Unnamed => self.topic.keeps_function(read.version, &site.code),
                _ => before.iter().any(|old| {
                    is_among(site, std::slice::from_ref(old)) && site.has_results_of(old)
                }),
            };
            if is_unchanged {
                self.topic.trusted(site)
            } else {
                self.topic.unsampled(site)
            }
        };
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
            let ignores_new_fields = |path: &str| {
                let encloses =
                    site.kind == Code::Rule && site.field != path && is_within(path, &site.field);
                !self.from.is_new && (is_uninspected || site.kind == Code::Validate || encloses)
            };
            let matters = |difference: &&Difference| {
                reaches(&difference.path)
                    && difference.concerns(&site)
                    && (!ignores_new_fields(&difference.path) || written.includes(&difference.path))
                    && !(site.kind == Code::Serialize && site.typed)
            };
            if let Some(difference) = differences.iter().find(matters) {
                findings.push(self.reached(party, &site, &difference.path));
            } else if party.is_new && !site.is_known() {
                findings.push(judge(&site));
            } else if self.from.is_new {
                // The writer's own code decides which values reach the reader's code.
                let guards = guards.iter().filter(|guard| {
                    guard.origin != Origin::Uninspected
                        && reaches(&guard.field)
                        && !guard.is_known()
                });
                findings.extend(guards.map(judge));
            }
        }
        findings
    }

    /// The schema test has proved a step for the payloads of `read`, which is the committed file of the step's version.
    fn through_step(&self, read: &Schema, step: &Site) -> Vec<Finding> {
        let [proved, written] = [read, self.written].map(|schema| Schema {
            reads: schema.writes.clone(),
            ..schema.clone()
        });
        let wanted = Fields::of(&read.reads);
        let mut changes = proved.payload_changes(&written);
        changes.retain(|change| {
            affects_payloads(change)
                && !matches!(change.edit, Edit::Removed(_))
                && wanted.includes(&change.path)
        });
        let mut findings = Vec::from_iter(
            changes
                .iter()
                .map(|change| self.reached(self.to, step, &change.path)),
        );
        let is_undecided = read
            .terms()
            .custom
            .iter()
            .any(|custom| custom.kind == Code::Conversion);
        if is_undecided && self.to.is_new && !self.topic.keeps_function(read.version, STEP) {
            findings.push(self.reached(self.to, step, ""));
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
        self.code(read).0.iter().any(|(_, site)| replaces(site))
    }

    pub(super) fn is_converted(&self) -> bool {
        self.is_remote() && decodes(self.reader)
    }

    fn reached(&self, party: Party<'_>, site: &Site, path: &str) -> Finding {
        let what = format!(
            "{party} has {}, and that code may not accept this change",
            name(site)
        );
        let advice = match site.origin {
            Origin::Uninspected => {
                "Add `#[outbox::payload]` to the type, or test it with real payloads."
            }
            _ => TEST_IT,
        };
        self.finding(Verdict::Unknown, Kind::CustomCode, what)
            .at(path)
            .advise(advice)
    }

    /// The code through which a payload passes after its publisher has validated it, and the build that has it. The second list has
    /// the code that both sides share.
    fn code(&self, read: &Schema) -> (Vec<(Party<'s>, Site)>, Vec<Site>) {
        let mut shared = Vec::new();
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
                    && !read.is_unreached(site, &written)
                    && !read.has_noted_key(site, self.written)
                    && !read.has_unused_aliases(site, self.written)
            };
            shared.extend(
                of_reader
                    .iter()
                    .filter(|site| is_shared(site, &of_writer))
                    .cloned(),
            );
            let reading = of_reader
                .iter()
                .filter(|site| !is_shared(site, &of_writer))
                .filter(reads);
            code.extend(reading.map(|site| (self.to, site.clone())));
        }
        if self.is_converted() {
            code.push((
                self.to,
                Site {
                    code: DECODE.to_owned(),
                    ..read.unnamed_site("", Code::Deserialize)
                },
            ));
        }
        let mut readers = self.topic.readers.iter();
        if self.is_remote()
            && readers.any(|(party, reader)| party.name == self.from.name && encodes(reader))
        {
            code.push((
                self.from,
                Site {
                    code: ENCODE.to_owned(),
                    ..self.written.unnamed_site("", Code::Serialize)
                },
            ));
        }
        (code, shared)
    }
}

impl Topic<'_> {
    /// Reports the functions that compute a key or a tenant in the checked build and in the build that it replaces.
    pub(super) fn key_functions(&self) -> Vec<Finding> {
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
                let is_unchanged = deployed
                    .iter()
                    .any(|old| old.matches(&site) && old.has_results_of(&site));
                return (!site.is_known()).then(|| {
                    if is_unchanged {
                        self.trusted(&site)
                    } else {
                        self.unsampled(&site)
                    }
                });
            };
            let (verdict, kind, how) = match old.changed_sample(&site) {
                Some(sample) => (Verdict::Breaks, Kind::Delivery, sample),
                None => (
                    Verdict::Unknown,
                    Kind::CustomCode,
                    format!("`{}` became `{}`", old.code, site.code),
                ),
            };
            let what =
                format!("the function that computes the key or the tenant has changed: {how}");
            let advice = "Undo the change, or wait until the stored messages are delivered.";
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

    /// Compares the samples of each conversion, `encode` and `decode` function with those of the deployed build. The schema test
    /// compares the results of a step.
    pub(super) fn whole_functions(&self) -> Vec<Finding> {
        let findings = self
            .functions()
            .into_iter()
            .filter_map(|(version, site, before)| {
                if before.iter().any(|old| is_kept(&site, old)) {
                    return Some(self.trusted(&site));
                }
                let Some(how) = before.iter().find_map(|old| old.changed_sample(&site)) else {
                    // The pairs judge a function that is new.
                    return (!before.is_empty()).then(|| self.unsampled(&site).of_version(version));
                };
                let what = format!("this build changes {}: {how}", name(&site));
                Some(
                    self.finding(Verdict::Unknown, Kind::CustomCode, what)
                        .of_version(version)
                        .affects(self.service)
                        .advise(TEST_IT),
                )
            });
        findings.collect()
    }

    fn keeps_function(&self, version: u32, code: &str) -> bool {
        // Only the newest version has the samples of `encode` and `decode`.
        let mut all = self.functions();
        all.retain(|(own, site, _)| {
            site.code == code && (*own == version || [ENCODE, DECODE].contains(&code))
        });
        !all.is_empty()
            && all
                .iter()
                .all(|(_, site, before)| before.iter().any(|old| is_kept(site, old)))
    }

    /// Each function of the checked build, with its version and its deployed forms.
    fn functions(&self) -> Vec<(u32, Site, Vec<Site>)> {
        let mut all = Vec::new();
        for reader in new(&self.readers) {
            let newest = |reader: &Reader| reader.versions.last().map(|read| read.version);
            // A conversion ends at the newest version, so its results change with that.
            let deployed =
                replaced(&self.readers).filter(|before| newest(before) == newest(reader));
            for read in &reader.versions {
                let before = deployed
                    .clone()
                    .filter_map(|before| before.version(read.version));
                let before = Vec::from_iter(before.flat_map(Schema::functions));
                for site in read.functions() {
                    let same = before
                        .iter()
                        .filter(|old| old.code == site.code)
                        .cloned()
                        .collect();
                    all.push((read.version, site, same));
                }
            }
        }
        all
    }

    fn trusted(&self, site: &Site) -> Finding {
        let why = match &*site.code {
            STEP => "the schema test compares its results",
            _ => "both files have the same results for its samples",
        };
        let what = format!("trusted, because {why}: {}", name(site));
        self.finding(Verdict::Safe, Kind::CustomCode, what)
    }

    fn unsampled(&self, site: &Site) -> Finding {
        let advice = match site.origin {
            Origin::Uninspected => {
                "Add `#[outbox::payload]` to the type, or test it with real payloads."
            }
            _ => {
                "If it rejects all generated values, put a real payload into the message's sample, and accept the service file again. Otherwise test it with real payloads."
            }
        };
        let what = format!(
            "the files lack the results that would show whether this is unchanged: {}",
            name(site)
        );
        self.finding(Verdict::Unknown, Kind::CustomCode, what)
            .at(&site.field)
            .affects(self.service)
            .advise(advice)
    }
}

fn is_kept(function: &Site, deployed: &Site) -> bool {
    function.code == STEP || deployed.has_results_of(function)
}

/// Names code without its place, so that all uses of a type give the same finding.
fn name(site: &Site) -> String {
    let kind = match (site.origin, &*site.code) {
        (Origin::Uninspected, _) => "possible custom code".to_owned(),
        (Origin::User, STEP) => "a step".to_owned(),
        (Origin::User, FROM) => "the conversion".to_owned(),
        (Origin::User, code @ (ENCODE | DECODE)) => format!("the `{code}` function"),
        _ => Custom {
            field: String::new(),
            kind: site.kind,
        }
        .to_string(),
    };
    match site.owner.as_str() {
        "" => format!("{kind} by `{}`", site.code),
        owner => format!("{kind} in `{owner}`"),
    }
}

/// Equal names prove nothing, because two services can each have a type of that name.
fn is_same_code(one: &Site, other: &Site) -> bool {
    (one.is_known() || one.owner == other.owner && one.has_results_of(other))
        && one.origin == other.origin
        && one.kind != Code::Unprobed
        // Encoding without a name was found by output that does not fit the schema.
        && !(one.kind == Code::Serialize && one.code.is_empty())
        && one.matches(other)
}
