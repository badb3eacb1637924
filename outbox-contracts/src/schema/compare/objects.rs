//! Compares two objects: the fields that either one names, and then all other fields, grouped by the patterns that they match.

use std::{cell::Cell, collections::BTreeSet};

use serde_json::Value;

use super::{
    Comparison, Example, MOST_PAYLOADS, Missing, Problem,
    arrays::sizes,
    branch::{Branch, Kind},
    examples::first,
    validate::Valid,
};
use crate::document::Node;
use crate::schema::{normalize::text, paths::below};

/// The most groups of names. Each pattern can double their number.
const MOST_GROUPS: usize = 64;

/// The undeclared names that match exactly these patterns.
pub(super) struct Group<'s> {
    matched: Vec<&'s str>,
    pub(super) names: Vec<Branch<'s>>,
}

impl<'s> Comparison<'s> {
    pub(super) fn objects(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let declared = writer.declared();
        let always = self.required(writer);
        let may_write = |name: &str| self.may_write(writer, &declared, name);
        let example = |name: &str| self.example_of(&self.field(writer, name).possible);
        let built = Cell::new(0);
        let object = |given, omitted| match built.replace(built.get() + 1) {
            MOST_PAYLOADS.. => Err(Missing::Unbuildable),
            _ => self.object(writer, 0, given, omitted),
        };

        let mut problems = Vec::new();
        for &name in self.required(reader).difference(&always) {
            let reason = if reader.required.contains(name) {
                ""
            } else {
                " because its default breaks its rules"
            };
            let omits = if may_write(name) {
                "may omit"
            } else {
                "never includes"
            };
            let why = format!("the reader requires this field{reason}, but the writer {omits} it");
            problems.push(Problem::new(
                &below(path, name),
                why,
                object(None, Some(name)),
            ));
        }
        for &(name, needed) in
            BTreeSet::from_iter(reader.dependencies()).difference(&writer.dependencies().collect())
        {
            if name != needed && may_write(name) && !always.contains(needed) {
                let why = format!(
                    "the reader requires this field together with `{name}`, but the writer may omit it"
                );
                problems.push(
                    Problem::new(&below(path, needed), why, example(name))
                        .wrapped(|value| object(Some((name, value)), Some(needed))),
                );
            }
        }

        let named = &declared | &reader.declared();
        let written = Vec::from_iter(named.iter().copied().filter(|name| may_write(name)));
        for &name in &written {
            let path = below(path, name);
            let mut found = self.values(
                &self.field(reader, name).possible,
                &self.field(writer, name).certain,
                &path,
            );
            if self.allows_name(reader, name) != Valid::Yes {
                found.push(Problem::new(
                    &path,
                    "the writer includes this field, but the reader rejects its name",
                    example(name),
                ));
            }
            problems.extend(
                found
                    .into_iter()
                    .map(|problem| problem.wrapped(|value| object(Some((name, value)), None))),
            );
        }

        let patterns = reader
            .name_patterns()
            .chain(writer.name_patterns())
            .collect();
        let Some(groups) = self.other_names(writer, &named, &patterns) else {
            problems.push(Problem::rejected(
                path,
                "a field that matches several patterns",
                Err(Missing::NotFound),
            ));
            return problems;
        };
        problems.extend(
            groups
                .iter()
                .flat_map(|group| self.entries(reader, writer, group, &below(path, "*"))),
        );

        let [read, (least, most)] =
            [reader, writer].map(|object| object.sizes("minProperties", "maxProperties"));
        let most = if groups.is_empty() {
            most.min(written.len() as u64)
        } else {
            most
        };
        problems.extend(sizes(
            read,
            (least.max(always.len() as u64), most),
            "entries",
            path,
            |size| self.object(writer, size, None, None),
        ));
        problems
    }

