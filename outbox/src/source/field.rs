//! Finds members of a JSON text without interpreting the others.
//!
//! A `Value` cannot hold every JSON text: it refuses half of a surrogate pair, a huge number and deep nesting. None of those may hide a
//! record's id or topic.

use std::{collections::BTreeMap, fmt};

use encoding_rs::UTF_8;
use serde::{Deserialize, Deserializer, de::Visitor};
use serde_json::{Value, value::RawValue};

/// Returns the string at a JSON pointer, even if other parts of the body cannot be decoded. A source can use it to find an id or a topic.
///
/// ```
/// let body = br#"{"event": {"text": "cut \ud83e", "type": "message"}}"#;
/// assert_eq!(outbox::source::text_at(body, "/event/type").as_deref(), Some("message"));
/// ```
#[must_use]
pub fn text_at(body: &[u8], pointer: &str) -> Option<String> {
    Some(value_at(body, pointer)?.as_str()?.to_owned())
}

pub(super) fn value_at(body: &[u8], pointer: &str) -> Option<Value> {
    let (text, _, is_invalid) = UTF_8.decode(body);
    let mut json = &*text;
    let mut steps = pointer.split('/');
    steps.next().filter(|start| start.is_empty())?;
    for step in steps {
        json = match members(json) {
            Some(members) => *members.get(&step.replace("~1", "/").replace("~0", "~"))?,
            None => *serde_json::from_str::<Vec<&RawValue>>(json)
                .ok()?
                .get(step.parse::<usize>().ok()?)?,
        }
        .get();
    }
    // Replaced bytes could make two ids equal.
    let is_intact = !is_invalid || !json.contains('\u{fffd}');
    serde_json::from_str(json).ok().filter(|_| is_intact)
}

/// Parses the top level of an object, and leaves the values as they were written.
pub(super) fn members(json: &str) -> Option<BTreeMap<String, &RawValue>> {
    let members: BTreeMap<Name, _> = serde_json::from_str(json).ok()?;
    Some(
        members
            .into_iter()
            .map(|(name, json)| (name.0, json))
            .collect(),
    )
}

/// The name of a member. serde_json accepts half of a surrogate pair only if it is asked for bytes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Name(String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_bytes(NameVisitor)
    }
}

struct NameVisitor;

impl Visitor<'_> for NameVisitor {
    type Value = Name;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_bytes<E>(self, bytes: &[u8]) -> Result<Name, E> {
        Ok(Name(String::from_utf8_lossy(bytes).into_owned()))
    }
}
