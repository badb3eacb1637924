//! Follows serde's derived code through a reader's shapes.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::{
    payloads::{GUESSED_KEY, TEXT_KEY},
    shapes::{Alternative, Field, Shape, Shapes, key_range},
};
use crate::schema::{
    bounds::integers,
    compare::refuses,
    normalize::is_of,
    values::sample::{UUID, size},
};

/// The reason why an alternative does not take a value.
pub(super) struct Refusal {
    /// The field or entry at fault, or an empty string for the value itself.
    pub(super) field: String,
    pub(super) why: &'static str,
    /// Whether only a note shows the reason. The comparison of the schemas reports all others.
    pub(super) is_noted: bool,
}

impl Refusal {
    fn new(field: &str, why: &'static str, is_noted: bool) -> Self {
        Self {
            field: field.to_owned(),
            why,
            is_noted,
        }
    }
}

impl Shapes {
    /// The alternative that serde chooses for a value.
    pub(super) fn choice(&self, shape: Shape, value: &Value) -> Option<&Alternative> {
        let alternatives = self.get(shape);
        // An `Option` takes null before its contents can.
        let none = value
            .is_null()
            .then(|| alternatives.iter().find(|one| one.is_none()));
        none.flatten().or_else(|| {
            let mut all = self.candidates(shape, value).into_iter();
            all.find(|one| self.refusal(one, value).is_none() && !steals(one, alternatives, value))
        })
    }

    pub(super) fn refusal(&self, one: &Alternative, value: &Value) -> Option<Refusal> {
        if !fits(one, value) {
            return Some(Refusal::new("", "can't read the value", false));
        }
        match value {
            Value::Object(object) if !one.takes_anything() => self.of_object(one, object),
            Value::Array(items) => {
                let shapes = one.prefix.iter().chain(one.items.iter().cycle());
                let mut items = shapes.zip(items);
                let is_refused = items.any(|(shape, item)| self.choice(*shape, item).is_none());
                is_refused.then(|| Refusal::new("", "can't read an item", false))
            }
            _ => None,
        }
    }

    fn of_object(&self, one: &Alternative, object: &Map<String, Value>) -> Option<Refusal> {
        // Tags come first. Otherwise each variant of a recursive enum would read all children, in exponential time.
        let own = || {
            one.fields
                .iter()
                .filter(|field| field.note.option.is_none())
        };
        let tags = own().filter(|field| field.tag.is_some());
        let mut fields = tags.chain(own().filter(|field| field.tag.is_none()));
        fields
            .find_map(|field| self.of_field(one, field, object))
            .or_else(|| {
                let mut entries = object
                    .iter()
                    .filter(|(key, _)| reader_of(one, key).is_none());
                entries.find_map(|(key, value)| self.of_entry(one, key, value))
            })
    }

    fn of_field(
        &self,
        one: &Alternative,
        field: &Field,
        object: &Map<String, Value>,
    ) -> Option<Refusal> {
        let aliases = field
            .note
            .aliases
            .iter()
            .filter(|alias| one.field(alias).is_none());
        let mut names = [&field.name].into_iter().chain(aliases);
        let mut given = names.by_ref().filter_map(|name| object.get_key_value(name));
        match (given.next(), given.next()) {
            (None, _) => (field.is_required || field.note.required)
                .then(|| Refusal::new(&field.name, "requires this field", !field.is_required)),
            _ if field.lacks_variant => Some(Refusal::new("", "can't read its enum", false)),
            (_, Some((alias, _))) => Some(Refusal::new(
                alias,
                "takes this name for a duplicate of another field",
                true,
            )),
            (Some((name, value)), None) => self.choice(field.shape, value).is_none().then(|| {
                Refusal::new(
                    name,
                    "can't read this field",
                    *name != field.name || field.note.content.is_some(),
                )
            }),
        }
    }

