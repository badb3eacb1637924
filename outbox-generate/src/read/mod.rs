//! Reads a schema file, whether a test or a person wrote it. A rule that is not enforced is listed.

mod alternatives;
mod array;
mod compile;
mod decimals;
mod key;
mod literals;
mod models;
mod numbers;
mod object;
mod text;
mod variants;
mod written;

use std::{collections::BTreeSet, fmt};

use outbox_contracts::{
    document::{Files, excerpt},
    schema::{Schema, Terms},
    size,
};
use serde_json::Value;

pub(crate) use self::key::KeyPath;
use crate::{
    shape::{Definitions, ROOT},
    validate::validate,
};

/// The library's limit on an expiry: 100 years.
const LONGEST_MS: i64 = 100 * 365 * 24 * 60 * 60 * 1_000;

/// The values that take as much memory as the shapes of one step of compiling.
const VALUES_PER_STEP: usize = 3;

/// One version of a message, as its schema file describes it.
#[derive(Debug)]
pub struct Message {
    schema: Schema,
    sources: Vec<String>,
    reads: compile::Compiled,
}

/// Everything that a generated publisher needs to know about a message.
pub(crate) struct Publisher<'m> {
    pub(crate) message: &'m Message,
    pub(crate) title: &'m str,
    pub(crate) terms: &'m Terms,
    pub(crate) definitions: Definitions,
    pub(crate) key: Vec<KeyPath>,
    pub(crate) tenant: Vec<KeyPath>,
}

impl Message {
    /// Parses a schema file that refers to no other file, or returns all its errors, one on each line.
    pub fn from_json(text: &str) -> Result<Self, String> {
        let mut files = Files::default();
        files.add("", text);
        Self::from_files(&files, "").map_err(|errors| errors.join("\n"))
    }

    /// Reads one of several files that may refer to each other, or returns all its errors. Each error names its file.
    pub fn from_files(files: &Files, name: &str) -> Result<Self, Vec<String>> {
        let (document, mut errors) = files.read_strictly(name);
        let mut own = files.json(name).map(header_errors).unwrap_or_default();
        if !own.is_empty() {
            // Our own errors also say what to write.
            errors.retain(|error| !error.ends_with("` is missing"));
        }
        let message = document.and_then(|document| {
            let mut reads = compile::compile(&decimals::corrected(&document.schema.reads))
                .map_err(|errors| own.extend(errors))
                .ok()?;
            reads.unchecked.extend(document.ignored);
            Some(Self {
                schema: document.schema,
                sources: document.sources,
                reads,
            })
        });
        let colon = if name.is_empty() { "" } else { ": " };
        errors.extend(own.iter().map(|error| format!("{name}{colon}{error}")));
        message.filter(|_| errors.is_empty()).ok_or(errors)
    }

    /// The message's schema, which includes everything that its file refers to.
    #[must_use]
    pub fn schema(&self) -> &Schema {
        &self.schema
    }

    /// The names of the message's file and of the files that it refers to.
    #[must_use]
    pub fn sources(&self) -> &[String] {
        &self.sources
    }

    /// The message's size with its references and alternatives expanded, in the values of [`outbox_contracts::size`].
    #[must_use]
    pub fn size(&self) -> usize {
        let notes = self.reads.unchecked.iter().chain(&self.reads.warnings);
        size::of(&self.schema.writes).max(size::of(&self.schema.reads))
            + self.reads.steps * VALUES_PER_STEP
            + notes.map(|note| size::of_string(note)).sum::<usize>()
    }

