//! The keywords that say how a type really applies the rules of its JSON Schema.

use serde_json::Value;

use super::{normalize::Normalized, walk};

/// The unit of `minLength` and `maxLength`. JSON Schema counts characters, but garde counts bytes by default.
pub(super) const UNIT: &str = "x-outbox-length-unit";
/// The keywords of a schema that the type does not enforce, such as the rules of a nested type without garde's `dive`.
pub(super) const UNENFORCED: &str = "x-outbox-unenforced";

/// Returns the schema without the rules that the type does not enforce.
pub(super) fn enforced(schema: &Value) -> Value {
    let mut schema = schema.clone();
    walk::each(&mut schema, &mut |keywords| {
        if let Some(Value::Array(unenforced)) = keywords.remove(UNENFORCED) {
            keywords.retain(|keyword, _| !unenforced.iter().any(|name| name == keyword));
        }
    });
    schema
}

/// Whether a schema has a rule that does not follow from the width of an integer.
pub(crate) fn has_rules(schema: &Value) -> bool {
    let mut found = false;
    walk::each(&mut enforced(schema), &mut |keywords| {
        let format = keywords.get("format").and_then(Value::as_str).unwrap_or("");
        let is_width = |limit: &Value| {
            matches!(
                (format, limit.as_u64()),
                ("uint8", Some(255)) | ("uint16", Some(65_535))
            ) || format.starts_with("uint") && *limit == 0
        };
        found |= ["email", "uri"].contains(&format)
            || keywords
                .iter()
                .any(|(keyword, value)| match keyword.as_str() {
                    "minimum" | "maximum" => !is_width(value),
                    other => {
                        other == "pattern" || other.starts_with("min") || other.starts_with("max")
                    }
                });
    });
    found
}

pub(super) fn forget_probes(schema: &mut Value) {
    walk::each(schema, &mut |keywords| {
        keywords.retain(|keyword, _| keyword != UNIT && keyword != UNENFORCED)
    });
}

/// A unit of length. No text is shorter in a later unit than in an earlier one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Unit {
    Graphemes,
    Characters,
    Utf16,
    Bytes,
}

impl Unit {
    pub(super) fn of(schema: &Normalized) -> Option<Self> {
        Self::named(schema.get(UNIT)?)
    }

    pub(super) fn named(name: &Value) -> Option<Self> {
        [Self::Graphemes, Self::Characters, Self::Utf16, Self::Bytes]
            .into_iter()
            .find(|unit| name == unit.name())
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Graphemes => "graphemes",
            Self::Characters => "characters",
            Self::Utf16 => "utf16-units",
            Self::Bytes => "bytes",
        }
    }

    /// The greatest length in `other` of a text whose length in this unit is 1.
    pub(super) fn longest_in(self, other: Self) -> u64 {
        match (self, other) {
            _ if other <= self => 1,
            (Self::Characters, Self::Utf16) => 2,
            (Self::Characters, _) => 4,
            (Self::Utf16, _) => 3,
            _ => u64::MAX,
        }
    }

    /// Returns the length of a text, and its unit. Graphemes are counted as characters, for lack of Unicode's tables.
    pub(super) fn measure(self, text: &str) -> (usize, Self) {
        match self {
            Self::Bytes => (text.len(), self),
            Self::Utf16 => (text.encode_utf16().count(), self),
            _ => (text.chars().count(), Self::Characters),
        }
    }
}
