//! JSON Schemas of messages, with a test that detects breaking changes before they are deployed.
#![doc = include_str!("../../docs/publish/schema.md")]

mod advice;
mod bounds;
pub(crate) mod catalogue;
mod changes;
mod compatibility;
pub(crate) mod contract;
mod file;
pub(crate) mod json_kind;
pub(crate) mod lockfile;
mod normalize;
mod patch;
mod sample;

use std::fmt;

use schemars::generate::SchemaSettings;
use serde_json::{Map, Value};

use self::patch::patched;
use crate::{Error, Message, message::MessageInfo};

pub use schemars::{self, JsonSchema};

pub use self::{catalogue::Catalogue, changes::Change};

/// The JSON Schema of a message, in two forms: one for the payloads that it writes, and one for the payloads that it can read.
#[derive(Debug, Clone, PartialEq)]
pub struct Schema {
    topic: String,
    version: u32,
    /// The schema of published payloads.
    writes: Value,
    /// The schema of readable payloads, in which fields with a default may be omitted.
    reads: Value,
}

/// The schema file's keywords for the topic, the version, and the patch that turns the write schema into the read schema.
const TOPIC: &str = "x-outbox-topic";
const VERSION: &str = "x-outbox-version";
const READS: &str = "x-outbox-reads";

impl Schema {
    /// Returns the schema of `M`, or `None` if the message is declared with `schema = false`.
    #[must_use]
    pub fn of<M: Message>() -> Option<Self> {
        Self::of_message(&MessageInfo::of::<M>())
    }

    fn of_message(message: &MessageInfo) -> Option<Self> {
        let settings = SchemaSettings::draft2020_12;
        let schema = |settings: SchemaSettings| {
            let schema = (message.json_schema)(settings.into_generator())?;
            Some(schema.to_value())
        };
        let (mut writes, mut reads) = (
            schema(settings().for_serialize())?,
            schema(settings().for_deserialize())?,
        );
        sort(&mut writes);
        sort(&mut reads);
        Some(Self {
            topic: message.topic.to_owned(),
            version: message.version,
            writes,
            reads,
        })
    }

    /// The message's topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The message's version.
    #[must_use]
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The JSON Schema (draft 2020-12) of the payloads that the message publishes.
    #[must_use]
    pub fn writes(&self) -> &Value {
        &self.writes
    }

    /// The JSON Schema of the payloads that the message can read. Fields with a default may be omitted from them.
    #[must_use]
    pub fn reads(&self) -> &Value {
        &self.reads
    }

    /// Returns the contents of the schema file.
    ///
    /// The file holds the schema of published payloads. If the schema of readable payloads differs, `x-outbox-reads` holds the
    /// difference as a merge patch (RFC 7396). The same schema always produces the same text.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut file = self.writes.as_object().cloned().unwrap_or_default();
        file.insert(TOPIC.to_owned(), self.topic.clone().into());
        file.insert(VERSION.to_owned(), self.version.into());
        if self.reads != self.writes {
            file.insert(READS.to_owned(), patch(&self.writes, &self.reads));
        }
        let mut text = String::new();
        write(&mut text, &Value::Object(file), 0);
        text.push('\n');
        text
    }

    /// Parses the contents of a schema file, as produced by [`to_json`](Self::to_json).
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the text is not a valid schema file. The error says what is wrong.
    pub fn from_json(text: &str) -> Result<Self, Error> {
        let wrong = |what: &str| Error::config(format!("not a valid message schema: {what}"));
        // A caller that reads the file itself may leave the byte-order mark in the text.
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let file: Value = serde_json::from_str(text).map_err(|error| wrong(&error.to_string()))?;
        let Value::Object(mut file) = file else {
            return Err(wrong("the top level is not a JSON object"));
        };
        let topic = file.remove(TOPIC);
        let topic = topic.as_ref().and_then(Value::as_str);
        let topic = topic.ok_or_else(|| wrong("`x-outbox-topic` is missing"))?;
        let version = file.remove(VERSION).and_then(|version| version.as_u64());
        let version = version.and_then(|version| u32::try_from(version).ok());
        let version = version.ok_or_else(|| wrong("`x-outbox-version` is missing"))?;
        let patch = file.remove(READS);
        let mut writes = Value::Object(file);
        sort(&mut writes);
        let mut reads = match patch {
            Some(patch @ Value::Object(_)) => patched(writes.clone(), &patch),
            Some(_) => return Err(wrong("`x-outbox-reads` is not a JSON object")),
            None => writes.clone(),
        };
        sort(&mut reads);
        Ok(Self {
            topic: topic.to_owned(),
            version,
            writes,
            reads,
        })
    }

    /// Lists the changes from this schema to a newer one, field by field, with what each change breaks.
    ///
    /// ```
    /// use outbox::schema::Schema;
    ///
    /// #[outbox::message(topic = "orders.placed")]
    /// pub struct OrderPlaced {
    ///     pub order: i64,
    ///     pub currency: String,
    /// }
    ///
    /// # fn main() -> Result<(), outbox::Error> {
    /// let released = r#"{
    ///     "x-outbox-topic": "orders.placed",
    ///     "x-outbox-version": 1,
    ///     "type": "object",
    ///     "properties": { "order": { "type": "integer", "format": "int64" } },
    ///     "required": ["order"]
    /// }"#;
    /// let released = Schema::from_json(released)?;
    /// let present = Schema::of::<OrderPlaced>().expect("it has a schema");
    /// let changes = released.changes(&present);
    /// assert!(changes.iter().any(|change| change.path == "currency" && change.is_breaking()));
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn changes(&self, newer: &Self) -> Vec<Change> {
        changes::changes(self, newer)
    }

    /// Generates a payload that satisfies the schema. The payload may violate rules that JSON Schema can't express, such as those
    /// in a `validate` function.
    #[must_use]
    pub fn sample(&self) -> Value {
        sample::sample(&self.writes)
    }

    fn title(&self) -> &str {
        let title = self.writes.get("title").and_then(Value::as_str);
        title.unwrap_or(&self.topic)
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} version {}", self.topic, self.version)
    }
}

/// Computes the merge patch that turns `from` into `to`. In a patch, `null` removes a field, so a default of `null` can't be
/// expressed. `sort` has already removed such defaults.
fn patch(from: &Value, to: &Value) -> Value {
    let (Value::Object(from), Value::Object(to)) = (from, to) else {
        return to.clone();
    };
    let gone = from.keys().filter(|key| !to.contains_key(*key));
    let mut parts: Map<_, _> = gone.map(|key| (key.clone(), Value::Null)).collect();
    for (key, to) in to {
        let part = match from.get(key) {
            Some(from) if from == to => continue,
            Some(from) => patch(from, to),
            None => to.clone(),
        };
        parts.insert(key.clone(), part);
    }
    Value::Object(parts)
}

/// Sorts the lists whose order has no meaning. Removes defaults of `null`, which no merge patch can
/// express and which don't change what can be read.
fn sort(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            map.retain(|keyword, value| keyword != "default" || !value.is_null());
            for (keyword, value) in map {
                match (keyword.as_str(), value) {
                    // These keywords hold literal values, in which order and `null` are significant.
                    ("const" | "default" | "examples", _) => {}
                    ("enum" | "required", Value::Array(names)) => {
                        names.sort_by_key(Value::to_string);
                    }
                    (_, value) => sort(value),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(sort),
        _ => {}
    }
}

/// The order of the known keywords in each object of a schema file. Other keywords are sorted by name, after `items`.
const ORDER: [&str; 14] = [
    "$schema",
    TOPIC,
    VERSION,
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
    READS,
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
