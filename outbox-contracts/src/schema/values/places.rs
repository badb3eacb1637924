//! Lists the values that a schema describes, each with a small payload that contains it.

use std::{collections::BTreeSet, rc::Rc};

use serde_json::{Value, json};

use super::{
    forms::{Described, Form, Known},
    sample::{MOST_VALUES, size},
};
use crate::schema::{
    inventory::{Variants, can_coincide},
    normalize::{Inner, Normalized, inner_values, properties, requires, type_of},
    paths::{DEEPEST, below, encloses, escaped, is_same_place},
    serde_model::notes::{self, key_of},
};

/// One alternative of one value.
#[derive(Clone, Default)]
pub(in crate::schema) struct Place {
    pub(in crate::schema) path: String,
    pub(in crate::schema) variants: Variants,
    pub(in crate::schema) schema: Rc<Normalized>,
    /// The JSON pointer of the value in `payload`.
    pub(in crate::schema) pointer: String,
    pub(in crate::schema) payload: Value,
    /// Whether the type decodes `payload`.
    pub(in crate::schema) is_decoded: bool,
    /// The messages of the rules that `payload` violates anyway, if the type is being probed. Generated text rarely matches a pattern.
    pub(in crate::schema) violated: Vec<String>,
}

impl Place {
    /// Returns one alternative of the value in this place, in the given payload.
    pub(in crate::schema) fn of(&self, form: &Form<'_>, payload: Value) -> Self {
        let schema = Rc::clone(&form.schema);
        let mut variants = self.variants.clone();
        for (name, field) in properties(&schema).filter(|(name, _)| requires(&schema, name)) {
            if let Some(tag) = field["const"].as_str() {
                variants.insert(below(&self.path, name), tag.to_owned());
            }
        }
        Self {
            path: self.path.clone(),
            variants,
            schema,
            pointer: self.pointer.clone(),
            payload,
            is_decoded: false,
            violated: self.violated.clone(),
        }
    }

    /// The value in this place, if the payload has room for it.
    pub(in crate::schema) fn value(&self) -> Option<&Value> {
        self.payload.pointer(&self.pointer)
    }

    /// Returns the payload with another value in this place.
    pub(in crate::schema) fn with(&self, value: Value) -> Value {
        self.edited(|old| *old = value)
    }

    /// Returns the payload in which the object in this place has one more field.
    pub(in crate::schema) fn with_field(&self, name: &str, value: Value) -> Value {
        self.edited(|object| {
            if object.is_object() {
                object[name] = value;
            }
        })
    }

    /// Returns the payload in which the list in this place is not empty.
    fn with_an_item(&self) -> Value {
        self.edited(|list| {
            if list.get(0).is_none() && size(&self.schema, "maxItems") != Some(0) {
                *list = json!([null]);
            }
        })
    }

    /// Returns the place in a payload that has the optional fields of its object too.
    pub(in crate::schema) fn with_neighbours(&self, places: &[Self]) -> Self {
        let is_in_variant = |other: &&Self| {
            other
                .variants
                .iter()
                .all(|(tag, name)| self.variants.get(tag) == Some(name))
        };
        let is_around =
            |field: &String| format!("{}/", self.pointer).starts_with(&format!("{field}/"));
        // The key of another externally tagged variant is no neighbour, because no alternative has both.
        let mut neighbours = BTreeSet::new();
        for object in places.iter().filter(is_in_variant) {
            let fields = || {
                properties(&object.schema)
                    .map(|(name, _)| format!("{}/{}", object.pointer, escaped(name)))
            };
            if is_around(&object.pointer) && fields().any(|field| is_around(&field)) {
                neighbours.extend(fields());
            }
        }
        let mut whole = self.clone();
        for other in places.iter().filter(is_in_variant) {
            if neighbours.contains(&other.pointer)
                && let Some((parent, name)) = other.pointer.rsplit_once('/')
                && let Some(value) = other.value()
                && let Some(Value::Object(fields)) = whole.payload.pointer_mut(parent)
            {
                fields.entry(name).or_insert_with(|| value.clone());
            }
        }
        whole
    }

    /// Returns the payload with only this value, the objects and lists around it, and their tags.
    pub(in crate::schema) fn alone(&self) -> Value {
        let mut payload = self.payload.clone();
        let mut pointer = self.pointer.as_str();
        while let Some((parent, step)) = pointer.rsplit_once('/') {
            let step = step.replace("~1", "/").replace("~0", "~");
            if let Some(Value::Object(fields)) = payload.pointer_mut(parent) {
                fields.retain(|name, value| {
                    *name == step || self.variants.values().any(|tag| value == tag)
                });
            }
            pointer = parent;
        }
        payload
    }

