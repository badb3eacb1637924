//! Writes the service file.

use std::{collections::BTreeMap, io::ErrorKind, path::Path};

use outbox_contracts::{
    build::Build,
    file,
    schema::{Terms, Trust},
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
    published: Vec<MessageInfo>,
    entries: Vec<AnyEntry>,
    receptions: Vec<AnyReception>,
    trust: Trust,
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
            trust: Trust::default(),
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

    /// Vouches that a type's custom code stays the same from build to build, and equals that of other services that vouch for a type of
    /// this name. `name` is the type's name without its module.
    ///
    /// `outbox check` names the types that need this. It still reports a changed function path, or a changed result for one of the
    /// samples in the service file. To record those, the type's `validate` and key functions run on generated values.
    pub fn stable_type(mut self, name: impl Into<String>) -> Self {
        self.trust.stable.push(name.into());
        self
    }

    /// Declares that a nested type, and the types within it, have no custom code: no hand-written `Deserialize`, no `try_from`,
    /// `deserialize_with` or `alias`, and no `custom` rule of garde's. `name` is the type's name without its module.
    ///
    /// Prefer [`#[outbox::payload]`](macro@crate::payload), which needs no promise. Custom code that is found despite the declaration
    /// still counts.
    pub fn plain_type(mut self, name: impl Into<String>) -> Self {
        self.trust.plain.push(name.into());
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
    #[must_use]
    pub fn to_json(&self) -> String {
        self.text(Form::Current)
    }

    fn text(&self, form: Form) -> String {
        let mut publishes: Vec<_> = self
            .published
            .iter()
            .map(|message| describe::full(message, form, Some(&self.trust)).0)
            .collect();
        publishes
            .sort_by_cached_key(|schema| (schema.topic.clone(), schema.version, schema.to_json()));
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
        match accept {
            true if self.to_json() != text => Err(UNSTABLE.to_owned()),
            true => save(path, &text).map_err(|error| format!("can't be written: {error}")),
            false => Err(format!(
                "{state}; to write it, run `{COMMAND}`, and commit it"
            )),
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
                        Some(message) => describe::versions(message, form, &self.trust),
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
                    reader
                        .forwards
                        .push(entry(info.name, info.subscriber, exit.encoder.is_some()))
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
    }
}