    /// The message's topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.schema.topic
    }

    /// The message's version.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.schema.version
    }

    /// Whether the messages of a key must be delivered in order.
    #[must_use]
    pub fn is_ordered(&self) -> bool {
        self.schema
            .terms
            .as_ref()
            .is_some_and(|terms| terms.ordered.is_some())
    }

    /// Checks a payload as a reader does. The error names the field and the rule, and contains nothing from the payload.
    pub fn validate(&self, payload: &str) -> Result<(), String> {
        let definitions = &self.reads.definitions;
        validate(&definitions[ROOT].shape, definitions, payload)
    }

    /// The rules that are not enforced, one phrase for each.
    #[must_use]
    pub fn unchecked(&self) -> BTreeSet<String> {
        let custom = self
            .schema
            .terms
            .iter()
            .flat_map(|terms| &terms.custom)
            .map(ToString::to_string);
        let graphemes = self
            .reads
            .graphemes
            .iter()
            .map(|place| format!("the length in graphemes of {place}"));
        custom
            .chain(graphemes)
            .chain(self.reads.unchecked.iter().cloned())
            .collect()
    }

    /// The signs that generated code will not do what the schema's author expects, each with its fix.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        let limit = self.schema.verify().err();
        let limit =
            limit.map(|why| format!("`outbox describe` and `outbox check` will refuse {why}"));
        self.reads
            .warnings
            .iter()
            .map(|warning| format!("{self}: {warning}"))
            .chain(limit)
            .collect()
    }

    /// Refuses a message whose row or verdict could differ from Rust's.
    pub(crate) fn publisher(&self) -> Result<Publisher<'_>, Vec<String>> {
        let terms = self.schema.terms.as_ref().ok_or_else(|| vec![format!(
            "its file has no `x-outbox-contract`, so its key and order are unknown; run `{}` in the \
             crate that declares it, or add `\"x-outbox-contract\": {{}}` to a hand-written file",
            outbox_contracts::ACCEPT_COMMAND
        )])?;
        let mut errors = Vec::new();
        for (applies, reason) in [
            (
                terms.sealed,
                "it is `sealed`, and only Rust code has the cipher; publish it from Rust",
            ),
            (
                terms.ordered.is_some() && !terms.tenant.is_empty(),
                "it has both `ordered` and `tenant`; remove one of them",
            ),
            (
                terms.ordered.is_some() && terms.key.is_empty(),
                "it is `ordered` without a key; add `\"key\": [{\"field\": \"NAME\"}]`",
            ),
            (
                terms
                    .expires
                    .is_some_and(|expires| !(1..=LONGEST_MS).contains(&expires.after_ms)),
                "`expires.after_ms` must be greater than zero and at most 100 years",
            ),
        ] {
            errors.extend(applies.then(|| reason.to_owned()));
        }
        errors.extend(self.reads.graphemes.iter().map(|place| {
            format!("the length of {place} is in graphemes, which languages count differently; count `chars` or bytes")
        }));
        let mut definitions = self.reads.definitions.clone();
        if self.schema.writes != self.schema.reads {
            match compile::compile(&decimals::corrected(&self.schema.writes)) {
                Ok(writes) => {
                    errors.extend(written::combine(&mut definitions, &writes.definitions))
                }
                Err(more) => errors.extend(more),
            }
        }
        let [key, tenant] =
            [("key", &terms.key), ("tenant", &terms.tenant)].map(|(what, fields)| {
                key::paths(what, fields, terms, &definitions)
                    .map_err(|why| errors.push(why))
                    .unwrap_or_default()
            });
        if !errors.is_empty() {
            return Err(errors);
        }
        Ok(Publisher {
            message: self,
            // Dropping the other letters would give an unreadable name.
            title: Some(self.schema.title())
                .filter(|title| title.is_ascii())
                .unwrap_or(self.topic()),
            terms,
            key,
            tenant,
            definitions,
        })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.fmt(f)
    }
}

fn header_errors(file: &Value) -> Vec<String> {
    let topic = file["x-outbox-topic"].as_str().unwrap_or_default();
    let mut errors = Vec::new();
    let is_allowed = |c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.');
    if !(1..=255).contains(&topic.len())
        || !topic.chars().all(is_allowed)
        || topic == "outbox.unrouted"
    {
        errors.push("set `x-outbox-topic` to 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`, such as \"orders.placed\"".to_owned());
    }
    if !matches!(file["x-outbox-version"].as_u64(), Some(1..=0x7fff_ffff)) {
        errors.push(
            "set `x-outbox-version` to a whole number without quotes, starting at 1".to_owned(),
        );
    }
    errors
}

/// Names a field's path in an error.
fn place(path: &str) -> String {
    match path.trim_prefix('.') {
        "" => "the message".to_owned(),
        path => format!("`{}`", excerpt(path)),
    }
}

/// The path at which the fields of a definition begin.
fn path_of(reference: &str) -> &str {
    reference.rsplit_once('/').map_or("", |(_, name)| name)
}
