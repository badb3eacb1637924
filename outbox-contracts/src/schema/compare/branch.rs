//! Splits the alternatives of a schema into branches, each of one type.

use std::{
    cell::OnceCell,
    collections::{BTreeMap, BTreeSet},
    ptr,
    rc::Rc,
};

use serde_json::Value;

use super::{Comparison, MOST_STEPS};
use crate::{
    document::{self, Node, Part},
    schema::paths::DEEPEST,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

impl Kind {
    /// As in serde, `1.0` is not an integer.
    pub(super) fn of(value: &Value) -> Self {
        match value {
            Value::Null => Self::Null,
            Value::Bool(_) => Self::Boolean,
            Value::Number(number) if number.is_f64() => Self::Number,
            Value::Number(_) => Self::Integer,
            Value::String(_) => Self::String,
            Value::Array(_) => Self::Array,
            Value::Object(_) => Self::Object,
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Integer => "integer",
            Self::Number => "number",
            Self::String => "string",
            Self::Array => "array",
            Self::Object => "object",
        }
    }

    pub(super) fn includes(self, other: Self) -> bool {
        self == other || (self, other) == (Self::Number, Self::Integer)
    }

    fn is_allowed_by(self, types: &Value) -> bool {
        match types {
            Value::Array(types) => types.iter().any(|name| self.is_allowed_by(name)),
            Value::String(name) => name == self.name() || self == Self::Integer && name == "number",
            _ => true,
        }
    }
}

/// Recognizes a branch, whichever field refers to it.
pub(super) type Identity = (Kind, Vec<(*const Value, Option<usize>)>);

#[derive(Clone)]
pub(super) struct Branch<'s> {
    pub(super) kind: Kind,
    pub(super) parts: Vec<Part<'s>>,
    /// The values that every `enum` and `const` lists, by their `key`.
    pub(super) values: Option<BTreeMap<String, &'s Value>>,
    pub(super) required: BTreeSet<&'s str>,
    /// Patterns, and whether a string must match or avoid each.
    pub(super) patterns: Vec<(String, bool)>,
    pub(super) tags: OnceCell<Vec<(&'s str, &'s str)>>,
}

impl<'s> Branch<'s> {
    /// Returns `None` if the parts list no common value of this type.
    fn new(kind: Kind, parts: Vec<Part<'s>>) -> Option<Self> {
        let mut values: Option<BTreeMap<_, _>> = None;
        let mut required = BTreeSet::new();
        let mut patterns = Vec::new();
        for Part { node, .. } in &parts {
            let constant = node.schema.get("const").map(std::slice::from_ref);
            for list in constant
                .into_iter()
                .chain(node.schema["enum"].as_array().map(Vec::as_slice))
            {
                // An integer also equals a listed `1.0`.
                let fits = |value: &&Value| {
                    kind.includes(Kind::of(value))
                        || kind == Kind::Integer && key(value).parse::<i64>().is_ok()
                };
                let mut listed =
                    BTreeMap::from_iter(list.iter().filter(fits).map(|value| (key(value), value)));
                listed.retain(|key, _| {
                    values
                        .as_ref()
                        .is_none_or(|values| values.contains_key(key))
                });
                values = Some(listed);
            }
            required.extend(
                node.list("required")
                    .filter_map(|name| name.schema.as_str()),
            );
            patterns.extend(
                node.schema["pattern"]
                    .as_str()
                    .map(|pattern| (pattern.to_owned(), true)),
            );
        }
        let is_empty = values.as_ref().is_some_and(BTreeMap::is_empty);
        (!is_empty).then_some(Self {
            kind,
            parts,
            values,
            required,
            patterns,
            tags: OnceCell::new(),
        })
    }

    /// The values that belong to both branches, or `None` if their types or listed values differ.
    pub(super) fn and(&self, other: &Self) -> Option<Self> {
        let kind = if self.kind.includes(other.kind) {
            other.kind
        } else {
            self.kind
        };
        other
            .kind
            .includes(kind)
            .then(|| Self::new(kind, [&self.parts[..], &other.parts].concat()))?
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = Node<'s>> {
        self.parts.iter().map(|part| part.node)
    }

