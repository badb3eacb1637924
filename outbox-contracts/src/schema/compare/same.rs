//! Recognizes schemas that have the same rules, with references followed and annotations ignored.

use std::{collections::BTreeSet, ptr};

use serde_json::Value;

use super::Comparison;
use crate::{
    document::{Node, is_rule},
    schema::walk::{NAMED, NESTED},
};

impl<'s> Comparison<'s> {
    pub(super) fn is_same(&self, one: Node<'s>, other: Node<'s>) -> bool {
        self.are_same(vec![(one, other)])
    }

    pub(super) fn has_same(&self, one: Node<'s>, other: Node<'s>, keywords: &[&str]) -> bool {
        let mut pending = Vec::new();
        keywords
            .iter()
            .all(|keyword| pair_up(one, other, keyword, &mut pending))
            && self.are_same(pending)
    }

    fn are_same(&self, mut pending: Vec<(Node<'s>, Node<'s>)>) -> bool {
        let mut seen = BTreeSet::new();
        while let Some((one, other)) = pending.pop() {
            let is_same = match (one.schema, other.schema) {
                _ if !seen.insert((ptr::from_ref(one.schema), ptr::from_ref(other.schema))) => true,
                (Value::Object(ours), Value::Object(theirs)) => ours
                    .keys()
                    .chain(theirs.keys().filter(|keyword| !ours.contains_key(*keyword)))
                    .filter(|keyword| is_rule(keyword) || *keyword == "default")
                    .all(|keyword| pair_up(one, other, keyword, &mut pending)),
                (ours, theirs) => ours == theirs,
            };
            if !self.spend(1) || !is_same {
                return false;
            }
        }
        true
    }
}

/// Compares one keyword, except for the schemas within it, which are added to `pending`.
fn pair_up<'s>(
    one: Node<'s>,
    other: Node<'s>,
    keyword: &str,
    pending: &mut Vec<(Node<'s>, Node<'s>)>,
) -> bool {
    let mut add = |pair: Option<_>| pair.map(|pair| pending.push(pair)).is_some();
    match (one.schema.get(keyword), other.schema.get(keyword)) {
        (Some(_), Some(_)) if keyword == "$ref" => add(one.target().zip(other.target())),
        // The target of a dynamic reference is not known, so only equal documents have the same one.
        (Some(ours), Some(theirs)) if keyword == "$dynamicRef" => {
            ours == theirs && one.root == other.root
        }
        (Some(Value::Object(ours)), Some(Value::Object(theirs))) if NAMED.contains(&keyword) => {
            ours.len() == theirs.len()
                && one.named(keyword).all(|(name, node)| {
                    add(theirs
                        .get(name)
                        .map(|schema| (node, Node { schema, ..other })))
                })
        }
        (Some(Value::Array(ours)), Some(Value::Array(theirs))) if NESTED.contains(&keyword) => {
            ours.len() == theirs.len()
                && one
                    .list(keyword)
                    .zip(other.list(keyword))
                    .map(Some)
                    .all(add)
        }
        (Some(_), Some(_)) if NESTED.contains(&keyword) => {
            add(one.get(keyword).zip(other.get(keyword)))
        }
        (ours, theirs) => ours == theirs,
    }
}
