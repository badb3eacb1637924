//! The part of the schema test that proves a message's steps against the committed files of their versions.

mod layout;
mod results;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
};

use outbox_contracts::{
    file, payload_text,
    schema::step::{Failure, Layout, Steps},
};
use serde_json::Value;

use self::{
    layout::Places,
    results::{Results, comparable},
};
use super::{
    Contract,
    lockfile::{earlier_numbers, package_folder, require_rehearsal},
};
use crate::{
    message::MessageInfo,
    version::{
        back::undo,
        step::{Fault, File, Step, apply},
    },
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

impl Files {
    fn package(self) -> PathBuf {
        package_folder(self.folder, self.package).into()
    }

    /// The name of a version's schema file within the package, unless the owner's file does not show how it is formed.
    fn name(self, message: &MessageInfo, version: u32) -> Option<String> {
        if self.of_owner.is_empty() {
            return Some(format!("schemas/{}/v{version}.json", message.topic));
        }
        let (start, end) = self
            .of_owner
            .rsplit_once(&format!("v{}", message.version))?;
        Some(format!("{start}v{version}{end}"))
    }
}

/// The text of a version's committed sample.
pub(super) fn sample(message: &MessageInfo, version: u32) -> Option<String> {
    let files = message.files?;
    let name = files.name(message, version)?;
    file::read(files.package().join(name).with_extension("sample.json")).ok()
}

/// What a printed step needs to know about the earlier version.
pub(super) fn layout(older: &Contract) -> Layout {
    Places::layout(&File::new(&older.to_json()))
}

/// A version that the steps are proved to read.
pub(super) struct Proved {
    pub(super) schema: Contract,
    /// The changes of custom code, which no test can decide.
    pub(super) cautions: Vec<String>,
    /// The payloads with which the file of the step's results begins.
    examples: Vec<String>,
}

/// Proves all steps. If the version `is_new`, the custom code that it changes needs a rehearsal.
pub(super) fn check(message: &MessageInfo, newer: &Contract, is_new: bool) -> Result<(), String> {
    let mut examples = Vec::new();
    for step in message.steps {
        let proved = prove(message, newer, step.from)?;
        if is_new && step.from + 1 == newer.version && !proved.cautions.is_empty() {
            require_rehearsal(&format!(
                "message `{}` ({newer}) changes custom code that its step from version {} does not convert:\n  {}\n",
                newer.title(),
                step.from,
                proved.cautions.join("\n  ")
            ))?;
        }
        examples.push(proved.examples);
    }
    // Only steps that are all proved may write their results.
    for (step, examples) in message.steps.iter().zip(examples) {
        let version = Version::new(message, newer, step.from)?;
        let Version { subject, files, .. } = &version;
        let (topic, from) = (message.topic, step.from);
        // The folder of another team's files may not be ours to write to, and several types can read them.
        let name = match files.of_owner {
            "" => format!("schemas/{topic}/v{from}.step.sample.json"),
            _ => format!("steps/{topic}/v{from}.{}.sample.json", newer.title()),
        };
        let results = Results {
            subject,
            step,
            files: [&version.file(from)?, &version.file(from + 1)?],
        };
        results.check(&files.package(), &name, examples)?;
    }
    Ok(())
}

/// One version that a message reads with steps.
struct Version<'v> {
    message: &'v MessageInfo,
    newer: &'v Contract,
    files: Files,
    /// Names the step in errors.
    subject: String,
}

impl<'v> Version<'v> {
    fn new(message: &'v MessageInfo, newer: &'v Contract, number: u32) -> Result<Self, String> {
        let subject = format!(
            "the step of `{}` from version {number}",
            message.lineage.path
        );
        let files = message
            .files
            .ok_or_else(|| format!("{subject} has no schema files"))?;
        Ok(Self {
            message,
            newer,
            files,
            subject,
        })
    }

    fn name(&self, version: u32) -> Result<String, String> {
        self.files.name(self.message, version).ok_or_else(|| {
            format!(
                "{} needs that version's file; put `v{}` into the name of {}",
                self.subject, self.message.version, self.files.of_owner
            )
        })
    }

    fn load(&self, name: &str, version: u32) -> Result<Contract, String> {
        let (subject, package) = (&self.subject, self.files.package());
        let text = file::read(package.join(name)).map_err(|error| {
            format!("{subject} is proved against {name}, which can't be read: {error}; restore the file from your repository or from its owner")
        })?;
        let schema = match self.files.of_owner {
            "" => Contract::from_json(&text),
            _ => Contract::load(&package, name, file::text).map(|document| document.schema),
        };
        match schema.map_err(|why| format!("{name} can't be read: {why}"))? {
            schema if (&*schema.topic, schema.version) == (self.message.topic, version) => {
                Ok(schema)
            }
            schema => Err(format!(
                "{name} is the schema of {schema}, but {subject} needs that of version {version}"
            )),
        }
    }

    /// The schema of this or a later version, as a running step follows it.
    fn file(&self, version: u32) -> Result<File, String> {
        if version == self.newer.version {
            return Ok(File::new(&self.newer.to_json()));
        }
        Ok(File::new(
            &self.load(&self.name(version)?, version)?.to_json(),
        ))
    }
}

