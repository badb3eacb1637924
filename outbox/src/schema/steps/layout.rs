//! Where the types of a schema file occur. It follows the file as a running step does, so the proof and the relay agree on each place.

use std::{collections::BTreeSet, ptr};

use outbox_contracts::schema::step::{self as proof, Action, Layout, is_within, renamed};
use serde_json::Value;

use crate::version::{
    file::{File, Place},
    step::{self, Step, split_first},
};

/// Types that refer to each other have more places than can be listed. The outer ones come first.
const MOST_PLACES: usize = 5000;

/// The values of a version's payloads.
pub(super) struct Places<'f> {
    all: Vec<Located<'f>>,
    /// The paths that no edit can spell, each with the path of its object.
    unspellable: Vec<(String, String)>,
    is_recursive: bool,
}

struct Located<'f> {
    path: String,
    place: Place<'f>,
    /// The types around the value, and its own.
    types: Vec<&'f str>,
    /// The most times that one type occurs among those.
    round: usize,
}

/// The edits of a step, with an entry for each place of an edited type.
pub(super) struct Expanded {
    pub(super) paths: Vec<(String, Action)>,
    /// The edits of types that can occur at any depth.
    pub(super) recursive: Vec<(&'static str, &'static str, Action)>,
}

impl<'f> Places<'f> {
    pub(super) fn of(file: &'f File) -> Self {
        let mut places = Self {
            all: Vec::new(),
            unspellable: Vec::new(),
            is_recursive: false,
        };
        places.add(String::new(), file.read(), &[]);
        let mut at = 0;
        while at < places.all.len().min(MOST_PLACES) {
            let Located {
                path, place, types, ..
            } = &places.all[at];
            let (path, place, types) = (path.clone(), place.clone(), types.clone());
            let names = place
                .schemas
                .iter()
                .flat_map(|schema| schema["properties"].as_object());
            let names =
                BTreeSet::from_iter(names.flat_map(|fields| fields.keys().map(String::as_str)));
            for name in names.iter().chain(&["*"]) {
                let is_spellable = if *name == "*" {
                    names.is_empty()
                } else {
                    !name.is_empty() && !name.contains(['.', '['])
                };
                if !is_spellable {
                    places.unspellable.push((join(&path, name), path.clone()));
                }
                places.add(join(&path, name), place.field(name), &types);
            }
            let tuples = place
                .schemas
                .iter()
                .filter_map(|schema| schema["prefixItems"].as_array());
            let length = tuples.map(Vec::len).max().unwrap_or(0);
            for index in 0..length {
                places.add(format!("{path}[{index}]"), place.item(index), &types);
            }
            places.add(format!("{path}[]"), place.item(length), &types);
            at += 1;
        }
        places
    }

