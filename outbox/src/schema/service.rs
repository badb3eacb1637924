//! Writes the service file.

use std::{collections::BTreeMap, io::ErrorKind, path::Path};

use outbox_contracts::{
    build::Build,
    file, payload_text,
    schema::{DECODE, ENCODE, Subject as _, Terms},
    service::{self, Entry, Reader},
};

use super::{
    describe::{self, Form},
    lockfile::{COMMAND, UNSTABLE, is_accepting, save},
};
use crate::{
    Router,
    event::Messages,
    message::MessageInfo,
    router::{AnyEntry, Callee, Work},
    source::entry::AnyReception,
};

/// Describes what one build of a service publishes, handles, forwards and receives, for `outbox check` and `outbox catalogue`.
///
/// See [Contracts between services](crate::docs::contracts).
///
/// ```no_run
/// # #[outbox::message(topic = "orders.placed")]
/// # pub struct OrderPlaced { pub order: i64 }
/// # fn example(router: &outbox::Router) {
/// outbox::schema::Service::new("orders")
///     .router(router)
///     .publishes::<OrderPlaced>()
///     .assert_file("schemas/service.json");
/// # }
/// ```
#[derive(Debug, Clone)]
#[must_use = "call `assert_file` to check or write the service file"]
pub struct Service {
    name: String,
    pub(crate) published: Vec<MessageInfo>,
    entries: Vec<AnyEntry>,
    receptions: Vec<AnyReception>,

    external: Vec<String>,
    unrelated: Vec<String>,
}

impl Service {
    /// Begins the description. All builds of a service must use the same name.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            published: Vec::new(),
            entries: Vec::new(),
            receptions: Vec::new(),

