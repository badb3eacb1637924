//! The way back through reversible steps, and the pin with which a forward keeps sending one version.
//!
//! A value's own edit is undone before those of its parts. So both directions use the earlier names, and one schema file.

use super::{
    file::Place,
    step::{self, Action, Fault, Pending, Step},
};
use crate::decode::Undecodable;

/// The argument `sends` of a forward, with the steps of its message.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Pin {
    pub(crate) version: u32,
    pub(crate) steps: &'static [Step],
}

impl Pin {
    /// Converts a payload of this version to the pinned one, which it returns.
    pub(crate) fn convert(self, version: u32, payload: &mut String) -> Result<u32, Undecodable> {
        let sent = self.version;
        let is_between = |step: &&Step| (version.min(sent)..version.max(sent)).contains(&step.from);
        let steps = self.steps.iter().filter(is_between);
        let converted = if version < sent {
            step::apply(steps, payload)
        } else {
            undo(steps, payload)
        };
        *payload = converted.map_err(|fault| {
            let text = format!("payload of version {version} can't be sent as version {sent}");
            Undecodable::with_detail(&text, fault)
        })?;
        Ok(sent)
    }
}

/// Undoes the steps, newest first.
pub(crate) fn undo<'s>(
    steps: impl DoubleEndedIterator<Item = &'s Step>,
    payload: &str,
) -> Result<String, Fault> {
    steps.rev().try_fold(payload.to_owned(), |payload, step| {
        let place = step
            .file
            .map_or_else(Place::unknown, |file| file().written());
        let earlier = value(step, Some(payload.trim()), place, step.of_type(""), 0)?;
        Ok(earlier.unwrap_or_default())
    })
}

fn value<'s>(
    step: &'s Step,
    json: Option<&str>,
    place: Place<'_>,
    edits: Vec<Pending<'s>>,
    depth: usize,
) -> Result<Option<String>, Fault> {
    let edits = step.at(&place, edits, depth)?;
    let mut json = json.map(str::to_owned);
    for own in edits.iter().rev().filter(|one| one.is_own()) {
        match (&own.edit.action, own.edit.back) {
            (Action::Drop, back) => return back.map(|back| own.call(back, "null")).transpose(),
            (_, Some(back)) => json = own.convert(back, json)?,
            (_, None) => {}
        }
    }
    match json {
        Some(json) if json.starts_with('{') => object(step, &json, place, &edits, depth).map(Some),
        Some(json) if json.starts_with('[') => step::array(&json, &edits, |at, item, edits| {
            value(step, Some(item), place.item(at), edits, depth + 1)
        })
        .map(Some),
        other => Ok(other),
    }
}

fn object<'s>(
    step: &'s Step,
    json: &str,
    place: Place<'_>,
    edits: &[Pending<'s>],
    depth: usize,
) -> Result<String, Fault> {
    let stored = step::fields(json)?;
    let named = Vec::from_iter(step::named(edits));
    let renamed_to = |name: &str| {
        let mut renamed = named.iter().filter(|(_, one)| one.new_name() == Some(name));
        // An alias is renamed too, but was never written.
        let written = renamed.find(|(old, _)| !place.field(old).schemas.is_empty());
        written.map(|(old, _)| *old)
    };
    let mut fields = Vec::new();
    for (name, field) in &stored {
        let has_left = |(old, one): &(&str, Pending<'_>)| old == name && one.new_name().is_some();
        let earlier = renamed_to(name).or((!named.iter().any(has_left)).then_some(name));
        fields.extend(earlier.map(|earlier| (earlier, Some(field.get()))));
    }
    for (name, _) in &named {
        if fields.iter().all(|(known, _)| known != name) {
            fields.push((name, None));
        }
    }
    let place = place.tagged(|tag| {
        let is_edited = named.iter().any(|(name, _)| *name == tag);
        fields
            .iter()
            .find(|(name, _)| *name == tag && !is_edited)?
            .1
    });
    let mut members = Vec::new();
    for (name, field) in fields {
        let inner = place.field(name);
        if place.is_open() || !inner.schemas.is_empty() {
            let edits = step::within(edits, [name, "*"]);
            members.extend(value(step, field, inner, edits, depth + 1)?.map(|field| (name, field)));
        }
    }
    Ok(step::object_text(&members))
}
