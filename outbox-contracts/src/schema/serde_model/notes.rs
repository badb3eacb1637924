//! The value of `x-serde`: what serde does with a part of a type, and schemars does not record.
//!
//! It maps JSON pointers into the schema to notes, and is omitted if there are none. Released commands refuse unknown keywords that begin
//! with `x-outbox`, and ignore any other `x-` keyword.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Not,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    document,
    schema::{Schema, paths::escaped, values::sample::UUID},
};

pub(crate) const KEYWORD: &str = "x-serde";

const KEY: &str = "x-key";

/// The key that [`applied`] has given a map.
pub(in crate::schema) fn key_of(map: &serde_json::Map<String, Value>) -> Option<&str> {
    map.get(KEY)?.as_str()
}

pub(crate) type Notes = BTreeMap<String, Note>;

/// Unknown members are ignored, so that a later release can add some.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Note {
    /// The name of an untagged variant.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) variant: Option<String>,
    /// The name of an externally tagged enum's variant with `#[serde(other)]`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) other: Option<String>,
    /// The name of the content that the `#[serde(other)]` variant of an adjacently tagged enum rejects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) content: Option<String>,
    /// The type of a map's keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) keys: Option<String>,
    /// The struct in a flattened `Option` that has this field. serde reads `None` if it can't read that struct.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) option: Option<String>,
    /// The fields of an enum that is flattened into that struct.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) beside: BTreeSet<String>,
    /// Whether that enum is itself in an `Option`, so that the struct does not need it.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) optional_enum: bool,
    /// Whether the field's struct requires it, although the schema does not.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) required: bool,
    /// The other names under which the field is read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) aliases: Vec<String>,
    /// Whether the field's name is written twice.
    #[serde(skip_serializing_if = "Not::not")]
    pub(crate) repeated: bool,
    /// A key that the map's type accepts, if it does not take any text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    /// All keys that the map's type has, if that is an enum.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) key_names: BTreeSet<String>,
    /// The paths of the other fields that are omitted if they have their default, with that value, or null if it was not found.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) defaults: BTreeMap<String, Value>,
    /// The paths of the enums that are omitted if they have their default, with that variant.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) omitted: BTreeMap<String, String>,
    /// The paths at which the message can't read what it writes.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) unreadable: BTreeSet<String>,
}

impl Note {
    /// The note that a part of a schema carries itself, while a type is described or a file is read.
    pub(crate) fn of(part: &Value) -> Self {
        Self::deserialize(&part[KEYWORD]).unwrap_or_default()
    }

    /// Changes the note that a part carries.
    pub(crate) fn edit(part: &mut Value, edit: impl FnOnce(&mut Self)) {
        let mut note = Self::of(part);
        edit(&mut note);
        if note != Self::default() && *part != false {
            if !part.is_object() {
                *part = json!({});
            }
            part[KEYWORD] = json!(note);
        }
    }
}

impl Schema {
    /// Adds the notes from copies of the two schemas, which have the titles of untagged variants, and which each type has
    /// [annotated](crate::schema::Declaration::annotate).
    #[must_use]
    pub fn noted(mut self, writes: &Value, reads: &Value) -> Self {
        for (root, annotated) in [(&mut self.writes, writes), (&mut self.reads, reads)] {
            store(root, &collected(annotated, true));
        }
        self
    }

    /// Whether the schema has notes on serde's attributes. Files of earlier releases lack them, and so do types to which no note applies.
    #[must_use]
    pub fn has_notes(&self) -> bool {
        [&self.writes, &self.reads]
            .iter()
            .any(|root| describe_attributes(&stored(root)))
    }

    /// The paths at which the type could not read what it wrote when it was inspected.
    #[must_use]
    pub fn unreadable_paths(&self) -> BTreeSet<String> {
        self.root_note().unreadable
    }

    /// The note about the whole message.
    pub(in crate::schema) fn root_note(&self) -> Note {
        Note::deserialize(&self.writes[KEYWORD]["#"]).unwrap_or_default()
    }

    pub(in crate::schema) fn edit_root_note(&mut self, edit: impl Fn(&mut Note)) {
        for root in [&mut self.writes, &mut self.reads] {
            let mut notes = stored(root);
            edit(notes.entry("#".to_owned()).or_default());
            notes.retain(|_, note| *note != Note::default());
            store(root, &notes);
        }
    }

    /// Replaces the notes by those of a schema with the same parts, or removes them.
    pub(in crate::schema) fn set_notes_of(&mut self, other: Option<&Self>) {
        let notes = |root: Option<&Value>| root.map(stored).unwrap_or_default();
        store(&mut self.writes, &notes(other.map(|other| &other.writes)));
        store(&mut self.reads, &notes(other.map(|other| &other.reads)));
    }

