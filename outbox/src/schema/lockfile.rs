//! The test that the macro generates for each message. The type must match its schema file, and the committed samples must still
//! decode.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use outbox_contracts::{file, pretty, schema::advice};

use super::{
    Change, Contract, Schema, nested_rules,
    renames::{self, Enum},
    round_trip, this_build,
};
use crate::{Message, decode::decode, message::MessageInfo};

/// The environment variable that makes the test write its files.
const ACCEPT: &str = "OUTBOX_SCHEMA";

/// The folder of the package under test, given its folder and its name at compile time. The two folders differ after a move, and for a
/// nextest archive.
#[must_use]
pub fn package_folder(compiled_in: &str, package: Option<&str>) -> String {
    // A program that another package's test has started inherits that package's variables.
    let is_own = package.is_some() && std::env::var("CARGO_PKG_NAME").ok().as_deref() == package;
    let present = std::env::var("CARGO_MANIFEST_DIR").ok().filter(|_| is_own);
    present.unwrap_or_else(|| compiled_in.to_owned())
}

/// Checks that the message's schema matches its schema file, and that each sample next to that file can be decoded.
///
/// # Panics
///
/// If a check fails. The panic message says what changed and what to do.
#[track_caller]
pub fn check<M: Message>(crate_folder: &str) {
    check_type::<M>(crate_folder, None);
}

/// Like [`check`], for a variant of the enum `name`. `conditional` has the messages of its variants with a `#[cfg]`, separated by spaces.
///
/// # Panics
///
/// If a check fails.
#[track_caller]
pub fn check_variant<M: Message>(crate_folder: &str, name: &str, conditional: &str) {
    check_type::<M>(crate_folder, Some(Enum { name, conditional }));
}

#[track_caller]
fn check_type<M: Message>(crate_folder: &str, of_enum: Option<Enum<'_>>) {
    if this_build::only_lists::<M>(true) {
        return;
    }
    assert!(
        Path::new(crate_folder).is_dir(),
        "the package's folder {crate_folder} does not exist; run the tests with cargo or nextest, which say where it is now"
    );
    let accept = is_accepting();
    let Some(schema) = Schema::of::<M>() else {
        return;
    };
    let checked = renames::check(Path::new(crate_folder), &schema, of_enum, accept)
        .and_then(|()| Lockfile::of(&schema, crate_folder, accept).check::<M>(&schema));
    if let Err(text) = checked {
        panic!("{text}");
    }
}

/// What the user has asked of the tests.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Compare,
    /// Write the files of compatible changes.
    Accept,
    /// Also write those of the changes that only a rehearsal can decide.
    Rehearsed,
}

/// Whether the user has asked the tests to write their files.
#[track_caller]
pub(super) fn is_accepting() -> bool {
    mode() != Mode::Compare
}

#[track_caller]
fn mode() -> Mode {
    // In cmd.exe, `set OUTBOX_SCHEMA=accept && cargo test` makes the space part of the value.
    match std::env::var(ACCEPT).as_deref().map(str::trim_end) {
        Ok("accept") => Mode::Accept,
        Ok("rehearsed") => Mode::Rehearsed,
        Err(_) | Ok("") => Mode::Compare,
        Ok(other) => panic!("{ACCEPT} is `{other}`; it takes `accept` or `rehearsed`"),
    }
}

/// Refuses the changes that `told` describes, unless the user has tried them on the stored messages.
pub(super) fn require_rehearsal(told: &str) -> Result<(), String> {
    match mode() {
        Mode::Rehearsed => Ok(()),
        _ => Err(format!(
            "{told}\nThe test can't decide this. Rehearse the stored messages with this build, unless there are none; then run `{}`, and \
             commit the file",
            COMMAND.replace("accept", "rehearsed")
        )),
    }
}

/// Replaces a file in one step, so that neither an interrupted test nor a concurrent one leaves or reads half of it.
pub(super) fn save(path: &Path, text: &str) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let path = &path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let draft = path.with_extension(uuid::Uuid::new_v4().to_string());
    let saved = fs::write(&draft, text).and_then(|()| fs::rename(&draft, path));
    saved.inspect_err(|_| drop(fs::remove_file(&draft)))
}

/// The schema and sample files of one topic.
struct Lockfile {
    folder: PathBuf,
    /// The folder as shown in error messages, relative to the package.
    shown: String,
    accept: bool,
}

