//! A JSON value that keeps what `serde_json::Value` loses: integers of 128 bits, and repeated members.

use std::fmt;

use serde::de::{Deserializer as _, Error as _, MapAccess, Visitor};
use serde_json::{Error, value::RawValue};

/// The deepest nesting that serde_json decodes.
const DEEPEST: usize = 127;

/// A value of any of Rust's integer types.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Integer {
    Negative(i128),
    Natural(u128),
}

impl From<i128> for Integer {
    fn from(value: i128) -> Self {
        u128::try_from(value).map_or(Self::Negative(value), Self::Natural)
    }
}

impl fmt::Display for Integer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Negative(value) => value.fmt(f),
            Self::Natural(value) => value.fmt(f),
        }
    }
}

#[derive(Debug)]
pub(crate) enum Json {
    Null,
    Boolean(bool),
    /// The nearest float, and the exact value if it is written as an integer.
    Number(f64, Option<Integer>),
    Text(String),
    Array(Vec<Json>),
    Object(Vec<(String, Json)>),
}

impl Json {
    pub(crate) fn parse(text: &str) -> Result<Self, Error> {
        Self::nested(serde_json::from_str(text)?, 0)
    }

    fn nested(raw: &RawValue, depth: usize) -> Result<Self, Error> {
        let text = raw.get();
        Ok(match text.bytes().next() {
            Some(b'[' | b'{') if depth == DEEPEST => {
                return Err(Error::custom(format!(
                    "nested more than {DEEPEST} levels deep"
                )));
            }
            Some(b'[') => {
                let items = serde_json::from_str::<Vec<&RawValue>>(text)?.into_iter();
                Self::Array(
                    items
                        .map(|item| Self::nested(item, depth + 1))
                        .collect::<Result<_, _>>()?,
                )
            }
            Some(b'{') => {
                let members = serde_json::Deserializer::from_str(text)
                    .deserialize_map(Members)?
                    .into_iter();
                let members =
                    members.map(|(name, value)| Ok((name, Self::nested(value, depth + 1)?)));
                Self::Object(members.collect::<Result<_, Error>>()?)
            }
            Some(b'"') => Self::Text(serde_json::from_str(text)?),
            Some(b'n') => Self::Null,
            Some(b't' | b'f') => Self::Boolean(text == "true"),
            _ => {
                let integer = text
                    .parse()
                    .map(Integer::Natural)
                    .or_else(|_| text.parse().map(Integer::Negative));
                // serde_json reads `-0` as a float.
                Self::Number(
                    serde_json::from_str(text)?,
                    integer.ok().filter(|_| text != "-0"),
                )
            }
        })
    }
}

/// Whether one JSON number is a multiple of another, as decimals. As floats, 0.07 is no multiple of 0.01.
pub(crate) fn is_multiple(number: &str, divisor: &str) -> bool {
    match (decimal(number), decimal(divisor)) {
        (Some((0, _)), _) => true,
        (Some((digits, power)), Some((divisor @ 1.., least))) if power >= least => {
            (least..power).fold(digits % divisor, |rest, _| {
                rest.saturating_mul(10) % divisor
            }) == 0
        }
        _ => false,
    }
}

/// A number's digits without trailing zeros, and its power of ten.
fn decimal(number: &str) -> Option<(u128, i64)> {
    let (mantissa, power) = number.split_once('e').unwrap_or((number, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let whole = whole.trim_start_matches('-');
    let digits = format!("{whole}{fraction}");
    let digits = digits.trim_end_matches('0');
    Some((
        format!("0{digits}").parse().ok()?,
        power.parse::<i64>().ok()? + whole.len() as i64 - digits.len() as i64,
    ))
}

struct Members;

impl<'de> Visitor<'de> for Members {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
