//! Reads a schema file, whether a test or a person wrote it. A keyword that would be ignored is an error.

mod compile;
mod formats;
mod key;
mod keywords;
mod scalars;
mod written;

use std::{collections::BTreeSet, fmt};

use outbox_contracts::schema::{Schema, Terms};
use serde_json::Value;

pub(crate) use self::key::KeyPath;
use crate::{
    json::Json,
    shape::{Definitions, ROOT},
    validate::validate,
};

/// The library's limit on an expiry: 100 years.
const LONGEST_MS: i64 = 100 * 365 * 24 * 60 * 60 * 1_000;

/// One version of a message, as its schema file describes it.
#[derive(Debug)]
pub struct Message {
    schema: Schema,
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
    /// Parses a schema file, or says what is wrong with it.
    pub fn from_json(text: &str) -> Result<Self, String> {
        let not_json = |error| {
            format!(
                "not valid JSON: {error}; use straight double quotes, and no comments or trailing commas"
            )
        };
        let file: Value = serde_json::from_str(text).map_err(not_json)?;
        if let Some(path) = Json::parse(text).map_err(not_json)?.repeated() {
            return Err(format!("`{path}` occurs twice; remove one of them"));
        }
        let topic = file["x-outbox-topic"].as_str().unwrap_or_default();
        let is_allowed = |c| matches!(c, 'a'..='z' | '0'..='9' | '-' | '_' | '.');
        if !(1..=255).contains(&topic.len())
            || !topic.chars().all(is_allowed)
            || topic == "outbox.unrouted"
        {
            return Err("set `x-outbox-topic` to 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`, such as \"orders.placed\"".to_owned());
        }
        if !matches!(file["x-outbox-version"].as_u64(), Some(1..=0x7fff_ffff)) {
            return Err(
                "set `x-outbox-version` to a whole number without quotes, starting at 1".to_owned(),
            );
        }
        let schema = Schema::try_from(file)?;
        Ok(Self {
            reads: compile::compile(&schema.reads)?,
            schema,
        })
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

    /// The rules that only a Rust type can check, one phrase for each.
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

    /// Refuses a message whose row or verdict could differ from Rust's.
    pub(crate) fn publisher(&self) -> Result<Publisher<'_>, String> {
        let terms = self.schema.terms.as_ref().ok_or(
            "its file has no `x-outbox-contract`, so its key and order are unknown; run `OUTBOX_SCHEMA=accept cargo test` in the \
             crate that declares it, or add `\"x-outbox-contract\": {}` to a hand-written file",
        )?;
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
            if applies {
                return Err(reason.to_owned());
            }
        }
        if let Some(place) = self.reads.graphemes.first() {
            return Err(format!(
                "the length of {place} is in graphemes, which languages count differently; count `chars` or bytes"
            ));
        }
        let definitions = written::combine(
            &self.reads.definitions,
            &compile::compile(&self.schema.writes)?.definitions,
        )?;
        Ok(Publisher {
            message: self,
            // Dropping the other letters would give an unreadable name.
            title: Some(self.schema.title())
                .filter(|title| title.is_ascii())
                .unwrap_or(self.topic()),
            terms,
            key: key::paths("key", &terms.key, terms, &definitions)?,
            tenant: key::paths("tenant", &terms.tenant, terms, &definitions)?,
            definitions,
        })
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.fmt(f)
    }
}

/// Names a field's path in an error.
fn place(path: &str) -> String {
    match path.strip_prefix('.').unwrap_or(path) {
        "" => "the message".to_owned(),
        path => format!("`{path}`"),
    }
}

/// The path at which the fields of a definition begin.
fn path_of(reference: &str) -> &str {
    reference.rsplit_once('/').map_or("", |(_, name)| name)
}
