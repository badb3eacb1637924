//! Compares what a writer means by each of its payloads with what a reader makes of it.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    Harm, Misreading,
    decode::{Refusal, reader_of},
    payloads::{Payload, payloads},
    shapes::{Alternative, Shape, Shapes},
    variants::Pairing,
};
use crate::schema::{
    Schema,
    paths::{below, escaped, has_path, is_within, overlaps},
    walk,
};

/// The most misreadings that are reported for one pair.
const MOST: usize = 50;

/// A scalar of a payload that the reader's schema keeps.
pub(in crate::schema) struct Leaf {
    pub(in crate::schema) path: String,
    pub(in crate::schema) pointer: String,
    /// Whether the writer writes the value whatever it is.
    pub(in crate::schema) is_always_written: bool,
}

/// Lists each kind of harm once, with a payload that shows it.
pub(super) fn between(writer: &Schema, reader: &Schema) -> Vec<Misreading> {
    let read = Shapes::of(&reader.reads);
    let shows_fallbacks =
        writer.has_notes() || reader.has_notes() || has_optional_enum(&reader.reads);
    if !shows_fallbacks && read.defaults().all(is_empty) {
        return Vec::new();
    }
    let [written, own] = [&writer.writes, &writer.reads].map(Shapes::of);
    let mut all = BTreeMap::new();
    for payload in payloads(&written, 0) {
        let value = payload.to_value();
        let mut found = Arrival::of(&written, &read, &payload, &value).found;
        // Neither file shows an untagged variant or a flattened `Option`, so a fallback would only be a guess.
        found.retain(|one| shows_fallbacks || one.variant.is_none());
        if found.is_empty() || all.len() >= MOST {
            continue;
        }
        let inherent = Arrival::of(&written, &own, &payload, &value).found;
        for Found {
            path, why, harm, ..
        } in found
        {
            let is_inherent = inherent.iter().any(|own| own.path == path);
            let key = (path.clone(), why.clone(), is_inherent);
            all.entry(key).or_insert_with(|| Misreading {
                path,
                why,
                harm,
                payload: Some(value.clone()),
                is_inherent,
            });
        }
    }
    all.into_values().collect()
}

/// Whether a type has a flattened `Option` of an enum. That needs no note, because schemars adds an empty alternative for its `None`.
fn has_optional_enum(root: &Value) -> bool {
    let mut found = false;
    walk::each(&mut root.clone(), &mut |keywords| {
        found |= keywords
            .get("anyOf")
            .is_some_and(|all| all[0].get("oneOf").is_some() && all[1] == json!({}));
    });
    found
}

/// The paths at which a type fails on its own payloads, loses a field of them, or never gets a variant back. The custom code at the
/// `opaque` paths may tell variants apart that have the same schema.
pub(in crate::schema) fn of_own_payloads(
    written: &Shapes,
    read: &Shapes,
    opaque: &[String],
) -> BTreeSet<String> {
    let mut found = Vec::new();
    let mut arrived = BTreeSet::new();
    for payload in payloads(written, 0) {
        let value = payload.to_value();
        let mut arrival = Arrival::of(written, read, &payload, &value);
        arrival.found.retain(|one| {
            let is_opaque = |code: &String| {
                overlaps(code, &one.path)
                    && has_path(&value, code)
                    && !one.dropped.iter().any(|field| is_within(code, field))
            };
            one.harm == Harm::Rejected || one.lacks_value || !opaque.iter().any(is_opaque)
        });
        found.extend(arrival.found);
        arrived.extend(arrival.arrived);
    }
    found.retain(|one| match one.variant {
        Some(variant) => {
            one.harm == Harm::Lost && (!one.dropped.is_empty() || !arrived.contains(&variant))
        }
        None => true,
    });
    found.into_iter().map(|one| one.path).collect()
}

pub(in crate::schema) fn leaves(
    written: &Shapes,
    read: &Shapes,
    payload: &Payload<'_>,
    value: &Value,
) -> Vec<Leaf> {
    Arrival::of(written, read, payload, value).leaves
}

struct Found {
    path: String,
    why: String,
    harm: Harm,
    /// The id of the writer's alternative, if it arrives as another one.
    variant: Option<usize>,
    /// The paths of the fields that this other variant ignores.
    dropped: Vec<String>,
    /// Whether the value is null or omitted, so that no code can tell what was meant.
    lacks_value: bool,
}

/// The place of a value in a payload.
#[derive(Default)]
struct Location {
    path: String,
    pointer: String,
    may_be_skipped: bool,
}

/// The fate of one payload.
struct Arrival<'s> {
    writer: &'s Shapes,
    reader: &'s Shapes,
    found: Vec<Found>,
    leaves: Vec<Leaf>,
    /// The writer's alternatives that arrive as they are meant.
    arrived: Vec<usize>,
}

