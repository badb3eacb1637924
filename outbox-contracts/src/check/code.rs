//! Decides when custom code makes a verdict unknown.
//!
//! A schema can't show what a function accepts. But a deploy can't break a writer and a reader as long as neither their
//! code nor the values that reach it change. Other services' code is deployed and can't change. Only the user knows whether the
//! checked build's code has.

use super::{
    Finding, Kind, Options, Verdict,
    pair::Pair,
    topic::{Party, Topic, new, replaced},
};
use crate::{
    schema::{Change, Code, Custom, Fields, Schema, advice::Step, has_rules, is_within},
    service::{Nested, Reader},
};

impl<'s> Pair<'_, 's> {
    pub(super) fn custom_code(&self, read: &Schema, options: &Options) -> Vec<Finding> {
        let mut code = self.code(read);
        // A publisher validates with its own type, so the same type in the same build accepts the message.
        if self.from.is_new && self.to.is_new && read == self.written {
            code.retain(|(_, custom)| custom.kind == Code::Conversion);
        }
        if code.is_empty() {
            return Vec::new();
        }
        let (changes, wanted) = (self.changes(read), Fields::of(&read.reads));
        let allow = format!("--allow-unknown {}", self.topic.name);
        let mut findings = Vec::new();
        for (owner, custom) in code {
            // A custom `Deserialize` also sees the fields that its schema omits.
            let reaches = |path: &str| {
                overlaps(path, &custom.field)
                    && (custom.kind == Code::Deserialize || wanted.includes(path))
            };
            let guards = self
                .written
                .terms()
                .custom
                .iter()
                .any(|ours| reaches(&ours.field));
            let (field, why, advice) = match changes.iter().find(|path| reaches(path)) {
                _ if !reaches(&custom.field) => continue,
                Some(path) => (
                    path,
                    "that code may not accept this change",
                    format!("Test it with real payloads, then pass {allow}."),
                ),
                None if !options.is_code_unchanged
                    && (owner.is_new || self.from.is_new && guards) =>
                {
                    (
                        &custom.field,
                        "the files can't show whether this build's code has changed",
                        format!(
                            "If it has not, pass --assume-unchanged-code. Otherwise test it, then pass {allow}."
                        ),
                    )
                }
                None => continue,
            };
            let what = format!("{owner} has {custom}, and {why}");
            findings.push(
                self.finding(Verdict::Unknown, Kind::CustomCode, what)
                    .at(field)
                    .advise(advice),
            );
        }
        findings
    }

    /// Reports the reader's nested types that may hide custom code. Only a change of a field that both sides have can reach it.
    pub(super) fn uninspected_types(&self, read: &Schema, options: &Options) -> Vec<Finding> {
        if self.reader.uninspected.is_empty()
            || self.from.is_new && self.to.is_new && read == self.written
        {
            return Vec::new();
        }
        let (mut changes, wanted, written) = (
            self.changes(read),
            Fields::of(&read.reads),
            Fields::of(&self.written.writes),
        );
        changes
            .retain(|path| wanted.includes(path) && (self.from.is_new || written.includes(path)));
        let (to, topic) = (self.to, self.topic.name);
        let finding = |Nested { field, name, .. }: &Nested| {
            let (field, otherwise) = match changes.iter().find(|path| overlaps(path, field)) {
                Some(path) => (
                    path,
                    format!(
                        "test this change with real payloads, then pass --allow-unknown {topic}"
                    ),
                ),
                None if to.is_new && !options.is_code_unchanged => (
                    field,
                    "pass --assume-unchanged-code if that code has not changed".to_owned(),
                ),
                None => return None,
            };
            let what = format!(
                "{to} reads it as `{name}`, and the files can't show whether that type has custom code"
            );
            let advice = format!(
                "If it has none, add `.plain_type(\"{name}\")` to the `Service` of {}. Otherwise, {otherwise}.",
                to.name
            );
            Some(
                self.finding(Verdict::Unknown, Kind::CustomCode, what)
                    .at(field)
                    .advise(advice),
            )
        };
        self.reader
            .uninspected
            .iter()
            .filter(|nested| nested.version == read.version)
            .filter_map(finding)
            .collect()
    }

    /// Whether custom code replaces a schema at this path, so that a difference between the schemas proves nothing.
    pub(super) fn is_opaque(&self, read: &Schema, path: &str) -> bool {
        let replaces = |custom: &Custom| {
            is_within(path, &custom.field)
                && match custom.kind {
                    // A reader can reject a field that it does not declare, however it is encoded.
                    Code::Serialize => Fields::of(&read.reads).includes(&custom.field),
                    kind => kind == Code::Deserialize,
                }
        };
        self.code(read).iter().any(|(_, custom)| replaces(custom))
    }

    pub(super) fn is_converted(&self) -> bool {
        self.is_remote() && decodes(self.reader)
    }

    /// The code through which a payload passes after it has been validated by its publisher, and the build that has it.
    fn code(&self, read: &Schema) -> Vec<(Party<'s>, Custom)> {
        let whole = |kind| Custom {
            field: String::new(),
            kind,
        };
        let writing = self.written.terms().custom.iter().filter(|custom| {
            custom.kind == Code::Serialize
                || custom.kind == Code::Unprobed && has_rules(&read.reads)
        });
        let reading = read
            .terms()
            .custom
            .iter()
            .filter(|custom| custom.kind != Code::Serialize);
        let mut code: Vec<_> = writing.map(|custom| (self.from, custom.clone())).collect();
        code.extend(reading.map(|custom| (self.to, custom.clone())));
        code.extend(
            self.is_converted()
                .then(|| (self.to, whole(Code::Deserialize))),
        );
        let mut forwarders = self
            .topic
            .readers
            .iter()
            .filter(|(party, _)| party.name == self.from.name);
        code.extend(
            (self.is_remote() && forwarders.any(|(_, reader)| encodes(reader)))
                .then(|| (self.from, whole(Code::Serialize))),
        );
        code
    }

    /// The paths at which the checked build's side of this pair differs from a deployed build. An empty path means everything.
    fn changes(&self, read: &Schema) -> Vec<String> {
        let readers = &self.topic.readers;
        let mut paths = Vec::new();
        if self.from.is_new {
            paths.extend(changed_paths(
                self.topic.predecessors(self.written),
                self.written,
            ));
            paths.extend(
                (new(readers).any(encodes) != replaced(readers).any(encodes)).then(String::new),
            );
        }
        if self.to.is_new {
            // The rules of later versions also apply to a converted message.
            for version in self
                .reader
                .versions
                .iter()
                .filter(|later| later.version >= read.version)
            {
                let before = replaced(readers).filter_map(|before| before.version(version.version));
                let changed = changed_paths(before, version).into_iter();
                match version.version == read.version {
                    true => paths.extend(changed),
                    false
                        if read
                            .terms()
                            .custom
                            .iter()
                            .any(|custom| custom.kind == Code::Conversion) =>
                    {
                        paths.extend(changed.map(|_| String::new()))
                    }
                    false => {}
                }
            }
            paths
                .extend((decodes(self.reader) != replaced(readers).any(decodes)).then(String::new));
        }
        paths
    }
}

