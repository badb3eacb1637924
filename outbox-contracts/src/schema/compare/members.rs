//! Finds the schemas that apply to one field of an object or to one item of an array.

use std::collections::BTreeSet;

use super::{
    Comparison,
    branch::Branch,
    validate::{Role, Valid},
};
use crate::{
    document::{Node, OPEN, Part, open_member},
    schema::rules::STRUCT,
};

#[derive(Default)]
pub(super) struct Member<'s> {
    /// The schemas that always apply. A writer promises no more than these.
    pub(super) certain: Vec<Node<'s>>,
    /// Those and the schemas that may apply. A reader demands no more than these.
    pub(super) possible: Vec<Node<'s>>,
}

impl<'s> Member<'s> {
    fn add(&mut self, node: Node<'s>, applies: Valid) {
        for (nodes, least) in [
            (&mut self.certain, Valid::Yes),
            (&mut self.possible, Valid::Unknown),
        ] {
            if applies >= least
                && !nodes
                    .iter()
                    .any(|known| std::ptr::eq(known.schema, node.schema))
            {
                nodes.push(node);
            }
        }
    }
}

impl<'s> Branch<'s> {
    pub(super) fn item(&self, at: usize) -> Member<'s> {
        self.member(None, "items", "unevaluatedItems", |node| {
            Vec::from_iter(
                node.list("prefixItems")
                    .nth(at)
                    .map(|item| (item, Valid::Yes)),
            )
        })
    }

    /// The schemas of a field, given the patterns that its name matches. Without a name, it is a field that no part declares.
    pub(super) fn field(&self, name: Option<&str>, matches: impl Fn(&str) -> Valid) -> Member<'s> {
        self.member(
            name,
            "additionalProperties",
            "unevaluatedProperties",
            |node| {
                let declared =
                    name.and_then(|name| Some((node.get("properties")?.get(name)?, Valid::Yes)));
                let matched = node
                    .named("patternProperties")
                    .map(|(pattern, field)| (field, matches(pattern)));
                declared.into_iter().chain(matched).collect()
            },
        )
    }

    fn member(
        &self,
        name: Option<&str>,
        rest: &str,
        unevaluated: &str,
        own: impl Fn(Node<'s>) -> Vec<(Node<'s>, Valid)>,
    ) -> Member<'s> {
        let mut member = Member::default();
        let mut evaluated = vec![Valid::No; self.parts.len()];
        for (at, &Part { node, nested, .. }) in self.parts.iter().enumerate().rev() {
            for (schema, applies) in own(node) {
                member.add(schema, applies);
                evaluated[at] = evaluated[at].max(applies);
            }
            if let Some(schema) = node.get(rest) {
                member.add(schema, !evaluated[at]);
                evaluated[at] = Valid::Yes;
            }
            // These keywords evaluate members depending on the value.
            if ["anyOf", "if", "dependentSchemas", "contains", "$dynamicRef"]
                .iter()
                .any(|keyword| node.get(keyword).is_some())
            {
                evaluated[at] = evaluated[at].max(Valid::Unknown);
            }
            if let Some(schema) = node.get(unevaluated) {
                member.add(
                    schema,
                    !Valid::any(evaluated[at..=at + nested].iter().copied()),
                );
                evaluated[at] = Valid::Yes;
            }
        }
        // A member without a schema already allows everything.
        for node in self.nodes() {
            if !member.possible.is_empty()
                && let Some(schema) = open_member(node.schema, name, node.root)
            {
                member.add(Node { schema, ..node }, Valid::Yes);
            }
        }
        member
    }

    /// The number of leading items that have schemas of their own.
    pub(super) fn prefix(&self) -> usize {
        self.nodes()
            .map(|node| node.list("prefixItems").count())
            .max()
            .unwrap_or(0)
    }

    /// The names of the fields that the branch mentions.
    pub(super) fn declared(&self) -> BTreeSet<&'s str> {
        let fields = self.nodes().flat_map(|node| {
            node.named("properties")
                .chain(node.named("dependentRequired"))
        });
        let needed = self.dependencies().map(|(_, needed)| needed);
        fields
            .map(|(name, _)| name)
            .chain(needed)
            .chain(self.required.iter().copied())
            .collect()
    }

    pub(super) fn name_patterns(&self) -> impl Iterator<Item = &'s str> {
        self.nodes()
            .flat_map(|node| node.named("patternProperties"))
            .map(|(pattern, _)| pattern)
    }

    /// Whether a writer publishes fields of any name. A struct writes only the fields that it declares, unless a
    /// condition can declare more.
    pub(super) fn is_map(&self) -> bool {
        let mut others = self
            .all("additionalProperties")
            .chain(self.all("unevaluatedProperties"));
        let is_struct = self.has(STRUCT)
            || self
                .nodes()
                .any(|node| node.named("properties").next().is_some());
        !is_struct
            || ["if", "dependentSchemas", "$dynamicRef", OPEN]
                .iter()
                .any(|keyword| self.has(keyword))
            || others.any(|others| *others.schema != false)
    }

    /// Pairs of fields of which the first requires the second.
    pub(super) fn dependencies(&self) -> impl Iterator<Item = (&'s str, &'s str)> {
        self.nodes()
            .flat_map(|node| node.named("dependentRequired"))
            .flat_map(|(name, needed)| {
                let needed = needed.schema.as_array().into_iter().flatten();
                needed.filter_map(move |needed| Some((name, needed.as_str()?)))
            })
    }
}

impl<'s> Comparison<'s> {
    pub(super) fn field(&self, object: &Branch<'s>, name: &str) -> Member<'s> {
        object.field(Some(name), |pattern| self.matches(pattern, name))
    }

    pub(super) fn allows_name(&self, object: &Branch<'s>, name: &str) -> Valid {
        self.validate(
            &Vec::from_iter(object.all("propertyNames")),
            &name.into(),
            Role::Standard,
        )
    }

    /// Whether a writer with these declared fields may publish a field of this name.
    pub(super) fn may_write(
        &self,
        writer: &Branch<'s>,
        declared: &BTreeSet<&str>,
        name: &str,
    ) -> bool {
        (declared.contains(name)
            || writer.is_map()
            || writer
                .name_patterns()
                .any(|pattern| self.matches(pattern, name) != Valid::No))
            && self.allows_name(writer, name) != Valid::No
            && !self.branches(&self.field(writer, name).certain).is_empty()
    }

    /// The fields that can't be omitted. Rules also apply to a default, so a field whose default breaks them is among those.
    pub(super) fn required(&self, object: &Branch<'s>) -> BTreeSet<&'s str> {
        let mut required = object.required.clone();
        for (name, field) in object.nodes().flat_map(|node| node.named("properties")) {
            if let Some(default) = field.get("default")
                && self.validate(
                    &self.field(object, name).certain,
                    default.schema,
                    Role::Standard,
                ) == Valid::No
            {
                required.insert(name);
            }
        }
        required
    }
}
