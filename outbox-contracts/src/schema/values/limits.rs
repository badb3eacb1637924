//! Generates the values at and beyond the limits of one schema.

use serde_json::{Number, Value, json};

use super::sample::{LONGEST, MOST_ITEMS, fitted, size, smallest_of_any};
use crate::schema::{
    bounds::integers,
    normalize::{Normalized, others, type_of, values},
};

const LONG_TEXT: usize = 70_000;

/// Whether a payload probes the limit of a length. It has no structure that shorter ones lack.
pub(in crate::schema) fn is_long(value: &Value) -> bool {
    match value {
        Value::String(text) => text.len() >= LONG_TEXT,
        Value::Array(items) => items.len() >= MOST_ITEMS || items.iter().any(is_long),
        Value::Object(fields) => fields.len() >= MOST_ITEMS || fields.values().any(is_long),
        _ => false,
    }
}

/// The smallest and the largest scalar that a schema allows. `largest` and `longest` stand for the limits that a number and a text lack.
/// There are none if a rule makes them hard to find.
pub(in crate::schema) fn ends(schema: &Normalized, largest: f64, longest: usize) -> Vec<Value> {
    match type_of(schema) {
        _ if is_intricate(schema) => Vec::new(),
        Some("boolean") => vec![json!(false)],
        Some("integer") => <[i128; 2]>::from(integers(schema))
            .into_iter()
            .filter_map(whole)
            .collect(),
        Some("number") => {
            let limit =
                |(keyword, or): (&str, f64)| schema.get(keyword).cloned().unwrap_or(json!(or));
            [("minimum", -largest), ("maximum", largest)]
                .map(limit)
                .into()
        }
        Some("string") => {
            let least = size(schema, "minLength").unwrap_or(0);
            let most = size(schema, "maxLength").unwrap_or(longest).max(least);
            [least, most]
                .map(|length| "a".repeat(length.min(LONGEST)).into())
                .into()
        }
        _ => Vec::new(),
    }
}

fn is_intricate(schema: &Normalized) -> bool {
    let has = |keywords: &[&str]| keywords.iter().any(|keyword| schema.contains_key(*keyword));
    has(&[
        "const",
        "not",
        "multipleOf",
        "exclusiveMinimum",
        "exclusiveMaximum",
    ]) || type_of(schema) == Some("string") && has(&["format", "pattern"])
}

/// Values that the schema allows, and that custom code is likely to reject. `smallest` is known to decode. Long texts, lists and maps take
/// most of the time, and find only the limits of code, so they are left out unless the place `has_code`.
pub(in crate::schema) fn valid(
    schema: &Normalized,
    smallest: &Value,
    root: &Value,
    has_code: bool,
) -> Vec<Value> {
    let (letters, items) = if has_code {
        (LONG_TEXT, MOST_ITEMS)
    } else {
        (16, 2)
    };
    if let Some(values) = values(schema) {
        return values.into_iter().cloned().collect();
    }
    let least = size(schema, "minLength").unwrap_or(0);
    let longest = letters + least * usize::from(!has_code);
    let mut all = ends(schema, 1e15, longest);
    let is_between = |number: &Value| matches!(&*all, [least, most] if (least.as_f64()..=most.as_f64()).contains(&number.as_f64()));
    let further = match type_of(schema) {
        _ if is_intricate(schema) => Vec::new(),
        Some("integer") => [-1, 0, 1, 7]
            .map(Value::from)
            .into_iter()
            .filter(is_between)
            .collect(),
        Some("number") => Vec::from_iter(Some(json!(0.0)).filter(is_between)),
        Some("string") => {
            let mut texts = Vec::from(["A", "1", " ", "-", "\n"].map(|text| fitted(text, schema)));
            // Its length must be valid in every unit.
            texts.extend(
                (least.max(1) < size(schema, "maxLength").unwrap_or(longest))
                    .then(|| ("a".repeat(least.clamp(1, LONGEST) - 1) + "é").into()),
            );
            texts
        }
        Some("array") => {
            let most = size(schema, "maxItems")
                .unwrap_or(items + size(schema, "minItems").unwrap_or(0))
                .min(MOST_ITEMS);
            Vec::from_iter(list(schema, smallest, most, root))
        }
        Some("object") => {
            let entry = |schema: &Value| smallest_of_any(schema, root);
            let mut map = smallest.clone();
            if let Some(entry) = others(schema).and_then(entry) {
                (0..items).for_each(|n| map[format!("key {n}")] = entry.clone());
            }
            // The pattern of numeric keys does not state their range.
            let patterns = schema.get("patternProperties").and_then(Value::as_object);
            if let Some(entry) = patterns.and_then(|patterns| entry(patterns.values().next()?)) {
                map[i64::MAX.to_string()] = entry;
            }
            vec![map]
        }
        _ => Vec::new(),
    };
    all.extend(further);
    all
}

/// For each rule of the schema except a pattern, a value that just violates it.
pub(in crate::schema) fn invalid(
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
pub(in crate::schema) fn unusual_texts() -> [Value; 3] {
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
    let generated = || smallest_of_any(schema.get("items")?, root);
    Some(vec![smallest.get(0).cloned().or_else(generated)?; length].into())
}

fn whole(number: i128) -> Option<Value> {
    Number::from_i128(number).map(Value::Number)
}
