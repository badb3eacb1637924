//! The paths of fields, and the limits that all walks through a schema's fields share.

use std::borrow::Cow;

use serde_json::Value;

use crate::document;

/// Limits of one walk. Two recursive types can form far more pairs than either has parts.
pub(super) const MOST_STEPS: usize = 500_000;
pub(super) const DEEPEST: usize = 128;

/// A case in which the writer may produce a value that the reader can't read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incompatibility {
    /// The path of the field, such as `lines[].quantity`.
    pub path: String,
    /// The reason.
    pub why: String,
}

impl Incompatibility {
    pub(super) fn new(path: &str, why: String) -> Self {
        Self {
            path: path.to_owned(),
            why,
        }
    }
}

/// The canonical form of a schema. An invalid schema is described as it is, and the comparison reports its error.
pub(super) fn canonical(schema: &Value) -> Cow<'_, Value> {
    document::canonical(schema).map_or(Cow::Borrowed(schema), Cow::Owned)
}

/// The value by which a recursion recognizes a schema again. Fields of one type often differ only in their descriptions.
pub(super) fn identity(schema: &Value) -> Value {
    let Value::Object(keywords) = schema else {
        return schema.clone();
    };
    let kept = keywords
        .iter()
        .filter(|(keyword, _)| !document::ANNOTATIONS.contains(&keyword.as_str()));
    kept.map(|(keyword, value)| (keyword.clone(), value.clone()))
        .collect()
}

/// The path of a field.
pub(super) fn below(path: &str, name: &str) -> String {
    match path {
        "" => name.to_owned(),
        path => format!("{path}.{name}"),
    }
}

/// The path of a field's object, and the field's name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('.').unwrap_or(("", path))
}

/// Whether `path` is the field `whole` or a part of it.
#[must_use]
pub fn is_within(path: &str, whole: &str) -> bool {
    path.strip_prefix(whole)
        .is_some_and(|rest| whole.is_empty() || rest.is_empty() || rest.starts_with(['.', '[']))
}

/// Whether one path can lie within the other. The entries of a map and the items of a list may correspond to any part.
pub(crate) fn overlaps(one: &str, other: &str) -> bool {
    let is_vague = |step: &str| step == "*" || step == "]";
    steps(one)
        .zip(steps(other))
        .all(|(this, that)| this == that || is_vague(this) || is_vague(that))
}

/// Whether `path` can be `whole` or a part of it.
pub(crate) fn encloses(whole: &str, path: &str) -> bool {
    depth(whole) <= depth(path) && overlaps(whole, path)
}

pub(super) fn is_same_place(one: &str, other: &str) -> bool {
    depth(one) == depth(other) && overlaps(one, other)
}

/// Whether a payload has a value at a path.
pub(super) fn has_path(payload: &Value, path: &str) -> bool {
    fn within(value: &Value, at: &str, path: &str) -> bool {
        let inner = |at: String, value| encloses(&at, path) && within(value, &at, path);
        depth(at) == depth(path)
            || match value {
                Value::Object(fields) => fields
                    .iter()
                    .any(|(name, field)| inner(below(at, name), field)),
                Value::Array(items) => items.iter().any(|item| inner(format!("{at}[]"), item)),
                _ => false,
            }
    }
    within(payload, "", path)
}

pub(super) fn depth(path: &str) -> usize {
    steps(path).count()
}

fn steps(path: &str) -> impl Iterator<Item = &str> {
    path.split(['.', '[']).filter(|step| !step.is_empty())
}

/// A name as a step of a JSON pointer.
pub(super) fn escaped(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// Whether a keyword is not a rule of its own for a reader. serde reads a set from a list with duplicates.
pub(super) fn is_annotation(keyword: &str) -> bool {
    !document::is_rule(keyword) || keyword == "uniqueItems" || keyword.starts_with("x-")
}
