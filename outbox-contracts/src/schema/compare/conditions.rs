//! Proves the reader's conditions, such as `not` and `if`, and proves that two schemas have no common value.

use super::{
    Comparison, Problem,
    branch::{Branch, Kind},
    validate::{Role, Valid},
};
use crate::document::Node;

/// Each condition, with the keywords that belong to it.
const CONDITIONS: [&[&str]; 5] = [
    &["not"],
    &["if", "then", "else"],
    &["contains", "minContains", "maxContains"],
    &["dependentSchemas"],
    &["$dynamicRef"],
];
/// The levels of required fields in which a contradiction is looked for.
const LEVELS: usize = 3;

impl<'s> Comparison<'s> {
    pub(super) fn conditions(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let mut problems = Vec::new();
        for (node, keywords) in reader
            .nodes()
            .flat_map(|node| CONDITIONS.map(|keywords| (node, keywords)))
        {
            let Some(condition) = node.get(keywords[0]) else {
                continue;
            };
            if writer
                .nodes()
                .any(|theirs| self.has_same(node, theirs, keywords))
            {
                continue;
            }
            let implies = |rule| self.union(&self.branches(&[rule]), writer, path).is_empty();
            let holds = match keywords[0] {
                "not" => self.is_disjoint(writer, condition),
                "if" => {
                    (node.get("then").is_none_or(implies) || self.is_disjoint(writer, condition))
                        && node.get("else").is_none_or(implies)
                }
                "contains" => writer.kind != Kind::Array,
                "dependentSchemas" => {
                    let declared = writer.declared();
                    writer.kind != Kind::Object
                        || node.named(keywords[0]).all(|(name, rule)| {
                            !self.may_write(writer, &declared, name) || implies(rule)
                        })
                }
                _ => false,
            };
            if !holds {
                // The values that meet the condition are the likeliest to be rejected.
                let branches = self.branches(&[condition]);
                let narrowed = branches
                    .iter()
                    .filter(|other| !self.lacks_field(writer, other))
                    .filter_map(|other| writer.and(other));
                let reader = std::slice::from_ref(reader);
                let example = narrowed
                    .fold(self.counterexample(reader, writer), |found, writer| {
                        found.or_else(|_| self.counterexample(reader, &writer))
                    });
                problems.push(Problem::new(
                    path,
                    format!(
                        "the writer may produce a value that violates the reader's `{}`",
                        keywords[0]
                    ),
                    example,
                ));
            }
        }
        let is_avoided = |rival| {
            self.is_disjoint(writer, rival)
                || writer.rivals().any(|theirs| self.is_same(rival, theirs))
        };
        if !self.sides.is_read_by_serde && !reader.rivals().all(is_avoided) {
            let why = "a value fits several alternatives of the reader's `oneOf`; use `anyOf` if that is allowed";
            problems.push(Problem::new(path, why, Err(super::Missing::NotFound)));
        }
        problems
    }

    /// Whether it is certain that the branch has no value.
    pub(super) fn is_empty(&self, branch: &Branch<'s>) -> bool {
        self.is_contradictory(branch, LEVELS)
    }

    fn is_disjoint(&self, writer: &Branch<'s>, other: Node<'s>) -> bool {
        self.branches(&[other]).iter().all(|other| {
            !self.spend(1)
                || self.tags_differ(writer, other)
                || self.lacks_field(writer, other)
                || writer.and(other).is_none_or(|both| self.is_empty(&both))
        })
    }

    /// Whether `other` requires a field that the writer never includes.
    fn lacks_field(&self, writer: &Branch<'s>, other: &Branch<'s>) -> bool {
        let declared = writer.declared();
        writer.kind == Kind::Object
            && writer.values.is_none()
            && other
                .required
                .iter()
                .any(|name| !self.may_write(writer, &declared, name))
    }

    fn is_contradictory(&self, branch: &Branch<'s>, levels: usize) -> bool {
        if let Some(values) = branch.listed() {
            return values
                .iter()
                .all(|value| self.fits(branch, value, Role::Standard) == Valid::No);
        }
        let is_empty = |nodes: &[Node<'s>]| {
            levels > 0
                && self.spend(1)
                && self
                    .branches(nodes)
                    .iter()
                    .all(|inner| self.is_contradictory(inner, levels - 1))
        };
        match branch.kind {
            // zod and TypeBox write `never` in this way.
            _ if branch
                .all("not")
                .any(|not| *not.schema == true || *not.schema == serde_json::json!({})) =>
            {
                true
            }
            Kind::Null | Kind::Boolean => false,
            Kind::Integer | Kind::Number => branch.range().is_empty(),
            Kind::String => self.string(branch).is_none(),
            Kind::Array => {
                let (least, most) = self.item_counts(branch);
                least > most
                    || (0..=branch.prefix())
                        .any(|at| (at as u64) < least && is_empty(&branch.item(at).certain))
            }
            Kind::Object => {
                let (least, most) = branch.sizes("minProperties", "maxProperties");
                least.max(branch.required.len() as u64) > most
                    || branch
                        .required
                        .iter()
                        .any(|name| is_empty(&self.field(branch, name).certain))
            }
        }
    }
}
