//! Generates one valid value of a schema: a full one for a sample file, or the smallest one, from which probes start.

use serde_json::{Map, Value, json};

use crate::schema::{
    compare,
    normalize::{Normalized, is_of, normalize, properties, requires, type_of, values},
    serde_model::notes::key_of,
};

/// Longer texts are not generated.
pub(in crate::schema) const LONGEST: usize = 1 << 20;
/// Longer lists are not generated.
pub(super) const MOST_ITEMS: usize = 2000;
/// The most parts of one value, and the most values of a message that are probed.
pub(in crate::schema) const MOST_VALUES: usize = 5000;
/// The depth down to which a sample has optional parts, and the depth at which a recursive type is given up.
const FULL: u32 = 6;
const DEEPEST: u32 = 12;
/// Texts for a field whose type accepts less than its schema says. They let the probe reach the other fields.
pub(in crate::schema) const FILLERS: [&str; 5] = ["text", "1", "EUR", "somebody@example.com", UUID];
pub(in crate::schema) const UUID: &str = "018f6f0e-7b5c-7cc1-9d5c-2f6a1e0b4c3d";

/// A value that has its optional parts too.
pub(in crate::schema) fn sample(schema: &Value) -> Value {
    let mut generator = Generator {
        is_full: true,
        ..Generator::new(schema, FILLERS[0])
    };
    generator.any(schema, 0).unwrap_or_default()
}

/// Values that have only the required parts, one for each filler.
pub(in crate::schema) fn smallest(
    schema: &Normalized,
    root: &Value,
) -> impl Iterator<Item = Value> {
    FILLERS
        .into_iter()
        .filter_map(|filler| smallest_with(schema, root, filler))
}

pub(super) fn smallest_with(
    schema: &Normalized,
    root: &Value,
    filler: &'static str,
) -> Option<Value> {
    Generator::new(root, filler).of(schema, 0)
}

/// The smallest value of any alternative.
pub(super) fn smallest_of_any(schema: &Value, root: &Value) -> Option<Value> {
    Generator::new(root, FILLERS[0]).any(schema, 0)
}

struct Generator<'s> {
    root: &'s Value,
    filler: &'static str,
    is_full: bool,
    steps: usize,
}

impl<'s> Generator<'s> {
    fn new(root: &'s Value, filler: &'static str) -> Self {
        Self {
            root,
            filler,
            is_full: false,
            steps: 0,
        }
    }

    fn any(&mut self, schema: &Value, depth: u32) -> Option<Value> {
        let mut alternatives = normalize(schema, self.root);
        if self.is_full && depth < FULL {
            alternatives.sort_by_key(|one| type_of(one) == Some("null"));
        } else if alternatives.len() > 1 {
            // Null ends a recursion soonest, and then the alternative that refers to the fewest other types.
            alternatives.sort_by_cached_key(|one| (type_of(one) != Some("null"), references(one)));
        }
        alternatives.iter().find_map(|one| self.of(one, depth + 1))
    }

    fn of(&mut self, schema: &Normalized, depth: u32) -> Option<Value> {
        self.steps += usize::from(!self.is_full || depth > DEEPEST);
        if depth > DEEPEST + u32::from(self.is_full) * DEEPEST || self.steps > MOST_VALUES {
            return None;
        }
        if let Some(values) = values(schema) {
            return values.first().copied().cloned();
        }
        let example = schema.get("examples").and_then(|examples| examples.get(0));
        if let Some((example, kind)) = example.zip(type_of(schema))
            && is_of(example, kind)
            && (self.is_full || matches!(kind, "string" | "integer" | "number"))
        {
            return Some(example.clone());
        }
        let is_full = self.is_full && depth <= FULL;
        Some(match type_of(schema) {
            Some("boolean") => json!(true),
            Some("integer") => integer(schema),
            Some("number") => number(schema),
            Some("string") => self.text(schema),
            Some("array") => {
                let first = schema.get("prefixItems").and_then(Value::as_array);
                let first = first
                    .into_iter()
                    .flatten()
                    .map(|item| self.any(item, depth));
                let mut items = first.collect::<Option<Vec<_>>>()?;
                let each = schema.get("items").filter(|each| **each != false);
                let wanted =
                    usize::from(is_full && each.is_some() && size(schema, "maxItems") != Some(0));
                let least = size(schema, "minItems").unwrap_or(0).max(wanted);
                if least > items.len() {
                    items.resize(least.min(MOST_ITEMS), self.any(each?, depth)?);
                }
                items.into()
            }
            Some("object") => {
                let fields =
                    properties(schema).filter(|(name, _)| is_full || requires(schema, name));
                let fields =
                    fields.map(|(name, field)| Some((name.clone(), self.any(field, depth)?)));
                let mut fields = fields.collect::<Option<Map<_, _>>>()?;
                let entry = schema.get("additionalProperties");
                if let Some(entry) =
                    entry.filter(|entry| is_full && fields.is_empty() && entry.is_object())
                {
                    fields.insert(
                        key_of(schema).unwrap_or("key").to_owned(),
                        self.any(entry, depth)?,
                    );
                }
                fields.into()
            }
            _ => Value::Null,
        })
    }

