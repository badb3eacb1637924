//! Describes the fields of a message for a catalogue.

use serde_json::Value;

use super::{
    Schema,
    normalize::{Normalized, name_of, normalize, properties, requires},
    paths::{below, canonical, is_annotation},
    rules::{Unit, enforced},
};
use crate::document::excerpt;

/// The maximum depth to which a recursive type is expanded.
const DEEPEST: usize = 6;
/// The most nested values that are expanded. A type that contains itself in many fields would give millions.
const MOST_PARTS: usize = 5000;
/// Once the rows have this many bytes, nested values are no longer expanded, and long texts are shortened.
const MOST_BYTES: usize = 8 << 20;
/// The bytes that a row takes in addition to its texts.
const EMPTY_ROW: usize = 128;

/// The remainder of the limits.
struct Left {
    parts: usize,
    bytes: usize,
}

/// The description of one field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Row {
    /// The path, such as `lines[].quantity`.
    pub path: String,
    /// The types that the field can have.
    pub kinds: String,
    /// The rules for its value.
    pub rules: String,
    /// Its doc comment.
    pub description: String,
}

impl Schema {
    /// Describes the fields of published payloads, including nested ones.
    #[must_use]
    pub fn table(&self) -> Vec<Row> {
        let root = enforced(&canonical(&self.writes));
        let alternatives = normalize(&root, &root);
        let mut left = Left {
            parts: MOST_PARTS,
            bytes: MOST_BYTES,
        };
        alternatives
            .iter()
            .flat_map(|one| fields(one, &root, "", 0, &mut left))
            .collect()
    }
}

/// The table rows for all fields, including nested ones.
fn fields(
    schema: &Normalized,
    root: &Value,
    path: &str,
    depth: usize,
    left: &mut Left,
) -> Vec<Row> {
    let mut rows = Vec::new();
    for (name, field) in properties(schema) {
        let at = below(path, name);
        let alternatives = normalize(field, root);
        let mut kinds: Vec<_> = alternatives.iter().map(|one| name_of(one, root)).collect();
        kinds.dedup();
        let mut rules: Vec<_> = alternatives.iter().flat_map(rules).collect();
        if !requires(schema, name) {
            rules.insert(0, "may be left out".to_owned());
        }
        let described = |one: &Normalized| one.get("description")?.as_str().map(str::to_owned);
        let description = alternatives.iter().find_map(described).unwrap_or_default();
        let is_full = left.bytes == 0;
        let fitted = |text: String| if is_full { excerpt(&text) } else { text };
        let row = Row {
            path: at.clone(),
            kinds: fitted(kinds.join(" or ")),
            rules: fitted(rules.join(", ")),
            description: fitted(description),
        };
        let bytes =
            EMPTY_ROW + row.path.len() + row.kinds.len() + row.rules.len() + row.description.len();
        left.bytes = left.bytes.saturating_sub(bytes);
        rows.push(row);
        for one in &alternatives {
            rows.extend(within(one, root, &at, depth + 1, left));
        }
    }
    rows
}

/// The table rows for the fields nested in a field.
fn within(
    schema: &Normalized,
    root: &Value,
    path: &str,
    depth: usize,
    left: &mut Left,
) -> Vec<Row> {
    if depth > DEEPEST || left.parts == 0 || left.bytes == 0 {
        return Vec::new();
    }
    left.parts -= 1;
    let mut rows = fields(schema, root, path, depth, left);
    for (keyword, at) in [("items", "[]"), ("additionalProperties", ".*")] {
        for each in schema
            .get(keyword)
            .map(|each| normalize(each, root))
            .unwrap_or_default()
        {
            rows.extend(within(&each, root, &format!("{path}{at}"), depth + 1, left));
        }
    }
    rows
}

/// The rules for a field's value.
fn rules(schema: &Normalized) -> Vec<String> {
    const TOLD: &[&str] = &[
        "additionalProperties",
        "const",
        "enum",
        "format",
        "items",
        "patternProperties",
        "prefixItems",
        "properties",
        "required",
        "type",
        "unevaluatedProperties",
    ];
    let told = |keyword: &str| TOLD.contains(&keyword) || is_annotation(keyword);
    schema
        .iter()
        .filter(|(keyword, _)| !told(keyword))
        .map(|(keyword, asked)| match Unit::of(schema) {
            Some(unit) if keyword.ends_with("Length") => {
                format!("{keyword} {asked} {}", unit.name())
            }
            _ => format!("{keyword} {asked}"),
        })
        .collect()
}
