//! Two facts that schemars leaves out of a schema: the default that `skip_serializing_if` omits, and the variants of a map's keys.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    Incompatibility, Schema, Subject,
    inventory::can_coincide,
    normalize::{properties, requires, type_of, values},
    paths::{below, canonical},
    sample_values,
    serde_model::notes::{self, Note},
    values::places::{self, Place},
};

/// Finds the value that each field omits. The type does not show its default, so the usual ones are tried. Any other is null.
pub(super) fn defaults(
    writes: &Value,
    places: &[Place],
    subject: &dyn Subject,
) -> BTreeMap<String, Value> {
    let objects = places::all(writes, &|_| true);
    let optional = BTreeSet::from_iter(objects.iter().flat_map(|object| {
        let fields = properties(&object.schema).filter(|(name, _)| !requires(&object.schema, name));
        fields.map(|(name, _)| below(&object.path, name))
    }));
    if optional.is_empty() {
        return BTreeMap::new();
    }
    let nulls = places
        .iter()
        .filter(|place| type_of(&place.schema) == Some("null"));
    let nullable = BTreeSet::from_iter(nulls.map(|place| &place.path));
    let mut found = BTreeMap::new();
    for place in places.iter().filter(|place| {
        place.is_decoded
            && optional.contains(&place.path)
            && !nullable.contains(&place.path)
            && values(&place.schema).is_none()
    }) {
        let whole = place.with_neighbours(places);
        let is_written = |value: &Value| {
            Some(
                subject
                    .rewrite(&whole.with(value.clone()))?
                    .pointer(&place.pointer)
                    .is_some(),
            )
        };
        let kind = type_of(&place.schema).unwrap_or_default();
        let mut candidates = match kind {
            "integer" => Vec::from_iter((0..=1024).map(Value::from)),
            "number" => vec![json!(0.0), json!(1.0), json!(0.5)],
            "string" => vec![json!(""), json!("0")],
            "array" => vec![json!([])],
            "object" if properties(&place.schema).next().is_none() => vec![json!({})],
            _ => Vec::new(),
        };
        candidates.extend(sample_values(kind));
        // A flattened `Option` that is `None` omits every value.
        let is_ever_written = matches!(kind, "array" | "object")
            || candidates
                .iter()
                .any(|value| is_written(value) == Some(true));
        let omitted = candidates
            .into_iter()
            .find(|value| is_ever_written && is_written(value) == Some(false));
        let omitted = omitted.unwrap_or_default();
        // Variants can have different defaults under one path.
        let known = found.entry(place.path.clone()).or_insert(omitted.clone());
        if *known != omitted {
            *known = Value::Null;
        }
    }
    found
}

impl Schema {
    /// Finds the defaults that `writer` omits and this reader replaces, and the keys that this reader does not know.
    pub(super) fn conflicting_omissions(&self, writer: &Self) -> Vec<Incompatibility> {
        let mut problems = Vec::new();
        for (path, written) in writer.root_note().defaults {
            let is_same = |read: &Value| {
                *read == written || read.is_number() && read.as_f64() == written.as_f64()
            };
            if let Some(read) = self.default_at(&path).filter(|read| !is_same(read)) {
                let [written, read] = [written, read].map(|value| match value {
                    Value::Null => "a default that the file does not record".to_owned(),
                    value => value.to_string(),
                });
                let why = format!("the writer omits {written}, for which the reader takes {read}");
                problems.push(Incompatibility::new(&path, why));
            }
        }
        let read = maps(&self.reads);
        for (map, names) in maps(&writer.writes) {
            let same = read.iter().filter(|(other, _)| {
                other.path == map.path && can_coincide(&map.variants, &other.variants)
            });
            for name in same.flat_map(|(_, known)| names.difference(known)) {
                let why =
                    format!("the writer may produce the key `{name}`, which the reader rejects");
                problems.push(Incompatibility::new(&map.path, why));
            }
        }
        problems
    }

    /// Finds the recorded defaults that a newer type has replaced by a computed one.
    pub(super) fn lost_defaults(&self, newer: &Self) -> Vec<Incompatibility> {
        let mut defaults = self.root_note().defaults;
        defaults.retain(|path, value| {
            !value.is_null()
                && newer.default_at(path).is_none()
                && !places::at(&newer.reads, path).is_empty()
        });
        let describe = |(path, value): (String, Value)| {
            Incompatibility::new(
                &path,
                format!("the writer omits {value}, which is no longer the reader's default"),
            )
        };
        defaults.into_iter().map(describe).collect()
    }

    fn default_at(&self, path: &str) -> Option<Value> {
        let places = places::at(&self.reads, path);
        let stated = places
            .iter()
            .find_map(|place| place.schema.get("default").filter(|_| place.path == path));
        self.root_note()
            .defaults
            .remove(path)
            .filter(|_| stated.is_none())
            .or(stated.cloned())
    }
}

/// The maps whose keys are an enum, with its names.
fn maps(root: &Value) -> Vec<(Place, BTreeSet<String>)> {
    let stored = notes::stored(root);
    if stored.values().all(|note| note.key_names.is_empty()) {
        return Vec::new();
    }
    let places = places::all(
        &notes::inlined(canonical(root).into_owned(), &stored),
        &|_| true,
    );
    let named = places
        .into_iter()
        .filter(|place| type_of(&place.schema) == Some("object"))
        .map(|place| {
            let names = Note::of(&json!(*place.schema)).key_names;
            (place, names)
        });
    named.filter(|(_, names)| !names.is_empty()).collect()
}
