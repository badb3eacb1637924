//! The test that the macro generates for each message. The type must match its schema file, and the committed samples must still
//! decode.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use super::{Change, Schema, advice, compatibility::incompatibilities, file};
use crate::{Message, decode::decode};

/// The environment variable that makes the test write its files.
const ACCEPT: &str = "OUTBOX_SCHEMA";

/// Checks that the message's schema matches its schema file, and that each sample next to that file can be decoded.
///
/// # Panics
///
/// If a check fails. The panic message says what changed and what to do.
#[track_caller]
pub fn check<M: Message>(crate_folder: &str) {
    let accept = match std::env::var(ACCEPT).as_deref() {
        Ok("accept") => true,
        Err(_) | Ok("") => false,
        Ok(other) => panic!("{ACCEPT} is `{other}`; the only value it takes is `accept`"),
    };
    let Some(schema) = Schema::of::<M>() else {
        return;
    };
    if let Err(text) = Lockfile::of(&schema, crate_folder, accept).check::<M>(&schema) {
        panic!("{text}");
    }
}

/// The schema and sample files of one topic.
struct Lockfile {
    folder: PathBuf,
    /// The folder as shown in error messages, relative to the package.
    shown: String,
    accept: bool,
}

const COMMAND: &str = "OUTBOX_SCHEMA=accept cargo test";

impl Lockfile {
    fn of(schema: &Schema, crate_folder: &str, accept: bool) -> Self {
        let shown = format!("schemas/{}", schema.topic());
        Self {
            folder: Path::new(crate_folder).join(&shown),
            shown,
            accept,
        }
    }

    fn check<M: Message>(&self, schema: &Schema) -> Result<(), String> {
        Self::read_back(schema)?;
        self.hold(schema)?;
        self.made::<M>(schema)?;
        let mut version = Some(schema.version());
        while let Some(this) = version {
            self.golden::<M>(this)?;
            version = this.checked_sub(1).filter(|earlier| {
                crate::version::Lineage::of::<M>()
                    .path_of(*earlier)
                    .is_some()
            });
        }
        Ok(())
    }

    /// Checks that the message type can read what it writes. That can fail because some serde attributes apply only to
    /// serializing or only to deserializing.
    fn read_back(schema: &Schema) -> Result<(), String> {
        let problems = incompatibilities(schema.reads(), schema.writes());
        if problems.is_empty() {
            return Ok(());
        }
        let told: Vec<_> = problems
            .iter()
            .map(|problem| format!("  `{}`: {}\n", problem.path, problem.why))
            .collect();
        Err(format!(
            "message `{}` ({schema}) can't read the payloads that it writes; check for a missing default, or a field that \
             serde serializes and deserializes under different names:\n{}",
            schema.title(),
            told.concat()
        ))
    }

    /// Compares the type with its schema file.
    fn hold(&self, schema: &Schema) -> Result<(), String> {
        let file = format!("v{}.json", schema.version());
        let title = schema.title();
        let Some(text) = self.read(&file)? else {
            if self.accept {
                return self.write(&file, &schema.to_json());
            }
            return Err(format!(
                "message `{title}` ({schema}) has no schema yet: {} is missing; to write it and its sample, run \
                 `{COMMAND}`, and commit them",
                self.at(&file)
            ));
        };
        let older = Schema::from_json(&text)
            .map_err(|error| format!("{} can't be read: {error}", self.at(&file)))?;
        if (older.topic(), older.version()) != (schema.topic(), schema.version()) {
            return Err(format!(
                "{} is the schema of {older}, not of {schema}: it was moved or copied there",
                self.at(&file)
            ));
        }
        if older == *schema {
            return Ok(());
        }
        let mut changes = older.changes(schema);
        if changes.is_empty() {
            changes.push(Change::of_structure());
        }
        let told: Vec<_> = changes
            .iter()
            .map(|change| format!("  {change}\n"))
            .collect();
        let told = format!(
            "message `{title}` ({schema}) does not match {}:\n{}",
            self.at(&file),
            told.concat()
        );
        if changes.iter().any(Change::is_breaking) {
            let successor = format!("v{}.json", schema.version() + 1);
            let has_successor = self.read(&successor)?.is_some();
            let advice = advice::advice(schema, &changes, has_successor, COMMAND);
            return Err(format!("{told}\n{advice}"));
        }
        if self.accept {
            return self.write(&file, &schema.to_json());
        }
        Err(format!(
            "{told}\n{}To accept this, run `{COMMAND}`, and commit the file",
            advice::lost(&changes)
        ))
    }

    /// Writes a sample of the newest version if it is missing.
    fn made<M: Message>(&self, schema: &Schema) -> Result<(), String> {
        let file = sample(schema.version());
        if self.read(&file)?.is_some() {
            return Ok(());
        }
        if !self.accept {
            return Err(format!(
                "message `{}` ({schema}) has no sample: {} is missing; to generate one, run `{COMMAND}`, or write a \
                 real payload there, and commit it",
                schema.title(),
                self.at(&file)
            ));
        }
        let mut text = String::new();
        super::write(&mut text, &schema.sample(), 0);
        text.push('\n');
        if let Err(why) = decode::<M>(M::VERSION, &text) {
            return Err(format!(
                "no sample of `{}` ({schema}) can be generated from its schema: {why}; write one by hand in {}",
                schema.title(),
                self.at(&file)
            ));
        }
        self.write(&file, &text)
    }

    /// Decodes the committed sample of a version with the current code.
    fn golden<M: Message>(&self, version: u32) -> Result<(), String> {
        let file = sample(version);
        // An earlier version has a test of its own, which reports a missing sample.
        let Some(text) = self.read(&file)? else {
            return Ok(());
        };
        match decode::<M>(version, &text) {
            Ok(_) => Ok(()),
            Err(why) => Err(format!(
                "{}, a payload of version {version}, can no longer be read as `{}`: {why}",
                self.at(&file),
                M::PATH
            )),
        }
    }

    fn at(&self, file: &str) -> String {
        format!("{}/{file}", self.shown)
    }

    fn read(&self, name: &str) -> Result<Option<String>, String> {
        match file::read(self.folder.join(name)) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{} can't be read: {error}", self.at(name))),
        }
    }

    fn write(&self, file: &str, text: &str) -> Result<(), String> {
        let written =
            fs::create_dir_all(&self.folder).and_then(|()| fs::write(self.folder.join(file), text));
        written.map_err(|error| format!("{} can't be written: {error}", self.at(file)))?;
        eprintln!("wrote {}", self.at(file));
        Ok(())
    }
}

fn sample(version: u32) -> String {
    format!("v{version}.sample.json")
}
