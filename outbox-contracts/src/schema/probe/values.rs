//! Generates the values with which a type is probed.

use serde_json::{Number, Value, json};

use crate::schema::{
    bounds::integers,
    normalize::{Normalized, is_of, normalize, others, properties, requires, type_of, values},
    sample::{self, size},
};

/// Longer texts are not generated.
pub(super) const LONGEST: usize = 1 << 20;
/// Longer lists are not generated.
const MOST_ITEMS: usize = 2000;
/// The maximum depth to which a recursive type is expanded.
const DEEPEST: u32 = 12;
/// Texts for a field whose type accepts less than its schema says. They let the probe reach the other fields.
pub(super) const FILLERS: [&str; 5] = [
    "text",
    "1",
    "EUR",
    "somebody@example.com",
    "018f6f0e-7b5c-7cc1-9d5c-2f6a1e0b4c3d",
];

/// Valid values that have only the required parts.
pub(in crate::schema) fn smallest(
    schema: &Normalized,
    root: &Value,
) -> impl Iterator<Item = Value> {
    FILLERS.into_iter().filter_map(|filler| {
        Smallest {
            root,
            filler,
            steps: 0,
        }
        .of(schema, 0)
    })
}

struct Smallest<'s> {
    root: &'s Value,
    filler: &'static str,
    steps: usize,
}

impl Smallest<'_> {
    /// Prefers null and then the alternative that refers to the fewest other types, which ends a recursion soonest.
    fn any(&mut self, schema: &Value, depth: u32) -> Option<Value> {
        let mut alternatives = normalize(schema, self.root);
        if alternatives.len() > 1 {
            alternatives.sort_by_cached_key(|one| {
                (
                    type_of(one) != Some("null"),
                    json!(one).to_string().matches("$ref").count(),
                )
            });
        }
        alternatives.iter().find_map(|one| self.of(one, depth + 1))
    }

    fn of(&mut self, schema: &Normalized, depth: u32) -> Option<Value> {
        self.steps += 1;
        if depth > DEEPEST || self.steps > super::MOST_VALUES {
            return None;
        }
        if let Some(values) = values(schema) {
            return values.first().copied().cloned();
        }
        let example = schema.get("examples").and_then(|examples| examples.get(0));
        if let Some(example) = example.filter(|example| matches!(type_of(schema), Some(kind @ ("string" | "integer" | "number")) if is_of(example, kind))) {
            return Some(example.clone());
        }
        Some(match type_of(schema) {
            Some("boolean") => json!(true),
            Some("integer") => sample::integer(schema),
            Some("number") => sample::number(schema),
            Some("string") if schema.contains_key("format") => sample::text(schema).into(),
            // Decimal numbers are the common type that enforces a pattern while it decodes.
            Some("string") if schema.contains_key("pattern") => fitted("1", schema),
            Some("string") => fitted(self.filler, schema),
            Some("array") => {
                let first = schema
                    .get("prefixItems")
                    .and_then(Value::as_array)
                    .into_iter()
                    .flatten();
                let mut items = first
                    .map(|item| self.any(item, depth))
                    .collect::<Option<Vec<_>>>()?;
                if let Some(least) = size(schema, "minItems").filter(|least| *least > items.len()) {
                    items.resize(
                        least.min(MOST_ITEMS),
                        self.any(schema.get("items")?, depth)?,
                    );
                }
                items.into()
            }
            Some("object") => {
                let fields = properties(schema).filter(|(name, _)| requires(schema, name));
                fields
                    .map(|(name, field)| Some((name.clone(), self.any(field, depth)?)))
                    .collect::<Option<_>>()?
            }
            _ => Value::Null,
        })
    }
}

/// Repeats or cuts an ASCII text to a valid length.
fn fitted(text: &str, schema: &Normalized) -> Value {
    let least = size(schema, "minLength").unwrap_or(0);
    let most = size(schema, "maxLength").unwrap_or(LONGEST);
    String::from_iter(text.chars().cycle().take(text.len().max(least).min(most))).into()
}

