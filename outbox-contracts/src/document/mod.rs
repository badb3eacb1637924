//! The one reading of JSON Schema, which the check, the generators, the relay's validator and the macro share.
//!
//! It turns a schema of any draft from 4 on, which may span several files, into the *canonical form*: one schema of draft 2020-12, in
//! which every reference is `#` or `#/$defs/NAME`, no reference leads back to itself for the same value, and every keyword is known and
//! has a value of the right kind. References resolve only among the [`Files`] that the caller has added.

mod alternatives;
mod conditions;
mod cycles;
mod drafts;
mod files;
mod formats;
mod keywords;
mod load;
mod references;
mod rewrite;
pub(crate) mod uri;

use std::collections::BTreeSet;

use outbox_text::needs_escape;
use serde_json::Value;

pub(crate) use self::keywords::own_size;
pub use self::{
    alternatives::{Alternative, Node, Part, alternatives},
    conditions::{OPEN, open_member},
    files::Files,
    formats::format_patterns,
    keywords::{ANNOTATIONS, UNCHECKED, children, is_misspelling, is_rule, types_of_rule},
    load::load,
};
use crate::schema::Schema;

/// The most parts that a schema may have.
pub(crate) const MOST_PARTS: usize = 100_000;

/// The most bytes of a pattern that is interpreted. Parsing a pattern can take several kilobytes for each of its bytes.
pub const LONGEST_PATTERN: usize = 32 << 10;

/// A message's schema file, with everything that it refers to.
#[derive(Debug, Clone)]
pub struct Document {
    /// The message, in the canonical form.
    pub schema: Schema,
    /// The names of the files that were used.
    pub sources: Vec<String>,
    /// The keywords that have no effect, one phrase for each.
    pub ignored: BTreeSet<String>,
}

/// Returns the canonical form of a schema that refers to no other file, or all its errors, one on each line.
pub fn canonical(schema: &Value) -> Result<Value, String> {
    let mut report = Report::default();
    rewrite::rewrite(&Files::default(), "", schema, &mut report)
        .filter(|_| report.errors.is_empty())
        .ok_or_else(|| Vec::from_iter(report.errors).join("\n"))
}

/// Finds the target of a reference that is a JSON pointer, as all references of the canonical form are.
#[must_use]
pub fn resolve<'s>(reference: &str, root: &'s Value) -> Option<&'s Value> {
    root.pointer(&uri::decoded(reference.strip_prefix('#')?))
}

/// Shortens a file's text for use in an error, and keeps it on one line.
#[must_use]
pub fn excerpt(text: &str) -> String {
    const LONGEST: usize = 200;
    let mut characters = text.chars().map(|c| if needs_escape(c) { ' ' } else { c });
    let start = String::from_iter(characters.by_ref().take(LONGEST));
    start + characters.next().map_or("", |_| "…")
}

#[derive(Default)]
struct Report {
    errors: BTreeSet<String>,
    /// Likely mistakes in a schema that the standard accepts.
    mistakes: BTreeSet<String>,
    ignored: BTreeSet<String>,
    sources: BTreeSet<String>,
}
