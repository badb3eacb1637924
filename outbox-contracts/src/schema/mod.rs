//! The schema of one version of a message, and the comparison of two schemas.
//!
//! A message's contract has three sources. schemars gives the JSON Schema. The macros `message` and `payload` declare each type's fields and
//! custom code. `probe/` adds what neither sees, by decoding generated payloads with the real type, while `trace/` watches which code reads
//! the types without a declaration. `types/` combines these into the *inventory* of code, on which `check/code.rs` decides. Probing runs the
//! user's code, so a relay never does it. It registers the text of a file that a test has written.
//!
//! Three judges decide on a change. `compare/` proves that each side can decode the other's payloads. `serde_model/` follows serde where it
//! falls back in silence. In the schema test, `probe/replay.rs` also gives the old payloads to the real type.
//!
//! `document::alternatives` splits a schema for all of them. `normalize.rs` merges the parts of each alternative, which describing and
//! probing need, and `serde_model/shapes.rs` links the results into a graph. Merging can lose a rule, so `compare/` keeps the parts apart.
//!
//! `values/` generates the values for probes, for samples and for `serde_model/payloads.rs`, which also records the variants that a
//! payload means. Only a counterexample is built separately, in `compare/examples.rs`, because it must satisfy every rule of JSON Schema.
//!
//! A schema file without `x-outbox-contract` has the *short form* of the first releases. If either of two schemas has that form, both are
//! compared in it, so old files keep passing. For the same reason, the library can still write the form without an inventory.

pub mod advice;
mod bounds;
mod changes;
mod code_changes;
mod compare;
mod fields;
mod file;
mod inspect;
pub(crate) mod inventory;
mod limits;
mod normalize;
mod omissions;
mod patch;
pub(crate) mod paths;
mod probe;
mod rules;
pub(crate) mod serde_model;
pub mod step;
mod table;
mod terms;
mod trace;
mod types;
mod values;
pub(crate) mod walk;

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::{
    changes::Change,
    compare::Mismatch,
    inspect::Subject,
    inventory::{DECODE, ENCODE, FROM, STEP},
    paths::Incompatibility,
    probe::results::sample_values,
    table::Row,
    terms::{Code, Custom, Expiry, KeyField, Order, Terms},
    trace::{Trace, Tracer},
    types::Declaration,
};
pub(crate) use self::{
    changes::lists_to_sets,
    compare::CheckBudget,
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
        short.forget_inspection();
        short.set_notes_of(None);
        rules::forget_probes(&mut short.writes);
        rules::forget_probes(&mut short.reads);
        short
    }

    /// Returns both schemas in the fullest form that both of them have.
    #[must_use]
    pub fn comparable(&self, other: &Self) -> (Self, Self) {
        let [mut older, newer] = [self, other].map(|schema| match (&self.terms, &other.terms) {
            (Some(_), Some(_)) => schema.clone(),
            _ => {
                let mut short = schema.short();
                short.set_notes_of(Some(schema));
                short
            }
        });
        older.adopt_notes(&newer);
        (older, newer)
    }

    /// Lists the changes from this schema to a newer one.
    #[must_use]
    pub fn changes(&self, newer: &Self) -> Vec<Change> {
        let (older, newer) = self.comparable(newer);
        let mut changes = older.terms().changes(newer.terms());
        changes.extend(older.code_changes(&newer));
        let mut of_payloads = changes::changes(&older, &newer);
        code_changes::add_misreadings(&mut of_payloads, &older, &newer);
        for problem in older.lost_defaults(&newer) {
            changes::put(&mut of_payloads, problem, |change| &mut change.backward);
        }
        older.caution_about_variants(&newer, &mut of_payloads);
        changes.extend(of_payloads);
        changes
    }

    /// Like `changes`, with only what the JSON Schemas and the inventories show.
    #[must_use]
    pub fn payload_changes(&self, newer: &Self) -> Vec<Change> {
        let (older, newer) = self.comparable(newer);
        changes::changes(&older, &newer)
    }

    /// Like `compare`, for tests that accept only what is proved to be compatible.
    #[must_use]
    pub fn rejects(&self, writer: &Self) -> Vec<Incompatibility> {
        let mismatches = self.compare(writer).into_iter();
        mismatches
            .map(|Mismatch { path, why, .. }| Incompatibility { path, why })
            .collect()
    }

    /// Generates a payload that satisfies the schema.
    #[must_use]
    pub fn sample(&self) -> Value {
        values::sample::sample(&serde_model::notes::applied(&self.writes))
    }

    /// The name of the message's type.
    #[must_use]
    pub fn title(&self) -> &str {
        let title = self.writes.get("title").and_then(Value::as_str);
        title.unwrap_or(&self.topic)
    }

    /// The schema of a writer that publishes whatever this one reads, to be compared with `newer`.
    pub(crate) fn as_writer(&self, newer: &Self) -> Self {
        let mut writer = Self {
            writes: self.reads.clone(),
            ..self.clone()
        };
        // A variant that was read as the fallback is compared with the writers that publish it.
        writer.close_fallbacks_of(newer);
        writer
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