    /// A type that contains itself is listed three times, so that a comparison has met it again by then.
    fn add(&mut self, path: String, place: Place<'f>, outer: &[&'f str]) {
        let own = place.types.iter().map(|(name, _)| *name);
        let types = Vec::from_iter(outer.iter().copied().chain(own));
        let count = |name: &&str| types.iter().filter(|other| *other == name).count();
        let round = types.iter().map(count).max().unwrap_or(0);
        self.is_recursive |= round > 1;
        if !place.schemas.is_empty() && round <= 3 {
            self.all.push(Located {
                path,
                place,
                types,
                round,
            });
        }
    }

    fn of_type(&self, name: &str) -> impl Iterator<Item = &Located<'f>> {
        self.all.iter().filter(move |one| one.place.is(name))
    }

    pub(super) fn has(&self, path: &str) -> bool {
        self.all.iter().any(|one| one.path == path)
    }

    pub(super) fn expand(&self, step: &Step) -> Expanded {
        let mut expanded = Expanded {
            paths: Vec::new(),
            recursive: Vec::new(),
        };
        for edit in step.edits {
            let action = action(edit);
            if edit.of_type.is_empty() {
                expanded.paths.push((edit.path.to_owned(), action));
                continue;
            }
            let places = self
                .of_type(edit.of_type)
                .filter(|one| one.round < 3 || action == Action::Convert);
            expanded
                .paths
                .extend(places.map(|one| (join(&one.path, edit.path), action)));
            expanded.recursive.extend(self.is_recursive.then_some((
                edit.of_type,
                edit.path,
                action,
            )));
        }
        expanded
    }

    /// What a printed step needs to know.
    pub(super) fn layout(file: &'f File) -> Layout {
        let places = Self::of(file);
        let names = places
            .all
            .iter()
            .flat_map(|one| &one.place.types)
            .map(|(name, _)| *name);
        let mut names = BTreeSet::from_iter(names);
        names.retain(|name| {
            places.obstacle(name).is_none() && name.chars().all(|c| c.is_alphanumeric() || c == '_')
        });
        let paths = |name| Vec::from_iter(places.of_type(name).map(|one| one.path.clone()));
        Layout {
            types: names
                .iter()
                .map(|name| ((*name).to_owned(), paths(name)))
                .collect(),
            unspellable: places.unspellable.clone(),
        }
    }

    /// Lists the edits that a running step would apply to other values than they name.
    pub(super) fn ambiguities(&self, step: &Step, edits: &[(&str, Action)]) -> Vec<String> {
        let types = BTreeSet::from_iter(
            step.edits
                .iter()
                .map(|edit| edit.of_type)
                .filter(|name| !name.is_empty()),
        );
        let mut problems =
            BTreeSet::from_iter(types.into_iter().filter_map(|name| self.obstacle(name)));
        for (at, (path, action)) in edits.iter().enumerate() {
            if let Some((field, object)) = self
                .unspellable
                .iter()
                .find(|(field, _)| is_within(path, field))
            {
                problems.insert(format!(
                    "`{field}`: a path can't spell a name with `.` or `[`, or `*` beside named fields; write `convert({object:?}, …)` instead"
                ));
            }
            let repeats = |(other, known): &(&str, Action)| {
                other == path && std::mem::discriminant(known) == std::mem::discriminant(action)
            };
            if edits[..at].iter().any(repeats) {
                problems.insert(format!("`{path}`: two edits reach this value, one through its type; name the paths instead of the type"));
            }
        }
        problems.into_iter().collect()
    }

    /// The reason why the values of a type can't be told from others.
    fn obstacle(&self, name: &str) -> Option<String> {
        let mut schemas = self.all.iter().flat_map(|one| &one.place.schemas);
        if schemas.any(|schema| {
            schema["$ref"]
                .as_str()
                .is_some_and(|to| !to.starts_with('#'))
        }) {
            return Some(format!(
                "`{name}`: the file refers to other files, which a step does not follow; name the paths instead"
            ));
        }
        if self.of_type(name).next().is_none() {
            return Some(format!(
                "`{name}`: the earlier file has no type of this name. A flattened or transparent type has none there; name its paths instead"
            ));
        }
        let is_shared = |Located { place, .. }: &&Located<'_>| {
            let definitions = place.types.iter().filter(|(own, _)| *own == name);
            let own =
                Place::new(place.root, definitions.map(|(_, definition)| *definition)).schemas;
            let mut others = place
                .schemas
                .iter()
                .filter(|schema| !own.iter().any(|one| ptr::eq(*one, **schema)));
            others.any(|schema| {
                **schema == true
                    || schema.get("properties").is_some()
                    || schema.get("type").is_some_and(|kind| kind != "null")
            })
        };
        let path = &self.of_type(name).find(is_shared)?.path;
        let enclosing = path.rsplit_once('.').map_or("", |(object, _)| object);
        Some(format!(
            "`{name}`: at `{path}` it shares its place with a tag or with another type; name the paths instead, with `convert({path:?}, …)` \
             or `convert({enclosing:?}, …)` for this one"
        ))
    }

    /// Lists the places that the step leaves out, although they share a changed type with one that it edits.
    pub(super) fn forgotten(
        &self,
        step: &Step,
        edits: &[(&str, Action)],
        next: &File,
    ) -> Vec<String> {
        let later = |path: &str| {
            let path = renamed(path, edits);
            let (mut place, mut rest) = (next.read(), &*path);
            while !rest.is_empty() {
                let (first, after) = split_first(rest);
                place = match first.strip_prefix('[') {
                    Some(index) => {
                        place.item(index.trim_end_matches(']').parse().unwrap_or(usize::MAX))
                    }
                    None => place.field(first),
                };
                rest = after;
            }
            place
        };
        let mut problems = BTreeSet::new();
        let mut seen = BTreeSet::new();
        for (edited, action) in edits
            .iter()
            .filter(|(_, action)| !matches!(action, Action::Fill | Action::Default))
        {
            let named = || {
                self.all
                    .iter()
                    .filter(|one| !one.place.types.is_empty() && is_within(edited, &one.path))
            };
            let around = named()
                .filter(|one| one.path != *edited)
                .max_by_key(|one| one.path.len());
            let own = named().find(|one| one.path == *edited && *action == Action::Convert);
            for whole in around.into_iter().chain(own) {
                let part = edited[whole.path.len()..].trim_start_matches('.');
                let (Some(&(name, was)), Some(&(new_name, is))) =
                    (whole.place.types.last(), later(&whole.path).types.last())
                else {
                    continue;
                };
                let is_by_type = step
                    .edits
                    .iter()
                    .any(|edit| (edit.of_type, edit.path) == (name, part));
                if !(is_by_type || has_changed(was, is, split_first(part).0))
                    || !seen.insert((name, new_name, part, format!("{action:?}")))
                {
                    continue;
                }
                let is_covered = |path: &str| {
                    edits.iter().any(|(other, does)| {
                        matches!(does, Action::Convert | Action::Drop)
                            && is_within(&join(path, part), other)
                            || *other == join(path, part) && does == action
                            || part.is_empty() && is_within(other, path)
                    })
                };
                let left = self.all.iter().find(|one| {
                    let shares = || {
                        if one.place.is(name) {
                            later(&one.path).is(new_name)
                        } else {
                            has_fields_of(&one.place, was) && has_fields_of(&later(&one.path), is)
                        }
                    };
                    one.round < 3 && shares() && !is_covered(&one.path)
                });
                problems.extend(left.map(|Located { path, place, .. }| {
                    let fix = if place.is(name) {
                        format!("begin the edit with `{name}` to reach every place, or `convert` this one too")
                    } else {
                        format!("it is flattened there, so add `convert({:?}, …)`", join(path, part))
                    };
                    format!("`{}`: the step edits `{name}` at `{edited}`, but not here; {fix}", join(path, part))
                }));
            }
        }
        problems.into_iter().collect()
    }
}