    /// Groups the names other than `named` that the writer may publish. Returns `None` if there are too many groups.
    pub(super) fn other_names(
        &self,
        writer: &Branch<'s>,
        named: &BTreeSet<&str>,
        patterns: &BTreeSet<&'s str>,
    ) -> Option<Vec<Group<'s>>> {
        if !writer.is_map() && !writer.has("patternProperties") {
            return Some(Vec::new());
        }
        let names = self.branches(&Vec::from_iter(writer.all("propertyNames")));
        let names = names
            .iter()
            .filter(|name| name.kind == Kind::String)
            .map(|name| name.without(named.iter().copied()));
        let mut groups = vec![Group {
            matched: Vec::new(),
            names: names.collect(),
        }];
        for &pattern in patterns {
            let split = |group: &Group<'s>, matches: bool| Group {
                matched: group
                    .matched
                    .iter()
                    .copied()
                    .chain(matches.then_some(pattern))
                    .collect(),
                names: group
                    .names
                    .iter()
                    .map(|name| name.with(pattern, matches))
                    .filter(|name| !self.is_empty(name))
                    .collect(),
            };
            groups = groups
                .iter()
                .flat_map(|group| [split(group, true), split(group, false)])
                .collect();
            groups.retain(|group| !group.names.is_empty());
            if groups.len() > MOST_GROUPS {
                return None;
            }
        }
        groups.retain(|Group { matched, names }| {
            (writer.is_map()
                || writer
                    .name_patterns()
                    .any(|pattern| matched.contains(&pattern)))
                && !self
                    .branches(
                        &writer
                            .field(None, |pattern| matched.contains(&pattern).into())
                            .certain,
                    )
                    .is_empty()
                && !names.iter().all(|name| self.is_empty(name))
        });
        Some(groups)
    }

    fn entries(
        &self,
        reader: &Branch<'s>,
        writer: &Branch<'s>,
        group: &Group<'s>,
        path: &str,
    ) -> Vec<Problem> {
        let [read, written] = [reader, writer]
            .map(|object| object.field(None, |pattern| group.matched.contains(&pattern).into()));
        let object = |name: Value, value| -> Example {
            self.object(writer, 0, Some((&text(&name), value)), None)
        };
        // If a pattern is not supported, the group may have no name at all.
        let name =
            || first(group.names.iter().map(|name| self.example(name))).or(Err(Missing::NotFound));
        let of_values = self
            .values(&read.possible, &written.certain, path)
            .into_iter();
        let mut problems = Vec::from_iter(
            of_values.map(|problem| problem.wrapped(|value| object(name()?, value))),
        );
        let accepted = self.branches(&Vec::from_iter(reader.all("propertyNames")));
        // Generated publishers write a UUID in one spelling, except as a key.
        let is_uuid = |name: &Branch<'s>| name.all("format").any(|format| *format.schema == "uuid");
        let differs = |rule: &&str| {
            accepted.iter().flat_map(|name| name.all(rule)).any(|read| {
                !group
                    .names
                    .iter()
                    .flat_map(|name| name.all(rule))
                    .any(|written| written.schema == read.schema)
            })
        };
        if group.names.iter().any(is_uuid)
            && ["pattern", "minLength", "maxLength"].iter().any(differs)
        {
            problems.push(Problem::rejected(
                path,
                "any spelling of a UUID as a key".to_owned(),
                Err(Missing::NotFound),
            ));
        }
        for mut problem in group
            .names
            .iter()
            .flat_map(|name| self.union(&accepted, name, path))
        {
            problem.why.push_str(" as a key");
            problems
                .push(problem.wrapped(|name| object(name, self.example_of(&written.possible)?)));
        }
        problems
    }

    fn values(&self, read: &[Node<'s>], written: &[Node<'s>], path: &str) -> Vec<Problem> {
        let mut problems = self.schemas(read, written, path);
        if !problems.is_empty() && read.iter().any(|node| *node.schema == false) {
            problems.truncate(1);
            problems[0].why =
                "the writer includes this field, but the reader rejects unknown fields".to_owned();
        }
        problems
    }
}
