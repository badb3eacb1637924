//! Builds values that a writer may publish.

use std::{collections::BTreeSet, iter};

use serde_json::{Map, Value};

use super::{
    Comparison, Example, LARGEST, Missing,
    branch::{Branch, Kind, key},
    validate::Valid,
};
use crate::document::Node;

/// The number of values that are tried in vain before a search ends.
const ATTEMPTS: usize = 24;

type Examples<'a> = Box<dyn Iterator<Item = Example> + 'a>;

impl<'s> Comparison<'s> {
    pub(super) fn example_of(&self, nodes: &[Node<'s>]) -> Example {
        match &*self.branches(nodes) {
            [branch] => self.example(branch),
            branches => self.unless_nested(branches, || {
                first(branches.iter().map(|branch| self.example(branch)))
            }),
        }
    }

    pub(super) fn example(&self, branch: &Branch<'s>) -> Example {
        self.examples(branch, 1)
            .map(|mut values| values.swap_remove(0))
    }

    /// Tries various values of the writer, for rules from which no violating value can be derived.
    pub(super) fn counterexample(&self, readers: &[Branch<'s>], writer: &Branch<'s>) -> Example {
        let listed: usize = readers
            .iter()
            .flat_map(|reader| &reader.values)
            .map(|values| values.len())
            .sum();
        let end = self.steps.get().saturating_add(super::MOST_STEPS / 100);
        let mut values = self
            .candidates(writer, 1)
            .take(ATTEMPTS + listed)
            .take_while(|_| self.steps.get() < end)
            .flatten();
        values
            .find(|value| self.reads(readers, value) == Valid::No && self.writes(writer, value))
            .ok_or(Missing::NotFound)
    }

    /// Builds an array of at least this length, optionally with a given item at a given index.
    pub(super) fn array(
        &self,
        array: &Branch<'s>,
        length: u64,
        given: Option<(usize, Value)>,
    ) -> Example {
        let length = length.max(self.item_counts(array).0);
        if length > LARGEST / 10 {
            return Err(if array.is_set() {
                Missing::NotFound
            } else {
                Missing::Unbuildable
            });
        }
        let length = length as usize;
        let prefix = array.prefix();
        let mut used = BTreeSet::from_iter(given.iter().map(|(_, item)| key(item)));
        let mut items = Vec::new();
        let mut unused = Vec::new().into_iter();
        for at in 0..length {
            if array.is_set() && at <= prefix {
                unused = self
                    .several(&self.branches(&array.item(at).possible), length)
                    .into_iter();
            }
            items.push(match &given {
                Some((index, item)) if *index == at => item.clone(),
                _ if array.is_set() => unused
                    .find(|item| used.insert(key(item)))
                    .ok_or(Missing::NotFound)?,
                _ => self.example_of(&array.item(at).possible)?,
            });
        }
        Ok(items.into())
    }

    /// Builds an object with the required fields and at least this size. It can have a given field, and omit another.
    pub(super) fn object(
        &self,
        object: &Branch<'s>,
        size: u64,
        given: Option<(&str, Value)>,
        omitted: Option<&str>,
    ) -> Example {
        let size = size.max(object.sizes("minProperties", "maxProperties").0);
        let mut fields = Map::from_iter(given.map(|(name, value)| (name.to_owned(), value)));
        let add = |fields: &mut Map<_, _>, name: &str| {
            if !fields.contains_key(name) {
                fields.insert(
                    name.to_owned(),
                    self.example_of(&self.field(object, name).possible)?,
                );
            }
            Example::Ok(())
        };
        for name in self.required(object) {
            add(&mut fields, name)?;
        }
        if (fields.len() as u64) < size {
            let declared = object.declared();
            let groups = self
                .other_names(object, &declared, &object.name_patterns().collect())
                .unwrap_or_default();
            let names = Vec::from_iter(groups.into_iter().flat_map(|group| group.names));
            let others = self.several(&names, size.min(LARGEST / 10) as usize + 1);
            for name in declared
                .iter()
                .copied()
                .chain(others.iter().filter_map(Value::as_str))
            {
                if Some(name) != omitted
                    && add(&mut fields, name).is_ok()
                    && fields.len() as u64 >= size
                {
                    break;
                }
            }
        }
        while let Some((_, needed)) = object
            .dependencies()
            .find(|(name, needed)| fields.contains_key(*name) && !fields.contains_key(*needed))
        {
            add(&mut fields, needed)?;
        }
        Ok(fields.into())
    }

    fn several(&self, branches: &[Branch<'s>], count: usize) -> Vec<Value> {
        branches
            .iter()
            .flat_map(|branch| self.examples(branch, count).unwrap_or_default())
            .take(count)
            .collect()
    }

    /// Returns between one and `count` different values.
    fn examples(&self, branch: &Branch<'s>, count: usize) -> Example<Vec<Value>> {
        self.unless_nested(std::slice::from_ref(branch), || {
            self.valid_candidates(branch, count)
        })
    }

    /// The simplest value of a type does not contain another value of that type.
    fn unless_nested<T>(
        &self,
        branches: &[Branch<'s>],
        build: impl FnOnce() -> Example<T>,
    ) -> Example<T> {
        let identities = Vec::from_iter(branches.iter().map(Branch::identity));
        if !self.spend(branches.len()) || self.building.borrow().contains(&identities) {
            return Err(Missing::NotFound);
        }
        self.building.borrow_mut().push(identities);
        let built = build();
        self.building.borrow_mut().pop();
        built
    }

    fn valid_candidates(&self, branch: &Branch<'s>, count: usize) -> Example<Vec<Value>> {
        let mut values = Vec::new();
        let mut seen = BTreeSet::new();
        let mut missing = Missing::NotFound;
        self.descend(5, || {
            for candidate in self.candidates(branch, count).take(2 * count + ATTEMPTS) {
                match candidate {
                    Ok(value) if self.writes(branch, &value) && seen.insert(key(&value)) => {
                        values.push(value)
                    }
                    Ok(_) => {}
                    Err(reason) => missing = missing.min(reason),
                }
                if values.len() == count {
                    break;
                }
            }
        });
        if values.is_empty() {
            Err(missing)
        } else {
            Ok(values)
        }
    }

    /// Values that probably fit the branch, the simplest first. The caller needs `count` of them; the iterator may be endless.
    fn candidates<'a>(&'a self, branch: &'a Branch<'s>, count: usize) -> Examples<'a> {
        if let Some(values) = branch.listed() {
            return Box::new(values.into_iter().map(Ok));
        }
        match branch.kind {
            Kind::Null | Kind::Boolean => {
                Box::new(branch.few_values().into_iter().flatten().map(Ok))
            }
            Kind::Integer | Kind::Number => Box::new(branch.numbers().map(Ok)),
            Kind::String => self.texts(branch),
            Kind::Array => with_variations(self.array(branch, 0, None), move || {
                let item = branch.item(0).possible;
                let contained = Vec::from_iter(branch.all("contains").chain(item.clone()));
                let items = self
                    .example_of(&contained)
                    .into_iter()
                    .chain(self.several(&self.branches(&item), ATTEMPTS / 2));
                items
                    .map(|item| self.array(branch, 1, Some((0, item))))
                    .chain((2..4).map(|length| self.array(branch, length, None)))
            }),
            Kind::Object => with_variations(self.object(branch, 0, None, None), move || {
                let declared = branch.declared();
                let full = self.object(branch, declared.len() as u64 + 1, None, None);
                iter::once(full).chain(declared.into_iter().flat_map(move |name| {
                    let values = self.several(
                        &self.branches(&self.field(branch, name).possible),
                        count.max(4),
                    );
                    values
                        .into_iter()
                        .map(move |value| self.object(branch, 0, Some((name, value)), None))
                }))
            }),
        }
    }

    fn texts<'a>(&'a self, branch: &'a Branch<'s>) -> Examples<'a> {
        let mut used: Vec<Value> = Vec::new();
        with_variations(
            self.string(branch).unwrap_or(Err(Missing::NotFound)),
            move || {
                (1..).map_while(move |number| {
                    let numbered = Value::from(format!("text{number}"));
                    if self.writes(branch, &numbered) {
                        return Some(Ok(numbered));
                    }
                    let text = self
                        .string(&branch.without(used.iter().filter_map(Value::as_str)))?
                        .ok()?;
                    used.push(text.clone());
                    Some(Ok(text))
                })
            },
        )
    }
}

/// The first value that was built, or else the most informative reason.
pub(super) fn first(examples: impl Iterator<Item = Example>) -> Example {
    let mut missing = Missing::NotFound;
    for example in examples {
        match example {
            Ok(value) => return Ok(value),
            Err(reason) => missing = missing.min(reason),
        }
    }
    Err(missing)
}

/// Variations are built only on demand, and only if the simplest value exists.
fn with_variations<'a, I: Iterator<Item = Example> + 'a>(
    simplest: Example,
    variations: impl FnOnce() -> I + 'a,
) -> Examples<'a> {
    let variations = iter::once_with(variations)
        .take(simplest.is_ok().into())
        .flatten();
    Box::new(
        iter::once(simplest)
            .chain(variations.map(|variation| variation.or(Err(Missing::NotFound)))),
    )
}