/// A flattened type has lost its name, and shows only by its fields.
fn has_fields_of(place: &Place<'_>, definition: &Value) -> bool {
    let fields = definition["properties"]
        .as_object()
        .filter(|fields| !fields.is_empty());
    let has_fields = |schema: &&Value| {
        fields.is_some_and(|fields| {
            fields
                .iter()
                .all(|(name, field)| schema["properties"][name] == *field)
        })
    };
    !ptr::eq(definition, place.root) && place.schemas.iter().any(has_fields)
}

/// Whether one of a type's fields has changed, or with an empty name any of them. A new field changes no earlier value.
fn has_changed(was: &Value, is: &Value, field: &str) -> bool {
    let differs = |was: &Value, is: &Value| proof::rules_of(was) != proof::rules_of(is);
    match was["properties"].as_object() {
        Some(fields) => {
            let mut fields = fields
                .iter()
                .filter(|(name, _)| field.is_empty() || *name == field);
            fields.any(|(name, was)| differs(was, &is["properties"][name]))
        }
        None => differs(was, is),
    }
}

fn join(path: &str, rest: &str) -> String {
    let has_dot = !path.is_empty() && !rest.is_empty() && !rest.starts_with('[');
    format!("{path}{}{rest}", if has_dot { "." } else { "" })
}

fn action(edit: &step::Edit) -> Action {
    match edit.action {
        step::Action::Default(_) => Action::Default,
        step::Action::Convert(_) => Action::Convert,
        step::Action::Rename(name) => Action::Rename(name),
        step::Action::Drop => Action::Drop,
        step::Action::Fill(_) => Action::Fill,
    }
}
