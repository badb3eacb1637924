//! `outbox relay --schemas`: dead-letters messages that break their schema, instead of forwarding them.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use outbox::{__private::Expires, sink::Outgoing};
use outbox_generate::Message;
use parking_lot::Mutex;

use super::config::Config;
use crate::{commands::schema_files, failure::Failure};

#[derive(Default)]
pub(super) struct Schemas {
    /// By topic and version.
    messages: BTreeMap<String, BTreeMap<u32, Message>>,
    /// The topics and versions that have been seen, so that each warning is logged once.
    seen: Mutex<BTreeSet<(&'static str, u32)>>,
}

/// Reads the schema files, if any are named. The destinations then validate against them, and topics get the order and the
/// expiry of their newest version.
pub(super) fn apply(places: &[PathBuf], config: &mut Config) -> Result<(), Failure> {
    if places.is_empty() {
        return Ok(());
    }
    let mut schemas = Schemas::default();
    for message in schema_files::read(places, &[])? {
        schemas
            .messages
            .entry(message.topic().to_owned())
            .or_default()
            .insert(message.version(), message);
    }
    let ordered = schemas.messages.iter().filter(|(_, versions)| {
        versions
            .values()
            .next_back()
            .is_some_and(Message::is_ordered)
    });
    config.ordered_by_schema = ordered.map(|(topic, _)| topic.clone()).collect();
    let expiries = schemas.messages.iter().filter_map(|(topic, versions)| {
        let expiry = versions
            .values()
            .next_back()?
            .schema()
            .terms
            .as_ref()?
            .expires?;
        let after = Duration::from_millis(expiry.after_ms.unsigned_abs());
        Some((topic.clone(), Expires::new(after, expiry.delete)))
    });
    config.expiries = expiries.collect();
    let schemas = Arc::new(schemas);
    config
        .destinations
        .values()
        .for_each(|destination| destination.validate_with(Arc::clone(&schemas)));
    Ok(())
}

impl Schemas {
    /// Returns the message, or dead-letters it. A message without a schema passes, because its publisher may be deployed before the
    /// relay gets the new file.
    pub(super) fn admit(&self, message: Outgoing) -> Option<Outgoing> {
        let topic = message.topic();
        let version = message.version();
        let schema = self
            .messages
            .get(topic)
            .and_then(|versions| versions.get(&version));
        if self.seen.lock().insert((topic, version)) {
            match schema {
                Some(schema) => schema
                    .unchecked()
                    .iter()
                    .for_each(|rule| tracing::warn!("not checked in {schema}: {rule}")),
                None => tracing::warn!(
                    "{topic} version {version} has no schema, and is forwarded unchecked; add its file to --schemas, and restart the relay"
                ),
            }
        }
        let Some(Err(why)) = schema.map(|schema| schema.validate(message.payload())) else {
            return Some(message);
        };
        message.invalid(format!(
            "the payload breaks the schema of {topic} version {version}: {why}"
        ));
        None
    }
}
