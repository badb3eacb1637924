//! Compares ranges, to find numbers and lengths that the writer may produce and the reader rejects.

use std::fmt;

use serde_json::Value;

use super::{
    compatibility::Incompatibility,
    normalize::Normalized,
    rules::{UNIT, Unit},
};

/// Returns the bounds that admit exactly this value, or its length in the reader's unit.
pub(super) fn bounds_of(reader: &Normalized, value: &Value) -> Normalized {
    let mut bounds = Normalized::new();
    let mut within = |least: &str, most: &str, size: Value| {
        bounds.insert(least.to_owned(), size.clone());
        bounds.insert(most.to_owned(), size);
    };
    match value {
        Value::Number(_) => within("minimum", "maximum", value.clone()),
        Value::String(text) => {
            let (length, unit) = Unit::of(reader).unwrap_or(Unit::Characters).measure(text);
            within("minLength", "maxLength", length.into());
            bounds.insert(UNIT.to_owned(), unit.name().into());
        }
        Value::Array(items) => within("minItems", "maxItems", items.len().into()),
        _ => {}
    }
    bounds
}

/// Finds the bounds of the reader that the writer may violate.
pub(super) fn bounds(reader: &Normalized, writer: &Normalized, path: &str) -> Vec<Incompatibility> {
    let mut problems = Vec::new();
    let (read, written) = (Range::of(reader), Range::of(writer));
    if let Some(least) = read.least
        && written.least.is_none_or(|written| written.is_less(least))
    {
        problems.push(Incompatibility::new(
            path,
            format!("the writer may produce values below {least}, which the reader rejects"),
        ));
    }
    if let Some(most) = read.most
        && written.most.is_none_or(|written| most.is_less(written))
    {
        problems.push(Incompatibility::new(
            path,
            format!("the writer may produce values above {most}, which the reader rejects"),
        ));
    }
    let size = |schema: &Normalized, keyword: &str| schema.get(keyword).and_then(Value::as_u64);
    let unit = Unit::of(reader).unwrap_or(Unit::Characters);
    let written_unit = Unit::of(writer).unwrap_or(unit);
    // The factors by which a length can shrink and grow when the reader measures it.
    let of_text = (unit.longest_in(written_unit), written_unit.longest_in(unit));
    for (least, most, what, (shrinks, grows)) in [
        ("minLength", "maxLength", unit.name(), of_text),
        ("minItems", "maxItems", "items", (1, 1)),
        ("minProperties", "maxProperties", "entries", (1, 1)),
    ] {
        if let Some(read) = size(reader, least)
            && read > size(writer, least).unwrap_or(0).div_ceil(shrinks)
        {
            let why = format!(
                "the writer may produce fewer than {read} {what}, which the reader rejects"
            );
            problems.push(Incompatibility::new(path, why));
        }
        if let Some(read) = size(reader, most)
            && size(writer, most).is_none_or(|written| written.saturating_mul(grows) > read)
        {
            let why =
                format!("the writer may produce more than {read} {what}, which the reader rejects");
            problems.push(Incompatibility::new(path, why));
        }
    }
    problems
}

/// The smallest and largest integer that a schema accepts, within the 64 bits that a JSON value holds.
pub(super) fn integers(schema: &Normalized) -> (i128, i128) {
    let (Range { least, most }, lowest, highest) =
        (Range::of(schema), i64::MIN.into(), u64::MAX.into());
    let whole = |bound: Bound| match bound {
        Bound::Whole(whole) => whole.clamp(lowest, highest),
        Bound::Float(float) => (float as i128).clamp(lowest, highest),
    };
    (least.map_or(lowest, whole), most.map_or(highest, whole))
}

/// The numbers that a schema accepts.
struct Range {
    least: Option<Bound>,
    most: Option<Bound>,
}

/// One end of a range. Integers are compared exactly, because a float can't represent every large integer.
#[derive(Clone, Copy)]
enum Bound {
    Whole(i128),
    Float(f64),
}

impl Bound {
    fn of(number: &Value) -> Option<Self> {
        let whole = number.as_i64().map(i128::from);
        let whole = whole.or_else(|| number.as_u64().map(i128::from));
        whole.map_or_else(
            || number.as_f64().map(Self::Float),
            |whole| Some(Self::Whole(whole)),
        )
    }

    fn is_less(self, other: Self) -> bool {
        match (self, other) {
            (Self::Whole(this), Self::Whole(other)) => this < other,
            (this, other) => this.float() < other.float(),
        }
    }

    fn float(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Float(float) => float,
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Whole(whole) => whole.fmt(f),
            Self::Float(float) => float.fmt(f),
        }
    }
}

impl Range {
    fn of(schema: &Normalized) -> Self {
        let format = schema.get("format").and_then(Value::as_str).unwrap_or("");
        let whole = |least: i128, most: i128| (Some(Bound::Whole(least)), Some(Bound::Whole(most)));
        let (least, most) = match format {
            "int8" => whole(i8::MIN.into(), i8::MAX.into()),
            "int16" => whole(i16::MIN.into(), i16::MAX.into()),
            "int32" => whole(i32::MIN.into(), i32::MAX.into()),
            "int64" | "int" => whole(i64::MIN.into(), i64::MAX.into()),
            "int128" => whole(i128::MIN, i128::MAX),
            "uint8" => whole(0, u8::MAX.into()),
            "uint16" => whole(0, u16::MAX.into()),
            "uint32" => whole(0, u32::MAX.into()),
            "uint64" | "uint" => whole(0, u64::MAX.into()),
            "uint128" => (Some(Bound::Whole(0)), Some(Bound::Float(u128::MAX as f64))),
            "float" => (
                Some(Bound::Float(f32::MIN.into())),
                Some(Bound::Float(f32::MAX.into())),
            ),
            _ => (None, None),
        };
        let told = |keyword: &str| schema.get(keyword).and_then(Bound::of);
        let narrower =
            |told: Option<Bound>, known: Option<Bound>, is_narrower: fn(Bound, Bound) -> bool| {
                match (told, known) {
                    (Some(told), Some(known)) if is_narrower(known, told) => Some(known),
                    (told, known) => told.or(known),
                }
            };
        Self {
            least: narrower(told("minimum"), least, |known, told| told.is_less(known)),
            most: narrower(told("maximum"), most, |known, told| known.is_less(told)),
        }
    }
}