pub(super) fn prove(
    message: &MessageInfo,
    newer: &Contract,
    number: u32,
) -> Result<Proved, String> {
    let version = Version::new(message, newer, number)?;
    let subject = &version.subject;
    let name = version.name(number)?;
    let stem = name.trim_end_matches(".json");
    let mut older = vec![(name.clone(), version.load(&name, number)?)];
    let folder = version
        .files
        .package()
        .join(Path::new(&name).parent().unwrap_or(Path::new("")));
    for earlier in earlier_numbers(&folder, number).unwrap_or_default() {
        let name = format!("{stem}.earlier-{earlier}.json");
        older.push((name.clone(), version.load(&name, number)?));
    }
    let chain = &message.steps[message.steps.partition_point(|step| step.from < number)..];
    let files = (number..=newer.version).map(|number| version.file(number));
    let files = files.collect::<Result<Vec<_>, _>>()?;
    let places = chain
        .iter()
        .zip(&files)
        .map(|(step, file)| Places::of(step.file.map_or(file, |embedded| embedded())));
    let places = Vec::from_iter(places);
    let expanded = Vec::from_iter(
        places
            .iter()
            .zip(chain)
            .map(|(places, step)| places.expand(step)),
    );
    let steps = Steps {
        edits: Vec::from_iter(expanded.iter().map(|step| {
            Vec::from_iter(step.paths.iter().map(|(path, action)| (&**path, *action)))
        })),
        recursive: expanded.iter().map(|step| &*step.recursive).collect(),
        read: &|payload| {
            read(
                message,
                chain,
                &payload_text(payload),
                &files[files.len() - 1],
            )
        },
        subject: message,
        is_view: message.lineage.is_view,
    };
    let refuse = |fault: &str, problems: Vec<String>| match problems.join("\n  ").as_str() {
        "" => Ok(()),
        problems => Err(format!("{subject} {fault}:\n  {problems}")),
    };
    refuse(
        &format!("is ambiguous for {name}"),
        places[0].ambiguities(&chain[0], &steps.edits[0]),
    )?;
    if let Some(term) = steps
        .changed_term(&older[0].1, newer)
        .filter(|_| !steps.is_view)
    {
        return Err(format!(
            "{subject} does not fit {name}: {term}. A step keeps the key, the order, the tenant and the seal; restore it, or keep the old \
             type and name it in `from`"
        ));
    }
    let text = sample(message, number);
    let real = text.as_ref().and_then(|text| text.parse().ok());
    let schemas = Vec::from_iter(older.iter().map(|(_, schema)| schema));
    for (at, (name, schema)) in older.iter().enumerate() {
        let mut problems = steps.unknown_paths(&schemas, &|path| places[0].has(path));
        problems.extend(steps.problems(schema, newer, real.as_ref(), at == 0));
        if problems.is_empty() && at == 0 {
            problems = places[0].forgotten(&chain[0], &steps.edits[0], &files[1]);
        }
        refuse(&format!("does not read every payload of {name}"), problems)?;
    }
    if let Some(Err(Failure { why, .. })) = text
        .as_ref()
        .map(|text| read(message, chain, text, &files[files.len() - 1]))
    {
        return Err(format!("{subject} does not read {stem}.sample.json: {why}"));
    }
    let (_, mut schema) = older.swap_remove(0);
    if chain.iter().all(|step| step.is_reversible) {
        let current = sample(message, newer.version).and_then(|text| text.parse().ok());
        let back = |payload: &Value| {
            let sent = caught(|| undo(chain.iter(), &payload_text(payload)))?;
            Ok(sent.parse().unwrap_or_default())
        };
        let problems =
            steps.problems_going_back([&schema, newer], [real.as_ref(), current.as_ref()], &back);
        refuse(
            &format!("is reversible, but does not lead back to {name}"),
            problems,
        )?;
    }
    let generated = steps.examples(&schema, real.as_ref());
    let examples = text
        .into_iter()
        .chain(generated.iter().map(payload_text))
        .collect();
    let cautions = steps
        .cautions(&schema, newer)
        .iter()
        .map(ToString::to_string)
        .collect();
    if steps.is_view {
        schema.reads.clone_from(&schema.writes);
    }
    Ok(Proved {
        schema,
        cautions,
        examples,
    })
}

/// Applies the steps, and decodes the result. `current` is the schema of that result.
fn read(
    message: &MessageInfo,
    steps: &[Step],
    payload: &str,
    current: &File,
) -> Result<(Value, Option<Value>), Failure> {
    let run = || caught(|| apply(steps.iter(), payload));
    let text = run()?;
    let converted = comparable(&text, current);
    if comparable(&run()?, current) != converted {
        return Err(Failure {
            why: "two calls of a function differ, so each retry would get another value; derive the value from the payload".to_owned(),
            is_intended: false,
        });
    }
    let written = caught(|| {
        (message.read)(message.version, &text).map_err(|error| match (message.probe)(&text) {
            Ok(_) => Fault::Function(error.to_string()),
            Err(_) => Fault::Input(error.to_string()),
        })
    })?;
    Ok((converted, written.map(|text| comparable(&text, current))))
}

/// Runs the user's functions.
fn caught<T>(run: impl FnOnce() -> Result<T, Fault>) -> Result<T, Failure> {
    let panicked = |_| Err(Fault::Input("a function panics".to_owned()));
    let result = catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(panicked);
    result.map_err(|fault| Failure {
        why: fault.to_string(),
        is_intended: matches!(fault, Fault::Function(_)),
    })
}
