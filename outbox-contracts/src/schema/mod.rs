//! The schema of one version of a message, and the comparison of two schemas.

pub mod advice;
mod bounds;
mod changes;
mod compatibility;
mod fields;
mod file;
mod limits;
mod normalize;
mod patch;
mod probe;
mod rules;
mod sample;
mod table;
mod terms;
mod trace;
pub(crate) mod walk;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::{
    changes::Change,
    compatibility::Incompatibility,
    table::Row,
    terms::{Code, Custom, Expiry, KeyField, Order, Terms},
    trace::{Trace, Tracer},
};
pub(crate) use self::{
    changes::is_within,
    fields::Fields,
    rules::has_rules,
    terms::{key_name, same_key},
};

/// The contract of one version of a message.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "Value", into = "Value")]
pub struct Schema {
    /// The message's topic.
    pub topic: String,
    /// The message's version.
    pub version: u32,
    /// The JSON Schema of published payloads.
    pub writes: Value,
    /// The JSON Schema of readable payloads, in which fields with a default may be omitted.
    pub reads: Value,
    /// `None` in the short form of a schema file, which describes only the payload.
    pub terms: Option<Terms>,
}

impl Schema {
    /// Returns the short form, which has neither terms nor anything that probing has found.
    #[must_use]
    pub fn short(&self) -> Self {
        let mut short = self.clone();
        short.terms = None;
        rules::forget_probes(&mut short.writes);
        rules::forget_probes(&mut short.reads);
        short
    }

    /// Returns both schemas in the fullest form that both of them have.
    #[must_use]
    pub fn comparable(&self, other: &Self) -> (Self, Self) {
        match (&self.terms, &other.terms) {
            (Some(_), Some(_)) => (self.clone(), other.clone()),
            _ => (self.short(), other.short()),
        }
    }

    /// Lists the changes from this schema to a newer one.
    #[must_use]
    pub fn changes(&self, newer: &Self) -> Vec<Change> {
        let (older, newer) = self.comparable(newer);
        let mut changes = older.terms().changes(newer.terms());
        changes.extend(changes::changes(&older, &newer));
        changes
    }

    /// Like `changes`, without the changes of the terms.
    #[must_use]
    pub fn payload_changes(&self, newer: &Self) -> Vec<Change> {
        let (older, newer) = self.comparable(newer);
        changes::changes(&older, &newer)
    }

    /// Finds every case in which `writer` may publish a payload that this schema can't read.
    #[must_use]
    pub fn rejects(&self, writer: &Self) -> Vec<Incompatibility> {
        let (reads, writes) = (
            rules::enforced(&self.reads),
            rules::enforced(&writer.writes),
        );
        let mut problems = compatibility::incompatibilities(&reads, &writes);
        // Probing does not run a `validate` function, which may enforce the remaining rules.
        if self
            .terms()
            .custom
            .iter()
            .any(|custom| custom.kind == Code::Validate)
            && reads != self.reads
        {
            for problem in compatibility::incompatibilities(&self.reads, &writer.writes) {
                if !problems.contains(&problem) {
                    problems.push(problem);
                }
            }
        }
        problems
    }

    /// Generates a payload that satisfies the schema.
    #[must_use]
    pub fn sample(&self) -> Value {
        sample::sample(&self.writes)
    }

    /// The name of the message's type.
    #[must_use]
    pub fn title(&self) -> &str {
        let title = self.writes.get("title").and_then(Value::as_str);
        title.unwrap_or(&self.topic)
    }

    /// The terms, which are empty in the short form.
    pub(crate) fn terms(&self) -> &Terms {
        self.terms.as_ref().unwrap_or(&terms::NONE)
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {}", self.topic, self.version)
    }
}
