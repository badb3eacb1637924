//! The committed results of a step, which show an edit of its functions as a difference.

use std::{io::ErrorKind, path::Path};

use outbox_contracts::file;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};

use super::caught;
use crate::{
    schema::lockfile::{COMMAND, is_accepting, require_rehearsal, save},
    version::{
        back::undo,
        file::{File, Place},
        step::{Step, apply},
    },
};

/// One entry of the file. The payloads stay text, so that their numbers stay exact.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    before: Box<RawValue>,
    after: Option<Box<RawValue>>,
    /// What a reversible step makes of `after`.
    back: Option<Box<RawValue>>,
}

/// One step, and the schema files of the versions before and after it.
pub(super) struct Results<'r> {
    pub(super) subject: &'r str,
    pub(super) step: &'r Step,
    pub(super) files: [&'r File; 2],
}

impl Results<'_> {
    /// Compares the step's results with those in the file `name`. A missing file begins with `payloads`.
    pub(super) fn check(
        &self,
        package: &Path,
        name: &str,
        payloads: Vec<String>,
    ) -> Result<(), String> {
        let Self {
            subject,
            step,
            files,
        } = *self;
        let text = match file::read(package.join(name)) {
            Ok(text) => text,
            Err(error) if error.kind() == ErrorKind::NotFound => list(
                payloads
                    .iter()
                    .map(|payload| format!("{{ \"before\": {payload} }}")),
            ),
            Err(error) => return Err(format!("{name} can't be read: {error}")),
        };
        let entries: Vec<Entry> = serde_json::from_str(&text).map_err(|error| {
            format!("{name} can't be read: {error}; it is a list of entries such as `{{ \"before\": PAYLOAD }}`")
        })?;
        let mut is_complete = true;
        let mut differences = String::new();
        let mut written = Vec::new();
        for entry in entries {
            let before = one_line(entry.before.get());
            let fails = |why| format!("{subject} fails on {before}, a payload for {name}: {why}");
            let after = caught(|| apply([step].into_iter(), &before))
                .map_err(|failure| fails(failure.why))?;
            // A function may refuse to go back, which is a result too.
            let back = match step
                .is_reversible
                .then(|| caught(|| undo([step].into_iter(), &after)))
            {
                Some(Err(failure)) if failure.is_intended => Some("\"an error\"".to_owned()),
                back => back.transpose().map_err(|failure| fails(failure.why))?,
            };
            let mut members = format!("\"before\": {before}");
            let results = [
                ("after", entry.after, Some(after), files[1]),
                ("back", entry.back, back, files[0]),
            ];
            for (member, saved, result, file) in results {
                is_complete &= saved.is_some() == result.is_some();
                let Some(mut result) = result.as_deref().map(one_line) else {
                    continue;
                };
                match saved.map(|saved| one_line(saved.get())) {
                    Some(saved) if comparable(&saved, file) == comparable(&result, file) => {
                        result = saved
                    }
                    Some(saved) => {
                        differences += &format!(
                            "  before: {before}\n  - {member}: {saved}\n  + {member}: {result}\n"
                        )
                    }
                    None => {}
                }
                members += &format!(",\n    \"{member}\": {result}");
            }
            written.push(format!("{{\n    {members}\n  }}"));
        }
        if !differences.is_empty() {
            require_rehearsal(&format!(
                "{subject} no longer gives the results in {name}:\n{differences}"
            ))?;
        } else if is_complete {
            return Ok(());
        } else if !is_accepting() {
            return Err(format!(
                "{subject} has results that {name} lacks; to write them, run `{COMMAND}`, and check and commit the file"
            ));
        }
        save(&package.join(name), &list(written.into_iter()))
            .map_err(|error| format!("{name} can't be written: {error}"))?;
        eprintln!("wrote {name}");
        Ok(())
    }
}

fn list(entries: impl Iterator<Item = String>) -> String {
    format!("[\n  {}\n]\n", Vec::from_iter(entries).join(",\n  "))
}

/// A line break in JSON is never within a string.
fn one_line(json: &str) -> String {
    json.lines().map(str::trim).collect()
}

/// Parses a payload, and sorts its sets, whose order may be random.
pub(super) fn comparable(payload: &str, file: &File) -> Value {
    fn sort(value: &mut Value, place: &Place<'_>) {
        match value {
            Value::Object(fields) => {
                fields
                    .iter_mut()
                    .for_each(|(name, field)| sort(field, &place.field(name)));
            }
            Value::Array(items) => {
                items
                    .iter_mut()
                    .enumerate()
                    .for_each(|(at, item)| sort(item, &place.item(at)));
                if place
                    .schemas
                    .iter()
                    .any(|schema| schema["uniqueItems"] == true)
                {
                    items.sort_by_cached_key(Value::to_string);
                }
            }
            _ => {}
        }
    }
    let mut value = payload.parse().unwrap_or_default();
    sort(&mut value, &file.read());
    value
}
