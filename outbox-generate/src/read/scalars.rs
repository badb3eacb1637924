//! The shapes of numbers, strings and enumerated values.

use serde_json::{Value, json};

use super::{compile::Compiled, formats, keywords::UNIT, place};
use crate::{
    json::Integer,
    shape::{Definitions, Pattern, Shape, Size, Unit},
    validate::validate,
};

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
const SAFE: i64 = (1 << 53) - 1;
const EMPTY_RANGE: &str = "its minimum is greater than its maximum; correct one of them";

/// Reads a pair such as `minItems` and `maxItems`.
pub(super) fn size(schema: &Value, of: &str) -> Result<Size, String> {
    match ["min", "max"].map(|end| {
        Some(
            schema[format!("{end}{of}")]
                .as_u64()?
                .min(SAFE.unsigned_abs()),
        )
    }) {
        [Some(min), Some(max)] if min > max => Err(format!(
            "`min{of}` is greater than `max{of}`; correct one of them"
        )),
        [min, max] => Ok(Size { min, max }),
    }
}

pub(super) fn integer(schema: &Value) -> Result<Shape, String> {
    let format = schema["format"].as_str().unwrap_or("int64");
    let bits = match format.strip_prefix('u').unwrap_or(format) {
        "int8" => 8,
        "int16" => 16,
        "int32" => 32,
        "int64" | "int" => 64,
        "int128" => 128,
        _ => {
            return Err(format!(
                "unknown integer format `{format}`; use `int` or `uint` followed by 8, 16, 32, 64 or 128"
            ));
        }
    };
    let (lowest, highest) = match format.starts_with('u') {
        true => (
            Integer::Natural(0),
            Integer::Natural(u128::MAX >> (128 - bits)),
        ),
        false => (
            (i128::MIN >> (128 - bits)).into(),
            (i128::MAX >> (128 - bits)).into(),
        ),
    };
    let bound = |keyword: &str, round: fn(f64) -> f64, step: i128| {
        let number = schema[keyword].as_number()?;
        Some(Integer::from(
            number
                .as_i128()
                .unwrap_or(round(number.as_f64()?) as i128)
                .saturating_add(step),
        ))
    };
    if schema.get("format").is_none()
        && bound("maximum", f64::floor, 0).is_some_and(|max| max > highest)
    {
        return Err("its `maximum` exceeds the default format `int64`; set `format`, for example to `uint64`".to_owned());
    }
    let min = [
        bound("minimum", f64::ceil, 0),
        bound("exclusiveMinimum", f64::floor, 1),
    ]
    .into_iter()
    .flatten()
    .fold(lowest, Ord::max);
    let max = [
        bound("maximum", f64::floor, 0),
        bound("exclusiveMaximum", f64::ceil, -1),
    ]
    .into_iter()
    .flatten()
    .fold(highest, Ord::min);
    match schema.get("not") {
        _ if min > max => Err(EMPTY_RANGE.to_owned()),
        Some(not) if *not != json!({ "const": 0 }) => {
            Err("`not` is supported only as {\"const\": 0}; use a range or `enum`".to_owned())
        }
        not => Ok(Shape::Integer {
            min,
            max,
            nonzero: not.is_some(),
            big: bits > 32,
        }),
    }
}

pub(super) fn float(schema: &Value) -> Result<Shape, String> {
    let single = match schema["format"].as_str() {
        Some("float") => true,
        Some("double") | None => false,
        Some(format) => {
            return Err(format!(
                "unknown number format `{format}`; use `float` or `double`"
            ));
        }
    };
    let rounded = |bound: f64| {
        if single {
            f64::from(bound as f32)
        } else {
            bound
        }
    };
    let bound = |keyword: &str| schema[keyword].as_f64().map(rounded);
    let finite = |bound: f64| bound.clamp(f64::MIN, f64::MAX);
    let min = bound("minimum")
        .into_iter()
        .chain(bound("exclusiveMinimum").map(f64::next_up))
        .reduce(f64::max)
        .map(finite);
    let max = bound("maximum")
        .into_iter()
        .chain(bound("exclusiveMaximum").map(f64::next_down))
        .reduce(f64::min)
        .map(finite);
    match (min, max) {
        (Some(min), Some(max)) if min > max => Err(EMPTY_RANGE.to_owned()),
        _ => Ok(Shape::Float { min, max, single }),
    }
}

