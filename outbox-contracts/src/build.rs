//! A whole service file: the messages of a build, and the routes that no Rust router shows.
//!
//! A ready-made relay is stored as its patterns. Each check expands them against the topics of the services that share its table.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Not,
};

use serde::{Deserialize, Serialize};

use crate::{
    json,
    schema::Schema,
    service::{Entry, Reader, Service},
};

/// The member of a service file that holds the [`Routing`]. It is omitted if it is empty.
const ROUTING: &str = "routing";

/// The contents of a service file.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Build {
    /// The name and the messages.
    pub service: Service,
    /// How messages reach and leave the service, apart from its routers.
    pub routing: Routing,
    /// The topics that the service's [package](crate::package) defines, if they are known. They are not part of the file.
    pub package_topics: Vec<String>,
}

/// How messages reach and leave a service, apart from its routers.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct Routing {
    /// The topics that a program without a service file publishes or forwards.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub external: BTreeSet<String>,
    /// The topics of the package that belong to another service.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unrelated: BTreeSet<String>,
    /// Whether the handlers get messages directly from a webhook or a broker, instead of claiming them from a table.
    #[serde(skip_serializing_if = "Not::not")]
    pub direct: bool,
    /// The ready-made relay that is deployed with this build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub relay: Option<ReadyMadeRelay>,
}

/// The routes of `outbox relay`.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct ReadyMadeRelay {
    /// The services that publish into the relay's table. The relay forwards no other service's messages, whatever its patterns match.
    pub outbox_of: BTreeSet<String>,
    /// The destinations of each topic, or of each prefix that ends in `*`. An empty list excludes the matching topics.
    pub forwards: BTreeMap<String, Vec<Entry>>,
    /// The sources of each received topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sources: BTreeMap<String, Vec<Entry>>,
    /// The schemas against which the relay validates. It forwards all other topics and versions unchecked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub schemas: Vec<Schema>,
}

impl From<Service> for Build {
    fn from(service: Service) -> Self {
        Self {
            service,
            routing: Routing::default(),
            package_topics: Vec::new(),
        }
    }
}

impl Build {
    /// Returns the contents of the service file.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut file = self.service.to_value();
        if self.routing != Routing::default() {
            file[ROUTING] = serde_json::json!(self.routing);
        }
        json::pretty(&file)
    }

    /// Parses a service file, or says what is wrong with it and where.
    pub fn from_json(text: &str) -> Result<Self, String> {
        let mut file = json::parse(text).map_err(|error| {
            if error.starts_with(json::TOO_LARGE) {
                error
            } else {
                format!("not valid JSON: {error}")
            }
        })?;
        let routing = file.as_object_mut().and_then(|file| file.remove(ROUTING));
        let mut build = Self::from(Service::from_value(file)?);
        if let Some(routing) = routing {
            build.routing = json::convert(routing).map_err(|what| format!("{ROUTING}: {what}"))?;
        }
        build.verify()?;
        Ok(build)
    }

    /// Gives each schema without `x-serde` that of an otherwise equal schema of another build. Files of earlier releases lack it.
    #[must_use]
    pub fn with_notes_of(&self, other: &Self) -> Self {
        let Service {
            publishes, reads, ..
        } = &other.service;
        let read = reads.iter().flat_map(|reader| &reader.versions);
        // A type that can't read itself may be the result of an edit that only its notes show.
        let is_sound = |one: &&Schema| one.has_notes() && one.unreadable_paths().is_empty();
        let noted = Vec::from_iter(publishes.iter().chain(read).filter(is_sound));
        let mut build = self.clone();
        let Service {
            publishes, reads, ..
        } = &mut build.service;
        let read = reads.iter_mut().flat_map(|reader| &mut reader.versions);
        for schema in publishes.iter_mut().chain(read) {
            noted.iter().for_each(|other| schema.adopt_notes(other));
        }
        build
    }

    fn verify(&self) -> Result<(), String> {
        let Service {
            publishes, reads, ..
        } = &self.service;
        let relay = &self.routing.relay;
        for (at, schema) in relay.iter().flat_map(|relay| &relay.schemas).enumerate() {
            schema
                .verify()
                .map_err(|what| format!("{ROUTING}: relay.schemas[{at}]: {what}"))?;
        }
        let mut topics = BTreeSet::from_iter(publishes.iter().map(|schema| &schema.topic));
        topics.extend(reads.iter().map(|reader| &reader.topic));
        topics.extend(relay.iter().flat_map(|relay| relay.sources.keys()));
        match self
            .routing
            .external
            .iter()
            .find(|topic| !topics.contains(topic))
        {
            Some(topic) => Err(format!(
                "`{topic}` is declared external, but the service neither publishes nor reads it; correct or remove the declaration"
            )),
            None => Ok(()),
        }
    }
}

impl ReadyMadeRelay {
    /// Returns a reader for each topic in the relay's table. A topic that the relay leaves there has a reader without forwards.
    pub(crate) fn readers<'b>(&'b self, builds: impl Iterator<Item = &'b Build>) -> Vec<Reader> {
        let publishers = builds.filter(|build| self.outbox_of.contains(&build.service.name));
        let published = publishers
            .flat_map(|build| &build.service.publishes)
            .map(|schema| &schema.topic);
        let topics = BTreeSet::from_iter(published.chain(self.sources.keys()));
        let reader = |topic: &String| Reader {
            topic: topic.clone(),
            forwards: self.destinations(topic).cloned().unwrap_or_default(),
            sources: self.sources.get(topic).cloned().unwrap_or_default(),
            versions: Vec::from_iter(
                self.schemas
                    .iter()
                    .filter(|schema| schema.topic == *topic)
                    .cloned(),
            ),
            ..Reader::default()
        };
        topics.into_iter().map(reader).collect()
    }

    /// An exact entry wins, then the longest prefix.
    fn destinations(&self, topic: &str) -> Option<&Vec<Entry>> {
        self.forwards.get(topic).or_else(|| {
            let matching = self.forwards.iter().filter(|(pattern, _)| {
                pattern
                    .strip_suffix('*')
                    .is_some_and(|prefix| topic.starts_with(prefix))
            });
            Some(matching.max_by_key(|(pattern, _)| pattern.len())?.1)
        })
    }
}
