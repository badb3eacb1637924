//! The shapes of numbers, and limits on sizes.

use serde_json::Value;

use super::{
    alternatives::{Parts, excludes_zero},
    compile::Satisfiable,
};
use crate::{
    json::Integer,
    shape::{Shape, Size},
};

/// JavaScript's `Number.MAX_SAFE_INTEGER`.
pub(super) const SAFE: u64 = (1 << 53) - 1;
const EMPTY_RANGE: &str = "its minimum is greater than its maximum; correct one of them";

/// Reads a pair such as `minItems` and `maxItems`.
pub(super) fn size(parts: &Parts<'_>, [min, max]: [&str; 2]) -> Result<Size, String> {
    let counts = |keyword| {
        parts
            .all(keyword)
            .filter_map(Value::as_u64)
            .map(|count| count.min(SAFE))
    };
    match (counts(min).max(), counts(max).min()) {
        (Some(least), Some(most)) if least > most => Err(format!(
            "`{min}` is greater than `{max}`; correct one of them"
        )),
        (min, max) => Ok(Size { min, max }),
    }
}

/// The lowest and the highest value of an integer format.
pub(super) fn range_of(format: &str) -> Option<(Integer, Integer)> {
    let unused = 128
        - match format.trim_prefix('u') {
            "int8" => 8,
            "int16" => 16,
            "int32" => 32,
            "int64" | "int" => 64,
            "int128" => 128,
            _ => return None,
        };
    Some(if format.starts_with('u') {
        (Integer::Natural(0), Integer::Natural(u128::MAX >> unused))
    } else {
        ((i128::MIN >> unused).into(), (i128::MAX >> unused).into())
    })
}

pub(super) fn integer(parts: &Parts<'_>) -> Satisfiable {
    let formats = Vec::from_iter(
        parts
            .all("format")
            .filter_map(|format| range_of(format.as_str()?)),
    );
    let bounds = |keyword, round: fn(f64) -> f64, step: i128| {
        parts.all(keyword).filter_map(move |bound| {
            let whole = bound
                .as_number()?
                .as_i128()
                .unwrap_or(round(bound.as_f64()?) as i128);
            Some(Integer::from(whole.saturating_add(step)))
        })
    };
    let min = bounds("minimum", f64::ceil, 0).chain(bounds("exclusiveMinimum", f64::floor, 1));
    let max = bounds("maximum", f64::floor, 0).chain(bounds("exclusiveMaximum", f64::ceil, -1));
    let min = min
        .chain(formats.iter().map(|range| range.0))
        .max()
        .unwrap_or(i128::from(i64::MIN).into());
    let max = max
        .chain(formats.iter().map(|range| range.1))
        .min()
        .unwrap_or(i128::from(i64::MAX).into());
    if min > max {
        return Err(EMPTY_RANGE.to_owned());
    }
    Ok(Shape::Integer {
        min,
        max,
        divisors: divisors(parts),
        nonzero: parts.all("not").any(excludes_zero),
        // The bounds have no say, so that changing one does not change the type.
        big: formats
            .iter()
            .all(|range| range.1 > Integer::Natural(u32::MAX.into())),
    })
}

pub(super) fn float(parts: &Parts<'_>) -> Satisfiable {
    let [single, double] =
        ["float", "double"].map(|name| parts.all("format").any(|format| format == name));
    let rounded = move |bound: f64| {
        if single {
            f64::from(bound as f32)
        } else {
            bound
        }
    };
    let bounds = |keyword| parts.all(keyword).filter_map(Value::as_f64).map(rounded);
    let finite = |bound: f64| bound.clamp(f64::MIN, f64::MAX);
    let min = bounds("minimum").chain(bounds("exclusiveMinimum").map(f64::next_up));
    let max = bounds("maximum").chain(bounds("exclusiveMaximum").map(f64::next_down));
    match (
        min.reduce(f64::max).map(finite),
        max.reduce(f64::min).map(finite),
    ) {
        (Some(min), Some(max)) if min > max => Err(EMPTY_RANGE.to_owned()),
        (min, max) => Ok(Shape::Float {
            min,
            max,
            divisors: divisors(parts),
            single,
            rounds: single || double,
        }),
    }
}

fn divisors(parts: &Parts<'_>) -> Vec<String> {
    parts.all("multipleOf").map(Value::to_string).collect()
}