/// Values that the schema allows, and that custom code is likely to reject. `smallest` is known to decode.
pub(super) fn valid(schema: &Normalized, smallest: &Value, root: &Value) -> Vec<Value> {
    if let Some(values) = values(schema) {
        return values.into_iter().cloned().collect();
    }
    let has = |keywords: &[&str]| keywords.iter().any(|keyword| schema.contains_key(*keyword));
    let bound = |keyword: &str| schema.get(keyword).and_then(Value::as_f64);
    match type_of(schema) {
        _ if has(&["not", "multipleOf", "exclusiveMinimum", "exclusiveMaximum"]) => Vec::new(),
        Some("boolean") => vec![json!(false)],
        Some("integer") => {
            let (least, most) = integers(schema);
            [least, -1, 0, 1, 7, most]
                .into_iter()
                .filter(|number| (least..=most).contains(number))
                .filter_map(whole)
                .collect()
        }
        Some("number") => {
            let least = bound("minimum").unwrap_or(-1e15);
            let most = bound("maximum").unwrap_or(1e15);
            [least, 0.0, most]
                .into_iter()
                .filter(|number| (least..=most).contains(number))
                .map(Value::from)
                .collect()
        }
        Some("string") if !has(&["format", "pattern"]) => {
            let least = size(schema, "minLength").unwrap_or(0);
            let most = size(schema, "maxLength").unwrap_or(70_000);
            let mut texts = Vec::from(["A", "1", " ", "-", "\n"].map(|text| fitted(text, schema)));
            texts.extend(
                [least, most.max(least)].map(|length| "a".repeat(length.min(LONGEST)).into()),
            );
            // Its length must be valid in every unit.
            texts.extend(
                (least.max(1) < most)
                    .then(|| ("a".repeat(least.clamp(1, LONGEST) - 1) + "é").into()),
            );
            texts
        }
        Some("array") => {
            let most = size(schema, "maxItems")
                .unwrap_or(MOST_ITEMS)
                .min(MOST_ITEMS);
            Vec::from_iter(list(schema, smallest, most, root))
        }
        Some("object") => {
            let entry = |schema: &Value| {
                Smallest {
                    root,
                    filler: FILLERS[0],
                    steps: 0,
                }
                .any(schema, 0)
            };
            let mut map = smallest.clone();
            if let Some(entry) = others(schema).and_then(entry) {
                (0..MOST_ITEMS).for_each(|n| map[format!("key {n}")] = entry.clone());
            }
            // The pattern of numeric keys does not state their range.
            let patterns = schema.get("patternProperties").and_then(Value::as_object);
            if let Some(entry) = patterns.and_then(|patterns| entry(patterns.values().next()?)) {
                map[i64::MAX.to_string()] = entry;
            }
            vec![map]
        }
        _ => Vec::new(),
    }
}

/// For each rule of the schema except a pattern, a value that just violates it.
pub(super) fn invalid(
    schema: &Normalized,
    smallest: &Value,
    root: &Value,
) -> Vec<(&'static str, Value)> {
    let number = |rule: &str, step: i8| {
        let limit = schema.get(rule)?.as_number()?;
        match type_of(schema) {
            Some("integer") => whole(limit.as_i128()? + i128::from(step)),
            _ => limit
                .as_f64()
                .map(|limit| json!(limit + f64::from(step) * limit.abs().max(1.0))),
        }
    };
    let length = |rule: &str, step: isize| size(schema, rule)?.checked_add_signed(step);
    let text = |rule: &str, step| {
        length(rule, step)
            .filter(|length| *length <= LONGEST)
            .map(|length| "a".repeat(length).into())
    };
    let items = |rule: &str, step| list(schema, smallest, length(rule, step)?, root);
    let has_format = smallest.is_string() && schema.contains_key("format");
    let values = [
        ("minimum", number("minimum", -1)),
        ("maximum", number("maximum", 1)),
        ("minLength", text("minLength", -1)),
        ("maxLength", text("maxLength", 1)),
        ("minItems", items("minItems", -1)),
        ("maxItems", items("maxItems", 1)),
        ("format", has_format.then(|| fitted("?", schema))),
    ];
    values
        .into_iter()
        .filter_map(|(rule, value)| Some((rule, value?)))
        .collect()
}

/// Texts of which any useful pattern rejects at least one.
pub(super) fn unusual_texts() -> [Value; 3] {
    [
        json!(""),
        json!(" "),
        String::from_iter(('\0'..='\u{2ff}').chain(['🦀']))
            .repeat(100)
            .into(),
    ]
}

/// A list of equal items. There is none for a tuple, nor for a set, which would drop the duplicates.
fn list(schema: &Normalized, smallest: &Value, length: usize, root: &Value) -> Option<Value> {
    let is_set = length > 1 && schema.contains_key("uniqueItems");
    if length > MOST_ITEMS || is_set || schema.contains_key("prefixItems") {
        return None;
    }
    let generated = || {
        Smallest {
            root,
            filler: FILLERS[0],
            steps: 0,
        }
        .any(schema.get("items")?, 0)
    };
    Some(vec![smallest.get(0).cloned().or_else(generated)?; length].into())
}

fn whole(number: i128) -> Option<Value> {
    Number::from_i128(number).map(Value::Number)
}