    fn text(&self, schema: &Normalized) -> Value {
        let has_pattern = schema.contains_key("pattern");
        let matching =
            (self.is_full && has_pattern).then(|| compare::example(&json!(schema), self.root));
        let known = matching
            .flatten()
            .or_else(|| formatted(schema).map(Value::from));
        known.unwrap_or_else(|| {
            if self.is_full || schema.contains_key("format") {
                text(schema).into()
            } else {
                // Decimal numbers are the common type that enforces a pattern while it decodes.
                fitted(if has_pattern { "1" } else { self.filler }, schema)
            }
        })
    }
}

fn references(keywords: &Normalized) -> usize {
    fn within(value: &Value) -> usize {
        match value {
            Value::Object(keywords) => references(keywords),
            Value::Array(items) => items.iter().map(within).sum(),
            _ => 0,
        }
    }
    usize::from(keywords.contains_key("$ref")) + keywords.values().map(within).sum::<usize>()
}

/// Repeats or cuts an ASCII text to a valid length.
pub(super) fn fitted(text: &str, schema: &Normalized) -> Value {
    let least = size(schema, "minLength").unwrap_or(0);
    let most = size(schema, "maxLength").unwrap_or(LONGEST);
    String::from_iter(text.chars().cycle().take(text.len().max(least).min(most))).into()
}

fn bound(schema: &Normalized, keyword: &str) -> Option<f64> {
    schema.get(keyword).and_then(Value::as_f64)
}

pub(in crate::schema) fn size(schema: &Normalized, keyword: &str) -> Option<usize> {
    let size = schema.get(keyword).and_then(Value::as_u64)?;
    usize::try_from(size).ok()
}

fn integer(schema: &Normalized) -> Value {
    let number = |keyword: &str| schema.get(keyword).and_then(Value::as_i64);
    let least = number("minimum").or_else(|| Some(number("exclusiveMinimum")?.saturating_add(1)));
    let most = number("maximum").or_else(|| Some(number("exclusiveMaximum")?.saturating_sub(1)));
    let step = number("multipleOf").unwrap_or(1).max(1);
    let wanted = 42_i64
        .min(most.unwrap_or(i64::MAX))
        .max(least.unwrap_or(i64::MIN));
    let below = wanted - wanted.rem_euclid(step);
    let kept = below >= least.unwrap_or(i64::MIN);
    Value::from(if kept {
        below
    } else {
        below.saturating_add(step)
    })
}

fn number(schema: &Normalized) -> Value {
    let least = bound(schema, "minimum").or_else(|| Some(bound(schema, "exclusiveMinimum")? + 0.5));
    let most = bound(schema, "maximum").or_else(|| Some(bound(schema, "exclusiveMaximum")? - 0.5));
    let number = 1.5_f64
        .min(most.unwrap_or(f64::MAX))
        .max(least.unwrap_or(f64::MIN));
    json!(number)
}

pub(in crate::schema) fn text(schema: &Normalized) -> String {
    let padding = size(schema, "minLength").unwrap_or(0).saturating_sub(4);
    let mut text = format!("text{}", "x".repeat(padding));
    text.truncate(size(schema, "maxLength").unwrap_or(text.len()));
    formatted(schema).map_or(text, str::to_owned)
}

fn formatted(schema: &Normalized) -> Option<&'static str> {
    let format = schema.get("format").and_then(Value::as_str);
    Some(match format {
        Some("uuid") => UUID,
        Some("date-time") => "2024-02-29T12:30:00Z",
        Some("partial-date-time") => "2024-02-29T12:30:00",
        Some("date") => "2024-02-29",
        Some("time") => "12:30:00Z",
        Some("partial-time") => "12:30:00",
        Some("duration") => "PT1H30M",
        Some("email") => "somebody@example.com",
        Some("uri" | "url") => "https://example.com/",
        Some("ip" | "ipv4") => "192.0.2.1",
        Some("ipv6") => "2001:db8::1",
        _ => return None,
    })
}
