//! The catalogue as an AsyncAPI document.

use outbox_contracts::asyncapi::{Channel, Document};
use serde_json::{Value, json};

use super::Catalogue;

pub(super) fn document(catalogue: &Catalogue) -> Value {
    let mut document = Document::new(&catalogue.title, &catalogue.version);
    for listed in &catalogue.listed {
        let info = &listed.message;
        let channel = Channel {
            id: info.topic,
            address: info.topic,
        };
        let (name, title, schema) = (listed.name(), listed.title(), listed.schema());

        let mut message = json!({ "name": name, "title": title, "x-outbox-version": info.version });
        if !info.key.is_empty() {
            message["x-outbox-key"] = info.key.into();
        }
        if info.is_ordered {
            message["x-outbox-ordered"] = true.into();
        }
        if let Some(schema) = &schema {
            message["examples"] = json!([{ "payload": schema.sample() }]);
        }
        document.component(channel, &name, schema.as_ref(), message);

        if listed.published {
            let operation = json!({ "action": "send", "summary": format!("publishes `{title}`") });
            document.operation(&format!("publish.{name}"), channel, &[&name], operation);
        }
        for (handler, subscriber) in &listed.handlers {
            let summary = format!("`{title}` is handled by `{handler}`");
            let mut operation = json!({ "action": "receive", "summary": summary });
            if let Some(subscriber) = subscriber {
                operation["x-outbox-subscriber"] = (*subscriber).into();
            }
            let id = format!("handle.{name}.{handler}");
            document.operation(&id, channel, &[&name], operation);
        }
    }
    document.into()
}
