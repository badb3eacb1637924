//! Parses JSON with errors that name the place, and writes it in a fixed order.

use std::collections::HashSet;

use serde::{Serialize, Serializer, de::DeserializeOwned};
use serde_json::Value;

use crate::{document::excerpt, size};

/// The beginning of the error about a file with too many values.
pub(crate) const TOO_LARGE: &str = "the file has more than";

/// Parses a file. A relay stores its service file as `include_str!` has read it, which keeps a byte-order mark.
pub(crate) fn parse(text: &str) -> Result<Value, String> {
    let text = text.trim_prefix('\u{feff}');
    if let Some(conflict) = merge_conflict(text) {
        return Err(conflict);
    }
    if let Some(line) = size::line_beyond_limit(text) {
        return Err(format!(
            "{TOO_LARGE} {} values by line {line}; check that it is the right file, or remove large examples and lists",
            size::MOST_VALUES
        ));
    }
    serde_json::from_str(text).map_err(|error| {
        let text = error.to_string();
        text.replace(
            "recursion limit exceeded",
            "nested more than 127 levels deep",
        )
    })
}

/// Writes a generated payload for the real type. Each object begins with its strings, so that a tag precedes any other kind of content, as
/// in serde's own output. serde buffers a content that comes first, and can't read all values from that buffer.
#[must_use]
pub fn payload_text(payload: &Value) -> String {
    struct TagsFirst<'v>(&'v Value);

    impl Serialize for TagsFirst<'_> {
        fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
            match self.0 {
                Value::Array(items) => to.collect_seq(items.iter().map(TagsFirst)),
                Value::Object(fields) => {
                    let texts = fields.iter().filter(|(_, field)| field.is_string());
                    let others = fields.iter().filter(|(_, field)| !field.is_string());
                    to.collect_map(
                        texts
                            .chain(others)
                            .map(|(name, field)| (name, TagsFirst(field))),
                    )
                }
                scalar => scalar.serialize(to),
            }
        }
    }

    serde_json::to_string(&TagsFirst(payload)).expect("a value is valid JSON")
}

/// The beginning of the error about a file that has conflict markers.
pub const MERGE_CONFLICT: &str = "it has a merge conflict";

/// Describes the conflict markers in a JSON file, if it has any. A file that is deleted instead would be compared with nothing.
#[must_use]
pub fn merge_conflict(text: &str) -> Option<String> {
    let line = 1 + text.lines().position(|line| line.starts_with("<<<<<<<"))?;
    Some(format!(
        "{MERGE_CONFLICT} at line {line}; take this file as the deployed branch has it, for example with `git checkout main -- FILE`, and \
         if a test writes it, then run `{}`",
        crate::ACCEPT_COMMAND
    ))
}

/// The paths of the members that occur twice in one object of valid JSON. Parsing silently keeps the last one.
pub(crate) fn repeated(text: &str) -> Vec<String> {
    // For each open object: the names of its members so far, and the last of them.
    let mut open = Vec::<(HashSet<String>, String)>::new();
    let mut found = Vec::new();
    let mut rest = text;
    while let Some(at) = rest.find(['{', '}', '"']) {
        let token = &rest[at..];
        rest = &token[1..];
        if token.starts_with('{') {
            open.push(Default::default());
        } else if token.starts_with('}') {
            open.pop();
        } else {
            let mut strings = serde_json::Deserializer::from_str(token).into_iter::<String>();
            let Some(Ok(name)) = strings.next() else {
                break;
            };
            rest = token[strings.byte_offset()..].trim_start();
            if let Some((names, last)) = open.last_mut().filter(|_| rest.starts_with(':')) {
                *last = excerpt(&name);
                if !names.insert(name) {
                    let path = Vec::from_iter(open.iter().map(|(_, name)| name.as_str()));
                    found.push(excerpt(&path.join(".")));
                }
            }
        }
    }
    found
}

/// Converts a parsed value. The error begins with the path of the offending member.
pub(crate) fn convert<T: DeserializeOwned>(value: Value) -> Result<T, String> {
    serde_path_to_error::deserialize(value).map_err(|error| error.to_string())
}

/// Formats a value as a file. Equal values give equal text.
#[must_use]
pub fn pretty(value: &Value) -> String {
    let mut text = String::new();
    write(&mut text, value, 0);
    text.push('\n');
    text
}

/// The order of the known keywords in each object. Other keywords are sorted by name, after `items`.
const ORDER: [&str; 16] = [
    "x-outbox-service",
    "$schema",
    "x-outbox-topic",
    "x-outbox-version",
    "x-outbox-contract",
    "title",
    "description",
    "type",
    "format",
    "const",
    "enum",
    "properties",
    "required",
    "items",
    "$defs",
    "x-outbox-reads",
];

/// Writes JSON in a fixed order. A list of plain values stays on one line.
fn write(text: &mut String, value: &Value, depth: usize) {
    let line = |text: &mut String, depth: usize| {
        text.push('\n');
        text.push_str(&"  ".repeat(depth));
    };
    match value {
        Value::Object(map) if !map.is_empty() => {
            let place = |key: &str| ORDER.iter().position(|known| *known == key);
            let mut keys: Vec<_> = map.keys().collect();
            keys.sort_by_key(|key| (place(key).unwrap_or(ORDER.len() - 2), (*key).clone()));
            text.push('{');
            for (n, key) in keys.into_iter().enumerate() {
                if n > 0 {
                    text.push(',');
                }
                line(text, depth + 1);
                text.push_str(&Value::from(key.clone()).to_string());
                text.push_str(": ");
                write(text, &map[key], depth + 1);
            }
            line(text, depth);
            text.push('}');
        }
        Value::Array(items) if items.iter().any(|item| item.is_object() || item.is_array()) => {
            text.push('[');
            for (n, item) in items.iter().enumerate() {
                if n > 0 {
                    text.push(',');
                }
                line(text, depth + 1);
                write(text, item, depth + 1);
            }
            line(text, depth);
            text.push(']');
        }
        Value::Array(items) => {
            let items: Vec<_> = items.iter().map(Value::to_string).collect();
            text.push_str(&format!("[{}]", items.join(", ")));
        }
        plain => text.push_str(&plain.to_string()),
    }
}
