//! The catalogue as a Markdown page.

use outbox_contracts::{pretty, schema::Row};
use serde_json::Value;

use super::{Catalogue, Listed};

pub(super) fn page(catalogue: &Catalogue) -> String {
    let mut page = format!("# {}, version {}\n", catalogue.title, catalogue.version);
    for listed in &catalogue.listed {
        page.push_str(&section(listed));
    }
    page
}

fn section(listed: &Listed) -> String {
    let message = &listed.message;
    let mut text = format!(
        "\n## {}, version {}: `{}`\n\n",
        message.topic,
        message.version,
        listed.title()
    );
    let schema = listed.schema();
    let description = schema
        .as_ref()
        .and_then(|schema| schema.writes.get("description"));
    if let Some(description) = description.and_then(Value::as_str) {
        text.push_str(&format!("{description}\n\n"));
    }
    let handlers: Vec<_> = listed
        .handlers
        .iter()
        .map(|(name, subscriber)| match subscriber {
            Some(subscriber) => format!("`{name}` for the subscriber `{subscriber}`"),
            None => format!("`{name}`"),
        })
        .collect();
    let mut facts = Vec::new();
    if !message.key.is_empty() {
        facts.push(format!("key: `{}`", message.key));
    }
    if message.is_ordered {
        facts.push("the messages of a key are handled in their order".to_owned());
    }
    if listed.published {
        facts.push("published by this service".to_owned());
    }
    if !handlers.is_empty() {
        facts.push(format!("handled by {}", handlers.join(", ")));
    }
    if message.oldest < message.version {
        facts.push(format!(
            "stored messages are read from version {} on",
            message.oldest
        ));
    }
    for fact in facts {
        text.push_str(&format!("* {fact}\n"));
    }
    let Some(schema) = schema else {
        text.push_str("\nIts schema is not known.\n");
        return text;
    };
    let row = |row: Row| {
        let [kinds, rules, description] =
            [row.kinds, row.rules, row.description].map(|text| cell(&text));
        format!("| `{}` | {kinds} | {rules} | {description} |\n", row.path)
    };
    let rows: Vec<_> = schema.table().into_iter().map(row).collect();
    if !rows.is_empty() {
        text.push_str("\n| field | type | rules | |\n|---|---|---|---|\n");
        text.push_str(&rows.concat());
    }
    let sample = pretty(&schema.sample());
    text.push_str(&format!("\n```json\n{sample}```\n"));
    text
}

/// Escapes text for a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