    /// The value of a keyword in each part that has it.
    pub(super) fn all(&self, keyword: &str) -> impl Iterator<Item = Node<'s>> {
        self.nodes().filter_map(move |node| node.get(keyword))
    }

    pub(super) fn has(&self, keyword: &str) -> bool {
        self.all(keyword).next().is_some()
    }

    pub(super) fn formats(&self) -> impl Iterator<Item = &'s str> {
        self.all("format")
            .filter_map(|format| format.schema.as_str())
    }

    /// The limits that a pair of keywords such as `minItems` and `maxItems` sets.
    pub(super) fn sizes(&self, least: &str, most: &str) -> (u64, u64) {
        let sizes = |keyword| self.all(keyword).filter_map(|size| size.schema.as_u64());
        (
            sizes(least).max().unwrap_or(0),
            sizes(most).min().unwrap_or(u64::MAX),
        )
    }

    /// The alternatives of each `oneOf` that this branch does not take.
    pub(super) fn rivals(&self) -> impl Iterator<Item = Node<'s>> {
        self.parts.iter().flat_map(|part| {
            let alternatives = part.node.list("oneOf").enumerate();
            alternatives.filter_map(|(at, node)| (Some(at) != part.chosen).then_some(node))
        })
    }

    pub(super) fn identity(&self) -> Identity {
        let is_rule = |keyword: &String| {
            keyword == document::OPEN
                || document::is_rule(keyword)
                    && !["$ref", "allOf", "anyOf"].contains(&keyword.as_str())
        };
        let has_rules = |part: &&Part<'_>| {
            part.node
                .schema
                .as_object()
                .is_some_and(|keywords| keywords.keys().any(is_rule))
        };
        let parts = self.parts.iter().filter(has_rules);
        let parts =
            BTreeSet::from_iter(parts.map(|part| (ptr::from_ref(part.node.schema), part.chosen)));
        (self.kind, parts.into_iter().collect())
    }
}

/// A text that is equal for values that JSON Schema considers equal, such as `1` and `1.0`.
pub(super) fn key(value: &Value) -> String {
    match value {
        Value::Number(number) if number.is_f64() => {
            (number.as_f64().unwrap_or_default() + 0.0).to_string()
        }
        Value::Array(items) => format!("[{}]", Vec::from_iter(items.iter().map(key)).join(",")),
        Value::Object(members) => {
            let members = members
                .iter()
                .map(|(name, value)| format!("{name:?}:{},", key(value)));
            format!("{{{}}}", String::from_iter(BTreeSet::from_iter(members)))
        }
        other => other.to_string(),
    }
}

impl<'s> Comparison<'s> {
    pub(super) fn branches(&self, nodes: &[Node<'s>]) -> Rc<[Branch<'s>]> {
        let key = Vec::from_iter(nodes.iter().map(|node| ptr::from_ref(node.schema)));
        if let Some(branches) = self.branches.borrow().get(&key) {
            return Rc::clone(branches);
        }
        let admits = |node: Node<'_>, depth, steps| {
            let is_broken =
                depth > DEEPEST || node.get("$ref").is_some() && node.target().is_none();
            self.spend(if is_broken { MOST_STEPS } else { 5 * steps })
        };
        let mut branches = Vec::new();
        for one in document::alternatives(nodes, admits, |_| false) {
            let parts = one.parts;
            let allows = |kind: &Kind| {
                parts
                    .iter()
                    .all(|part| kind.is_allowed_by(&part.node.schema["type"]))
            };
            let number = if allows(&Kind::Number) {
                Kind::Number
            } else {
                Kind::Integer
            };
            let kinds = [
                Kind::Null,
                number,
                Kind::String,
                Kind::Boolean,
                Kind::Array,
                Kind::Object,
            ];
            branches.extend(
                kinds
                    .into_iter()
                    .filter(allows)
                    .filter_map(|kind| Branch::new(kind, parts.clone())),
            );
        }
        Rc::clone(
            self.branches
                .borrow_mut()
                .entry(key)
                .or_insert(branches.into()),
        )
    }
}
