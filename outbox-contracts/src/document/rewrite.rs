//! Builds the canonical form. Each target of a reference is rewritten once, as a definition.

use std::{
    collections::{BTreeMap, HashMap, HashSet},
    ptr,
};

use serde_json::{Map, Value, json};

use super::{
    Files, MOST_PARTS, Report, cycles, drafts, excerpt,
    keywords::{self, ANNOTATIONS, Takes},
    references::{Node, Resolver},
    uri,
};
use crate::{schema::serde_model::notes, size::MOST_VALUES};

/// The most errors, and the most unknown keywords, that are reported for one schema.
const MOST_REPORTED: usize = 1_000;
/// The value of a `$dynamicRef` that has no single target.
const AMBIGUOUS: &str = "#outbox-ambiguous";
/// The keywords that describe a message, and not its payload.
const HEADER: [&str; 4] = [
    "x-outbox-topic",
    "x-outbox-version",
    "x-outbox-contract",
    "x-outbox-reads",
];

/// Leaves out the keywords that have errors. Returns `None` if the rest is not safe to interpret.
pub(super) fn rewrite<'f>(
    files: &'f Files,
    name: &'f str,
    schema: &'f Value,
    report: &mut Report,
) -> Option<Value> {
    let root = Node::root(name, schema);
    let mut rewriter = Rewriter {
        resolver: Resolver::new(files, &root),
        report,
        targets: vec![Target {
            node: root,
            name: String::new(),
            reference: "#".to_owned(),
        }],
        positions: HashMap::from([(ptr::from_ref(schema), 0)]),
        names: HashMap::new(),
        edges: Vec::new(),
        parts: 0,
        values: 0,
    };
    let mut rewritten = Vec::new();
    while let Some(Target { node, name, .. }) = rewriter.targets.get(rewritten.len()).cloned() {
        rewriter.edges.push(Vec::new());
        rewritten.push((name, rewriter.schema(&node, true)));
    }
    let Rewriter {
        resolver,
        edges,
        parts,
        values,
        ..
    } = rewriter;
    report
        .sources
        .extend(resolver.reached.into_keys().map(str::to_owned));
    let cycles = cycles::closing(&edges);
    report.errors.extend(cycles.iter().map(|node| {
        node.error(
            "the reference leads back to itself; remove it, or move it into a field or an item",
        )
    }));
    let (_, mut root) = rewritten.remove(0);
    if let Value::Object(root) = &mut root {
        if schema.get("$schema").is_some() {
            root.insert("$schema".to_owned(), drafts::NEWEST.into());
        }
        if !rewritten.is_empty() {
            root.insert("$defs".to_owned(), Value::from_iter(rewritten));
        }
    }
    (cycles.is_empty() && parts <= MOST_PARTS && values <= MOST_VALUES).then_some(root)
}

#[derive(Clone)]
struct Target<'f> {
    node: Node<'f>,
    name: String,
    reference: String,
}

