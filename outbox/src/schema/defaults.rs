//! Leaves computed defaults out of a schema. schemars calls a field's default function, and records the result as if it were a constant.

use std::time::UNIX_EPOCH;

use serde_json::Value;

/// A random default with few possible values can be equal several times in a row.
const EVALUATIONS: usize = 24;

const DAY: u64 = 86_400;

/// Generates a schema that has only the defaults that stay the same.
pub(super) fn only_constant(generate: impl Fn() -> Option<Value>) -> Option<Value> {
    let mut schema = generate()?;
    for _ in 1..EVALUATIONS {
        if !remove_computed(&mut schema, &generate()?) {
            break;
        }
    }
    Some(schema)
}

/// Removes the defaults that differ in another evaluation. Returns whether any is left that could be random.
fn remove_computed(schema: &mut Value, other: &Value) -> bool {
    let mut has_default = false;
    match schema {
        Value::Object(keywords) => keywords.retain(|keyword, value| {
            let other = &other[keyword];
            match keyword.as_str() {
                "default" if value != other || is_now(value) => return false,
                "default" => has_default |= !value.is_null(),
                "const" | "enum" | "examples" => {}
                // A field can be named like a keyword.
                "properties" | "$defs" => {
                    for (name, field) in value.as_object_mut().into_iter().flatten() {
                        has_default |= remove_computed(field, &other[name]);
                    }
                }
                _ => has_default |= remove_computed(value, other),
            }
            true
        }),
        Value::Array(items) => {
            for (at, item) in items.iter_mut().enumerate() {
                has_default |= remove_computed(item, &other[at]);
            }
        }
        _ => {}
    }
    has_default
}

/// Whether the value is about the current time or date. A coarse clock gives the same result in all evaluations.
fn is_now(value: &Value) -> bool {
    let now = UNIX_EPOCH
        .elapsed()
        .unwrap_or_default()
        .as_secs()
        .cast_signed();
    let is_near = |seconds: i64| seconds.abs_diff(now) < 2 * DAY;
    match value {
        Value::Number(number) => number.as_i64().is_some_and(|number| {
            [1, 1_000, 1_000_000]
                .iter()
                .any(|unit| is_near(number / unit))
        }),
        Value::String(text) => midnight(text).is_some_and(is_near),
        _ => false,
    }
}

/// Reads the beginning of a text as `YYYY-MM-DD`, and returns the Unix time at which that day begins.
fn midnight(text: &str) -> Option<i64> {
    let time = humantime::parse_rfc3339(&format!("{}T00:00:00Z", text.get(..10)?)).ok()?;
    Some(
        time.duration_since(UNIX_EPOCH)
            .ok()?
            .as_secs()
            .cast_signed(),
    )
}