    /// Returns the empty place of a value within this one. `key` is for a map whose notes have none.
    fn slot(&self, inner: Inner<'_>, key: &str) -> Self {
        let member = |key: &str| (escaped(key), self.with_field(key, Value::Null));
        let (step, payload) = match inner {
            Inner::Field(name) => member(name),
            Inner::Entry { has_pattern } => {
                let usual = if has_pattern { "1" } else { key };
                member(key_of(&self.schema).unwrap_or(usual))
            }
            Inner::Index(at) => (at.to_string(), self.payload.clone()),
            Inner::Item => ("0".to_owned(), self.with_an_item()),
        };
        Self {
            path: inner.path(&self.path),
            pointer: format!("{}/{step}", self.pointer),
            payload,
            variants: self.variants.clone(),
            violated: self.violated.clone(),
            ..Self::default()
        }
    }

    fn edited(&self, edit: impl FnOnce(&mut Value)) -> Value {
        let mut payload = self.payload.clone();
        if let Some(value) = payload.pointer_mut(&self.pointer) {
            edit(value);
        }
        payload
    }
}

/// Lists all places. A type that contains itself is expanded once.
pub(in crate::schema) fn all(root: &Value, decodes: &dyn Fn(&Value) -> bool) -> Vec<Place> {
    search(&notes::applied(root), None, Some(decodes))
}

/// Lists the alternatives at one path, without payloads.
pub(in crate::schema) fn at(root: &Value, path: &str) -> Vec<Place> {
    let canonical = crate::document::canonical(root);
    in_canonical(canonical.as_ref().unwrap_or(root), path)
}

/// Like [`at`], for a schema that is canonical already. It keeps the notes on the schema's parts, which `at` would remove.
pub(in crate::schema) fn in_canonical(root: &Value, path: &str) -> Vec<Place> {
    let mut places = search(root, Some(path), None);
    places.retain(|place| is_same_place(&place.path, path));
    places
}

/// Builds a payload with a value other than null at one path. It may violate a pattern.
pub(in crate::schema) fn payload_with(
    root: &Value,
    path: &str,
    variants: &Variants,
) -> Option<Value> {
    let fits = |place: &Place| {
        is_same_place(&place.path, path)
            && can_coincide(&place.variants, variants)
            && type_of(&place.schema) != Some("null")
    };
    Some(
        search(root, Some(path), Some(&|_| true))
            .into_iter()
            .find(fits)?
            .payload,
    )
}

type Decodes<'d> = &'d dyn Fn(&Value) -> bool;

/// Follows only the path `goal`, if there is one. `decodes` chooses among the payloads of a place. Without it, no payloads are built.
fn search(root: &Value, goal: Option<&str>, decodes: Option<Decodes<'_>>) -> Vec<Place> {
    let mut found = Vec::new();
    walk(root, "1", &mut |slot, schema| {
        let is_done = goal.is_some_and(|path| !encloses(&slot.path, path))
            || decodes.is_some() && found.len() > MOST_VALUES;
        if is_done {
            return Vec::new();
        }
        let places = Vec::from_iter(schema.forms().iter().map(|form| {
            let Some(decodes) = decodes else {
                return slot.of(form, Value::Null);
            };
            let payloads = || form.smallest().map(|value| slot.with(value));
            let decoded = payloads().find(decodes);
            Place {
                is_decoded: decoded.is_some(),
                ..slot.of(
                    form,
                    decoded.or_else(|| payloads().next()).unwrap_or_default(),
                )
            }
        }));
        found.extend_from_slice(&places);
        places
    });
    found
}

/// Gets the empty place of a value and the value's schema. Returns the alternatives whose contents are to be visited.
type Visit<'v> = &'v mut dyn FnMut(&Place, &Described<'_>) -> Vec<Place>;

/// Visits each value, the outer ones first. A type that contains itself is expanded once. `key` is for a map whose notes have none.
pub(in crate::schema) fn walk(root: &Value, key: &str, visit: Visit<'_>) {
    let mut walk = Walk {
        key,
        visit,
        known: Known::new(root),
        open: Vec::new(),
    };
    walk.value(root, Place::default);
}

struct Walk<'w> {
    key: &'w str,
    visit: Visit<'w>,
    known: Known<'w>,
    /// The ids of the schemas around the current one.
    open: Vec<usize>,
}

impl Walk<'_> {
    fn value(&mut self, schema: &Value, slot: impl FnOnce() -> Place) {
        let schema = self.known.get(schema);
        if self.open.len() > DEEPEST || self.open.contains(&schema.id) {
            return;
        }
        self.open.push(schema.id);
        for place in (self.visit)(&slot(), &schema) {
            self.contents(&place);
        }
        self.open.pop();
    }

    fn contents(&mut self, whole: &Place) {
        let key = self.key;
        for (inner, schema) in inner_values(&whole.schema) {
            self.value(schema, || whole.slot(inner, key));
        }
    }
}
