//! Normal form of a JSON Schema: a list of alternatives without references, each of one type.
//!
//! It serves to describe and to probe a schema. Merging can lose a rule that two parts state differently, so no verdict of
//! `compare` rests on it.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use super::paths::{MOST_STEPS, below};
use crate::document::{self, Alternative, Node};

/// One alternative. It has no `$ref`, `allOf`, `anyOf` or `oneOf`, and at most one type.
pub(super) type Normalized = Map<String, Value>;

/// The maximum depth of references. A deeper chain is assumed to be cyclic.
const DEEPEST: usize = 32;

/// Returns the alternatives that a schema accepts. An empty list means that the schema accepts nothing. A schema that is too deep or too
/// large to split counts as accepting anything.
pub(super) fn normalize(schema: &Value, root: &Value) -> Vec<Normalized> {
    let (mut spent, mut is_too_deep) = (0, false);
    let admits = |_, depth, steps| {
        spent += steps;
        is_too_deep |= depth >= DEEPEST;
        depth < DEEPEST && spent <= MOST_STEPS
    };
    let all = document::alternatives(&[Node { schema, root }], admits, |_| false);
    if spent > MOST_STEPS {
        return vec![Normalized::new()];
    }
    let merged = all.iter().filter_map(merged).flat_map(by_type);
    merged.chain(is_too_deep.then(Normalized::new)).collect()
}

/// Returns `None` if the parts exclude each other.
fn merged(one: &Alternative<'_>) -> Option<Normalized> {
    let parts = one
        .parts
        .iter()
        .filter_map(|part| part.node.schema.as_object());
    let own = parts.flatten().filter(|(keyword, _)| {
        !["$defs", "$ref", "allOf", "anyOf", "oneOf"].contains(&keyword.as_str())
    });
    let mut all = Normalized::new();
    for (keyword, theirs) in own {
        let Some(ours) = all.get_mut(keyword) else {
            all.insert(keyword.clone(), theirs.clone());
            continue;
        };
        match (keyword.as_str(), &mut *ours, theirs) {
            ("properties" | "patternProperties", Value::Object(ours), Value::Object(theirs)) => {
                for (name, theirs) in theirs {
                    let asked = match ours.remove(name) {
                        Some(ours) if ours != *theirs => {
                            serde_json::json!({ "allOf": [ours, theirs] })
                        }
                        _ => theirs.clone(),
                    };
                    ours.insert(name.clone(), asked);
                }
            }
            ("required", Value::Array(ours), Value::Array(theirs)) => {
                let new: Vec<_> = theirs.iter().filter(|name| !ours.contains(name)).collect();
                ours.extend(new.into_iter().cloned());
            }
            ("enum", Value::Array(ours), Value::Array(theirs)) => {
                ours.retain(|value| theirs.contains(value));
            }
            ("type", ours, theirs) => {
                let some = words(ours);
                let others = words(theirs);
                let allows = |words: &[&str], word: &str| {
                    words.contains(&word) || word == "integer" && words.contains(&"number")
                };
                let all = some
                    .iter()
                    .chain(others.iter().filter(|word| !some.contains(word)));
                let common: Vec<_> = all
                    .filter(|word| allows(&some, word) && allows(&others, word))
                    .map(|word| Value::from(*word))
                    .collect();
                if common.is_empty() {
                    return None;
                }
                *ours = Value::Array(common);
            }
            ("minimum" | "exclusiveMinimum" | "minLength" | "minItems", ours, theirs) => {
                if theirs.as_f64() > ours.as_f64() {
                    *ours = theirs.clone();
                }
            }
            ("maximum" | "exclusiveMaximum" | "maxLength" | "maxItems", ours, theirs) => {
                if theirs.as_f64() < ours.as_f64() {
                    *ours = theirs.clone();
                }
            }
            // The annotations of the referring schema take precedence.
            ("title" | "description" | "default", ..) => {}
            (_, ours, theirs) => *ours = theirs.clone(),
        }
    }
    Some(all)
}

/// Splits a schema of several types into one schema per type.
fn by_type(schema: Normalized) -> Vec<Normalized> {
    let Some(types) = schema.get("type").map(|types| words(types).join(" ")) else {
        return vec![schema];
    };
    let of_type = |word: &str| {
        let mut one = schema.clone();
        one.insert("type".to_owned(), word.into());
        // A keyword for numbers, for example, does not apply to null.
        one.retain(|keyword, _| {
            document::types_of_rule(keyword).is_none_or(|words| words.contains(&word))
        });
        if let Some(Value::Array(values)) = one.get_mut("enum") {
            values.retain(|value| is_of(value, word));
            if values.is_empty() {
                return None;
            }
        }
        let fits = one.get("const").is_none_or(|value| is_of(value, word));
        fits.then_some(one)
    };
    types.split(' ').filter_map(of_type).collect()
}

/// The type names in the keyword `type`, which holds one name or a list.
fn words(types: &Value) -> Vec<&str> {
    match types {
        Value::Array(types) => types.iter().filter_map(Value::as_str).collect(),
        one => one.as_str().into_iter().collect(),
    }
}

