//! Finds the places at which a type does not write what its schema says, or can't read what it writes.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::schema::{
    Schema, Subject,
    compare::refuses,
    normalize::{normalize, properties, type_of},
    paths::{below, depth, encloses},
    serde_model::Shapes,
    values::places::{self, Place},
};

impl Schema {
    /// Lists the paths at which the type writes a value that its schema refuses.
    #[must_use]
    pub fn miswritten(&self, subject: &dyn Subject) -> BTreeSet<String> {
        let root = &self.writes;
        let shapes = Shapes::of(root);
        let mut paths = BTreeSet::new();
        let places = places::all(root, &|payload| subject.decode(payload).is_ok());
        for place in places.iter().filter(|place| place.is_decoded) {
            let Some(written) = subject.rewrite(&place.payload) else {
                continue;
            };
            paths.extend(shapes.mismatch(&written));
            let is_refused = |value| {
                let mut alternatives = places.iter().filter(|other| other.path == place.path);
                alternatives.all(|other| refuses(&json!(*other.schema), root, value))
            };
            // A generated value may itself violate a pattern, and a default that the type adds may violate any rule.
            if let [Some(given), Some(value)] =
                [&place.payload, &written].map(|payload| payload.pointer(&place.pointer))
                && is_scalar(place)
                && given != value
                && is_refused(value)
                && !is_refused(given)
            {
                paths.insert(place.path.clone());
            }
        }
        innermost(&paths)
    }
}

/// Finds the places at which the type refuses a whole JSON type. The schema is then wrong, or the value passes through serde's buffer,
/// which has no 128-bit integers and does not convert the keys of a map to numbers.
pub(super) fn unreadable_kinds(writes: &Value, subject: &dyn Subject) -> BTreeSet<String> {
    let mut places = places::all(writes, &|payload| subject.decode(payload).is_ok());
    // The smallest arbitrary value is null, which an `Option` takes before its contents see it.
    for place in places
        .iter_mut()
        .filter(|place| type_of(&place.schema).is_none())
    {
        place.payload = place.with(json!(true));
        place.is_decoded = subject.decode(&place.payload).is_ok();
    }
    let has_symptom = |place: &Place, payload: &Value| {
        let symptoms: &[&str] = match type_of(&place.schema) {
            Some("integer") => &["128 is not supported", "invalid type: integer"],
            Some("number") => &["invalid type: map, expected f"],
            Some("string") => &["invalid type: string"],
            Some("boolean") => &["invalid type: boolean"],
            Some("array") => &["invalid type: sequence"],
            // A `RawValue`.
            None => &["invalid type: newtype struct"],
            _ => &[],
        };
        subject.decode(payload).is_err_and(|error| {
            symptoms.iter().any(|symptom| error.contains(symptom))
                || place.path.ends_with('*')
                    && error.contains("invalid type: string \"1\", expected")
        })
    };
    // A schema may list more JSON types than its type uses.
    let has_alternative = |place: &Place| {
        places.iter().any(|other| {
            other.is_decoded
                && other.path == place.path
                && other.variants == place.variants
                && type_of(&other.schema) != Some("null")
        })
    };
    let suspects = places.iter().filter(|place| {
        !place.is_decoded && has_symptom(place, &place.payload) && !has_alternative(place)
    });
    // A required field makes the payloads of its neighbours fail too. serde reports a missing field only after it has read the others.
    let (certain, others): (Vec<_>, Vec<_>) =
        suspects.partition(|place| has_symptom(place, &place.alone()));
    let named = if certain.is_empty() { others } else { certain };
    named.iter().map(|place| place.path.clone()).collect()
}

/// Finds the names that two flattened parts write with different types. No payload can be generated for their object.
pub(super) fn clashing_fields(writes: &Value) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for place in places::all(writes, &|_| true) {
        let clashing = properties(&place.schema).filter(|(_, field)| {
            field.get("allOf").is_some() && normalize(field, writes).is_empty()
        });
        paths.extend(clashing.map(|(name, _)| below(&place.path, name)));
    }
    paths
}

pub(super) fn is_scalar(place: &Place) -> bool {
    matches!(
        type_of(&place.schema),
        Some("string" | "integer" | "number" | "boolean")
    )
}

/// Leaves out the objects and lists that contain another of the paths.
pub(super) fn innermost(paths: &BTreeSet<String>) -> BTreeSet<String> {
    let is_innermost = |path: &&String| {
        paths
            .iter()
            .all(|other| depth(other) == depth(path) || !encloses(path, other))
    };
    paths.iter().filter(is_innermost).cloned().collect()
}
