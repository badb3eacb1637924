//! Random message types, random edits of them, and the values that reach their limits.

use serde_json::{Value, json};

use crate::random::Random;

const NAMES: [&str; 4] = ["a", "b", "c", "dd"];

#[derive(Debug, Clone)]
pub(crate) enum Model {
    Any,
    /// A type and its rules.
    Scalar(&'static str, Vec<(&'static str, Value)>),
    Names(&'static [&'static str]),
    Nullable(Box<Model>),
    /// The items, and the most of them.
    List(Box<Model>, usize),
    Tuple(Vec<Model>),
    /// The values, and the allowed keys. Without any, all keys are allowed.
    Map(Box<Model>, &'static [&'static str]),
    /// Fields that may be required, and whether other fields are refused.
    Struct(Vec<(&'static str, bool, Model)>, bool),
    Tagged(Vec<Model>),
    Union(Vec<Model>),
}

impl Model {
    pub(crate) fn random(random: &mut Random, depth: usize) -> Self {
        let inner = |random: &mut Random| Self::random(random, depth - 1);
        let count = 1 + random.below(3);
        let several = |random: &mut Random| (0..count).map(|_| inner(random)).collect();
        match random.below(if depth == 0 { 6 } else { 18 }) {
            0 if count == 1 => Self::Any,
            0 | 1 => Self::Names(&NAMES[..count]),
            kind @ 2..6 => {
                let kind = ["integer", "number", "string", "string"][kind - 2];
                Self::Scalar(kind, (1..count).map(|_| rule(kind, random)).collect())
            }
            6 => Self::Nullable(inner(random).into()),
            7 => Self::List(inner(random).into(), count),
            8 => Self::Tuple(several(random)),
            9 | 10 => Self::Map(inner(random).into(), &NAMES[..count - 1]),
            11 | 12 => Self::Tagged(several(random)),
            13 => Self::Union(several(random)),
            choice => Self::Struct(
                NAMES[..count]
                    .iter()
                    .map(|name| (*name, random.below(2) == 0, inner(random)))
                    .collect(),
                choice == 14,
            ),
        }
    }

    pub(crate) fn edit(&mut self, random: &mut Random) {
        let (choice, at) = (random.below(10), random.below(12));
        match self {
            _ if choice == 0 => *self = Self::random(random, 1),
            _ if choice == 1 => *self = Self::Nullable(self.clone().into()),
            Self::Any => *self = Self::random(random, 0),
            Self::Scalar(kind, rules) => {
                rules.truncate(at % 2);
                rules.push(rule(kind, random));
            }
            Self::Names(names) => *names = &NAMES[..=at % 4],
            Self::List(_, most) if choice < 5 => *most += 1,
            Self::Map(_, keys) if choice < 5 => *keys = &NAMES[..at % 4],
            Self::Nullable(inner) | Self::List(inner, _) | Self::Map(inner, _) => {
                inner.edit(random)
            }
            Self::Tuple(parts) | Self::Tagged(parts) | Self::Union(parts) => {
                match (choice, at % parts.len()) {
                    (2 | 3, _) => parts.push(Self::random(random, 1)),
                    (_, at) => parts[at].edit(random),
                }
            }
            Self::Struct(fields, is_closed) => match (choice, at % fields.len()) {
                (2, _) => *is_closed ^= true,
                (3, at) => fields[at].1 ^= true,
                (4 | 5, _) => fields.push((NAMES[3], choice == 4, Self::random(random, 1))),
                (_, at) => fields[at].2.edit(random),
            },
        }
    }

    /// Values of the model, in which one part at a time varies. A struct has only its declared fields.
    pub(crate) fn values(&self) -> Vec<Value> {
        match self {
            Self::Any => vec![
                json!(null),
                json!(1.5),
                json!("x"),
                json!(true),
                json!([[]]),
                json!({ "a": [] }),
            ],
            Self::Scalar(kind, rules) => {
                let texts = [
                    "",
                    "a",
                    "b",
                    "A",
                    "1",
                    "é",
                    "ab",
                    "a1",
                    "ba",
                    "abc",
                    "123",
                    "abcde",
                    "2026-01-02",
                    "192.0.2.1",
                ];
                let numbers = (-2..13).flat_map(|n| [json!(n), json!(f64::from(n) + 0.5)]);
                let validator = crate::validator(&scalar(kind, rules));
                numbers
                    .chain(texts.map(Value::from))
                    .filter(|value| validator.is_valid(value))
                    .collect()
            }
            Self::Names(names) => names.iter().map(|name| json!(name)).collect(),
            Self::Nullable(inner) => [inner.values(), vec![Value::Null]].concat(),
            Self::List(item, most) => item
                .values()
                .into_iter()
                .map(|item| json!(vec![item; *most]))
                .chain([json!([])])
                .collect(),
            Self::Tuple(items) => rows(items.iter().map(Self::values).collect())
                .into_iter()
                .map(Value::from)
                .collect(),
            Self::Map(entry, keys) => {
                let keys = if keys.is_empty() { &NAMES[..] } else { keys };
                let maps = entry
                    .values()
                    .into_iter()
                    .flat_map(|entry| keys.iter().map(move |key| json!({ *key: entry })));
                maps.chain([json!({})]).collect()
            }
            Self::Struct(fields, _) => {
                let columns = fields.iter().map(|(name, is_required, field)| {
                    let entries = field.values().into_iter().map(|value| Some((*name, value)));
                    entries.chain((!is_required).then_some(None)).collect()
                });
                rows(columns.collect())
                    .into_iter()
                    .map(|row| row.into_iter().flatten().collect())
                    .collect()
            }
            Self::Tagged(variants) => Self::Union(tagged(variants)).values(),
            Self::Union(parts) => parts.iter().flat_map(Self::values).collect(),
        }
    }
}

/// The struct of each variant.
pub(crate) fn tagged(variants: &[Model]) -> Vec<Model> {
    let variant = |(at, inner): (usize, &Model)| {
        Model::Struct(
            vec![
                ("kind", true, Model::Names(&NAMES[at..=at])),
                ("a", true, inner.clone()),
            ],
            false,
        )
    };
    variants.iter().enumerate().map(variant).collect()
}

/// A repeated rule goes into `allOf`, as zod writes several patterns.
pub(crate) fn scalar(kind: &str, rules: &[(&str, Value)]) -> Value {
    let mut schema = json!({ "type": kind });
    for (keyword, value) in rules {
        match schema.get(keyword) {
            Some(_) => schema["allOf"] = json!([{ *keyword: value }]),
            None => schema[keyword] = value.clone(),
        }
    }
    schema
}

fn rule(kind: &str, random: &mut Random) -> (&'static str, Value) {
    let n = random.below(4);
    match (kind, random.below(5)) {
        ("string", 0) => ("minLength", json!(n)),
        ("string", 1) => ("maxLength", json!(n + 1)),
        ("string", 2) => ("format", json!(["date", "ipv4"][n % 2])),
        ("string", _) => (
            "pattern",
            json!(["^a", "^[a-z]+$", "^[a-z0-9]{1,3}$", "[0-9]"][n]),
        ),
        (_, 0) => ("minimum", json!(n)),
        (_, 1) => ("exclusiveMinimum", json!(n)),
        (_, 2) => ("maximum", json!(n + 4)),
        (_, 3) => ("exclusiveMaximum", json!(n + 4)),
        ("integer", _) => ("multipleOf", json!(n + 1)),
        _ => ("multipleOf", json!([0.25, 0.5][n % 2])),
    }
}

/// Each value of each column, together with the first values of the other columns.
fn rows<T: Clone>(columns: Vec<Vec<T>>) -> Vec<Vec<T>> {
    let first: Option<Vec<_>> = columns
        .iter()
        .map(|column| column.first().cloned())
        .collect();
    let cells = columns
        .into_iter()
        .enumerate()
        .flat_map(|(at, column)| column.into_iter().map(move |value| (at, value)));
    let rows = cells.filter_map(|(at, value)| {
        let mut row = first.clone()?;
        row[at] = value;
        Some(row)
    });
    rows.collect()
}