    fn of_entry(&self, one: &Alternative, key: &str, value: &Value) -> Option<Refusal> {
        let Some(entries) = &one.entries else {
            return one
                .is_closed
                .then(|| Refusal::new(key, "rejects unknown fields", false));
        };
        let number = key.parse::<i128>();
        if entries.has_pattern && number.is_err() {
            return Some(Refusal::new("*", "requires numbers as keys", false));
        }
        let keys = entries.keys.as_deref().unwrap_or_default();
        let is_valid = match (key_range(keys), &entries.key) {
            (Some((least, most)), _) => number.is_ok_and(|key| (least..=most).contains(&key)),
            (None, Some(example)) if keys != "Uuid" => is_key_like(key, example),
            (None, _) => keys != "Uuid" || !is_refused(&json!({ "format": "uuid" }), &json!(key)),
        };
        if !is_valid {
            return Some(Refusal::new("*", "has a narrower type of key", true));
        }
        self.choice(entries.shape, value)
            .is_none()
            .then(|| Refusal::new("*", "can't read an entry", false))
    }

    /// The flattened `Option`s that serde reads as `None`, by the names of their structs.
    pub(super) fn dropped_options<'a>(
        &self,
        one: &'a Alternative,
        value: &Value,
    ) -> BTreeMap<&'a str, Refusal> {
        let dropped = one.fields.iter().filter_map(|field| {
            let option = field.note.option.as_deref()?;
            Some((option, self.of_field(one, field, value.as_object()?)?))
        });
        dropped.collect()
    }
}

/// Whether a type of which only one valid key is known is likely to take a generated key. The type may be an enum, or wrap a UUID.
fn is_key_like(key: &str, example: &str) -> bool {
    let kind = |key: &str| (key == TEXT_KEY, key == UUID, key.parse::<i128>().is_ok());
    key == GUESSED_KEY || kind(key) == kind(example)
}

/// The field that takes a key.
pub(super) fn reader_of<'a>(one: &'a Alternative, key: &str) -> Option<&'a Field> {
    let has_alias = |field: &&Field| field.note.aliases.iter().any(|alias| alias == key);
    one.field(key).or_else(|| one.fields.iter().find(has_alias))
}

/// Whether the value has the name of another variant. `#[serde(other)]` does not take it then, even if that variant fails.
fn steals(one: &Alternative, all: &[Alternative], value: &Value) -> bool {
    let has_name = |other: &Alternative| other.rules.get("const") == Some(value);
    let has_other_tag = |field: &Field| {
        let given = value[&field.name].as_str();
        let has_tag = |other: &Alternative| {
            other
                .field(&field.name)
                .is_some_and(|tag| tag.tag.as_deref() == given)
        };
        field.tag.is_some()
            && given.is_some()
            && field.tag.as_deref() != given
            && all.iter().any(has_tag)
    };
    one.is_other && !has_name(one) && all.iter().any(has_name)
        || one.fields.iter().any(has_other_tag)
}

/// Whether a value satisfies the rules for itself. A validation rule counts too, because no fallback saves a value that violates it.
fn fits(one: &Alternative, value: &Value) -> bool {
    let rules = &one.rules;
    if let Some(only) = rules.get("const") {
        return only == value || one.is_other && value.is_string();
    }
    let has = |keywords: &[&str]| keywords.iter().any(|keyword| rules.contains_key(*keyword));
    match (one.json_type(), value) {
        (Some(json_type), _) if !is_of(value, json_type) => false,
        (None, _) => one.fields.is_empty() || value.is_object(),
        (Some("integer"), Value::Number(number)) => {
            let (least, most) = integers(rules);
            number
                .as_i128()
                .is_some_and(|number| (least..=most).contains(&number))
        }
        (_, Value::Array(items)) => {
            let least = size(rules, "minItems").unwrap_or(0);
            (least..=size(rules, "maxItems").unwrap_or(usize::MAX)).contains(&items.len())
        }
        (_, Value::String(_)) if !has(&["format", "pattern", "minLength", "maxLength"]) => true,
        (_, Value::String(_) | Value::Number(_)) => {
            let mut verdicts = one.verdicts.borrow_mut();
            *verdicts
                .entry(value.clone())
                .or_insert_with(|| !is_refused(&json!(rules), value))
        }
        _ => true,
    }
}

fn is_refused(scalar: &Value, value: &Value) -> bool {
    refuses(scalar, scalar, value)
}
