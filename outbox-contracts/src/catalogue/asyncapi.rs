//! The catalogue as an AsyncAPI document.

use serde_json::{Value, json};

use super::{Catalogue, identifier};
use crate::{
    asyncapi::{Channel, Document},
    schema::Schema,
};

impl Catalogue<'_> {
    /// Renders an AsyncAPI 3.0 document, with a channel for each topic. Each operation has its service's name as a tag.
    #[must_use]
    pub fn asyncapi(&self, version: &str) -> Value {
        let mut document = Document::new(self.title, version);
        for (address, topic) in &self.topics {
            let id = &identifier(address);
            let channel = Channel { id, address };
            let messages = named(&topic.messages());
            for (name, schema) in &messages {
                let message = json!({ "title": schema.title(), "x-outbox-version": schema.version, "x-outbox-contract": schema.terms() });
                document.message(channel, name, schema, message);
            }
            let mut operation = |service: &str, action: &str, uses: &dyn Fn(&Schema) -> bool| {
                let used = messages.iter().filter(|(_, schema)| uses(schema));
                document.operation(
                    &format!("{}_{action}_{id}", identifier(service)),
                    channel,
                    &Vec::from_iter(used.map(|(name, _)| name.as_str())),
                    json!({ "action": action, "tags": [{ "name": service }] }),
                );
            };
            for service in topic.publishers() {
                operation(service, "send", &|schema| {
                    topic.writers.contains(&(service, schema))
                });
            }
            for service in topic.consumers().into_keys() {
                let readers = || topic.readers.iter().filter(|(name, _)| *name == service);
                operation(service, "receive", &|schema| {
                    readers().any(|(_, reader)| reader.version(schema.version).is_some())
                });
            }
        }
        document.into()
    }
}

/// Names each message after its version, and numbers the further messages of one version.
fn named<'s>(schemas: &[&'s Schema]) -> Vec<(String, &'s Schema)> {
    let name = |at: usize, version: u32| {
        let earlier = schemas[..at].iter();
        match earlier.filter(|other| other.version == version).count() {
            0 => format!("v{version}"),
            others => format!("v{version}-{}", others + 1),
        }
    };
    let schemas = schemas.iter().enumerate();
    schemas
        .map(|(at, schema)| (name(at, schema.version), *schema))
        .collect()
}
