//! The catalogue as an AsyncAPI document.

use serde_json::{Map, Value, json};

use super::{Catalogue, identifier};
use crate::schema::{Schema, reading::notes, walk};

impl Catalogue<'_> {
    /// Renders an AsyncAPI 3.0 document, with a channel for each topic. Each operation has its service's name as a tag.
    #[must_use]
    pub fn asyncapi(&self, version: &str) -> Value {
        let mut channels = Map::new();
        let mut operations = Map::new();
        for (address, topic) in &self.topics {
            let id = identifier(address);
            let schemas = topic.messages();
            let channel = format!("#/channels/{id}");
            let name = |at: usize| match schemas[..at]
                .iter()
                .filter(|other| other.version == schemas[at].version)
                .count()
            {
                0 => format!("v{}", schemas[at].version),
                others => format!("v{}-{}", schemas[at].version, others + 1),
            };
            let place = |at: usize| format!("{channel}/messages/{}", name(at));
            let messages = Map::from_iter(
                schemas
                    .iter()
                    .enumerate()
                    .map(|(at, schema)| (name(at), message(schema, &place(at)))),
            );
            let mut operation = |service: &str, action: &str, uses: &dyn Fn(&Schema) -> bool| {
                let used = (0..schemas.len()).filter(|at| uses(schemas[*at]));
                let operation = json!({
                    "action": action,
                    "channel": { "$ref": channel },
                    "messages": Value::from_iter(used.map(|at| json!({ "$ref": place(at) }))),
                    "tags": [{ "name": service }],
                });
                operations.insert(format!("{}_{action}_{id}", identifier(service)), operation);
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
            channels.insert(id, json!({ "address": address, "messages": messages }));
        }
        json!({
            "asyncapi": "3.0.0",
            "info": { "title": self.title, "version": version },
            "defaultContentType": "application/json",
            "channels": channels,
            "operations": operations,
        })
    }
}

/// `place` is the message's reference in the document.
fn message(schema: &Schema, place: &str) -> Value {
    let mut payload = schema.writes.clone();
    // AsyncAPI's schemas are based on draft 7, and `#` in a reference means the whole document.
    walk::each(&mut payload, &mut |keywords| {
        keywords.remove("$schema");
        keywords.remove(notes::KEYWORD);
        let is_tuple = keywords.contains_key("prefixItems");
        for (from, to) in [
            ("$defs", "definitions"),
            ("items", if is_tuple { "additionalItems" } else { "items" }),
            ("prefixItems", "items"),
        ] {
            if let Some(value) = keywords.remove(from) {
                keywords.insert(to.to_owned(), value);
            }
        }
        if let Some(Value::String(target)) = keywords.remove("$ref") {
            let target = format!(
                "{place}/payload{}",
                target
                    .trim_start_matches('#')
                    .replacen("/$defs/", "/definitions/", 1)
            );
            // Draft 7 ignores the keywords next to a reference.
            if keywords.is_empty() {
                keywords.insert("$ref".to_owned(), target.into());
            } else if let Value::Array(parts) = keywords.entry("allOf").or_insert_with(|| json!([]))
            {
                parts.push(json!({ "$ref": target }));
            }
        }
    });
    let mut message = json!({ "title": schema.title(), "x-outbox-version": schema.version, "x-outbox-contract": schema.terms() });
    if let Some(description) = payload.get("description") {
        message["description"] = description.clone();
    }
    message["payload"] = payload;
    message
}
