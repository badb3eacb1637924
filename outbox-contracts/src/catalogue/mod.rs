//! One catalogue of the messages of several services.

mod asyncapi;
mod diagram;
mod page;

use std::collections::{BTreeMap, BTreeSet};

use outbox_text::needs_escape;

use crate::{
    schema::Schema,
    service::{Reader, Service},
};

/// The topics of several services, with their publishers and readers.
#[derive(Debug)]
pub struct Catalogue<'s> {
    title: &'s str,
    services: BTreeSet<&'s str>,
    topics: BTreeMap<&'s str, Topic<'s>>,
}

/// The writers and readers of a topic, each with the name of its service.
#[derive(Debug, Default)]
struct Topic<'s> {
    writers: Vec<(&'s str, &'s Schema)>,
    readers: Vec<(&'s str, &'s Reader)>,
}

impl<'s> Catalogue<'s> {
    /// Collects the topics. Several builds of one service appear as one service.
    #[must_use]
    pub fn new(title: &'s str, services: &'s [Service]) -> Self {
        let mut topics: BTreeMap<&str, Topic<'_>> = BTreeMap::new();
        let mut builds = Vec::from_iter(services);
        builds.sort_by_key(|build| &build.name);
        for Service {
            name,
            publishes,
            reads,
        } in builds
        {
            for schema in publishes {
                add(
                    &mut topics.entry(&schema.topic).or_default().writers,
                    (name.as_str(), schema),
                );
            }
            for reader in reads {
                add(
                    &mut topics.entry(&reader.topic).or_default().readers,
                    (name.as_str(), reader),
                );
            }
        }
        Self {
            title,
            services: services
                .iter()
                .map(|service| service.name.as_str())
                .collect(),
            topics,
        }
    }
}

impl<'s> Topic<'s> {
    fn publishers(&self) -> BTreeSet<&'s str> {
        self.writers.iter().map(|(service, _)| *service).collect()
    }

    /// The services that read the topic, and whether each one receives it from a broker.
    fn consumers(&self) -> BTreeMap<&'s str, bool> {
        let consumers = self.readers.iter().filter(|(_, reader)| reader.consumes());
        consumers
            .map(|(service, reader)| (*service, !reader.sources.is_empty()))
            .collect()
    }

    /// The distinct messages, newest first. For a version that no service publishes, a reader's schema is used.
    fn messages(&self) -> Vec<&'s Schema> {
        let mut messages = Vec::new();
        self.writers
            .iter()
            .for_each(|(_, schema)| add(&mut messages, *schema));
        for schema in self.readers.iter().flat_map(|(_, reader)| &reader.versions) {
            if messages.iter().all(|known| known.version != schema.version) {
                messages.push(schema);
            }
        }
        messages.sort_by_key(|schema| std::cmp::Reverse(schema.version));
        messages
    }
}

fn add<T: PartialEq>(all: &mut Vec<T>, one: T) {
    if !all.contains(&one) {
        all.push(one);
    }
}

/// Turns any name into an identifier for a link or an AsyncAPI key. Different names give different identifiers.
fn identifier(name: &str) -> String {
    let escaped = name.bytes().map(|byte| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'.' | b'-' => char::from(byte).to_string(),
        _ => format!("_{byte:02x}"),
    });
    escaped.collect()
}

/// Escapes text for HTML and SVG.
fn escape(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '&' | '<' | '>' | '"' | '\'' => format!("&#{};", u32::from(c)),
        _ if needs_escape(c) && !c.is_ascii_whitespace() => c.escape_unicode().to_string(),
        _ => c.to_string(),
    });
    escaped.collect()
}