pub(super) const COMMAND: &str = outbox_contracts::ACCEPT_COMMAND;

pub(super) const UNSTABLE: &str = "is different each time that it is generated, so no file can match it; look for a random value or the \
    current time in a `#[schemars(..)]` attribute or in a `JsonSchema` impl";

/// The names and the texts of the files that an accepted change needs.
type Writes = Vec<(String, String)>;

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
        nested_rules::check(&MessageInfo::of::<M>())?;
        let held = self.hold(schema, &MessageInfo::of::<M>());
        if !held.as_ref().is_ok_and(Vec::is_empty) {
            self.is_only_type::<M>(schema)?;
        }
        let is_new = !self
            .folder
            .join(format!("v{}.json", schema.version()))
            .exists();
        let writes = held.map_err(|why| {
            why + if is_new && M::VERSION == 1 {
                other_target::<M>()
            } else {
                ""
            }
        })?;
        super::steps::check(&MessageInfo::of::<M>(), schema.full(), is_new)?;
        let mut version = Some(schema.version());
        while let Some(this) = version {
            self.golden::<M>(this)?;
            version = this
                .checked_sub(1)
                .filter(|earlier| crate::version::Lineage::of::<M>().at(*earlier).is_some());
        }
        for (file, text) in writes {
            self.write(&file, &text)?;
        }
        self.made::<M>(schema)
    }

    /// Checks that a file which is about to change would then satisfy every test of this program.
    fn is_only_type<M: Message>(&self, schema: &Schema) -> Result<(), String> {
        let mut rivals = this_build::rivals(schema)?;
        if rivals.iter().any(|path| path == M::PATH) {
            return Err(format!("the schema of `{}` {UNSTABLE}", M::PATH));
        }
        if rivals.is_empty() {
            return Ok(());
        }
        rivals.push(M::PATH.to_owned());
        rivals.sort();
        Err(format!(
            "different types share {}: `{}`. Let one of them own it. Add `role = reader` to a narrower view of the message, and \
             `schema = false` to a message that only a test uses",
            self.at(&format!("v{}.json", schema.version())),
            rivals.join("`, `")
        ))
    }

    /// Checks that the message type can read what it writes. That can fail because some serde attributes apply only to
    /// serializing or only to deserializing.
    fn read_back(schema: &Schema) -> Result<(), String> {
        let mut problems = schema.short.compare(&schema.short.clone().derived());
        // A comparison that reaches its limit has found no fault in the type. The round trip still tries its payloads.
        problems.retain(|problem| problem.is_certain || !problem.why.contains("limit of work"));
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
            schema.short.title(),
            told.concat()
        ))
    }

    /// Compares the type with its schema file. Only an accepted change returns any files to write.
    fn hold(&self, schema: &Schema, message: &MessageInfo) -> Result<Writes, String> {
        let file = format!("v{}.json", schema.version());
        let title = schema.short.title();
        let Some(text) = self.read(&file)? else {
            round_trip::check(schema, message)?;
            if self.accept {
                return Ok(vec![(file, schema.to_json())]);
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
        if older.full() == schema.full() {
            return round_trip::check_unchanged(schema, message, self.accept).map(|()| Vec::new());
        }
        let (older, newer) = older.comparable(schema);
        if older == newer {
            round_trip::check_unchanged(schema, message, self.accept)?;
            // A file of an earlier release passes until the user accepts the current form.
            return if self.accept {
                Ok(vec![(file, schema.to_json())])
            } else {
                Ok(Vec::new())
            };
        }
        round_trip::check(schema, message)?;
        let mut changes = older.changes(&newer);
        if !changes.iter().any(Change::is_breaking) {
            newer.replay(&older, message, &mut changes);
        }
        if changes.is_empty() {
            changes.push(Change::of_structure());
        }
        let told = format!(
            "message `{title}` ({schema}) does not match {}:\n{}",
            self.at(&file),
            advice::describe(&changes)
        );
        if changes.iter().any(Change::is_breaking) {
            let successor = format!("v{}.json", schema.version() + 1);
            let has_successor = self.read(&successor)?.is_some();
            let layout = super::steps::layout(&older);
            let advice = advice::advice(&older, &newer, &changes, &layout, has_successor, COMMAND);
            return Err(format!("{told}\n{advice}"));
        }
        let renames = advice::lost(&changes);
        if !renames.is_empty() {
            return Err(format!(
                "message `{title}` ({schema}) seems to rename optional fields of {}, whose values would be lost between builds:\n\
                 {renames}If the fields are unrelated, accept the removal first, and then the addition",
                self.at(&file)
            ));
        }
        self.hold_earlier(&newer)?;
        if changes.iter().any(Change::needs_rehearsal) {
            require_rehearsal(&told)?;
        }
        if self.accept {
            for change in changes
                .iter()
                .filter(|change| change.is_caution() && !change.needs_rehearsal())
            {
                super::warn(&format!("message `{title}` ({schema}): {change}"));
            }
            let mut writes = Vec::new();
            if !older.fields_removed_in(&newer).is_empty() {
                let last = self.earlier(newer.version)?.into_iter().max().unwrap_or(0);
                writes.push((
                    earlier(newer.version, last.saturating_add(1)),
                    older.to_json(),
                ));
            }
            writes.push((file, schema.to_json()));
            return Ok(writes);
        }
        Err(format!(
            "{told}\nTo accept this, run `{COMMAND}`, and commit the file"
        ))
    }

    /// Compares a changed type with the schemas from before a field was removed. The field must not come back with another type.
    fn hold_earlier(&self, newer: &Contract) -> Result<(), String> {
        for number in self.earlier(newer.version)? {
            let file = earlier(newer.version, number);
            let older = Contract::from_json(&self.read(&file)?.unwrap_or_default());
            let changes = older
                .map_err(|error| format!("{} can't be read: {error}", self.at(&file)))?
                .payload_changes(newer);
            let breaking = changes.iter().filter(|change| change.is_breaking());
            let told = String::from_iter(breaking.map(|change| format!("  {change}\n")));
            if !told.is_empty() {
                return Err(format!(
                    "message `{}` ({newer}) is not compatible with {}, its schema before a field was removed:\n{told}\n\
                     Give a new field a new name. If no message and no reader from that time is left, delete the file, which \
                     ends this comparison",
                    newer.title(),
                    self.at(&file)
                ));
            }
        }
        Ok(())
    }

    /// The numbers of a version's earlier schema files.
    fn earlier(&self, version: u32) -> Result<Vec<u32>, String> {
        earlier_numbers(&self.folder, version)
            .map_err(|error| format!("{} can't be read: {error}", self.shown))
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
                schema.short.title(),
                self.at(&file)
            ));
        }
        let text = pretty(&schema.sample());
        if let Err(why) = decode::<M>(M::VERSION, &text) {
            return Err(format!(
                "no sample of `{}` ({schema}) can be generated from its schema: {why}; write one by hand in {}",
                schema.short.title(),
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
            Ok(text) => match outbox_contracts::merge_conflict(&text) {
                Some(conflict) => Err(format!("{} can't be read: {conflict}", self.at(name))),
                None => Ok(Some(text)),
            },
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("{} can't be read: {error}", self.at(name))),
        }
    }

    fn write(&self, file: &str, text: &str) -> Result<(), String> {
        let written = save(&self.folder.join(file), text);
        written.map_err(|error| format!("{} can't be written: {error}", self.at(file)))?;
        eprintln!("wrote {}", self.at(file));
        Ok(())
    }
}

/// Advice for a message outside the package's main crate. Other test programs may have types for the same file, which this one can't see.
fn other_target<M: Message>() -> &'static str {
    let package = std::env::var("CARGO_PKG_NAME")
        .unwrap_or_default()
        .replace('-', "_");
    if M::PATH.split("::").next() == Some(&package) {
        ""
    } else {
        "\nIf only a test uses this message, add `schema = false` to its attribute instead"
    }
}

fn earlier(version: u32, number: u32) -> String {
    format!("v{version}.earlier-{number}.json")
}

fn sample(version: u32) -> String {
    format!("v{version}.sample.json")
}

pub(super) fn earlier_numbers(folder: &Path, version: u32) -> io::Result<Vec<u32>> {
    let files = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    let prefix = format!("v{version}.earlier-");
    let number = |file: &fs::DirEntry| {
        file.file_name()
            .to_str()?
            .strip_prefix(&prefix)?
            .strip_suffix(".json")?
            .parse()
            .ok()
    };
    Ok(files.iter().filter_map(number).collect())
}
