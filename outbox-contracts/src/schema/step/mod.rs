//! Proves that a message's steps read every payload of an earlier version.
//!
//! Renamed and dropped fields are edited into a copy of the earlier schema, which is then compared with the type's schema as usual. A
//! function has no schema, so `trial.rs` runs the real steps on payloads.

mod back;
mod described;
mod examples;
pub(super) mod skeleton;
mod trial;

use std::collections::BTreeSet;

use serde_json::{Value, json};

pub use self::skeleton::Layout;
pub use super::paths::is_within;
use super::{
    Change, Fields, Incompatibility, Schema, Subject, Terms,
    bounds::integers,
    inventory::can_coincide,
    normalize::type_of,
    paths::{below, canonical, encloses, is_same_place, split},
    same_key,
    serde_model::{Exchange, notes},
    values::places::{self, Place},
};

/// What a step does at one path.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// A function provides a missing value, before the other edits.
    Default,
    /// A function replaces the value.
    Convert,
    /// The field gets this name.
    Rename(&'static str),
    /// The field is removed.
    Drop,
    /// A function provides a value that is missing or null.
    Fill,
}

/// The steps from one version to the current one.
pub struct Steps<'s> {
    /// The edits of each step, oldest first. An edit of a type is listed for each of the type's places.
    pub edits: Vec<Vec<(&'s str, Action)>>,
    /// For each step, the edits of the types that have endless places: the type, the path within it, and the action.
    pub recursive: Vec<&'s [(&'s str, &'s str, Action)]>,
    /// Applies the steps, and decodes and validates the result. Returns the edited payload and the type's own form of it.
    pub read: &'s dyn Fn(&Value) -> Converted,
    /// The current type.
    pub subject: &'s dyn Subject,
    /// Whether the type may ignore fields, and need not read more than the owner writes.
    pub is_view: bool,
}

/// The reason why a payload becomes a dead letter.
#[derive(Debug)]
pub struct Failure {
    /// The error.
    pub why: String,
    /// Whether a function or a rule has refused the value on purpose.
    pub is_intended: bool,
}

/// What the steps make of one path.
struct Fate {
    /// The path in the current version.
    path: String,
    is_dropped: bool,
    is_converted: bool,
}

