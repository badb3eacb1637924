//! Steps, which edit the payload of one version into that of the next. Whatever a step does not name is copied as text, so numbers stay
//! exact.

use std::fmt;

use serde::{
    Deserializer as _,
    de::{MapAccess, Visitor},
};
use serde_json::value::RawValue;

use super::file::Place;
pub use super::{
    file::File,
    function::{Fault, convert, fill},
};
use crate::{
    Message,
    decode::{DEEPEST, Undecodable, decode_current, reason},
};

/// One `step(...)` of a message.
#[derive(Debug)]
pub struct Step {
    /// The version whose payloads the step edits.
    pub from: u32,
    /// Whether the step is marked `reversible`.
    pub is_reversible: bool,
    /// The schema file of that version, if the step is reversible or names a type.
    pub file: Option<fn() -> &'static File>,
    /// The edits.
    pub edits: &'static [Edit],
}

/// One clause of a step.
#[derive(Debug)]
pub struct Edit {
    /// The type within whose values the path begins, or an empty string for the payload.
    pub of_type: &'static str,
    /// The path, with the names of the earlier version.
    pub path: &'static str,
    /// What happens at the path.
    pub action: Action,
    /// The argument `back`.
    pub back: Option<Function>,
}

/// A user's function, which takes and returns JSON. One without an argument ignores its input.
type Function = fn(&str) -> Result<String, Fault>;

/// What a step does at one path.
#[derive(Debug)]
pub enum Action {
    /// Sets the field if it is missing, before any other edit.
    Default(Function),
    /// Replaces the value.
    Convert(Function),
    /// Gives the field another name.
    Rename(&'static str),
    /// Removes the field.
    Drop,
    /// Sets the field if it is missing or null.
    Fill(Function),
}

/// Decodes a payload of an earlier version with the message's steps.
pub fn read<M: Message>(version: u32, payload: &str) -> Result<M, Undecodable> {
    if M::OUTBOX_STEPS.iter().all(|step| step.from != version) {
        return Err(Undecodable::of_version(version));
    }
    let text = || format!("payload of version {version} can't be converted");
    let steps = M::OUTBOX_STEPS.iter().filter(|step| step.from >= version);
    let converted =
        apply(steps, payload).map_err(|fault| Undecodable::with_detail(&text(), fault))?;
    decode_current(&converted).map_err(|error| Undecodable {
        text: text(),
        ..error
    })
}

/// Applies the steps in their order.
pub(crate) fn apply<'s>(
    mut steps: impl Iterator<Item = &'s Step>,
    payload: &str,
) -> Result<String, Fault> {
    steps.try_fold(payload.to_owned(), |payload, step| {
        let has_types = step.edits.iter().any(|edit| !edit.of_type.is_empty());
        let file = step.file.filter(|_| has_types);
        let place = file.map_or_else(Place::unknown, |file| file().read());
        let edited = step.value(Some(payload.trim()), &place, step.of_type(""), 0)?;
        Ok(edited.unwrap_or_default())
    })
}

impl Step {
    pub(super) fn of_type(&self, name: &str) -> Vec<Pending<'_>> {
        let edits = self.edits.iter().filter(|edit| edit.of_type == name);
        edits.map(Pending::new).collect()
    }

    /// Adds the edits of a value's types to those whose paths have reached it, and puts them in the order in which they run.
    pub(super) fn at<'s>(
        &'s self,
        place: &Place<'_>,
        mut edits: Vec<Pending<'s>>,
        depth: usize,
    ) -> Result<Vec<Pending<'s>>, Fault> {
        if depth > DEEPEST {
            return Err(Fault::Input(format!(
                "nested more than {DEEPEST} levels deep"
            )));
        }
        let of_types = self.edits.iter().filter(|edit| place.is(edit.of_type));
        edits.extend(of_types.map(Pending::new));
        // A filled value already has the new form.
        edits.sort_by_key(|one| matches!(one.edit.action, Action::Fill(_)));
        Ok(edits)
    }

    /// Edits the parts of a value, and then the value itself. `None` stands for a missing field.
    fn value<'s>(
        &'s self,
        json: Option<&str>,
        place: &Place<'_>,
        edits: Vec<Pending<'s>>,
        depth: usize,
    ) -> Result<Option<String>, Fault> {
        let edits = self.at(place, edits, depth)?;
        let own = || edits.iter().filter(|one| one.is_own());
        let mut json = json.map(str::to_owned);
        for own in own() {
            match own.edit.action {
                Action::Drop => return Ok(None),
                Action::Default(default) if json.is_none() => json = Some(own.call(default, "")?),
                _ => {}
            }
        }
        let has_parts = !place.schemas.is_empty() || edits.iter().any(|one| !one.is_own());
        json = match json {
            Some(json) if has_parts && json.starts_with('{') => {
                Some(self.object(&json, place, &edits, depth)?)
            }
            Some(json) if has_parts && json.starts_with('[') => {
                Some(array(&json, &edits, |at, item, edits| {
                    self.value(Some(item), &place.item(at), edits, depth + 1)
                })?)
            }
            other => other,
        };
        for own in own() {
            match own.edit.action {
                Action::Convert(convert) => json = own.convert(convert, json)?,
                Action::Fill(fill) if json.as_deref().is_none_or(|json| json == "null") => {
                    json = Some(own.call(fill, "")?);
                }
                _ => {}
            }
        }
        Ok(json)
    }

    fn object<'s>(
        &'s self,
        json: &str,
        place: &Place<'_>,
        edits: &[Pending<'s>],
        depth: usize,
    ) -> Result<String, Fault> {
        let stored = fields(json)?;
        let present = stored
            .iter()
            .map(|(name, field)| (&**name, Some(field.get())));
        let missing = named(edits).map(|(name, _)| (name, None));
        let missing = missing.filter(|(name, _)| stored.iter().all(|(known, _)| known != name));
        let mut members: Vec<(&str, String)> = Vec::new();
        for (name, field) in present.chain(missing) {
            let edits = within(edits, [name, "*"]);
            let new_name = edits.iter().find_map(|one| one.new_name()).unwrap_or(name);
            // A field is not missing if its alias has been renamed to it.
            if field.is_some() || members.iter().all(|(known, _)| *known != new_name) {
                let edited = self.value(field, &place.field(name), edits, depth + 1)?;
                members.extend(edited.map(|field| (new_name, field)));
            }
        }
        Ok(object_text(&members))
    }
}

