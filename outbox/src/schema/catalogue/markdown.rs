//! The catalogue as a Markdown page.

use serde_json::Value;

use super::{Catalogue, Listed};
use crate::schema::{
    compatibility::{below, is_annotation},
    normalize::{Normalized, name_of, normalize, properties, requires},
    write,
};

/// The maximum depth to which a recursive type is expanded.
const DEEPEST: usize = 6;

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
        .and_then(|schema| schema.writes().get("description"));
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
    let mut rows = Vec::new();
    for alternative in normalize(schema.writes(), schema.writes()) {
        rows.extend(fields(&alternative, schema.writes(), "", 0));
    }
    if !rows.is_empty() {
        text.push_str("\n| field | type | rules | |\n|---|---|---|---|\n");
        text.push_str(&rows.concat());
    }
    let mut sample = String::new();
    write(&mut sample, &schema.sample(), 0);
    text.push_str(&format!("\n```json\n{sample}\n```\n"));
    text
}

/// The table rows for all fields, including nested ones.
fn fields(schema: &Normalized, root: &Value, path: &str, depth: usize) -> Vec<String> {
    let mut rows = Vec::new();
    for (name, field) in properties(schema) {
        let at = below(path, name);
        let alternatives = normalize(field, root);
        let mut kinds: Vec<_> = alternatives.iter().map(|one| name_of(one, root)).collect();
        kinds.dedup();
        let mut rules: Vec<_> = alternatives.iter().flat_map(rules).collect();
        if !requires(schema, name) {
            rules.insert(0, "may be left out".to_owned());
        }
        let described = |one: &Normalized| one.get("description")?.as_str().map(str::to_owned);
        let description = alternatives.iter().find_map(described).unwrap_or_default();
        rows.push(format!(
            "| `{at}` | {} | {} | {} |\n",
            cell(&kinds.join(" or ")),
            cell(&rules.join(", ")),
            cell(&description)
        ));
        for one in &alternatives {
            rows.extend(within(one, root, &at, depth + 1));
        }
    }
    rows
}

/// The table rows for the fields nested in a field.
fn within(schema: &Normalized, root: &Value, path: &str, depth: usize) -> Vec<String> {
    if depth > DEEPEST {
        return Vec::new();
    }
    let mut rows = fields(schema, root, path, depth);
    for (keyword, at) in [("items", "[]"), ("additionalProperties", ".*")] {
        for each in schema
            .get(keyword)
            .map(|each| normalize(each, root))
            .unwrap_or_default()
        {
            rows.extend(within(&each, root, &format!("{path}{at}"), depth + 1));
        }
    }
    rows
}

/// The rules for a field's value.
fn rules(schema: &Normalized) -> Vec<String> {
    const TOLD: &[&str] = &[
        "additionalProperties",
        "const",
        "enum",
        "format",
        "items",
        "patternProperties",
        "prefixItems",
        "properties",
        "required",
        "type",
        "unevaluatedProperties",
    ];
    let told = |keyword: &str| TOLD.contains(&keyword) || is_annotation(keyword);
    schema
        .iter()
        .filter(|(keyword, _)| !told(keyword))
        .map(|(keyword, asked)| format!("{keyword} {asked}"))
        .collect()
}

/// Escapes text for a table cell.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
