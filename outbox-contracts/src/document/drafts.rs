//! The differences between draft 2020-12 and the earlier drafts or OpenAPI.
//!
//! Many files name no draft, or a vendor's own. An older keyword is therefore recognized by its form wherever that is unambiguous.

use serde_json::{Map, Value, json};

use super::keywords::{self, Takes};

pub(super) const NEWEST: &str = "https://json-schema.org/draft/2020-12/schema";

/// Known keywords that restrict nothing, and that the canonical form does without.
const DROPPED: &[&str] = &[
    "$anchor",
    "$defs",
    "$dynamicAnchor",
    "$id",
    "$recursiveAnchor",
    "$schema",
    "$vocabulary",
    "contentSchema",
    "definitions",
    "discriminator",
    "externalDocs",
    "id",
    "xml",
];

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Draft {
    Unknown,
    Four,
    SixOrSeven,
    Later,
}

impl Draft {
    pub(super) fn of(schema: &Value) -> Option<Self> {
        let (_, name) = schema["$schema"]
            .as_str()?
            .split_once("json-schema.org/draft")?;
        Some(match name.get(..3) {
            Some("-03" | "-04" | "-05") => Self::Four,
            Some("-06" | "-07") => Self::SixOrSeven,
            _ => Self::Later,
        })
    }

    /// Whether the schema is a reference beside which no other keyword counts.
    pub(super) fn ignores_siblings(self, schema: &Value) -> bool {
        matches!(self, Self::Four | Self::SixOrSeven) && schema["$ref"].is_string()
    }

    pub(super) fn id(self, schema: &Value) -> Option<&str> {
        let older = schema["id"]
            .as_str()
            .filter(|_| matches!(self, Self::Four | Self::Unknown));
        schema["$id"].as_str().or(older)
    }
}

/// The name of a keyword in draft 2020-12, or `None` if the keyword is left out.
pub(super) fn renamed<'k>(keyword: &'k str, schema: &Value) -> Option<&'k str> {
    Some(match keyword {
        "items" if schema["items"].is_array() => "prefixItems",
        "additionalItems" if schema["items"].is_array() => "items",
        "minimum" if schema["exclusiveMinimum"] == true => "exclusiveMinimum",
        "maximum" if schema["exclusiveMaximum"] == true => "exclusiveMaximum",
        "exclusiveMinimum" | "exclusiveMaximum" | "nullable" if schema[keyword].is_boolean() => {
            return None;
        }
        "$recursiveRef" => "$dynamicRef",
        "dependencies" => "dependentSchemas",
        _ if DROPPED.contains(&keyword) => return None,
        _ => keyword,
    })
}

/// The value that a keyword of any draft takes.
pub(super) fn takes(keyword: &str) -> Option<Takes> {
    match keyword {
        "$defs" | "definitions" | "dependencies" => Some(Takes::SchemasByName),
        "additionalItems" => Some(Takes::Schema),
        _ => keywords::takes(keyword),
    }
}

/// Applies OpenAPI's `nullable` to a canonical schema.
pub(super) fn allow_null(schema: &mut Map<String, Value>) {
    if schema
        .keys()
        .any(|keyword| keyword != "type" && keywords::applies_in_place(keyword))
    {
        let (annotations, rules): (Map<_, _>, _) = std::mem::take(schema)
            .into_iter()
            .partition(|(keyword, _)| keywords::ANNOTATIONS.contains(&keyword.as_str()));
        *schema = annotations;
        schema.insert("anyOf".to_owned(), json!([rules, { "type": "null" }]));
    } else if let Some(types) = schema.get_mut("type") {
        let mut names = types
            .as_array()
            .cloned()
            .unwrap_or_else(|| vec![types.clone()]);
        names.retain(|name| name != "null");
        *types = names.into_iter().chain(["null".into()]).collect();
    }
}