impl<'s> Arrival<'s> {
    fn of(writer: &'s Shapes, reader: &'s Shapes, payload: &Payload<'_>, value: &Value) -> Self {
        let mut arrival = Self {
            writer,
            reader,
            found: Vec::new(),
            leaves: Vec::new(),
            arrived: Vec::new(),
        };
        arrival.value(payload, value, 0, &Location::default());
        arrival
    }

    fn report(&mut self, path: &str, why: String, harm: Harm) -> &mut Found {
        self.found.push_mut(Found {
            path: path.to_owned(),
            why,
            harm,
            variant: None,
            dropped: Vec::new(),
            lacks_value: false,
        })
    }

    fn value(&mut self, payload: &Payload<'_>, value: &Value, shape: Shape, at: &Location) {
        let meant = payload.meant;
        let chosen = self.reader.choice(shape, value);
        if meant.takes_anything() && !meant.names.is_empty() {
            let own = self
                .reader
                .get(shape)
                .iter()
                .find(|one| one.names == meant.names);
            return match (chosen, own) {
                (Some(chosen), Some(own))
                    if chosen.takes_anything() && chosen.names != own.names =>
                {
                    self.mistaken(payload, value, chosen, Some(own), &at.path)
                }
                _ => self.catch_all(value, chosen, &at.path),
            };
        }
        // The null of an arbitrary value and the `None` around it are the same payload.
        if meant.takes_anything() && chosen.is_some_and(Alternative::is_none) {
            return;
        }
        let variants = Pairing {
            meant,
            written: self.writer.get(payload.shape),
            read: self.reader.get(shape),
        };
        match (chosen, variants.counterpart(chosen)) {
            (None, counterpart) => {
                let rejects_content = |one: &&Alternative| {
                    one.fields.iter().any(|field| field.note.content.is_some())
                };
                // A struct's own tag looks like the name of a variant, but only the writer's schema has it.
                let is_struct = |one: &&Alternative| {
                    one.names.is_empty() && one.json_type() == meant.json_type()
                };
                if let Some(read) = counterpart
                    .or_else(|| variants.read.iter().find(rejects_content))
                    .or_else(|| variants.read.iter().find(is_struct))
                {
                    self.rejected(value, read, &at.path);
                    self.contents(payload, value, read, at);
                }
            }
            (Some(chosen), Some(counterpart)) if chosen.id != counterpart.id => {
                self.mistaken(payload, value, chosen, Some(counterpart), &at.path);
            }
            (Some(chosen), None) if variants.is_replaced(chosen) => {
                self.mistaken(payload, value, chosen, None, &at.path);
            }
            (Some(chosen), _) => {
                self.arrived.push(meant.id);
                self.contents(payload, value, chosen, at);
            }
        }
    }

    /// A catch-all may yield its value to a variant that understands it, but not to a struct that ignores all its fields.
    fn catch_all(&mut self, value: &Value, chosen: Option<&Alternative>, path: &str) {
        let ignores = |one: &&Alternative| {
            value.is_object() && !one.takes_anything() && one.entries.is_none()
        };
        if let Some(name) = chosen.filter(ignores).and_then(|one| one.names.first()) {
            self.report(
                path,
                format!("serde reads any object as `{name}`"),
                Harm::Lost,
            );
        }
    }

    fn rejected(&mut self, value: &Value, read: &Alternative, path: &str) {
        let refusal = self.reader.refusal(read, value);
        if let Some(Refusal { field, why, .. }) = refusal.filter(|refusal| refusal.is_noted) {
            let why = format!("the reader {why}");
            self.report(&within(path, &field), why, Harm::Rejected);
        }
    }

    /// Reports a variant that arrives as another one. `counterpart` is the reader's own form of it, if the reader has one.
    fn mistaken(
        &mut self,
        payload: &Payload<'_>,
        value: &Value,
        chosen: &Alternative,
        counterpart: Option<&Alternative>,
        path: &str,
    ) {
        let meant = payload.meant;
        let (field, cause, harm) = match counterpart.map(|one| self.reader.refusal(one, value)) {
            Some(Some(Refusal { field, why, .. })) => {
                (field, format!(", because the variant {why}"), Harm::Lost)
            }
            Some(None) => (String::new(), ", which comes first".to_owned(), Harm::Lost),
            None => (String::new(), String::new(), Harm::Replaced),
        };
        let name = |one: &Alternative, other: &Alternative| {
            let name = one.names.difference(&other.names).next()?;
            Some(format!("`{name}`"))
        };
        let was = name(meant, chosen).or_else(|| name(counterpart?, chosen));
        let is_none = meant.is_tagged() && self.reader.has_notes;
        let is = name(chosen, meant).or_else(|| is_none.then(|| "`None`".to_owned()));
        let why = format!(
            "serde reads {} as {}{cause}",
            was.as_deref().unwrap_or("a variant"),
            is.as_deref().unwrap_or("another variant")
        );
        // A flattened `None` has no fields, so it is no fault that a variant which requires none always takes it.
        if meant.names.is_empty() {
            self.arrived.push(meant.id);
        }
        let is_dropped = |key: &&String| {
            !value[key].is_null()
                && reader_of(chosen, key).is_none()
                && chosen.entries.is_none()
                && !chosen.takes_anything()
        };
        let dropped = payload.parts.iter().map(|(key, _)| key).filter(is_dropped);
        let found = self.report(&within(path, &field), why, harm);
        found.variant = Some(meant.id);
        found.lacks_value = value.is_null();
        found.dropped = dropped.map(|key| below(path, key)).collect();
    }