    /// Takes the notes of another schema, if nothing else differs. A file of an earlier release then equals its unchanged type.
    pub(crate) fn adopt_notes(&mut self, other: &Self) {
        if (&self.topic, self.version) != (&other.topic, other.version) {
            return;
        }
        let mut earlier = other.clone();
        for root in [&mut earlier.writes, &mut earlier.reads] {
            let mut notes = stored(root);
            // Version 0.2.0 wrote notes without these.
            notes.retain(|_, note| {
                note.defaults.clear();
                note.key_names.clear();
                self.has_notes() && *note != Note::default()
            });
            store(root, &notes);
        }
        if *self == earlier {
            self.clone_from(other);
        }
    }
}

/// A file with invalid notes is refused when it is parsed.
pub(in crate::schema) fn stored(root: &Value) -> Notes {
    Notes::deserialize(&root[KEYWORD]).unwrap_or_default()
}

/// Defaults and the names of keys are also recorded beside types whose attributes are unknown. They are therefore no sign that a field without
/// a note is an ordinary one, and not a part of a flattened `Option`.
pub(super) fn describe_attributes(notes: &Notes) -> bool {
    notes.values().any(|note| {
        let found = Note {
            defaults: note.defaults.clone(),
            key_names: note.key_names.clone(),
            ..Note::default()
        };
        *note != found
    })
}

fn store(root: &mut Value, notes: &Notes) {
    if let Value::Object(root) = root {
        if notes.is_empty() {
            root.remove(KEYWORD)
        } else {
            root.insert(KEYWORD.to_owned(), json!(notes))
        };
    }
}

/// Adds what a generated payload needs in order to be decoded: a valid key for each map whose type restricts its keys, under [`KEY`], and
/// each `Option` that a function makes required.
pub(in crate::schema) fn applied(root: &Value) -> Value {
    let mut applied = root.clone();
    for (pointer, note) in stored(root) {
        let pointer = pointer.trim_start_matches('#');
        let key = note
            .key
            .or_else(|| (note.keys? == "Uuid").then(|| UUID.to_owned()));
        if let Some((Value::Object(map), key)) = applied.pointer_mut(pointer).zip(key) {
            map.insert(KEY.to_owned(), key.into());
        }
        if note.required
            && note.option.is_none()
            && let Some((object, name)) = pointer.rsplit_once("/properties/")
            && let Some(Value::Object(object)) = applied.pointer_mut(object)
            && let Value::Array(names) = object.entry("required").or_insert(json!([]))
        {
            names.push(name.replace("~1", "/").replace("~0", "~").into());
        }
    }
    applied
}

/// Moves the notes to their parts.
pub(in crate::schema) fn inlined(mut root: Value, notes: &Notes) -> Value {
    store(&mut root, &Notes::new());
    for (pointer, note) in notes {
        if let Some(part) = root.pointer_mut(pointer.trim_start_matches('#')) {
            Note::edit(part, |own| own.clone_from(note));
        }
    }
    root
}

/// Moves the notes back from their parts.
pub(in crate::schema) fn extracted(mut root: Value) -> Value {
    let notes = collected(&root, false);
    crate::schema::walk::each(&mut root, &mut |keywords| drop(keywords.remove(KEYWORD)));
    store(&mut root, &notes);
    root
}

/// With `has_titles`, the title of an alternative is the name of an untagged variant.
fn collected(root: &Value, has_titles: bool) -> Notes {
    let mut notes = Notes::new();
    collect(root, "#", false, has_titles, &mut notes);
    for (name, part) in root["$defs"].as_object().into_iter().flatten() {
        collect(
            part,
            &format!("#/$defs/{}", escaped(name)),
            false,
            has_titles,
            &mut notes,
        );
    }
    notes
}

fn collect(part: &Value, pointer: &str, is_alternative: bool, has_titles: bool, notes: &mut Notes) {
    let Value::Object(keywords) = part else {
        return;
    };
    let title = part["title"]
        .as_str()
        .filter(|_| is_alternative && has_titles);
    let mut note = Note::of(part);
    note.variant = title.map(str::to_owned).or(note.variant);
    if note != Note::default() {
        notes.insert(pointer.to_owned(), note);
    }
    for (place, inner) in document::children(keywords) {
        let pointer = match place.split_once('/') {
            Some((keyword, name)) => format!("{pointer}/{keyword}/{}", escaped(name)),
            None => format!("{pointer}/{place}"),
        };
        collect(
            inner,
            &pointer,
            place.starts_with("anyOf/"),
            has_titles,
            notes,
        );
    }
}
