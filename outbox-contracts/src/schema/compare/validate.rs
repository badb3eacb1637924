//! Validates the values that the comparison builds. Unlike a relay's validator, it knows every rule, and can answer "unknown".

use std::{collections::BTreeSet, ops::Not};

use serde_json::{Map, Value};

use super::{
    Comparison,
    branch::{Branch, Kind, key},
    members::Member,
};
use crate::document::Node;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Valid {
    No,
    Unknown,
    Yes,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// Requires the fields whose default is invalid.
    Writer,
    /// Also reads a set from a list with duplicates, as serde does.
    Reader,
    /// Does neither. Conditions such as `not` are validated in this role.
    Standard,
}

impl Valid {
    pub(super) fn all(results: impl IntoIterator<Item = Self>) -> Self {
        let least = |least: Self, result| (result != Self::No).then(|| least.min(result));
        results
            .into_iter()
            .try_fold(Self::Yes, least)
            .unwrap_or(Self::No)
    }

    pub(super) fn any(results: impl IntoIterator<Item = Self>) -> Self {
        !Self::all(results.into_iter().map(Self::not))
    }

    pub(super) fn and(self, next: impl FnOnce() -> Self) -> Self {
        if self == Self::No {
            self
        } else {
            self.min(next())
        }
    }
}

impl From<bool> for Valid {
    fn from(is_valid: bool) -> Self {
        if is_valid { Self::Yes } else { Self::No }
    }
}

impl Not for Valid {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Unknown => self,
            Self::Yes => Self::No,
        }
    }
}

impl<'s> Comparison<'s> {
    pub(super) fn validate(&self, nodes: &[Node<'s>], value: &Value, role: Role) -> Valid {
        if nodes.is_empty() {
            return Valid::Yes;
        }
        Valid::any(
            self.branches(nodes)
                .iter()
                .map(|branch| self.fits(branch, value, role)),
        )
    }

    pub(super) fn reads(&self, readers: &[Branch<'s>], value: &Value) -> Valid {
        Valid::any(
            readers
                .iter()
                .map(|reader| self.fits(reader, value, Role::Reader)),
        )
    }

    pub(super) fn writes(&self, writer: &Branch<'s>, value: &Value) -> bool {
        self.fits(writer, value, Role::Writer) == Valid::Yes
    }

    pub(super) fn fits(&self, branch: &Branch<'s>, value: &Value, role: Role) -> Valid {
        let fits = || {
            let is_listed = || {
                branch.values.as_ref().is_none_or(|values| {
                    values
                        .get(&key(value))
                        .is_some_and(|listed| listed.is_f64() || !value.is_f64())
                })
            };
            let valid = match value {
                _ if !branch.kind.includes(Kind::of(value)) || !is_listed() => Valid::No,
                Value::Null | Value::Bool(_) => Valid::Yes,
                Value::Number(_) => branch.fits_number(value),
                Value::String(text) => self.fits_string(branch, text, role),
                Value::Array(items) => self.fits_array(branch, items, role),
                Value::Object(fields) => self.fits_object(branch, fields, role),
            };
            valid.and(|| self.fits_conditions(branch, value))
        };
        self.descend(1, fits).unwrap_or(Valid::Unknown)
    }

    fn fits_array(&self, array: &Branch<'s>, items: &[Value], role: Role) -> Valid {
        let (least, most) = array.sizes("minItems", "maxItems");
        let repeats = role != Role::Reader
            && array.is_set()
            && BTreeSet::from_iter(items.iter().map(key)).len() < items.len();
        Valid::from((least..=most).contains(&(items.len() as u64)) && !repeats).and(|| {
            Valid::all(
                items
                    .iter()
                    .enumerate()
                    .map(|(at, item)| self.fits_member(&array.item(at), item, role)),
            )
        })
    }

    fn fits_object(&self, object: &Branch<'s>, fields: &Map<String, Value>, role: Role) -> Valid {
        let (least, most) = object.sizes("minProperties", "maxProperties");
        let has = |name: &&str| fields.contains_key(*name);
        let is_complete = (least..=most).contains(&(fields.len() as u64))
            && object.required.iter().all(has)
            && object
                .dependencies()
                .all(|(name, needed)| !has(&name) || has(&needed))
            && (role == Role::Standard || self.required(object).iter().all(has));
        // Tags come first. Otherwise each variant of a recursive union would validate all children, in exponential time.
        let (texts, others): (Vec<_>, Vec<_>) =
            fields.iter().partition(|(_, value)| value.is_string());
        let fields = texts.into_iter().chain(others).map(|(name, value)| {
            self.allows_name(object, name)
                .and(|| self.fits_member(&self.field(object, name), value, role))
        });
        Valid::from(is_complete).and(|| Valid::all(fields))
    }

    fn fits_member(&self, member: &Member<'s>, value: &Value, role: Role) -> Valid {
        self.validate(&member.certain, value, role).and(|| {
            if member.certain.len() == member.possible.len() {
                Valid::Yes
            } else {
                self.validate(&member.possible, value, role)
                    .max(Valid::Unknown)
            }
        })
    }

    fn fits_conditions(&self, branch: &Branch<'s>, value: &Value) -> Valid {
        let holds = |node| self.validate(&[node], value, Role::Standard);
        let mut results = Vec::from_iter(branch.all("not").map(|node| !holds(node)));
        // Our readers accept a value that fits several alternatives of a `oneOf`, but other validators reject it.
        results.extend(
            branch
                .rivals()
                .map(|rival| (!holds(rival)).max(Valid::Unknown)),
        );
        results.extend(branch.all("$dynamicRef").map(|_| Valid::Unknown));
        for node in branch.nodes() {
            if let Some(condition) = node.get("if").map(holds) {
                results.extend(node.get("then").map(|then| holds(then).max(!condition)));
                results.extend(
                    node.get("else")
                        .map(|otherwise| holds(otherwise).max(condition)),
                );
            }
            let dependent = node
                .named("dependentSchemas")
                .filter(|(name, _)| value.get(name).is_some());
            results.extend(dependent.map(|(_, schema)| holds(schema)));
            if let (Some(wanted), Value::Array(items)) = (node.get("contains"), value) {
                let found = Vec::from_iter(
                    items
                        .iter()
                        .map(|item| self.validate(&[wanted], item, Role::Standard)),
                );
                let count = found.iter().filter(|found| **found == Valid::Yes).count() as u64;
                let limit =
                    |keyword: &str, default| node.schema[keyword].as_u64().unwrap_or(default);
                results.push(if found.contains(&Valid::Unknown) {
                    Valid::Unknown
                } else {
                    (limit("minContains", 1)..=limit("maxContains", u64::MAX))
                        .contains(&count)
                        .into()
                });
            }
        }
        Valid::all(results)
    }
}
