//! The fields that a schema declares. A reader can decode a payload and still miss an optional field that it relies on.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{
    Schema,
    normalize::{
        Inner, Normalized, inner_values, normalize, properties, tag, text, type_of, values,
    },
    paths::{DEEPEST, MOST_STEPS, below, canonical, identity, is_within, split},
};
use crate::document::excerpt;

/// A path, and the tags of the variants in which it exists.
type Scope = (String, Vec<String>);

#[derive(Debug, Default)]
pub(crate) struct Fields {
    /// The path of each field, and the scope of the object that has it.
    fields: BTreeSet<(String, Scope)>,
    objects: BTreeSet<Scope>,
    /// The paths of values whose contents are not listed: maps, arbitrary JSON, and types that contain themselves.
    open: BTreeSet<String>,
    /// The path of each enum, with each of its names.
    names: BTreeSet<(String, String)>,
    steps: usize,
}

impl Schema {
    /// Lists the fields that this schema writes and a newer one does not. The fields of a removed variant do not count.
    #[must_use]
    pub fn fields_removed_in(&self, newer: &Self) -> Vec<String> {
        let fields = Fields::of(&self.writes);
        fields.lost(&Fields::of(&newer.writes), &fields)
    }
}

impl Fields {
    pub(crate) fn of(root: &Value) -> Self {
        let root = &*canonical(root);
        let mut fields = Self::default();
        fields.add(root, root, "", &[], &mut Vec::new());
        fields
    }

    /// The fields that `reader` declares, that these fields include, and that `newer` lacks although it has their object.
    pub(crate) fn lost(&self, newer: &Self, reader: &Self) -> Vec<String> {
        let has = |fields: &Self, path: &String, tags: &[String]| {
            let from = fields.fields.range((path.clone(), Scope::default())..);
            from.take_while(|field| field.0 == *path)
                .any(|(_, (_, theirs))| overlap(theirs, tags))
        };
        let lost = self
            .fields
            .difference(&newer.fields)
            .filter(|(path, (parent, tags))| {
                let mut objects = newer
                    .objects
                    .iter()
                    .filter(|(theirs, their_tags)| theirs == parent && overlap(their_tags, tags));
                has(reader, path, tags)
                    && objects.any(|object| !newer.fields.contains(&(path.clone(), object.clone())))
            });
        let mut lost: Vec<_> = lost.map(|(path, _)| path.clone()).collect();
        lost.dedup();
        lost
    }

    /// The fields that `reader` has one level deeper or higher instead, as when `#[serde(flatten)]` comes or goes. Returns the path of
    /// each on this side, and on the reader's.
    pub(crate) fn moved(&self, reader: &Self) -> Vec<(String, String)> {
        let has = |fields: &Self, path: &String| fields.fields.iter().any(|(own, _)| own == path);
        let gained = reader.lost(self, reader);
        let mut moved = Vec::new();
        for old in self.lost(reader, self) {
            let (parent, old_name) = split(&old);
            for new in gained.iter().filter(|new| split(new).0 == parent) {
                let [deeper, higher] = [below(new, old_name), below(&old, split(new).1)];
                moved.extend(has(reader, &deeper).then(|| (old.clone(), deeper)));
                moved.extend(has(self, &higher).then(|| (higher, new.clone())));
            }
        }
        moved
    }

    /// The enums in which `newer` replaces a name that `reader` knows by one that it does not, with the old name. A reader with
    /// `#[serde(other)]` accepts the new name, but as another variant.
    pub(crate) fn renamed(&self, newer: &Self, reader: &Self) -> Vec<(String, String)> {
        let gained = newer
            .names
            .difference(&self.names)
            .filter(|name| !reader.names.contains(name));
        let gained = BTreeSet::from_iter(gained.map(|(path, _)| path));
        self.names
            .difference(&newer.names)
            .filter(|name| reader.names.contains(name) && gained.contains(&name.0))
            .cloned()
            .collect()
    }

    /// Whether the schema has a field at this path. It is assumed to if the field's object is not listed, as in a recursive type.
    pub(super) fn declares(&self, path: &str) -> bool {
        let (parent, _) = split(path);
        self.fields.iter().any(|(declared, _)| declared == path)
            || self.objects.iter().all(|(object, _)| object != parent)
    }

    /// Whether the path lies within a value whose contents are not listed.
    pub(super) fn is_open(&self, path: &str) -> bool {
        self.open.iter().any(|open| is_within(path, open))
    }

    /// Whether the value at this path reaches the type, instead of being skipped.
    pub(crate) fn includes(&self, path: &str) -> bool {
        let mut field = path;
        while let Some((list, _)) = field.rsplit_once('[').filter(|_| field.ends_with(']')) {
            field = list;
        }
        // An entry of the writer's map, or of its tuple, may be any field or item of the reader.
        let is_vague = field.contains('*') || field.replace("[]", "").contains('[');
        if is_vague && let Some(end) = field.find(['*', '[']) {
            return self.includes(field[..end].trim_end_matches('.'));
        }
        field.is_empty()
            || self.fields.iter().any(|(declared, _)| declared == field)
            || self.is_open(path)
    }

    fn add(
        &mut self,
        schema: &Value,
        root: &Value,
        path: &str,
        tags: &[String],
        open: &mut Vec<Value>,
    ) {
        self.steps += 1;
        let identity = identity(schema);
        if open.contains(&identity) || open.len() > DEEPEST || self.steps > MOST_STEPS {
            self.open.insert(path.to_owned());
            return;
        }
        open.push(identity);
        let alternatives = normalize(schema, root);
        let is_union = alternatives
            .iter()
            .filter(|one| properties(one).next().is_some())
            .count()
            > 1;
        for one in alternatives {
            let tag = tag(&one, root).or_else(|| is_union.then(|| constant(&one, root))?);
            let tags: Vec<_> = tags
                .iter()
                .cloned()
                .chain(tag.as_deref().map(excerpt))
                .collect();
            let scope = (path.to_owned(), tags.clone());
            for (inner, schema) in inner_values(&one) {
                match inner {
                    Inner::Field(_) => drop(self.fields.insert((inner.path(path), scope.clone()))),
                    Inner::Entry { .. } => drop(self.open.insert(path.to_owned())),
                    Inner::Index(_) | Inner::Item => {}
                }
                self.add(schema, root, &inner.path(path), &tags, open);
            }
            let names = values(&one).into_iter().flatten().filter_map(Value::as_str);
            self.names
                .extend(names.map(|name| (path.to_owned(), name.to_owned())));
            match type_of(&one) {
                Some("object") => drop(self.objects.insert(scope)),
                None if values(&one).is_none() => {
                    self.open.insert(path.to_owned());
                    self.objects.extend(properties(&one).next().map(|_| scope));
                }
                _ => {}
            }
        }
        open.pop();
    }
}

/// A tag that is optional, as pydantic writes it, or that is not a string.
fn constant(object: &Normalized, root: &Value) -> Option<String> {
    properties(object).find_map(|(_, field)| match normalize(field, root).as_slice() {
        [one] => one.get("const").map(text),
        _ => None,
    })
}

/// Whether a value can be in both lists of variants. A struct, which has no tag, can read any variant.
fn overlap(some: &[String], others: &[String]) -> bool {
    some.iter().all(|tag| others.contains(tag)) || others.iter().all(|tag| some.contains(tag))
}
