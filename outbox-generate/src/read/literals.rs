//! The shapes of `const` and `enum`.

use std::collections::{BTreeMap, HashSet};

use outbox_contracts::document::excerpt;
use serde_json::Value;

use super::{
    alternatives::Parts,
    compile::{Compiler, Satisfiable},
    numbers::SAFE,
};
use crate::{
    shape::{Definitions, Field, Object, Shape, Size},
    validate::validate,
};

impl Compiler<'_> {
    /// Narrows the shapes that the other rules allow to the listed values, if there is a list.
    pub(super) fn literals(
        &mut self,
        parts: &Parts<'_>,
        typed: Vec<Satisfiable>,
        path: &str,
    ) -> Vec<Satisfiable> {
        let enums = parts
            .all("enum")
            .filter_map(Value::as_array)
            .map(Vec::as_slice);
        let mut lists = parts.all("const").map(std::slice::from_ref).chain(enums);
        let Some(mut values) = lists.next().map(Vec::from_iter) else {
            return typed;
        };
        for list in lists {
            self.spend(list.len() / 8, path);
            let listed = HashSet::<_>::from_iter(list);
            values.retain(|value| listed.contains(value));
        }
        values.dedup();
        self.spend(values.len() / 2, path);
        let mut typed = Shape::Union(typed.into_iter().flatten().collect());
        // The definitions are not complete yet.
        if typed
            .descendants()
            .any(|shape| matches!(shape, Shape::Reference(_)))
        {
            self.unchecked("the rules beside `enum` or `const`", path, "");
            typed = Shape::Any;
        }
        let mut reason = "no value is valid; check its `enum` and `const`".to_owned();
        let mut plain = Vec::new();
        let mut shapes = Vec::new();
        for value in values {
            let text = value.to_string();
            self.spend_on(&text, path);
            match validate(&typed, &Definitions::new(), &text).map(|()| constant(value)) {
                Ok(Shape::Literal(value)) => plain.extend(value),
                Ok(shape) => shapes.push(Ok(shape)),
                Err(why) => reason = format!("it lists {}, but {why}", excerpt(&text)),
            }
        }
        if !plain.is_empty() {
            shapes.insert(0, Ok(Shape::Literal(plain)));
        }
        if shapes.is_empty() {
            vec![Err(reason)]
        } else {
            shapes
        }
    }
}

/// The shape that has exactly one value.
fn constant(value: &Value) -> Shape {
    match value {
        Value::Null => Shape::Null,
        Value::Bool(_) | Value::String(_) => Shape::Literal(vec![value.clone()]),
        Value::Number(number) => match number.as_i128() {
            Some(whole) if whole.unsigned_abs() <= SAFE.into() => {
                Shape::Literal(vec![value.clone()])
            }
            Some(whole) => Shape::Integer {
                min: whole.into(),
                max: whole.into(),
                divisors: Vec::new(),
                nonzero: false,
                big: true,
            },
            None => Shape::Float {
                min: number.as_f64(),
                max: number.as_f64(),
                divisors: Vec::new(),
                single: false,
                rounds: false,
            },
        },
        Value::Array(items) if items.is_empty() => Shape::List {
            prefix: Vec::new(),
            item: Box::new(Shape::Any),
            size: Size {
                min: None,
                max: Some(0),
            },
            unique: false,
        },
        Value::Array(items) => Shape::Tuple(items.iter().map(constant).collect()),
        Value::Object(members) => {
            let fields = BTreeMap::from_iter(members)
                .into_iter()
                .map(|(name, value)| Field {
                    name: name.clone(),
                    description: String::new(),
                    shape: constant(value),
                    optional: false,
                    written: true,
                    default: None,
                    requires: Vec::new(),
                });
            Shape::Object(Object {
                fields: fields.collect(),
                closed: true,
                ..Object::default()
            })
        }
    }
}
