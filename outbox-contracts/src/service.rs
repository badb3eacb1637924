//! The service file: what one build of a service publishes, handles, forwards and receives.

use std::ops::Not;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{build::Build, document::excerpt, json, schema::Schema};

/// The member that marks a service file, and holds the number of its format.
const MARK: &str = "x-outbox-service";
const FORMAT: u64 = 1;
/// The limit on a service's name and on a topic, in bytes. Reports and catalogues repeat them many times.
const LONGEST_NAME: usize = 1_024;

/// One build of a service.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Service {
    /// The name, which all builds of the service share.
    pub name: String,
    /// The messages that it may publish.
    pub publishes: Vec<Schema>,
    /// The messages that it handles or forwards.
    pub reads: Vec<Reader>,
}

/// One type as which a service reads a topic, and the router entries that use it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Reader {
    /// The topic.
    pub topic: String,
    /// The handlers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub handlers: Vec<Entry>,
    /// The sinks to which the messages are forwarded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forwards: Vec<Entry>,
    /// The sources from which the messages are received. Without one, the publisher uses the reader's database.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sources: Vec<Entry>,
    /// The versions that it reads, oldest first.
    pub versions: Vec<Schema>,
    /// The nested types that may have custom code, although none was found.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub uninspected: Vec<Nested>,
}

/// The use of a type within a message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Nested {
    /// The message's version.
    pub version: u32,
    /// The path of the field, or an empty string for the whole message.
    pub field: String,
    /// The type's name, without its module.
    pub name: String,
}

/// A handler, a forward or a source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Entry {
    /// The name of the function, the sink or the source.
    pub name: String,
    /// The subscriber, if the entry gets its own copy of each message.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub subscriber: Option<String>,
    /// Whether the entry has an `encode` or `decode` function.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub converts: bool,
    /// The version to which a forward is pinned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sends: Option<u32>,
}

impl Service {
    /// Returns the contents of the service file.
    #[must_use]
    pub fn to_json(&self) -> String {
        json::pretty(&self.to_value())
    }

    /// Parses a service file without its routing, or says what is wrong with it and where.
    pub fn from_json(text: &str) -> Result<Self, String> {
        Ok(Build::from_json(text)?.service)
    }

    pub(crate) fn to_value(&self) -> Value {
        let mut file = serde_json::json!(self);
        file[MARK] = FORMAT.into();
        file
    }

    pub(crate) fn from_value(mut file: Value) -> Result<Self, String> {
        match file
            .as_object_mut()
            .and_then(|file| file.remove(MARK)?.as_u64())
        {
            Some(FORMAT) => {}
            Some(newer) if newer > FORMAT => {
                return Err(format!(
                    "`{MARK}` is {newer}, but this version of outbox reads only format {FORMAT}; upgrade it"
                ));
            }
            _ => {
                return Err(format!(
                    "not a service file, because the top level has no integer `{MARK}`; use the file that \
                     `outbox::schema::Service` or `outbox describe` writes"
                ));
            }
        }
        let mut service: Self = json::convert(file)?;
        service.verify()?;
        // A file that does not say comes from a release in which only Rust types were described.
        let read = service
            .reads
            .iter_mut()
            .flat_map(|reader| &mut reader.versions);
        for schema in service.publishes.iter_mut().chain(read) {
            schema.assume_empty_structs(true);
        }
        Ok(service)
    }

    fn verify(&self) -> Result<(), String> {
        if self.name.trim().is_empty() {
            return Err("name: is empty".to_owned());
        }
        let published = self.publishes.iter().map(|schema| &schema.topic);
        let read = self.reads.iter().map(|reader| &reader.topic);
        let mut names = published.chain(read).chain([&self.name]);
        if let Some(name) = names.find(|name| name.len() > LONGEST_NAME) {
            return Err(format!(
                "the name `{}` has more than {LONGEST_NAME} bytes; shorten it",
                excerpt(name)
            ));
        }
        for (at, schema) in self.publishes.iter().enumerate() {
            schema
                .verify()
                .map_err(|what| format!("publishes[{at}]: {what}"))?;
        }
        for (
            at,
            Reader {
                topic, versions, ..
            },
        ) in self.reads.iter().enumerate()
        {
            let is_sorted = versions.is_sorted_by(|one, next| one.version < next.version);
            if versions.is_empty()
                || !is_sorted
                || versions.iter().any(|schema| schema.topic != *topic)
            {
                return Err(format!(
                    "reads[{at}].versions: expected at least one version of `{topic}`, oldest first"
                ));
            }
            for schema in versions {
                schema
                    .verify()
                    .map_err(|what| format!("reads[{at}]: {what}"))?;
            }
        }
        Ok(())
    }
}

impl Reader {
    pub(crate) fn version(&self, version: u32) -> Option<&Schema> {
        self.versions
            .iter()
            .find(|schema| schema.version == version)
    }

    /// Names the versions, as in "v1 and v2".
    pub(crate) fn versions_name(&self) -> String {
        Vec::from_iter(
            self.versions
                .iter()
                .map(|schema| format!("v{}", schema.version)),
        )
        .join(" and ")
    }

    /// The handlers and the forwards.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.handlers.iter().chain(&self.forwards)
    }

    /// False if the service only passes its own database's messages on to a broker.
    pub(crate) fn consumes(&self) -> bool {
        !self.handlers.is_empty() || !self.sources.is_empty()
    }
}