/// An edit, and the part of its path that lies within the current value.
#[derive(Clone, Copy)]
pub(super) struct Pending<'e> {
    rest: &'e str,
    pub(super) edit: &'e Edit,
}

impl<'e> Pending<'e> {
    fn new(edit: &'e Edit) -> Self {
        let rest = edit.path;
        Self { rest, edit }
    }

    /// Whether the path ends at the current value.
    pub(super) fn is_own(self) -> bool {
        self.rest.is_empty()
    }

    pub(super) fn new_name(self) -> Option<&'static str> {
        match self.edit.action {
            Action::Rename(name) if self.is_own() => Some(name),
            _ => None,
        }
    }

    fn next(self) -> (&'e str, Self) {
        let (first, rest) = split_first(self.rest);
        (first, Self { rest, ..self })
    }

    /// Calls a function, and adds the edit's place to its error.
    pub(super) fn call(self, function: Function, json: &str) -> Result<String, Fault> {
        function(json).map_err(|fault| {
            let Edit { of_type, path, .. } = self.edit;
            let at = |why| match format!("{of_type}.{path}").trim_matches('.') {
                "" => why,
                place => format!("`{place}`: {why}"),
            };
            match fault {
                Fault::Input(why) => Fault::Input(at(why)),
                Fault::Function(why) => Fault::Function(at(why)),
            }
        })
    }

    /// Replaces a value. Only a function that takes an `Option` gets one that is missing or null.
    pub(super) fn convert(
        self,
        function: Function,
        json: Option<String>,
    ) -> Result<Option<String>, Fault> {
        let given = json.as_deref().unwrap_or("null");
        match self.call(function, given) {
            Err(Fault::Input(_)) if given == "null" => Ok(json),
            Ok(result) if result == "null" && json.is_none() => Ok(None),
            result => result.map(Some),
        }
    }
}

/// Splits the first name, `*`, `[]` or index off a path.
pub(crate) fn split_first(path: &str) -> (&str, &str) {
    let end = if path.starts_with('[') {
        path.find(']').map(|end| end + 1)
    } else {
        path.find(['.', '['])
    };
    let (first, rest) = path.split_at(end.unwrap_or(path.len()));
    (first, rest.trim_start_matches('.'))
}

/// The edits that lead into the part with one of these names.
pub(super) fn within<'e>(edits: &[Pending<'e>], names: [&str; 2]) -> Vec<Pending<'e>> {
    let inner = edits.iter().filter(|one| !one.is_own());
    let inner = inner.map(|one| one.next());
    inner
        .filter(|(first, _)| names.contains(first))
        .map(|(_, one)| one)
        .collect()
}

/// The edits that end at a field of the current object, with its name.
pub(super) fn named<'e>(edits: &[Pending<'e>]) -> impl Iterator<Item = (&'e str, Pending<'e>)> {
    let inner = edits.iter().map(|one| one.next());
    inner.filter(|(name, one)| one.is_own() && !matches!(name.as_bytes(), [] | [b'*'] | [b'[', ..]))
}

pub(super) fn fields(json: &str) -> Result<Vec<(String, &RawValue)>, Fault> {
    let fields = serde_json::Deserializer::from_str(json).deserialize_map(Fields);
    fields.map_err(|error| Fault::Input(reason(&error)))
}

pub(super) fn object_text(members: &[(&str, String)]) -> String {
    let member = |(name, field): &(&str, _)| format!("{}:{field}", serde_json::Value::from(*name));
    format!(
        "{{{}}}",
        Vec::from_iter(members.iter().map(member)).join(",")
    )
}

/// Replaces each item by the result of `edit`, which also gets the item's index and its edits.
pub(super) fn array<'e>(
    json: &str,
    edits: &[Pending<'e>],
    edit: impl Fn(usize, &str, Vec<Pending<'e>>) -> Result<Option<String>, Fault>,
) -> Result<String, Fault> {
    let items: Vec<&RawValue> =
        serde_json::from_str(json).map_err(|error| Fault::Input(reason(&error)))?;
    let mut edited = Vec::new();
    for (at, item) in items.iter().enumerate() {
        edited.extend(edit(
            at,
            item.get(),
            within(edits, ["[]", &format!("[{at}]")]),
        )?);
    }
    Ok(format!("[{}]", edited.join(",")))
}

/// Reads the fields of an object in their order, and with any duplicates.
struct Fields;

impl<'de> Visitor<'de> for Fields {
    type Value = Vec<(String, &'de RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}