pub(super) fn text(schema: &Value, path: &str, compiled: &mut Compiled) -> Result<Shape, String> {
    let mut size = size(schema, "Length")?;
    let unit = match schema[UNIT].as_str() {
        None | Some("characters") => Unit::Characters,
        Some("bytes") => Unit::Bytes,
        Some("utf16-units") => Unit::Utf16,
        Some("graphemes") => {
            compiled.graphemes.insert(place(path));
            size.max = None;
            Unit::Characters
        }
        Some(unit) => {
            return Err(format!(
                "unknown `{UNIT}` `{unit}`; use `characters`, `bytes` or `utf16-units`"
            ));
        }
    };
    let mut patterns = Vec::new();
    if let Some(format) = schema["format"].as_str() {
        for source in formats::patterns(format) {
            patterns.push(pattern(
                &format!("^(?:{source})$"),
                format!("must have the format {format}"),
            )?);
        }
        if patterns.is_empty() {
            compiled
                .unchecked
                .insert(format!("the format `{format}` of {}", place(path)));
        }
    }
    if let Some(source) = schema["pattern"].as_str() {
        patterns.push(pattern(source, format!("must match {source}"))?);
    }
    Ok(Shape::Text {
        size,
        unit,
        patterns,
        // The canonical spelling could break the other rules, and readers would then refuse a published message.
        uuid: schema["format"] == "uuid"
            && schema.get("pattern").is_none()
            && size.min.or(size.max).is_none(),
    })
}

fn pattern(source: &str, reason: String) -> Result<Pattern, String> {
    let regex = regex::Regex::new(source).map_err(|error| {
        if matches!(error, regex::Error::CompiledTooBig(_)) {
            return format!("the pattern `{source}` is too large; use `maxLength` instead of a count, or `[A-Za-z0-9_]` instead of `\\w`");
        }
        // The earlier lines draw the pattern with a marker under it.
        let error = error.to_string();
        let why = error.lines().last().unwrap_or_default().trim_start_matches("error: ");
        format!("the pattern `{source}` can't be used: {why}; write it in the syntax of Rust's `regex` crate")
    })?;
    Ok(Pattern { regex, reason })
}

/// The values of `const` and `enum`, each of which must have one of the shapes that `type` allows.
pub(super) fn literals(schema: &Value, mut typed: Vec<Shape>) -> Result<Vec<Shape>, String> {
    let listed = schema["enum"].as_array();
    let mut values = schema.get("const").map_or_else(
        || listed.cloned().unwrap_or_default(),
        |value| vec![value.clone()],
    );
    values.retain(|value| listed.is_none_or(|listed| listed.contains(value)));
    values.dedup();
    typed.extend(schema.get("type").is_none().then_some(Shape::Any));
    if typed.is_empty() {
        return Ok(typed);
    }
    let typed = Shape::Union(typed);
    for value in &values {
        let is_small = value
            .as_i64()
            .is_some_and(|number| (-SAFE..=SAFE).contains(&number));
        if !(is_small || value.is_string() || value.is_boolean() || value.is_null()) {
            return Err(format!(
                "the constant {value} is not supported; use strings, booleans, null, or integers below 2^53"
            ));
        }
        validate(&typed, &Definitions::new(), &value.to_string())
            .map_err(|why| format!("it lists {value}, but {why}"))?;
    }
    let null = values.contains(&Value::Null).then_some(Shape::Null);
    values.retain(|value| !value.is_null());
    Ok((!values.is_empty())
        .then_some(Shape::Literal(values))
        .into_iter()
        .chain(null)
        .collect())
}
