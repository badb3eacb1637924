//! Checks that the steps read a payload as its schema file describes it: a missing field like its default, and an alias like its field.

use std::{collections::HashMap, rc::Rc};

use serde_json::Value;

use super::{Action, Steps, trial::agrees};
use crate::schema::{
    Schema,
    normalize::{Normalized, normalize, properties, property, required, requires, type_of},
    paths::{canonical, is_within, split},
    serde_model::{
        Payload,
        notes::{self, Note},
    },
    values::places,
};

/// The fields of the earlier version.
pub(super) struct Described<'s> {
    steps: &'s Steps<'s>,
    /// The schema, with each note on its part.
    root: Value,
    /// The note about the whole message.
    note: Note,
    /// The alternatives at each path so far.
    objects: HashMap<String, Vec<Normalized>>,
}

/// One field of one payload.
struct Field<'f> {
    path: &'f str,
    name: &'f str,
    /// The pointer of its object.
    object: &'f str,
    payload: &'f Value,
}

impl Field<'_> {
    /// The payload without the field, and with `member` instead.
    fn replaced(&self, member: Option<(&str, &Value)>) -> Value {
        let mut payload = self.payload.clone();
        if let Some(Value::Object(fields)) = payload.pointer_mut(self.object) {
            fields.remove(self.name);
            fields.extend(member.map(|(name, value)| (name.to_owned(), value.clone())));
        }
        payload
    }
}

impl<'s> Described<'s> {
    pub(super) fn new(steps: &'s Steps<'s>, older: &Schema) -> Self {
        let root = if steps.is_view {
            &older.writes
        } else {
            &older.reads
        };
        Self {
            steps,
            root: notes::inlined(canonical(root).into_owned(), &notes::stored(root)),
            note: older.root_note(),
            objects: HashMap::new(),
        }
    }

    /// Tries the other forms of the fields that lead to a payload's focus. `given` is a readable form of the payload.
    pub(super) fn problems(
        &mut self,
        payload: &Payload<'_>,
        given: &Value,
    ) -> Vec<(String, String)> {
        let trail = payload.trail();
        let mut problems = Vec::new();
        for (at, (path, object, name)) in trail.iter().enumerate() {
            let field = Field {
                path,
                name,
                object,
                payload: given,
            };
            let Some((schema, is_required)) = self.declaration(&field) else {
                continue;
            };
            let note = Note::of(&schema);
            let is_optional = !is_required && !note.required && at + 1 == trail.len();
            let missing = is_optional
                .then(|| self.if_missing(&field, &schema))
                .flatten();
            problems.extend(missing.map(|why| (path.clone(), format!("`{path}`: {why}"))));
            for alias in note.aliases.iter().filter(|_| !self.steps.is_view) {
                let value = given.pointer(object).and_then(|object| object.get(name));
                if self.differ(given, &field.replaced(value.map(|value| (&**alias, value)))) {
                    let other = format!("{}{alias}", path.strip_suffix(name).unwrap_or_default());
                    let fate = self.steps.fate(0, path).path;
                    let new = split(&fate).1;
                    let text = format!(
                        "`{path}`: the earlier version also read this field as `{alias}`, which now gives another message; repeat its \
                         edits for `{other}`, and add `rename({other:?}, {new:?})`"
                    );
                    problems.push((other, text));
                }
            }
        }
        problems
    }

    /// The schema of a field in the variant that the payload has, and whether that requires it.
    fn declaration(&mut self, field: &Field<'_>) -> Option<(Value, bool)> {
        let whole = field.path.strip_suffix(field.name)?.trim_end_matches('.');
        let objects = self.objects.entry(whole.to_owned()).or_insert_with(|| {
            Vec::from_iter(
                places::in_canonical(&self.root, whole)
                    .into_iter()
                    .map(|place| Rc::unwrap_or_clone(place.schema)),
            )
        });
        let given = field.payload.pointer(field.object)?;
        let fits = |object: &&Normalized| {
            required(object).all(|name| given.get(name).is_some())
                && properties(object).all(|(name, schema)| {
                    schema
                        .get("const")
                        .zip(given.get(name))
                        .is_none_or(|(tag, own)| tag == own)
                })
        };
        let declared = objects.iter().filter(fits).filter_map(|object| {
            Some((
                property(object, field.name)?.clone(),
                requires(object, field.name),
            ))
        });
        declared.max_by_key(|(_, is_required)| *is_required)
    }

    fn if_missing(&self, field: &Field<'_>, schema: &Value) -> Option<String> {
        let Field { path, name, .. } = *field;
        let edits = || {
            self.steps.edits.iter().enumerate().flat_map(|(at, edits)| {
                let path = self.steps.edits[..at]
                    .iter()
                    .fold(path.to_owned(), |path, edits| super::renamed(&path, edits));
                edits
                    .iter()
                    .filter(move |(edited, _)| is_within(edited, &path))
                    .map(move |edit| (at, edit))
            })
        };
        let is_edited =
            edits().any(|(_, (_, action))| matches!(action, Action::Convert | Action::Rename(_)));
        let variant = self.note.omitted.get(path).map(|name| Value::from(&**name));
        let recorded = schema
            .get("default")
            .or(self.note.defaults.get(path))
            .or(variant.as_ref())
            .filter(|default| !default.is_null());
        if let Some(default) = recorded.filter(|_| is_edited || !self.steps.is_view) {
            let explicit = field.replaced(Some((name, default)));
            return self.differ(&explicit, &field.replaced(None)).then(|| {
                format!(
                    "a payload without this field meant {default}, but now gives another message; add `default({path:?}, …)` with a \
                     function that returns that value"
                )
            });
        }
        let alternatives = normalize(schema, &self.root);
        let is_nullable = alternatives
            .iter()
            .any(|one| matches!(type_of(one), None | Some("null")));
        let is_collection = alternatives.iter().all(|one| {
            matches!(type_of(one), Some("array" | "object")) && properties(one).next().is_none()
        });
        let is_own = |action| self.steps.edits[0].contains(&(path, action));
        // The items of a missing list or map are taken to be none.
        let matters = edits().any(|(at, (edited, action))| {
            matches!(action, Action::Convert | Action::Rename(_))
                && (!is_collection || at == 0 && *edited == path)
        });
        let is_stated =
            is_own(Action::Default) || is_own(Action::Fill) || self.steps.fate(0, path).is_dropped;
        (matters && recorded.is_none() && !is_nullable && !is_stated).then(|| {
            format!(
                "the field may be missing, and the file does not record its default; add `default({path:?}, …)` with a function that \
                 returns the earlier default"
            )
        })
    }

    /// Whether two payloads give different messages, or only one of them is read.
    fn differ(&self, one: &Value, other: &Value) -> bool {
        let message = |payload| {
            (self.steps.read)(payload)
                .ok()
                .map(|(_, written)| written.unwrap_or_default())
        };
        match (message(one), message(other)) {
            (Some(first), Some(other)) => {
                !agrees(&first, &message(one).unwrap_or_default(), &other)
            }
            (one, other) => one.is_some() != other.is_some(),
        }
    }
}