impl Steps<'_> {
    fn fate(&self, first: usize, path: &str) -> Fate {
        let mut fate = Fate {
            path: path.to_owned(),
            is_dropped: false,
            is_converted: false,
        };
        for edits in &self.edits[first..] {
            let has = |wanted| {
                edits
                    .iter()
                    .any(|(whole, action)| *action == wanted && is_within(&fate.path, whole))
            };
            fate.is_dropped |= has(Action::Drop);
            fate.is_converted |= has(Action::Convert);
            fate.path = renamed(&fate.path, edits);
        }
        fate
    }

    /// The current paths of the values that the steps convert, or fill in.
    fn paths(&self, wanted: Action) -> Vec<String> {
        let steps = self.edits.iter().enumerate();
        let edits = steps.flat_map(|(at, edits)| edits.iter().map(move |edit| (at, edit)));
        let edits = edits.filter(|(_, (_, action))| *action == wanted);
        edits
            .map(|(at, (path, _))| self.fate(at, path).path)
            .collect()
    }

    /// Lists the paths of the first step that none of the version's schemas has. `is_alias` knows those that a schema does not show.
    #[must_use]
    pub fn unknown_paths(&self, files: &[&Schema], is_alias: &dyn Fn(&str) -> bool) -> Vec<String> {
        let exists = |path: &str| {
            let mut roots = files.iter().flat_map(|file| [&file.writes, &file.reads]);
            roots.any(|root| {
                places::at(root, path)
                    .iter()
                    .any(|place| place.path == path)
                    || Fields::of(root).is_open(path)
            })
        };
        let unknown = self.edits[0].iter().filter(|(path, action)| match action {
            Action::Fill => !exists(split(path).0),
            _ => !is_alias(path) && !exists(path),
        });
        unknown
            .map(|(path, _)| {
                format!("`{path}`: the step names this path, but the earlier version has none")
            })
            .collect()
    }

    /// Compares the terms. Returns the first that differs.
    #[must_use]
    pub fn changed_term(&self, older: &Schema, newer: &Schema) -> Option<String> {
        let [mut was, is] = [older.terms.clone()?, newer.terms.clone()?];
        for key in was.key.iter_mut().chain(&mut was.tenant) {
            let fate = self.fate(0, &key.field);
            if fate.is_converted || fate.is_dropped {
                return Some(format!(
                    "the step replaces `{}`, which is the key or the tenant",
                    key.field
                ));
            }
            key.field = fate.path;
        }
        let has_same_keys = same_key(&was.key, &is.key) && same_key(&was.tenant, &is.tenant);
        let kept = Terms {
            expires: is.expires,
            subscribers: is.subscribers,
            ..was
        };
        (!has_same_keys || (&kept.ordered, kept.sealed) != (&is.ordered, is.sealed))
            .then(|| kept.changes(&is).swap_remove(0).what)
    }

    /// Lists the reasons why the type can't read the payloads of `older`. `is_latest` is false for a schema from before a field was removed.
    #[must_use]
    pub fn problems(
        &self,
        older: &Schema,
        newer: &Schema,
        sample: Option<&Value>,
        is_latest: bool,
    ) -> Vec<String> {
        let edited = self.edited(older).derived();
        let mut found = newer.rejects(&edited);
        found.extend(newer.conflicts(&edited));
        found.extend(rounded_integers(&edited, newer));
        let before = [Exchange {
            reader: &edited,
            writer: &edited,
        }];
        let misread = newer.misreadings(&edited, &before).into_iter();
        found.extend(misread.map(|one| Incompatibility::new(&one.path, one.why)));
        let fields = Fields::of(&edited.writes);
        let replaced = fields
            .renamed(&Fields::of(&newer.reads), &fields)
            .into_iter();
        found.extend(replaced.map(|(path, name)| {
            Incompatibility::new(&path, format!("`{name}` is read as another variant"))
        }));
        if !self.is_view {
            // Rows from before a field got its default lack it, although the file no longer writes such payloads.
            found.extend(newer.rejects(&edited.as_writer(newer)));
        }
        let converted = self.paths(Action::Convert);
        let filled = [self.paths(Action::Fill), self.paths(Action::Default)].concat();
        found.retain(|Incompatibility { path, why }| {
            let is_missing =
                why.contains("requires") || why.contains("null") || why.contains("omits");
            !(converted.iter().any(|whole| encloses(whole, path))
                || is_missing && filled.iter().any(|one| is_same_place(one, path)))
        });
        let found = BTreeSet::from_iter(found.iter().map(|Incompatibility { path, why }| {
            let advice = if why.starts_with("the writer omits") {
                "; state the earlier value with `default(\"path\", function)`"
            } else {
                ""
            };
            format!("`{path}`: {why}{advice}")
        }));
        if found.is_empty() {
            self.try_payloads(older, sample, is_latest)
        } else {
            found.into_iter().collect()
        }
    }

    /// Lists the custom code that differs outside the converted values.
    #[must_use]
    pub fn cautions(&self, older: &Schema, newer: &Schema) -> Vec<Change> {
        let converted = self.paths(Action::Convert);
        let mut changes = self.edited(older).code_changes(newer);
        changes.retain(|change| converted.iter().all(|whole| !encloses(whole, &change.path)));
        changes
    }

    /// The schema with the names of the current version, and without the dropped fields.
    fn edited(&self, older: &Schema) -> Schema {
        let mut edited = older.clone();
        if self
            .edits
            .iter()
            .flatten()
            .all(|(_, action)| !matches!(action, Action::Rename(_) | Action::Drop))
        {
            return edited;
        }
        for root in [&mut edited.writes, &mut edited.reads] {
            let mut inlined = notes::inlined(canonical(root).into_owned(), &notes::stored(root));
            for (edits, recursive) in self.edits.iter().zip(&self.recursive) {
                let original = inlined.clone();
                edit(&mut inlined, &original, "", edits);
                let definitions = inlined.get_mut("$defs").and_then(Value::as_object_mut);
                for (name, definition) in definitions.into_iter().flatten() {
                    let own = recursive.iter().filter(|(of_type, ..)| of_type == name);
                    let own = Vec::from_iter(own.map(|(_, path, action)| (*path, *action)));
                    edit(definition, &original, "", &own);
                }
            }
            *root = notes::extracted(inlined);
        }
        let follow = |path: &mut String| {
            let fate = self.fate(0, path);
            *path = fate.path;
            !fate.is_dropped
        };
        let mut inventory = older.inventory();
        inventory.sites.retain_mut(|site| follow(&mut site.field));
        inventory.keys.retain_mut(|site| follow(&mut site.field));
        edited.set_inventory(&inventory);
        edited.edit_root_note(|note| {
            let defaults = std::mem::take(&mut note.defaults).into_iter();
            note.defaults.extend(
                defaults.filter_map(|(mut path, value)| follow(&mut path).then_some((path, value))),
            );
        });
        if let Some(terms) = &mut edited.terms {
            terms.custom.retain_mut(|custom| follow(&mut custom.field));
        }
        edited
    }
}

