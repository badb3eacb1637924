//! Decodes a row's payload into a message. Errors name the path of the offending field.

use std::fmt;

use serde_json::error::Category;
use serde_path_to_error::Segment;

use crate::Message;

const UNDECODABLE: &str = "payload can't be decoded";

/// The reason why a payload can't be decoded as its message type.
#[derive(Debug)]
pub struct Undecodable {
    /// Has no content of the payload, so it may be logged.
    pub(crate) text: String,
    /// The path of the offending field, and what is wrong with it. It is never logged, because the path can have a map's key, and the
    /// type's own `Deserialize` or rules can quote a value.
    pub(crate) detail: Option<String>,
}

impl fmt::Display for Undecodable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.detail {
            Some(detail) => write!(f, "{}: {detail}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

impl Undecodable {
    pub(crate) fn plain(text: String) -> Self {
        Self { text, detail: None }
    }

    pub(crate) fn with_detail(text: &str, detail: impl fmt::Display) -> Self {
        Self {
            text: text.to_owned(),
            detail: Some(detail.to_string()),
        }
    }

    pub(crate) fn of_version(version: u32) -> Self {
        Self::plain(format!(
            "the payload is of version {version}, which this build can't read"
        ))
    }
}

/// Decodes and validates a payload of the current version or an earlier one.
///
/// Validation runs again here, because the row may come from an older publisher or from plain SQL. A payload of an earlier version is
/// also validated by that version's rules before it is converted.
pub(crate) fn decode<M: Message>(version: u32, payload: &str) -> Result<M, Undecodable> {
    refuse_record(payload)?;
    let message: M = if version == M::VERSION {
        decode_current(payload)?
    } else {
        M::from_earlier(version, payload)?
    };
    M::validate(&message).map_err(|invalid| {
        let text = if version == M::VERSION {
            "payload is invalid".to_owned()
        } else {
            format!(
                "payload of version {version} is invalid as version {}",
                M::VERSION
            )
        };
        Undecodable::with_detail(&text, invalid)
    })?;
    Ok(message)
}

pub(crate) fn decode_current<M: Message>(payload: &str) -> Result<M, Undecodable> {
    // Tracking the path of each field costs more than the decoding itself, so it is done only after a failure.
    serde_json::from_str(payload).or_else(|_| decode_with_path(payload))
}

/// Checks that the payload of an untyped message is JSON.
pub(crate) fn is_json(_version: u32, payload: &str) -> Result<(), Undecodable> {
    refuse_record(payload)?;
    let checked = serde_json::from_str::<serde::de::IgnoredAny>(payload);
    checked
        .map(drop)
        .map_err(|error| Undecodable::with_detail(UNDECODABLE, reason(&error)))
}

/// The start of the error of a dead letter that holds a broker's record. A redrive recognizes sealed records by it.
pub(crate) const UNREADABLE: &str = "the received record can't be read";

/// Whether the payload holds a broker's record that could not become a message. `source/record.rs` writes such payloads.
pub(crate) fn is_record(payload: &str) -> bool {
    let members = payload.trim_start().strip_prefix('{');
    members.is_some_and(|members| members.trim_start().starts_with("\"outbox-record\""))
}

/// A type whose fields are all optional would decode a stored record, and an untyped forward would send it.
fn refuse_record(payload: &str) -> Result<(), Undecodable> {
    if !is_record(payload) {
        return Ok(());
    }
    let stored: serde_json::Value = serde_json::from_str(payload).unwrap_or_default();
    match stored["outbox-record"]["reason"].as_str() {
        Some(reason) => Err(Undecodable::with_detail(UNREADABLE, reason)),
        None => Ok(()),
    }
}

/// The deepest nesting of arrays and objects that serde_json reads. It fails at level 128.
pub(crate) const DEEPEST: usize = 127;

/// Whether `M` can be decoded from a payload that is nested deeper than `DEEPEST`. A `RawValue` or an ignored field may have any
/// depth. The payload is known to be JSON, so a syntax error can only mean the recursion limit.
pub(crate) fn reads<M: Message>(payload: &str) -> bool {
    serde_json::from_str::<M>(payload).map_or_else(|error| !error.is_syntax(), |_| true)
}

pub(crate) fn decode_with_path<M: Message>(payload: &str) -> Result<M, Undecodable> {
    let mut deserializer = serde_json::Deserializer::from_str(payload);
    let message = serde_path_to_error::deserialize(&mut deserializer).map_err(|error| {
        let reason = reason(error.inner());
        match path(error.path()).as_str() {
            "" => Undecodable::with_detail(UNDECODABLE, reason),
            path => Undecodable::with_detail(UNDECODABLE, format_args!("`{path}`: {reason}")),
        }
    })?;
    // Reject anything that follows the first value.
    deserializer
        .end()
        .map_err(|error| Undecodable::with_detail(UNDECODABLE, reason(&error)))?;
    Ok(message)
}

/// Formats the path of the offending field. Field names and map keys are indistinguishable here, so any segment that could not be a
/// field name is masked.
fn path(path: &serde_path_to_error::Path) -> String {
    let mut text = String::new();
    for segment in path.iter() {
        match segment {
            Segment::Seq { index } => text.push_str(&format!("[{index}]")),
            Segment::Map { key: name } | Segment::Enum { variant: name } => {
                if !text.is_empty() {
                    text.push('.');
                }
                text.push_str(as_name(name));
            }
            Segment::Unknown => text.push('?'),
        }
    }
    text
}

/// Returns a map key if it could be a field name, and `*` otherwise, because the key may be sensitive data.
pub(crate) fn as_name(key: &str) -> &str {
    let is_name = !key.is_empty()
        && key.len() <= 64
        && !key.starts_with(|c: char| c.is_ascii_digit())
        && key
            .chars()
            .all(|c| c.is_alphanumeric() || matches!(c, '_' | '-'));
    if is_name { key } else { "*" }
}

/// Describes a decoding error without the offending value. serde quotes that value (`invalid type: string "4111…", expected u64`), and
/// payload content should not reach the `errors` column, which operators read without the permission to see payloads.
pub(crate) fn reason(error: &serde_json::Error) -> String {
    let text = error.to_string();
    if error.classify() != Category::Data {
        return if text.starts_with("recursion limit") {
            format!("nested more than {DEEPEST} levels deep")
        } else {
            "not valid JSON".to_owned()
        };
    }
    let text = text
        .rsplit_once(" at line ")
        .map_or(text.as_str(), |(text, _)| text);
    match text.split_once([':', ' ']).map(|(first, _)| first) {
        // "missing field `x`" and "duplicate field `x`" contain only the type's own field names.
        Some("missing" | "duplicate") => text.to_owned(),
        // The quoted value may itself contain ", expected ". The last occurrence is serde's.
        Some("invalid") => match text.rsplit_once(", expected ") {
            Some((_, expected)) => format!("expected {expected}"),
            None => "invalid value".to_owned(),
        },
        Some("unknown") if text.contains("there are no ") => "unknown name".to_owned(),
        Some("unknown") => match text.rsplit_once(", expected ") {
            Some((_, expected)) => format!("unknown name, expected {expected}"),
            None => "unknown name".to_owned(),
        },
        // This text comes from the type's own `Deserialize`, whose author decides what it reveals.
        _ => text.to_owned(),
    }
}
