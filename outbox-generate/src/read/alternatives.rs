//! The alternatives of a schema, without the rules that a Rust type does not enforce.

use outbox_contracts::document::{
    self, Node, OPEN, UNCHECKED, is_rule, open_member, types_of_rule,
};
use serde_json::{Value, json};

use super::compile::Compiler;

const UNENFORCED: &str = "x-outbox-unenforced";
/// Our own keywords that are no rules.
const MARKS: [&str; 4] = [UNENFORCED, OPEN, "x-outbox-code", "x-outbox-probed"];

pub(super) enum Alternative<'r> {
    /// A reference without further rules, and its target.
    Reference(&'r str, &'r Value),
    All(Parts<'r>),
}

/// Schemas that all apply to one value.
pub(super) struct Parts<'r>(pub(super) Vec<Part<'r>>);

#[derive(Clone, Copy)]
pub(super) struct Part<'r> {
    schema: &'r Value,
    /// The number of following parts that this part includes.
    nested: usize,
}

impl<'r> Part<'r> {
    fn of(part: &document::Part<'r>) -> Self {
        Self {
            schema: part.node.schema,
            nested: part.nested,
        }
    }

    /// The value of a rule, unless the Rust type does not enforce the rule.
    pub(super) fn get(self, keyword: &str) -> Option<&'r Value> {
        self.schema
            .get(keyword)
            .filter(|_| !words(&self.schema[UNENFORCED]).contains(&keyword))
    }

    pub(super) fn list(self, keyword: &str) -> &'r [Value] {
        self.get(keyword)
            .and_then(Value::as_array)
            .map_or(&[], Vec::as_slice)
    }

    /// The members of a keyword's object, in an order that does not depend on serde_json's feature `preserve_order`.
    pub(super) fn members(self, keyword: &str) -> Vec<(&'r String, &'r Value)> {
        let mut members = Vec::from_iter(
            self.get(keyword)
                .and_then(Value::as_object)
                .into_iter()
                .flatten(),
        );
        members.sort_by_key(|(name, _)| *name);
        members
    }

    /// Whether a rule that is not enforced may describe further members or items.
    pub(super) fn is_conditional(self) -> bool {
        ["if", "dependentSchemas", "contains", "$dynamicRef"]
            .iter()
            .any(|keyword| self.get(keyword).is_some())
    }

    fn keywords(self) -> impl Iterator<Item = &'r str> {
        self.schema
            .as_object()
            .into_iter()
            .flatten()
            .map(|(keyword, _)| keyword.as_str())
    }

    fn has_own_rules(self) -> bool {
        self.keywords().any(|keyword| {
            is_rule(keyword)
                && !["$ref", "allOf", "anyOf", "oneOf"].contains(&keyword)
                && self.get(keyword).is_some()
        })
    }
}

impl<'r> Parts<'r> {
    pub(super) fn all(&self, keyword: &str) -> impl Iterator<Item = &'r Value> {
        self.0.iter().filter_map(move |part| part.get(keyword))
    }

    /// Whether a rule restricts only the values of certain types.
    pub(super) fn has_typed_rules(&self) -> bool {
        let keywords = self.0.iter().flat_map(|part| {
            part.keywords()
                .filter(|keyword| part.get(keyword).is_some())
        });
        keywords
            .filter_map(types_of_rule)
            .any(|types| !types.contains(&"null"))
    }

    /// Whether the value is the tag of a variant with `#[serde(other)]`.
    pub(super) fn is_open_tag(&self) -> bool {
        self.0
            .iter()
            .any(|part| part.schema["const"].is_string() && part.get("const").is_none())
    }

    /// A part, followed by the parts within it.
    pub(super) fn within(&self, at: usize) -> &[Part<'r>] {
        &self.0[at..=at + self.0[at].nested]
    }

    /// The types that all parts allow, if any part has `type`.
    pub(super) fn types(&self) -> Option<Vec<&'r str>> {
        self.all("type").map(words).reduce(|ours, theirs| {
            let mut common = Vec::from_iter(ours.into_iter().filter_map(|name| match name {
                _ if theirs.contains(&name) => Some(name),
                "integer" if theirs.contains(&"number") => Some(name),
                "number" if theirs.contains(&"integer") => Some("integer"),
                _ => None,
            }));
            common.dedup();
            common
        })
    }
}

impl<'r> Compiler<'r> {
    /// Also returns whether a `oneOf` is among the schemas.
    pub(super) fn alternatives(
        &mut self,
        schemas: &[&'r Value],
        path: &str,
    ) -> (Vec<Alternative<'r>>, bool) {
        let root = self.root;
        let nodes = Vec::from_iter(schemas.iter().map(|schema| Node { schema, root }));
        let all = document::alternatives(
            &nodes,
            |_, _, steps| self.spend(steps, path),
            |parts| !parts.iter().any(|part| Part::of(part).has_own_rules()),
        );
        let mut parts = all.iter().flat_map(|one| &one.parts);
        let has_one_of = parts.any(|part| part.chosen.is_some());
        let found = all.iter().map(|one| {
            let parts = Parts(one.parts.iter().map(Part::of).collect());
            self.list_unchecked(&parts, path);
            let reference = parts.0.last().and_then(|last| last.schema["$ref"].as_str());
            match reference.zip(one.unfollowed) {
                Some((reference, target)) => Alternative::Reference(reference, target.schema),
                None => Alternative::All(parts),
            }
        });
        (found.collect(), has_one_of)
    }

    /// The schema that makes a member keep the fields that only a condition of its parent declares.
    pub(super) fn opening(
        &mut self,
        parts: &Parts<'r>,
        name: Option<&str>,
        path: &str,
    ) -> Option<&'r Value> {
        self.spend(parts.0.len() / 16, path);
        parts
            .0
            .iter()
            .find_map(|part| open_member(part.schema, name, self.root))
    }

    fn list_unchecked(&mut self, parts: &Parts<'r>, path: &str) {
        let is_integer = parts
            .types()
            .is_some_and(|types| !types.contains(&"number"));
        for part in &parts.0 {
            let types = words(&part.schema["type"]);
            for keyword in part
                .keywords()
                .filter(|keyword| part.get(keyword).is_some())
            {
                match types_of_rule(keyword) {
                    _ if keyword == "not" && is_integer && excludes_zero(&part.schema[keyword]) => {
                    }
                    _ if UNCHECKED.contains(&keyword) => {
                        self.unchecked(&format!("`{keyword}`"), path, "")
                    }
                    Some(to)
                        if !types.is_empty() && !types.iter().any(|name| to.contains(name)) =>
                    {
                        self.unchecked(
                            &format!("`{keyword}`"),
                            path,
                            ", which does not apply to its type",
                        );
                    }
                    None if keyword.starts_with("x-outbox") && !MARKS.contains(&keyword) => {
                        self.error(
                            path,
                            &format!(
                                "unknown keyword `{keyword}`; correct it, or upgrade `outbox`"
                            ),
                        );
                    }
                    _ => {}
                }
            }
        }
    }
}

/// Whether the value of `not` is the one that describes Rust's `NonZero`.
pub(super) fn excludes_zero(not: &Value) -> bool {
    *not == json!({ "const": 0 })
}

/// The strings of a keyword that holds one string or a list.
pub(super) fn words(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(values) => values.iter().filter_map(Value::as_str).collect(),
        value => value.as_str().into_iter().collect(),
    }
}