/// Whether a value has the JSON Schema type named `word`.
pub(super) fn is_of(value: &Value, word: &str) -> bool {
    match value {
        Value::Null => word == "null",
        Value::Bool(_) => word == "boolean",
        Value::Number(number) => word == "number" || word == "integer" && !number.is_f64(),
        Value::String(_) => word == "string",
        Value::Array(_) => word == "array",
        Value::Object(_) => word == "object",
    }
}

/// The type of an alternative, if it has one.
pub(super) fn type_of(schema: &Normalized) -> Option<&str> {
    schema.get("type").and_then(Value::as_str)
}

/// The values of an alternative that enumerates them.
pub(super) fn values(schema: &Normalized) -> Option<Vec<&Value>> {
    if let Some(value) = schema.get("const") {
        return Some(vec![value]);
    }
    Some(schema.get("enum")?.as_array()?.iter().collect())
}

/// The named fields of an alternative.
pub(super) fn properties(schema: &Normalized) -> impl Iterator<Item = (&String, &Value)> {
    schema
        .get("properties")
        .and_then(Value::as_object)
        .into_iter()
        .flatten()
}

/// The schema of a named field.
pub(super) fn property<'s>(schema: &'s Normalized, name: &str) -> Option<&'s Value> {
    schema.get("properties")?.get(name)
}

/// Whether a field is required.
pub(super) fn requires(schema: &Normalized, name: &str) -> bool {
    required(schema).any(|required| required == name)
}

/// The required fields.
pub(super) fn required(schema: &Normalized) -> impl Iterator<Item = &str> {
    let names = schema.get("required").and_then(Value::as_array);
    names.into_iter().flatten().filter_map(Value::as_str)
}

/// Whether the schema rejects fields that it does not declare.
pub(super) fn is_closed(schema: &Normalized) -> bool {
    ["additionalProperties", "unevaluatedProperties"]
        .iter()
        .any(|keyword| schema.get(*keyword) == Some(&Value::Bool(false)))
}

/// The schema of the fields that an alternative takes without naming them, as a map does.
pub(super) fn others(schema: &Normalized) -> Option<&Value> {
    let others = schema
        .get("additionalProperties")
        .or_else(|| schema.get("unevaluatedProperties"));
    others.filter(|others| **others != false)
}

/// The position of a value directly within an object or a list.
#[derive(Clone, Copy)]
pub(super) enum Inner<'s> {
    Field(&'s str),
    /// Any entry of a map. Only a map with numbers as keys has a pattern.
    Entry {
        has_pattern: bool,
    },
    /// One item of a tuple.
    Index(usize),
    /// Any item of a list.
    Item,
}

impl Inner<'_> {
    /// The path of the value, given that of its object or list.
    pub(super) fn path(self, whole: &str) -> String {
        match self {
            Self::Field(name) => below(whole, name),
            Self::Entry { .. } => below(whole, "*"),
            Self::Index(at) => format!("{whole}[{at}]"),
            Self::Item => format!("{whole}[]"),
        }
    }
}

/// The schemas of the values directly within an alternative.
pub(super) fn inner_values(schema: &Normalized) -> impl Iterator<Item = (Inner<'_>, &Value)> {
    let patterns = schema.get("patternProperties").and_then(Value::as_object);
    let patterned = patterns.into_iter().flat_map(Map::values);
    let tuple = schema.get("prefixItems").and_then(Value::as_array);
    let tuple = tuple.into_iter().flatten().enumerate();
    properties(schema)
        .map(|(name, field)| (Inner::Field(name), field))
        .chain(patterned.map(|entry| (Inner::Entry { has_pattern: true }, entry)))
        .chain(others(schema).map(|entry| (Inner::Entry { has_pattern: false }, entry)))
        .chain(tuple.map(|(at, item)| (Inner::Index(at), item)))
        .chain(schema.get("items").map(|item| (Inner::Item, item)))
}

/// The display name of an alternative: its values, the tag of its variant, or its type.
pub(super) fn name_of(schema: &Normalized, root: &Value) -> String {
    if let Some(values) = values(schema) {
        let values: Vec<_> = values
            .iter()
            .map(|value| format!("`{}`", text(value)))
            .collect();
        return values.join(", ");
    }
    if let Some(tag) = tag(schema, root) {
        return format!("`{tag}`");
    }
    match (
        type_of(schema),
        schema.get("format").and_then(Value::as_str),
    ) {
        (Some(word), Some(format)) => format!("{word} ({format})"),
        (Some(word), None) => word.to_owned(),
        (None, _) => "anything".to_owned(),
    }
}

/// The tag by which serde recognizes a variant: a field with one possible value, or the name of the
/// only field.
pub(super) fn tag(schema: &Normalized, root: &Value) -> Option<String> {
    let always = BTreeSet::from_iter(required(schema));
    let constant = properties(schema).find_map(|(name, field)| {
        let one = always
            .contains(name.as_str())
            .then(|| normalize(field, root))?;
        let [one] = one.as_slice() else { return None };
        let value = one.get("const")?.as_str()?;
        Some(value.to_owned())
    });
    constant.or_else(|| {
        let mut names = required(schema);
        let only = names.next().filter(|_| is_closed(schema))?;
        let alone = names.next().is_none() && properties(schema).count() == 1;
        alone.then(|| only.to_owned())
    })
}

/// Formats a value for display. A string is shown without quotes.
pub(super) fn text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}