    fn contents(
        &mut self,
        payload: &Payload<'_>,
        value: &Value,
        read: &'s Alternative,
        at: &Location,
    ) {
        if !value.is_object() && !value.is_array() && !value.is_null() {
            self.leaves.push(Leaf {
                path: at.path.clone(),
                pointer: at.pointer.clone(),
                is_always_written: !at.may_be_skipped,
            });
        }
        let dropped = self.reader.dropped_options(read, value);
        for (index, (key, part)) in payload.parts.iter().enumerate() {
            let written = payload.meant.field(key);
            let place = Location {
                path: payload.path_of(key, &at.path),
                pointer: format!("{}/{}", at.pointer, escaped(key)),
                may_be_skipped: at.may_be_skipped
                    || written.is_some_and(|field| !field.is_required && !field.note.required),
            };
            if written.is_some_and(|field| field.note.repeated) && read.field(key).is_some() {
                self.report(
                    &place.path,
                    "the writer writes this name twice".to_owned(),
                    Harm::Rejected,
                );
            }
            let field = reader_of(read, key).filter(|_| value.is_object());
            let option =
                field.and_then(|field| dropped.get_key_value(field.note.option.as_deref()?));
            let (inner, shape) = match value {
                Value::Array(items) => (
                    &items[index],
                    read.prefix.get(index).copied().or(read.items),
                ),
                _ => (
                    &value[key],
                    field
                        .map(|field| field.shape)
                        .or(read.entries.as_ref().map(|entries| entries.shape)),
                ),
            };
            match (option, shape) {
                // A flattened `Option` is rightly `None` if only a map's entry has the name of one of its fields.
                (Some(_), _) if written.is_none() => {}
                (Some((name, Refusal { field, why, .. })), _) => {
                    let why = format!(
                        "serde reads the flattened `{name}` as `None`, because the struct {why}"
                    );
                    self.report(&within(&at.path, field), why, Harm::Lost);
                }
                (None, Some(shape)) => self.value(part, inner, shape, &place),
                (None, None) => {}
            }
        }
        if value.is_object() {
            self.omitted(payload, value, read, &at.path);
        }
    }

    /// Examines the reader's fields that the payload lacks.
    fn omitted(&mut self, payload: &Payload<'_>, value: &Value, read: &Alternative, path: &str) {
        let meant = payload.meant;
        let option_of = |name: &str| meant.field(name)?.note.option.as_ref();
        let options =
            BTreeSet::from_iter(payload.parts.iter().filter_map(|(key, _)| option_of(key)));
        let has_shared_option = payload
            .parts
            .iter()
            .any(|(key, _)| option_of(key).is_some() && read.field(key).is_some());
        for field in read
            .fields
            .iter()
            .filter(|field| value.get(&field.name).is_none())
        {
            let path = below(path, &field.name);
            let is_skipped = meant.field(&field.name).is_some()
                && match option_of(&field.name) {
                    Some(option) => options.contains(option),
                    None => field.note.option.is_none(),
                };
            let omitted = self.writer.omitted.get(&path);
            let is_other =
                |value: &Value| !is_empty(value) && omitted.is_none_or(|name| value != name);
            if let Some(default) = field
                .default
                .as_ref()
                .filter(|value| is_skipped && is_other(value))
            {
                let why = format!(
                    "the writer omits an empty value, for which the reader takes its default {default}"
                );
                self.report(&path, why, Harm::Replaced).lacks_value = true;
            }
            if has_shared_option
                && meant.field(&field.name).is_none()
                && self.reader.may_be_required(field)
            {
                let why = "the reader's file does not show whether a flattened `Option` requires this field";
                self.report(&path, why.to_owned(), Harm::Undecided);
            }
        }
    }
}

fn within(path: &str, field: &str) -> String {
    match field {
        "" => path.to_owned(),
        field => below(path, field),
    }
}

/// Whether `skip_serializing_if` is likely to omit the value.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}