struct Rewriter<'f, 'r> {
    resolver: Resolver<'f>,
    report: &'r mut Report,
    /// The root, and then each schema that a reference names.
    targets: Vec<Target<'f>>,
    positions: HashMap<*const Value, usize>,
    /// The names in use, each with the last number that was appended to it.
    names: HashMap<String, usize>,
    /// For each target up to the current one, the targets that it applies to its own value.
    edges: Vec<Vec<(usize, Node<'f>)>>,
    parts: usize,
    /// The size of the canonical form so far. References to a schema and to its inner schemas each get a copy.
    values: usize,
}

impl<'f> Rewriter<'f, '_> {
    /// `in_place` says whether the schema describes the same value as the current target.
    fn schema(&mut self, node: &Node<'f>, in_place: bool) -> Value {
        self.parts += 1;
        if self.parts == MOST_PARTS + 1 {
            self.error(
                node,
                &format!("the schema has more than {MOST_PARTS} parts; split the message"),
            );
        }
        let members = match node.schema {
            _ if self.parts > MOST_PARTS || !self.fits(node) => return true.into(),
            Value::Object(members) => members,
            Value::Bool(_) => return node.schema.clone(),
            other => {
                let found = excerpt(&other.to_string());
                self.error(
                    node,
                    &format!("expected a schema such as {{\"type\": \"string\"}}, found {found}"),
                );
                return true.into();
            }
        };
        let mut schema = Map::new();
        let mut rules = Vec::new();
        // The names of definitions must not depend on serde_json's feature `preserve_order`.
        for (written, value) in BTreeMap::from_iter(members) {
            let Some(keyword) = drafts::renamed(written, node.schema) else {
                continue;
            };
            match keywords::takes(keyword) {
                Some(_) if keyword != "$ref" && node.draft.ignores_siblings(node.schema) => {
                    let place = node.place();
                    self.report.ignored.insert(format!(
                        "`{written}` at `{place}`, because its draft ignores rules beside `$ref`"
                    ));
                }
                Some(takes) => match takes.check(written, value) {
                    Ok(()) => {
                        let in_place = in_place && keywords::applies_in_place(keyword);
                        rules.extend(self.rule(node, written, keyword, in_place));
                    }
                    Err(what) => self.error(node, &what),
                },
                None if self.keeps(node, keyword) => {
                    drop(schema.insert(keyword.to_owned(), value.clone()))
                }
                None => {}
            }
        }
        let mut repeated = Vec::new();
        for (keyword, value) in rules {
            // An older keyword and its successor can both be present.
            repeated.extend(
                schema
                    .insert(keyword.to_owned(), value)
                    .map(|other| json!({ keyword: other })),
            );
        }
        if !repeated.is_empty()
            && let Value::Array(parts) = schema.entry("allOf").or_insert(json!([]))
        {
            parts.extend(repeated);
        }
        if node.schema["nullable"] == true {
            drafts::allow_null(&mut schema);
        }
        schema.into()
    }

    /// Counts a schema without its inner schemas against the limit, and returns whether to continue.
    fn fits(&mut self, node: &Node<'f>) -> bool {
        if self.values > MOST_VALUES {
            return false;
        }
        self.values += keywords::own_size(node.schema);
        if self.values > MOST_VALUES {
            self.error(node, &format!("with its references, the schema has more than {MOST_VALUES} values; split the message, or remove large examples and lists"));
        }
        self.values <= MOST_VALUES
    }

    /// Whether the canonical form keeps a keyword that is not a rule. Reports an unknown one.
    fn keeps(&mut self, node: &Node<'f>, keyword: &str) -> bool {
        if ANNOTATIONS.contains(&keyword) || keyword.starts_with("x-outbox") {
            return !(node.place() == "#" && HEADER.contains(&keyword));
        }
        if keyword == notes::KEYWORD {
            return node.place() == "#";
        }
        if !keyword.starts_with("x-") && self.report.mistakes.len() < MOST_REPORTED {
            let keyword = excerpt(keyword);
            self.report.mistakes.extend(keywords::intended(&keyword).map(|rule| {
                node.error(&format!("unknown keyword `{keyword}`; write `{rule}`, or `x-{keyword}` if it is an annotation"))
            }));
            if self.report.ignored.len() < MOST_REPORTED {
                self.report.ignored.insert(format!(
                    "the keyword `{keyword}`, which has no meaning here"
                ));
            }
        }
        false
    }

