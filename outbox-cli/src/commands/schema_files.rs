//! Finds and reads the schema files for `outbox generate` and `outbox relay --schemas`.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use outbox_generate::Message;
use serde_json::Value;

use super::contracts::files_in;
use crate::{failure::Failure, file};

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
    let (mut messages, mut errors, mut unused) =
        (BTreeMap::new(), Vec::new(), BTreeSet::from_iter(skip));
    for path in &paths {
        let text = file::read(path).map_err(|error| error.to_string());
        // A skipped file may use keywords that are not supported.
        let json: Value = text
            .as_ref()
            .ok()
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default();
        let topic = json["x-outbox-topic"].as_str().unwrap_or_default();
        let names = [
            topic.to_owned(),
            format!("{topic}/v{}", json["x-outbox-version"]),
        ];
        unused.retain(|name| !names.contains(name));
        if json.get("x-outbox-service").is_some() || skip.iter().any(|name| names.contains(name)) {
            continue;
        }
        match text.and_then(|text| Message::from_json(&text)) {
            Ok(message) => {
                if let Some((first, message)) = messages.insert(
                    (message.topic().to_owned(), message.version()),
                    (path, message),
                ) {
                    let (first, second) = (first.display(), path.display());
                    errors.push(format!("{first} and {second} both describe {message}; remove one, or change its `x-outbox-version`"));
                }
            }
            Err(why) => errors.push(format!("{}: {why}", path.display())),
        }
    }
    errors.extend(
        unused
            .iter()
            .map(|name| format!("`--skip {name}` matches no schema file; check the spelling")),
    );
    if errors.is_empty() && messages.is_empty() {
        errors.push(
            "every file is skipped or is a service file; name at least one message's schema"
                .to_owned(),
        );
    }
    match errors.is_empty() {
        true => Ok(messages.into_values().map(|(_, message)| message).collect()),
        false => Err(failure(errors)),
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
