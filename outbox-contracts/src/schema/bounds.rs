//! The range of numbers that a schema accepts, by its bounds and its format.

use std::{cmp::Ordering, fmt};

use serde_json::Value;

use super::normalize::Normalized;

/// The smallest and largest integer that a schema accepts, within the 64 bits that a JSON value holds.
pub(super) fn integers(schema: &Normalized) -> (i128, i128) {
    let ends = Range::stated([schema].into_iter(), true).ends();
    ends.map(|end| end.whole().clamp(i64::MIN.into(), u64::MAX.into()))
        .into()
}

#[derive(Clone, Copy)]
pub(super) struct Range {
    least: End,
    most: End,
    /// The distance between the values of a range of integers.
    step: Option<i128>,
}

/// A bound, and the side of it on which the range ends: `Equal` includes the bound. Ends are ordered like points on a line.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
struct End(Bound, Ordering);

/// A number. Integers are compared exactly, because a float can't represent every large integer.
#[derive(Clone, Copy)]
pub(super) enum Bound {
    Whole(i128),
    Float(f64),
}

impl Range {
    /// The numbers that all schemas accept. An integer is an `int64`, except at an end that its format or its bounds state.
    pub(super) fn of<'s>(schemas: impl Iterator<Item = &'s Normalized>, is_integer: bool) -> Self {
        let stated = Self::stated(schemas, is_integer);
        let default = |end: End, bound: i64| {
            (is_integer && end.0.float().is_infinite())
                .then_some(End(Bound::Whole(bound.into()), Ordering::Equal))
        };
        let range = stated.within(
            default(stated.least, i64::MIN),
            default(stated.most, i64::MAX),
        );
        let range = if range.is_empty() { stated } else { range };
        range.rounded()
    }

    fn stated<'s>(schemas: impl Iterator<Item = &'s Normalized>, is_integer: bool) -> Self {
        let at = |bound| End(bound, Ordering::Equal);
        let mut range = Self {
            least: at(Bound::Float(f64::NEG_INFINITY)),
            most: at(Bound::Float(f64::INFINITY)),
            step: is_integer.then_some(1),
        };
        for schema in schemas {
            let end = |keyword, side| Some(End(Bound::of(schema.get(keyword)?)?, side));
            let (least, most) = schema
                .get("format")
                .and_then(|format| width(format.as_str()?, is_integer))
                .unzip();
            range = range
                .within(least.map(at), most.map(at))
                .within(
                    end("minimum", Ordering::Equal),
                    end("maximum", Ordering::Equal),
                )
                .within(
                    end("exclusiveMinimum", Ordering::Greater),
                    end("exclusiveMaximum", Ordering::Less),
                );
            let multiple = schema
                .get("multipleOf")
                .and_then(Value::as_u64)
                .unwrap_or(1);
            range.step = range.step.map(|step| step.max(multiple.into()));
        }
        range
    }

    pub(super) fn ends(&self) -> [Bound; 2] {
        [self.least.0, self.most.0]
    }

    pub(super) fn step(&self) -> i128 {
        self.step.unwrap_or(1)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.least > self.most
    }

    pub(super) fn exceeds_64_bits(&self) -> bool {
        self.least.0 > Bound::Whole(u64::MAX.into())
            || self.most.0 < Bound::Whole(i64::MIN.into())
            || self.most.0.float() > 1e38 && self.step.is_some()
    }

    pub(super) fn contains(&self, value: &Value) -> bool {
        Bound::of(value)
            .is_some_and(|value| (self.least..=self.most).contains(&End(value, Ordering::Equal)))
    }

    /// Describes and returns the parts of this range that lie below and above another.
    pub(super) fn outside(&self, other: &Self) -> impl Iterator<Item = (String, Self)> {
        let beyond = |End(bound, side), outwards, word| match side {
            Ordering::Equal => (format!("values {word} {bound}"), Some(End(bound, outwards))),
            _ => (
                format!("values of {bound} or {word}"),
                Some(End(bound, Ordering::Equal)),
            ),
        };
        let below =
            (self.least < other.least).then(|| beyond(other.least, Ordering::Less, "below"));
        let above =
            (self.most > other.most).then(|| beyond(other.most, Ordering::Greater, "above"));
        let below = below.map(|(what, end)| (what, self.within(None, end).rounded()));
        let above = above.map(|(what, end)| (what, self.within(end, None).rounded()));
        below.into_iter().chain(above)
    }

    fn within(self, least: Option<End>, most: Option<End>) -> Self {
        Self {
            least: least
                .filter(|least| *least > self.least)
                .unwrap_or(self.least),
            most: most.filter(|most| *most < self.most).unwrap_or(self.most),
            ..self
        }
    }

    /// Moves the ends of a range of integers to its first and its last value.
    fn rounded(self) -> Self {
        let Some(step) = self.step else { return self };
        let near = |end: End| {
            let multiples = [-1, 0, 1]
                .into_iter()
                .filter(move |_| end.0.float().abs() < 1e38);
            multiples.map(move |offset| {
                End(
                    Bound::Whole((end.0.whole().div_euclid(step) + offset) * step),
                    Ordering::Equal,
                )
            })
        };
        Self {
            least: near(self.least)
                .find(|end| *end >= self.least)
                .unwrap_or(self.least),
            most: near(self.most)
                .rfind(|end| *end <= self.most)
                .unwrap_or(self.most),
            ..self
        }
    }
}

fn width(format: &str, is_integer: bool) -> Option<(Bound, Bound)> {
    let whole = |least, most| Some((Bound::Whole(least), Bound::Whole(most)));
    match format {
        "float" if !is_integer => {
            Some((Bound::Float(f32::MIN.into()), Bound::Float(f32::MAX.into())))
        }
        _ if !is_integer => None,
        "int8" => whole(i8::MIN.into(), i8::MAX.into()),
        "int16" => whole(i16::MIN.into(), i16::MAX.into()),
        "int32" => whole(i32::MIN.into(), i32::MAX.into()),
        "int64" | "int" => whole(i64::MIN.into(), i64::MAX.into()),
        "int128" => whole(i128::MIN, i128::MAX),
        "uint8" => whole(0, u8::MAX.into()),
        "uint16" => whole(0, u16::MAX.into()),
        "uint32" => whole(0, u32::MAX.into()),
        "uint64" | "uint" => whole(0, u64::MAX.into()),
        "uint128" => Some((Bound::Whole(0), Bound::Float(u128::MAX as f64))),
        _ => None,
    }
}

impl Bound {
    pub(super) fn of(number: &Value) -> Option<Self> {
        let number = number.as_number()?;
        number
            .as_i128()
            .map(Self::Whole)
            .or_else(|| number.as_f64().map(Self::Float))
    }

    pub(super) fn float(self) -> f64 {
        match self {
            Self::Whole(whole) => whole as f64,
            Self::Float(float) => float,
        }
    }

    pub(super) fn whole(self) -> i128 {
        match self {
            Self::Whole(whole) => whole,
            Self::Float(float) => float as i128,
        }
    }
}

impl PartialEq for Bound {
    fn eq(&self, other: &Self) -> bool {
        self.partial_cmp(other) == Some(Ordering::Equal)
    }
}

impl PartialOrd for Bound {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        (self.whole(), self.float()).partial_cmp(&(other.whole(), other.float()))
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
