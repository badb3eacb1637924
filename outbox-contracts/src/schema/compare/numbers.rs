//! Compares two numbers: their ranges and their steps.

use serde_json::{Number, Value};

use super::{
    Comparison, Missing, Problem,
    branch::{Branch, Kind},
    validate::Valid,
};
use crate::schema::bounds::{Bound, Range};

/// The most integers that are compared one by one.
const FEW: i128 = 256;

impl<'s> Comparison<'s> {
    pub(super) fn numbers(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let read = reader.range();
        let written = writer.range();
        let mut problems = Vec::new();
        for (what, outside) in written.outside(&read) {
            let mut values = writer.numbers_in(outside).take(32).peekable();
            // A JSON value holds only 64 bits.
            let missing = if values.peek().is_none() && outside.exceeds_64_bits() {
                Missing::Unbuildable
            } else {
                Missing::NotFound
            };
            problems.push(Problem::rejected(
                path,
                what,
                values
                    .find(|value| self.writes(writer, value))
                    .ok_or(missing),
            ));
        }
        for step in reader.all("multipleOf").map(|step| step.schema) {
            let whole = (writer.kind == Kind::Integer).then(|| 1.into());
            let mut steps = writer
                .all("multipleOf")
                .map(|step| step.schema)
                .chain(&whole);
            if !steps.any(|written| is_multiple(written, step) == Valid::Yes) {
                let example = writer
                    .numbers()
                    .take(32)
                    .find(|value| is_multiple(value, step) == Valid::No);
                problems.push(Problem::rejected(
                    path,
                    format!("values that are not multiples of {step}"),
                    example.ok_or(Missing::NotFound),
                ));
            }
        }
        if problems.is_empty()
            && writer.kind == Kind::Number
            && rounds_across_a_bound(reader, writer)
        {
            problems.push(Problem::rejected(
                path,
                "values that rounding to 32 bits moves across a bound".to_owned(),
                Err(Missing::NotFound),
            ));
        }
        problems
    }
}

/// Whether both sides have the same bound, and only one of them rounds a value before it compares it.
fn rounds_across_a_bound(reader: &Branch<'_>, writer: &Branch<'_>) -> bool {
    let rounds = |branch: &Branch<'_>| branch.all("format").any(|format| *format.schema == "float");
    let bounds = match (rounds(reader), rounds(writer)) {
        (true, false) => ["exclusiveMinimum", "exclusiveMaximum"],
        (false, true) => ["minimum", "maximum"],
        _ => return false,
    };
    bounds.into_iter().any(|bound| {
        reader.all(bound).any(|read| {
            writer
                .all(bound)
                .any(|written| written.schema.as_f64() == read.schema.as_f64())
        })
    })
}

impl Branch<'_> {
    pub(super) fn range(&self) -> Range {
        Range::of(
            self.nodes().filter_map(|node| node.schema.as_object()),
            self.kind == Kind::Integer,
        )
    }

    pub(super) fn fits_number(&self, value: &Value) -> Valid {
        Valid::from(self.range().contains(value)).and(|| {
            Valid::all(
                self.all("multipleOf")
                    .map(|step| is_multiple(value, step.schema)),
            )
        })
    }

    /// All values of the branch's type and range, if there are few.
    pub(super) fn few_values(&self) -> Option<Vec<Value>> {
        match (self.kind, self.range().ends()) {
            (Kind::Null, _) => Some(vec![Value::Null]),
            (Kind::Boolean, _) => Some(vec![true.into(), false.into()]),
            (Kind::Integer, [Bound::Whole(least), Bound::Whole(most)])
                if most.saturating_sub(least) < FEW =>
            {
                (least..=most).map(whole).collect()
            }
            _ => None,
        }
    }

    pub(super) fn numbers(&self) -> impl Iterator<Item = Value> {
        self.numbers_in(self.range())
    }

    /// Values within a range, starting near 1. A branch of floats begins with fractions, which an integer rejects.
    fn numbers_in(&self, range: Range) -> impl Iterator<Item = Value> {
        let [least, most] = range.ends();
        let step = self.all("multipleOf").find_map(|step| decimal(step.schema));
        let is_integer = self.kind == Kind::Integer;
        let start = 1_f64.max(least.float()).min(most.float());
        let nth = move |offset: i128| match step {
            _ if is_integer => {
                let step = range.step();
                whole(
                    step.max(least.whole())
                        .min(most.whole())
                        .checked_add(offset.checked_mul(step)?)?,
                )
            }
            Some((digits, exponent)) => {
                let count = (start / digits as f64 / 10_f64.powi(exponent)) as i128;
                format!(
                    "{}e{exponent}",
                    count.checked_add(offset + 1)?.checked_mul(digits)?
                )
                .parse()
                .ok()
            }
            // The distance grows with the number, so that rounding to 32 bits does not remove it.
            None => Some((start + (offset as f64 + 0.5) * (start.abs() / 1e6).max(1.0)).into()),
        };
        let low = least.float();
        let high = most.float();
        let special = if is_integer {
            [least.whole(), most.whole(), 0, -1].map(whole)
        } else {
            [low.midpoint(high), low, high, start + 0.123_456_789].map(|float| Some(float.into()))
        };
        let within = move |value: Option<Value>| value.filter(|value| range.contains(value));
        let further = move |sign: i128| (3..).map_while(move |offset| within(nth(sign * offset)));
        let near = [0, 1, -1, 2, -2]
            .map(nth)
            .into_iter()
            .chain(special)
            .filter_map(within);
        near.chain(further(1)).chain(further(-1))
    }
}

fn whole(number: i128) -> Option<Value> {
    Number::from_i128(number).map(Value::Number)
}

/// The digits and the power of ten of a number. In binary, 0.3 would not be a multiple of 0.1.
fn decimal(number: &Value) -> Option<(i128, i32)> {
    let text = match Bound::of(number)? {
        Bound::Whole(whole) => format!("{whole:e}"),
        Bound::Float(float) => format!("{float:e}"),
    };
    let (digits, exponent) = text.split_once('e')?;
    let decimals = digits
        .split_once('.')
        .map_or(0, |(_, decimals)| decimals.len() as i32);
    Some((
        digits.replace('.', "").parse().ok()?,
        exponent.parse::<i32>().ok()? - decimals,
    ))
}

fn is_multiple(number: &Value, step: &Value) -> Valid {
    match (decimal(number), decimal(step)) {
        (Some((0, _)), _) => Valid::Yes,
        // The digits do not end in 0, so a number with more decimals than the step is no multiple of it.
        (Some((digits, exponent)), Some((step @ 1.., scale))) => (exponent >= scale
            && (scale..exponent).fold(digits % step, |rest, _| rest * 10 % step) == 0)
            .into(),
        _ => Valid::Unknown,
    }
}
