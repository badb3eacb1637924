//! Compares two schemas branch by branch. For each branch of the writer, one branch of the reader has to accept all of its values.

use std::{collections::BTreeSet, ptr};

use serde_json::Value;

use super::{
    Comparison, MOST_PAYLOADS, Missing, Problem,
    branch::{Branch, Kind},
    validate::{Role, Valid},
};
use crate::document::{Node, Part};
use crate::schema::normalize::text;

impl<'s> Comparison<'s> {
    pub(super) fn schemas(
        &self,
        reader: &[Node<'s>],
        writer: &[Node<'s>],
        path: &str,
    ) -> Vec<Problem> {
        if reader.is_empty()
            || reader.len() == writer.len()
                && reader
                    .iter()
                    .zip(writer)
                    .all(|(one, other)| self.is_same(*one, *other))
        {
            return Vec::new();
        }
        let readers = self.branches(reader);
        let writers = self.branches(writer);
        let pair = [&readers, &writers]
            .map(|branches| Vec::from_iter(branches.iter().map(Branch::identity)));
        let Some(known) = self.assumed.borrow_mut().add(pair) else {
            return Vec::new();
        };
        let compare = |writer| self.union(&readers, writer, path);
        let mut problems = Vec::from_iter(writers.iter().flat_map(compare));
        if problems.is_empty() {
            problems.extend(
                self.overlaps(&writers)
                    .iter()
                    .flat_map(|writer| self.union(&readers, writer, path)),
            );
        }
        if !problems.is_empty() {
            self.assumed.borrow_mut().refute(known);
        }
        problems.sort_by_key(|problem| problem.example.as_ref().err().copied());
        let mut seen = BTreeSet::new();
        problems.retain(|problem| seen.insert((problem.path.clone(), problem.why.clone())));
        problems
    }

    pub(super) fn union(
        &self,
        readers: &[Branch<'s>],
        writer: &Branch<'s>,
        path: &str,
    ) -> Vec<Problem> {
        if let Some(values) = writer.listed() {
            return self.listed(readers, writer, values, path);
        }
        let similar = Vec::from_iter(
            readers
                .iter()
                .filter(|reader| readers.len() == 1 || self.is_similar(reader, writer)),
        );
        let mut attempts = Vec::new();
        for reader in &similar {
            let problems = self
                .descend(10, || self.branch(reader, writer, path))
                .unwrap_or_default();
            if problems.is_empty() {
                return problems;
            }
            attempts.push(problems);
        }
        if self.is_empty(writer) {
            return Vec::new();
        }
        // Another branch of the reader may accept an example, and another rule of the writer may exclude it.
        for problem in attempts.iter_mut().flatten() {
            let holds = match &problem.example {
                Ok(value) => self.writes(writer, value) && self.reads(readers, value) == Valid::No,
                Err(_) => similar.len() == 1,
            };
            if !holds {
                problem.example = Err(Missing::NotFound);
            }
        }
        let is_shown = |problems: &[Problem]| problems.iter().any(Problem::is_certain);
        let mut problems = match attempts
            .into_iter()
            .min_by_key(|problems| (!is_shown(problems), problems.len()))
        {
            Some(problems) if is_shown(&problems) => return problems,
            Some(problems) => problems,
            None => vec![Problem::rejected(
                path,
                self.name(writer),
                Err(Missing::NotFound),
            )],
        };
        if let Some(values) = writer.few_values() {
            let mut problems = self.listed(readers, writer, values, path);
            problems.sort_by_key(|problem| !problem.is_certain());
            problems.truncate(1);
            return problems;
        }
        problems[0].example = match self.example(writer) {
            Err(missing) if similar.is_empty() => Err(missing),
            _ => self.counterexample(readers, writer),
        };
        problems
    }

    /// Different branches of the reader may accept the values of one list, as with documented variants.
    fn listed(
        &self,
        readers: &[Branch<'s>],
        writer: &Branch<'s>,
        values: Vec<Value>,
        path: &str,
    ) -> Vec<Problem> {
        let problem = |value: Value| {
            let what = format!("`{}`", text(&value));
            match (!self.reads(readers, &value)).and(|| self.fits(writer, &value, Role::Writer)) {
                Valid::No => None,
                Valid::Unknown => Some(Problem::rejected(path, what, Err(Missing::NotFound))),
                Valid::Yes => Some(Problem::rejected(path, what, Ok(value))),
            }
        };
        values
            .into_iter()
            .filter_map(problem)
            .take(MOST_PAYLOADS)
            .collect()
    }

    fn branch(&self, reader: &Branch<'s>, writer: &Branch<'s>, path: &str) -> Vec<Problem> {
        if !reader.kind.includes(writer.kind) {
            let read = reader.kind.name();
            let written = writer.kind.name();
            let why = if writer.has("type") {
                format!("the writer produces {written}, but the reader expects {read}")
            } else {
                format!("the writer may produce any value, but the reader accepts only {read}")
            };
            return vec![Problem::new(path, why, self.example(writer))];
        }
        let mut problems = match writer.kind {
            Kind::Null | Kind::Boolean => Vec::new(),
            Kind::Integer | Kind::Number => self.numbers(reader, writer, path),
            Kind::String => self.strings(reader, writer, path),
            Kind::Array => self.arrays(reader, writer, path),
            Kind::Object => self.objects(reader, writer, path),
        };
        problems.extend(self.unlisted(reader, writer, path));
        problems.extend(self.conditions(reader, writer, path));
        problems
    }

    fn unlisted(&self, reader: &Branch<'s>, writer: &Branch<'s>, path: &str) -> Option<Problem> {
        let values = reader.values.as_ref()?.values();
        let others = writer.without(values.clone().filter_map(|value| value.as_str()));
        let listed = Vec::from_iter(values.map(|value| format!("`{}`", text(value)))).join(", ");
        let why = format!(
            "the writer may produce any {}, but the reader accepts only {listed}",
            writer.kind.name()
        );
        (!self.is_empty(&others)).then(|| {
            Problem::new(
                path,
                why,
                self.counterexample(std::slice::from_ref(reader), &others),
            )
        })
    }

    /// Whether both branches can represent the same type or variant.
    fn is_similar(&self, reader: &Branch<'s>, writer: &Branch<'s>) -> bool {
        self.spend(1)
            && reader.kind.includes(writer.kind)
            && !self.tags_differ(reader, writer)
            && reader
                .only_field()
                .zip(writer.only_field())
                .is_none_or(|(read, written)| read == written)
    }

    pub(super) fn tags_differ(&self, one: &Branch<'s>, other: &Branch<'s>) -> bool {
        let theirs = self.tags(other);
        self.tags(one).iter().any(|(name, ours)| {
            theirs
                .binary_search_by_key(name, |tag| tag.0)
                .is_ok_and(|at| theirs[at].1 != *ours)
        })
    }

    /// The required fields that have only one text, with that text, sorted by name.
    fn tags<'b>(&self, object: &'b Branch<'s>) -> &'b [(&'s str, &'s str)] {
        let tag = |&name: &&'s str| match &*self.branches(&self.field(object, name).certain) {
            [
                Branch {
                    values: Some(values),
                    ..
                },
            ] if object.kind == Kind::Object && values.len() == 1 => {
                Some((name, values.values().next()?.as_str()?))
            }
            _ => None,
        };
        object
            .tags
            .get_or_init(|| object.required.iter().filter_map(tag).collect())
    }

    fn name(&self, branch: &Branch<'s>) -> String {
        let tag = self.tags(branch).first().map(|(_, text)| *text);
        match tag.or(branch.only_field()) {
            Some(tag) => format!("`{tag}`"),
            None if branch.has("type") => branch.kind.name().to_owned(),
            None => "a value of another type".to_owned(),
        }
    }

    /// A generated publisher writes the fields of all alternatives of an `anyOf` that an object fits. Returns each pair of such
    /// alternatives, and each alternative together with all later ones that fit.
    fn overlaps(&self, writers: &[Branch<'s>]) -> Vec<Branch<'s>> {
        let both = |one: &Branch<'s>, other: &Branch<'s>| {
            let excludes = |ours: &Part<'_>| {
                other.parts.iter().any(|theirs| {
                    ptr::eq(ours.node.schema, theirs.node.schema) && ours.chosen != theirs.chosen
                })
            };
            if !self.spend(one.parts.len())
                || one.parts.iter().any(excludes)
                || self.tags_differ(one, other)
            {
                return None;
            }
            one.and(other).filter(|both| !self.is_empty(both))
        };
        let objects = Vec::from_iter(writers.iter().filter(|writer| {
            matches!(writer.kind, Kind::Object | Kind::Array) && writer.has("anyOf")
        }));
        let mut overlaps = Vec::new();
        for (at, &first) in objects.iter().enumerate().take_while(|_| self.spend(1)) {
            let later = objects[at + 1..].iter();
            let known = overlaps.len();
            overlaps.extend(later.clone().filter_map(|other| both(first, other)));
            if overlaps.len() > known + 1 {
                overlaps
                    .push(later.fold(first.clone(), |all, other| both(&all, other).unwrap_or(all)));
            }
        }
        overlaps
    }
}

impl<'s> Branch<'s> {
    /// The listed values, of which other rules may exclude some.
    pub(super) fn listed(&self) -> Option<Vec<Value>> {
        let value = |(key, value): (&String, &&Value)| match key.parse::<i64>() {
            Ok(whole) if self.kind == Kind::Integer => whole.into(),
            _ => (*value).clone(),
        };
        Some(self.values.as_ref()?.iter().map(value).collect())
    }

    /// The name of an externally tagged variant.
    fn only_field(&self) -> Option<&'s str> {
        let is_wrapper = |node: Node<'_>| {
            node.schema["additionalProperties"] == false
                && node.named("properties").count() == 1
                && node.get("patternProperties").is_none()
        };
        let only = self.required.first().copied();
        only.filter(|_| {
            self.kind == Kind::Object && self.required.len() == 1 && self.nodes().any(is_wrapper)
        })
    }
}