            external: Vec::new(),
            unrelated: Vec::new(),
        }
    }

    /// Adds the handlers, forwards and sources of a router, including those of the routers that it joins.
    pub fn router<S>(mut self, router: &Router<S>) -> Self {
        self.entries.extend(router.entries());
        self.receptions.extend(router.contents().receptions);
        self
    }

    /// Adds a message or an event enum that the service publishes. The compiler can't find these for you, so list every one.
    pub fn publishes<M: Messages>(mut self) -> Self {
        self.published.extend(
            M::OUTBOX_TYPES
                .iter()
                .filter_map(|message| message.lineage.message()),
        );
        self
    }

    /// Declares that a program without a service file publishes or forwards a topic, such as a payment provider or Debezium.
    ///
    /// Without the declaration, the verdict of `outbox check` is unknown for a topic that is received, but that no service forwards.
    /// This service must read or publish the topic. Publishers and readers that have a file are still compared.
    pub fn external(mut self, topic: impl Into<String>) -> Self {
        self.external.push(topic.into());
        self
    }

    /// Declares that a topic in the package's folder `schemas` belongs to another service: this one neither publishes nor reads it.
    ///
    /// Without the declaration, the verdict of `outbox check` is unknown for such a topic, because [`publishes`](Self::publishes) may
    /// have been forgotten.
    pub fn unrelated(mut self, topic: impl Into<String>) -> Self {
        self.unrelated.push(topic.into());
        self
    }

    /// Returns the contents of the service file. The same description always produces the same text.
    ///
    /// # Panics
    ///
    /// If a message has a step that its schema test refuses.
    #[must_use]
    pub fn to_json(&self) -> String {
        self.text(Form::Current)
    }

    fn text(&self, form: Form) -> String {
        let mut publishes: Vec<_> = self
            .published
            .iter()
            .map(|message| describe::full(message, form, true).0)
            .collect();
        publishes.sort_by(|one, other| {
            let order = (&one.topic, one.version).cmp(&(&other.topic, other.version));
            order.then_with(|| one.to_json().cmp(&other.to_json()))
        });
        publishes.dedup();
        let mut build = Build::from(service::Service {
            name: self.name.clone(),
            publishes,
            reads: self.readers(form),
        });
        build.routing.external.extend(self.external.iter().cloned());
        build
            .routing
            .unrelated
            .extend(self.unrelated.iter().cloned());
        build.to_json()
    }

    /// Checks that the service file is up to date. With `OUTBOX_SCHEMA=accept` in the environment, writes the file instead.
    ///
    /// Call it in a test. Cargo runs tests in the folder of the package's `Cargo.toml`, so a relative path starts there.
    ///
    /// # Panics
    ///
    /// If the file is missing or out of date, or can't be read or written.
    #[track_caller]
    pub fn assert_file(&self, path: impl AsRef<Path>) {
        if let Err(why) = self.compare(path.as_ref(), is_accepting()) {
            panic!("{} {why}", path.as_ref().display());
        }
    }

    fn compare(&self, path: &Path, accept: bool) -> Result<(), String> {
        let text = self.to_json();
        if file::read(path).is_ok_and(|saved| saved == text) {
            return Ok(());
        }
        let present =
            Build::from_json(&text).map_err(|why| format!("can't be generated: {why}"))?;
        let state = match file::read(path).map(|saved| Build::from_json(&saved)) {
            Ok(Ok(saved)) if saved == present => return Ok(()),
            Ok(Ok(saved)) if !accept && self.is_earlier_form(&saved, &present) => return Ok(()),
            Ok(Ok(saved)) => {
                for warning in super::subscribers::renames(&saved.service, &present.service) {
                    super::warn(&warning);
                }
                "does not match this build"
            }
            // A relay embeds the file, so it has to exist before the test that writes it compiles.
            Ok(Err(_)) if file::read(path).is_ok_and(|saved| saved.trim().is_empty()) => "is empty",
            Ok(Err(why)) if why.contains(outbox_contracts::MERGE_CONFLICT) => {
                return Err(format!("can't be read: {why}"));
            }
            // The path may be a mistake, and the file something else.
            Ok(Err(why)) => {
                return Err(format!(
                    "can't be read: {why}. To replace the file, delete it and run `{COMMAND}`; a renamed subscriber then goes unnoticed"
                ));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => "is missing",
            Err(error) => return Err(format!("can't be read: {error}")),
        };
        if !accept {
            Err(format!(
                "{state}; to write it, run `{COMMAND}`, and commit it"
            ))
        } else if self.to_json() != text {
            Err(UNSTABLE.to_owned())
        } else {
            save(path, &text).map_err(|error| format!("can't be written: {error}"))
        }
    }

    /// Whether an earlier release would have written this file for the same build.
    fn is_earlier_form(&self, saved: &Build, present: &Build) -> bool {
        let is_same = |build: &Build| saved.with_notes_of(build) == *build;
        is_same(present)
            || Build::from_json(&self.text(Form::Released)).is_ok_and(|build| is_same(&build))
    }

    /// Groups the routers' entries by their message type.
    fn readers(&self, form: Form) -> Vec<Reader> {
        let mut readers = BTreeMap::new();
        for AnyEntry { info, work, .. } in &self.entries {
            let reader = readers
                .entry((info.topic, info.lineage.version, info.lineage.path))
                .or_insert_with(|| {
                    let (versions, uninspected) = match info.lineage.message() {
                        Some(message) => describe::versions(message, form),
                        None => (
                            vec![describe::of_any_payload(
                                info.topic,
                                info.lineage.version,
                                Terms::default(),
                            )],
                            Vec::new(),
                        ),
                    };
                    Reader {
                        topic: info.topic.to_owned(),
                        versions,
                        uninspected,
                        ..Reader::default()
                    }
                });
            match work {
                Work::Many(Callee::Sink(exit)) => {
                    if let Some((encoder, newest)) = exit
                        .encoder
                        .filter(|_| form == Form::Current)
                        .zip(reader.versions.last_mut())
                    {
                        let version = newest.version;
                        let sample = info.lineage.message().and_then(|message| message.sample());
                        newest.record_function(ENCODE, sample.as_ref(), &|payload| {
                            Some(body(
                                &encoder.encode(version, &payload_text(payload)).ok()?.body,
                            ))
                        });
                    }

                    reader.forwards.push(Entry {
                        sends: info.sends,
                        ..entry(info.name, info.subscriber, exit.encoder.is_some())
                    })
                }
                _ => reader
                    .handlers
                    .push(entry(info.name, info.subscriber, false)),
            }
        }
        for reader in readers.values_mut() {
            let sources = self
                .receptions
                .iter()
                .filter(|source| source.topic == reader.topic);
            let mut messages = self
                .entries
                .iter()
                .filter(|entry| entry.info.topic == reader.topic);
            let sample = messages.find_map(|entry| entry.info.lineage.message()?.sample());
            let decoders = sources.clone().filter_map(|source| source.message.decode);
            for decode in decoders.filter(|_| form == Form::Current) {
                let Some(newest) = reader.versions.last_mut() else {
                    continue;
                };
                let version = newest.version;
                newest.record_function(DECODE, sample.as_ref(), &|payload| {
                    let decoded = std::panic::catch_unwind(|| {
                        decode(version, payload_text(payload).as_bytes())
                    });
                    decoded.ok()?.ok()?.1.parse().ok()
                });
            }
            reader.sources = sources
                .map(|source| entry(source.name, None, source.message.decode.is_some()))
                .collect();
            for entries in [
                &mut reader.handlers,
                &mut reader.forwards,
                &mut reader.sources,
            ] {
                entries.sort();
                entries.dedup();
            }
        }
        readers.into_values().collect()
    }
}

/// `text` is the entry as it is written in the router: a handler's name, `Message => Sink` or `Message from Source`.
fn entry(text: &str, subscriber: Option<&str>, converts: bool) -> Entry {
    let name = text
        .rsplit_once(" => ")
        .or_else(|| text.rsplit_once(" from "))
        .map_or(text, |(_, name)| name);
    Entry {
        name: name.to_owned(),
        subscriber: subscriber.map(str::to_owned),
        converts,
        sends: None,
    }
}

/// The result of an `encode` function, as a value for a sample.
fn body(bytes: &[u8]) -> serde_json::Value {
    serde_json::from_slice(bytes).unwrap_or_else(|_| bytes.escape_ascii().to_string().into())
}
