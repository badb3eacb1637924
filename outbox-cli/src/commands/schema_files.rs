//! Finds and reads the schema files for `outbox generate` and `outbox relay --schemas`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use outbox_contracts::{document::Files, file};
use outbox_generate::Message;
use serde_json::Value;

use super::contracts::files_in;
use crate::{failure::Failure, show::tell};

/// The limit on the size of all messages together. Each message holds its own copy of the files that it refers to.
const MOST_VALUES: usize = 3_000_000;

/// Returns the messages in the order of their topics and versions, without those that `skip` names.
pub(crate) fn read(places: &[PathBuf], skip: &[String]) -> Result<Vec<Message>, Failure> {
    let mut paths = BTreeSet::new();
    for place in places {
        let files = Vec::from_iter(
            files_in(place)?
                .into_iter()
                .filter(|path| !is_companion(path)),
        );
        if files.is_empty() {
            let place = place.display();
            return Err(Failure::Usage(format!(
                "found no schema file at {place}; name a folder with files such as orders.placed/v1.json"
            )));
        }
        paths.extend(files);
    }
    let mut messages = BTreeMap::new();
    let mut errors = Vec::new();
    let mut unused = BTreeSet::from_iter(skip);
    let allowed = Vec::from_iter(places.iter().flat_map(|place| place.canonicalize()));
    let mut files = Files::default();
    paths
        .iter()
        .for_each(|path| files.load(path, &allowed, file::text));
    let mut others = Vec::new();
    let mut used = BTreeSet::new();
    let mut seen = BTreeSet::new();
    let mut size = 0;
    for path in &paths {
        let name = path.to_string_lossy();
        let json = files.json(&name).unwrap_or(&Value::Null);
        // A file without any of our keywords holds definitions for the messages.
        if json
            .as_object()
            .is_some_and(|json| !json.keys().any(|key| key.starts_with("x-outbox")))
        {
            others.push(name);
            continue;
        }
        let topic = json["x-outbox-topic"].as_str().unwrap_or_default();
        let names = [
            topic.to_owned(),
            format!("{topic}/v{}", json["x-outbox-version"]),
        ];
        unused.retain(|name| !names.contains(name));
        if json.get("x-outbox-service").is_some() || skip.iter().any(|name| names.contains(name)) {
            continue;
        }
        match Message::from_files(&files, &name) {
            Ok(message) => {
                size += message.size();
                if size > MOST_VALUES {
                    errors.push(format!("{name}: with their references and alternatives, the messages up to this one have more than {MOST_VALUES} values; pass fewer schema files at once"));
                    return Err(failure(errors));
                }
                used.extend(message.sources().iter().cloned());
                if let Some((first, message)) = messages.insert(
                    (message.topic().to_owned(), message.version()),
                    (path, message),
                ) {
                    let first = first.display();
                    let second = path.display();
                    errors.push(format!("{first} and {second} both describe {message}; remove one, or change its `x-outbox-version`"));
                }
            }
            // Each message that refers to a faulty file reports the same error.
            Err(more) => errors.extend(more.into_iter().filter(|error| seen.insert(error.clone()))),
        }
    }
    errors.extend(
        unused
            .iter()
            .map(|name| format!("`--skip {name}` matches no schema file; check the spelling")),
    );
    if errors.is_empty() {
        for name in others.iter().filter(|name| !used.contains(name.as_ref())) {
            let text = format!(
                "{name} is not a message, and no message refers to it; set `x-outbox-topic`, `x-outbox-version` and `x-outbox-contract` to use it"
            );
            if messages.is_empty() {
                errors.push(text)
            } else {
                tell(&format!("warning: {text}"))
            }
        }
    }
    if errors.is_empty() && messages.is_empty() {
        errors.push(
            "every file is skipped or is a service file; name at least one message's schema"
                .to_owned(),
        );
    }
    if errors.is_empty() {
        Ok(messages.into_values().map(|(_, message)| message).collect())
    } else {
        Err(failure(errors))
    }
}

/// Prints all errors but the last, and returns that one.
pub(super) fn failure(mut errors: Vec<String>) -> Failure {
    let last = errors.pop().unwrap_or_default();
    errors
        .into_iter()
        .for_each(|error| Failure::Usage(error).tell());
    Failure::Usage(last)
}

/// Whether a file is a sample or a superseded schema, such as `v1.sample.json` or `v1.earlier-1.json`.
fn is_companion(path: &Path) -> bool {
    let kind = path
        .file_stem()
        .and_then(|stem| Path::new(stem).extension()?.to_str());
    kind.is_some_and(|kind| kind == "sample" || kind.starts_with("earlier-"))
}