    /// Rewrites the rule that the file calls `written`, whose value is of the right kind.
    fn rule(
        &mut self,
        node: &Node<'f>,
        written: &str,
        keyword: &'f str,
        in_place: bool,
    ) -> Vec<(&'f str, Value)> {
        let mut child = |step: &str, part| self.schema(&node.child(step, part), in_place);
        let value = match (keywords::takes(keyword), &node.schema[written]) {
            (_, Value::String(reference)) if keyword.starts_with('$') => {
                return Vec::from_iter(self.reference(node, keyword, reference, in_place));
            }
            (Some(Takes::Schema), part) => child(written, part),
            (Some(Takes::Schemas), Value::Array(parts)) => (0..)
                .zip(parts)
                .map(|(n, part)| child(&format!("{written}/{n}"), part))
                .collect(),
            (Some(Takes::SchemasByName), Value::Object(parts)) => {
                let mut schemas = Map::new();
                let mut lists = Map::new();
                for (name, part) in BTreeMap::from_iter(parts) {
                    if written == "dependencies" && Takes::Names.check(name, part).is_ok() {
                        lists.insert(name.clone(), part.clone())
                    } else {
                        schemas.insert(name.clone(), child(&format!("{written}/{name}"), part))
                    };
                }
                return [(keyword, schemas), ("dependentRequired", lists)]
                    .into_iter()
                    .filter(|(keyword, members)| *keyword == written || !members.is_empty())
                    .map(|(keyword, members)| (keyword, members.into()))
                    .collect();
            }
            (Some(Takes::Types), Value::Array(names)) => {
                let mut seen = HashSet::new();
                names
                    .iter()
                    .filter(|name| seen.insert(*name))
                    .cloned()
                    .collect()
            }
            (Some(Takes::Count), count) if !count.is_u64() => {
                count.as_f64().map(|count| count as u64).into()
            }
            (_, value) => value.clone(),
        };
        vec![(keyword, value)]
    }

    fn reference(
        &mut self,
        node: &Node<'f>,
        keyword: &'f str,
        reference: &str,
        in_place: bool,
    ) -> Option<(&'f str, Value)> {
        let target = self.resolver.target(node, reference);
        let is_replaceable = |target| self.resolver.is_replaceable(target, reference);
        if keyword == "$dynamicRef"
            && (reference == AMBIGUOUS || target.as_ref().is_ok_and(is_replaceable))
        {
            return Some((keyword, AMBIGUOUS.into()));
        }
        let target = target
            .map_err(|why| self.error(node, &format!("`{}` {why}", excerpt(reference))))
            .ok()?;
        let position = *self
            .positions
            .entry(target.schema)
            .or_insert(self.targets.len());
        if position == self.targets.len() {
            self.define(target, reference);
        }
        if in_place {
            self.edges.last_mut()?.push((position, node.clone()));
        }
        Some(("$ref", self.targets[position].reference.clone().into()))
    }

    /// Names a definition after the end of its reference. Generated types have these names, so the root's own definitions keep theirs.
    fn define(&mut self, node: Node<'f>, reference: &str) {
        let last = reference
            .trim_end_matches('#')
            .rsplit(['/', '#'])
            .next()
            .unwrap_or_default();
        let escaped = if reference.contains("#/") && !uri::decoded(last).contains('/') {
            last.to_owned()
        } else {
            excerpt(last.trim_end_matches(".json").trim_end_matches(".schema"))
                .replace(|c: char| !c.is_ascii_alphanumeric(), "_")
        };
        let stem = uri::member(&escaped);
        let own = &self.targets[0].node.schema["$defs"];
        let mut suffix = String::new();
        let name = loop {
            let name = format!("{stem}{suffix}");
            if own
                .get(&name)
                .map_or(!self.names.contains_key(&name), |owner| {
                    ptr::eq(owner, node.schema)
                })
            {
                break name;
            }
            let number = self.names.entry(stem.clone()).or_insert(1);
            *number += 1;
            suffix = format!("_{number}");
        };
        self.names.entry(name.clone()).or_insert(1);
        self.targets.push(Target {
            node,
            name,
            reference: format!("#/$defs/{escaped}{suffix}"),
        });
    }

    fn error(&mut self, node: &Node<'f>, what: &str) {
        if self.report.errors.len() < MOST_REPORTED {
            self.report.errors.insert(node.error(what));
        }
    }
}
