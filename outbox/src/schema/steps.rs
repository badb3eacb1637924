//! The part of the schema test that proves a message's steps against the committed files of their versions.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

use outbox_contracts::{
    file, payload_text,
    schema::step::{Action, Failure, Steps},
};
use serde_json::Value;

use super::{
    Contract,
    lockfile::{earlier_numbers, package_folder, require_rehearsal},
};
use crate::{
    message::MessageInfo,
    version::step::{self, Edit, Fault},
};

/// Where the schema files of a message are.
#[derive(Debug, Clone, Copy)]
pub struct Files {
    /// The folder of the message's package at compile time.
    pub folder: &'static str,
    /// The name of that package.
    pub package: Option<&'static str>,
    /// The argument `schema`, or an empty string.
    pub of_owner: &'static str,
}

/// A version that the steps are proved to read.
pub(super) struct Proved {
    pub(super) schema: Contract,
    /// The changes of custom code, which no test can decide.
    pub(super) cautions: Vec<String>,
}

/// Proves all steps. If the version `is_new`, the custom code that it changes needs a rehearsal.
pub(super) fn check(message: &MessageInfo, newer: &Contract, is_new: bool) -> Result<(), String> {
    for step in message.steps {
        let cautions = prove(message, newer, step.from)?.cautions;
        if is_new && step.from + 1 == newer.version && !cautions.is_empty() {
            require_rehearsal(&format!(
                "message `{}` ({newer}) changes custom code that its step from version {} does not convert:\n  {}\n",
                newer.title(),
                step.from,
                cautions.join("\n  ")
            ))?;
        }
    }
    Ok(())
}

pub(super) fn prove(
    message: &MessageInfo,
    newer: &Contract,
    version: u32,
) -> Result<Proved, String> {
    let subject = format!(
        "the step of `{}` from version {version}",
        message.lineage.path
    );
    let files = message
        .step_files
        .ok_or_else(|| format!("{subject} has no schema files"))?;
    let package = PathBuf::from(package_folder(files.folder, files.package));
    let name = match files.of_owner.rsplit_once(&format!("v{}", message.version)) {
        _ if files.of_owner.is_empty() => format!("schemas/{}/v{version}.json", message.topic),
        Some((start, end)) => format!("{start}v{version}{end}"),
        None => {
            return Err(format!(
                "{subject} needs that version's file; put `v{}` into the name of {}",
                message.version, files.of_owner
            ));
        }
    };
    let load = |name: &str| {
        let text = file::read(package.join(name)).map_err(|error| {
            format!("{subject} is proved against {name}, which can't be read: {error}; restore the file from your repository or from its owner")
        })?;
        let schema = match files.of_owner {
            "" => Contract::from_json(&text),
            _ => Contract::load(&package, name, file::text).map(|document| document.schema),
        };
        match schema.map_err(|why| format!("{name} can't be read: {why}"))? {
            schema if (&*schema.topic, schema.version) == (message.topic, version) => Ok(schema),
            schema => Err(format!(
                "{name} is the schema of {schema}, but {subject} needs that of its own version"
            )),
        }
    };
    let stem = name.trim_end_matches(".json");
    let mut older = vec![(name.clone(), load(&name)?)];
    let folder = package.join(Path::new(&name).parent().unwrap_or(&package));
    for number in earlier_numbers(&folder, version).unwrap_or_default() {
        let name = format!("{stem}.earlier-{number}.json");
        older.push((name.clone(), load(&name)?));
    }
    let steps = Steps {
        edits: message
            .steps
            .iter()
            .filter(|step| step.from >= version)
            .map(edits)
            .collect(),
        read: &|payload| read(message, version, &payload_text(payload)),
        subject: message,
        is_view: message.lineage.is_view,
    };
    let sample = file::read(package.join(format!("{stem}.sample.json"))).ok();
    if let Some(term) = steps
        .changed_term(&older[0].1, newer)
        .filter(|_| !steps.is_view)
    {
        return Err(format!(
            "{subject} does not fit {name}: {term}. A step keeps the key, the order, the tenant and the seal; restore it, or keep the old \
             type and name it in `from`"
        ));
    }
    let parsed = sample.as_ref().and_then(|text| text.parse().ok());
    for (at, (name, schema)) in older.iter().enumerate() {
        let mut problems =
            steps.unknown_paths(&Vec::from_iter(older.iter().map(|(_, schema)| schema)));
        problems.extend(steps.problems(schema, newer, parsed.as_ref(), at == 0));
        if !problems.is_empty() {
            return Err(format!(
                "{subject} does not read every payload of {name}:\n  {}",
                problems.join("\n  ")
            ));
        }
    }
    if let Some(Err(Failure { why, .. })) = sample.map(|text| read(message, version, &text)) {
        return Err(format!("{subject} does not read {stem}.sample.json: {why}"));
    }
    let (_, mut schema) = older.swap_remove(0);
    let cautions = steps
        .cautions(&schema, newer)
        .iter()
        .map(ToString::to_string)
        .collect();
    if steps.is_view {
        schema.reads.clone_from(&schema.writes);
    }
    Ok(Proved { schema, cautions })
}

fn edits(step: &step::Step) -> Vec<(&'static str, Action)> {
    let action = |edit: &Edit| match edit {
        Edit::Convert(_) => Action::Convert,
        Edit::Rename(name) => Action::Rename(name),
        Edit::Drop => Action::Drop,
        Edit::Fill(_) => Action::Fill,
    };
    step.edits
        .iter()
        .map(|(path, edit)| (*path, action(edit)))
        .collect()
}

fn read(
    message: &MessageInfo,
    version: u32,
    payload: &str,
) -> Result<(Value, Option<Value>), Failure> {
    let read = || {
        let converted =
            step::apply(message.steps, version, payload).map_err(|fault| match fault {
                Fault::Input(why) => Failure {
                    why,
                    is_intended: false,
                },
                Fault::Function(why) => Failure {
                    why,
                    is_intended: true,
                },
            })?;
        let written = (message.read)(message.version, &converted).map_err(|error| Failure {
            why: error.to_string(),
            is_intended: (message.probe)(&converted).is_ok(),
        })?;
        Ok((
            converted.parse().unwrap_or_default(),
            written.and_then(|text| text.parse().ok()),
        ))
    };
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| {
        Err(Failure {
            why: "a function panics".to_owned(),
            is_intended: false,
        })
    })
}