/// Finds the integers that have become floats, which read them all but can't hold the large ones.
fn rounded_integers(older: &Schema, newer: &Schema) -> Vec<Incompatibility> {
    let is_rounded = |old: &Place| {
        let (least, most) = integers(&old.schema);
        let mut read = places::at(&newer.reads, &old.path);
        read.retain(|new| {
            can_coincide(&old.variants, &new.variants)
                && matches!(type_of(&new.schema), None | Some("integer" | "number"))
        });
        read.first().is_some_and(|new| {
            let bits = match new.schema.get("format").and_then(Value::as_str) {
                Some("float") => f32::MANTISSA_DIGITS,
                Some("double") => f64::MANTISSA_DIGITS,
                _ => return false,
            };
            most.max(-least) > 1 << bits
        })
    };
    let all = places::all(&older.writes, &|_| true);
    let rounded = all
        .iter()
        .filter(|old| type_of(&old.schema) == Some("integer") && is_rounded(old));
    let why = "the new float would round a large integer; convert it";
    rounded
        .map(|old| Incompatibility::new(&old.path, why.to_owned()))
        .collect()
}

/// Renames and drops the fields within the schema of the value at `path`. Other values may share a definition, so it is copied.
fn edit(schema: &mut Value, root: &Value, path: &str, edits: &[(&str, Action)]) {
    let is_needed = |(inner, action): &(&str, Action)| {
        matches!(action, Action::Rename(_) | Action::Drop)
            && *inner != path
            && is_within(inner, path)
    };
    let Some(keywords) = schema
        .as_object_mut()
        .filter(|_| edits.iter().any(is_needed))
    else {
        return;
    };
    if let Some(mut target) = keywords
        .get("$ref")
        .and_then(|target| crate::document::resolve(target.as_str()?, root).cloned())
    {
        target.as_object_mut().into_iter().for_each(|target| {
            target.retain(|keyword, _| !keyword.starts_with('$') || keyword == "$ref")
        });
        keywords.remove("$ref");
        keywords
            .entry("allOf")
            .or_insert(json!([]))
            .as_array_mut()
            .into_iter()
            .for_each(|parts| parts.push(target.clone()));
    }
    // A field's new name, or `None` if it is dropped.
    let name_of = |name: &str| {
        let own = || {
            edits
                .iter()
                .filter(|(edited, _)| *edited == below(path, name))
        };
        let new = own().find_map(|(_, action)| match action {
            Action::Rename(new) => Some(*new),
            _ => None,
        });
        own()
            .all(|(_, action)| *action != Action::Drop)
            .then(|| new.unwrap_or(name).to_owned())
    };
    for (keyword, value) in keywords {
        match (keyword.as_str(), value) {
            ("allOf" | "anyOf" | "oneOf", Value::Array(parts)) => parts
                .iter_mut()
                .for_each(|part| edit(part, root, path, edits)),
            ("items", item) => edit(item, root, &format!("{path}[]"), edits),
            ("prefixItems", Value::Array(items)) => {
                items
                    .iter_mut()
                    .enumerate()
                    .for_each(|(at, item)| edit(item, root, &format!("{path}[{at}]"), edits));
            }
            ("additionalProperties", entry) => edit(entry, root, &below(path, "*"), edits),
            ("patternProperties", Value::Object(entries)) => entries
                .values_mut()
                .for_each(|entry| edit(entry, root, &below(path, "*"), edits)),
            ("required", Value::Array(names)) => {
                *names = names
                    .iter()
                    .filter_map(|name| Some(name_of(name.as_str()?)?.into()))
                    .collect()
            }
            ("properties", Value::Object(fields)) => {
                for (name, mut field) in std::mem::take(fields) {
                    edit(&mut field, root, &below(path, &name), edits);
                    fields.extend(name_of(&name).map(|name| (name, field)));
                }
            }
            _ => {}
        }
    }
}

/// A schema without its descriptions and other annotations.
#[must_use]
pub fn rules_of(schema: &Value) -> Value {
    let mut rules = schema.clone();
    super::walk::each(&mut rules, &mut |keywords| {
        keywords.retain(|keyword, _| !super::paths::is_annotation(keyword));
    });
    rules
}

/// The path that a value has after one step.
#[must_use]
pub fn renamed(path: &str, edits: &[(&str, Action)]) -> String {
    let mut renames = Vec::from_iter(edits.iter().filter_map(|(old, action)| match action {
        Action::Rename(new) if is_within(path, old) => Some((*old, *new)),
        _ => None,
    }));
    // The innermost name goes first, so that the positions of the others stay the same.
    renames.sort_unstable_by(|one, other| other.cmp(one));
    renames
        .into_iter()
        .fold(path.to_owned(), |path, (old, new)| {
            below(split(old).0, new) + &path[old.len()..]
        })
}

/// The result of [`Steps::read`].
type Converted = Result<(Value, Option<Value>), Failure>;