impl Topic<'_> {
    /// Reports the functions that compute a key or a tenant in the checked build and in the build that it replaces.
    pub(super) fn key_functions(&self, options: &Options) -> Vec<Finding> {
        let computed = |schema: &Schema| {
            let terms = schema.terms();
            terms
                .key
                .iter()
                .chain(&terms.tenant)
                .find(|key| key.computed)
                .map(|key| key.field.clone())
        };
        // A receiver computes the key again, with its own type.
        let received = new(&self.readers)
            .filter(|reader| !reader.sources.is_empty())
            .flat_map(|reader| &reader.versions);
        let mut before = replaced(&self.writers)
            .chain(replaced(&self.readers).flat_map(|reader| &reader.versions));
        if options.is_code_unchanged || before.all(|schema| computed(schema).is_none()) {
            return Vec::new();
        }
        let finding = |field: String| {
            let what = "a function computes the key or the tenant, and the files can't show whether it has changed";
            self.finding(Verdict::Unknown, Kind::CustomCode, what.to_owned()).at(&field).affects(self.service).advise(format!(
                "If it has not, pass --assume-unchanged-code. Otherwise wait until the stored messages are delivered, then pass --allow-unknown {}.",
                self.name))
        };
        Vec::from_iter(
            new(&self.writers)
                .chain(received)
                .find_map(computed)
                .map(finding),
        )
    }
}

/// The paths at which a schema differs from the most similar one that is deployed.
fn changed_paths<'s>(deployed: impl Iterator<Item = &'s Schema>, new: &Schema) -> Vec<String> {
    let paths = |before: &Schema| {
        let is_of_payload = |change: &Change| match change.step {
            // A field's default reaches a `validate` function like a written value.
            Step::Annotation => change.is_breaking() || change.what == "default changed",
            _ => true,
        };
        let changes = before
            .payload_changes(new)
            .into_iter()
            .filter(is_of_payload)
            .map(|change| change.path);
        let (was, is) = (&before.terms().custom, &new.terms().custom);
        let code = was
            .iter()
            .chain(is)
            .filter(|custom| !was.contains(custom) || !is.contains(custom));
        changes
            .chain(code.map(|custom| custom.field.clone()))
            .collect::<Vec<_>>()
    };
    let nearest = deployed
        .filter(|before| before.version == new.version)
        .map(paths)
        .min_by_key(Vec::len);
    nearest.unwrap_or_else(|| vec![String::new()])
}

/// Whether one path can lie within the other. The entries of a map and the items of a tuple may correspond to any part.
fn overlaps(one: &str, other: &str) -> bool {
    let steps = |path: &str| {
        Vec::from_iter(
            path.split(['.', '['])
                .filter(|step| !step.is_empty())
                .map(str::to_owned),
        )
    };
    let is_vague = |step: &str| step == "*" || step == "]";
    steps(one)
        .iter()
        .zip(steps(other))
        .all(|(this, that)| *this == that || is_vague(this) || is_vague(&that))
}

fn encodes(reader: &Reader) -> bool {
    reader.forwards.iter().any(|forward| forward.converts)
}

fn decodes(reader: &Reader) -> bool {
    reader.sources.iter().any(|source| source.converts)
}
