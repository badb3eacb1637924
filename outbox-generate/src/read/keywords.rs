//! The supported keywords of JSON Schema, and how two schemas that apply to one value are merged.

use serde_json::{Map, Value, json};

pub(super) type Keywords = Map<String, Value>;

pub(super) const UNIT: &str = "x-outbox-length-unit";
const UNENFORCED: &str = "x-outbox-unenforced";
const TYPES: [&str; 7] = [
    "array", "boolean", "integer", "null", "number", "object", "string",
];

/// Keywords that do not restrict a value.
const ANNOTATIONS: &str = "$comment $defs $id $schema contentEncoding contentMediaType default definitions deprecated description \
                           example examples readOnly title writeOnly x-outbox-unenforced";

#[derive(Clone, Copy)]
enum Takes {
    Anything,
    Count,
    Flag,
    List,
    Names,
    Number,
    Object,
    Text,
    Types,
}

/// Groups of keywords, with the value that they take and the types that they apply to.
const SUPPORTED: [(&str, Takes, &[&str]); 17] = [
    ("type", Takes::Types, &TYPES),
    ("$ref", Takes::Text, &TYPES),
    ("allOf anyOf oneOf enum", Takes::List, &TYPES),
    ("const", Takes::Anything, &TYPES),
    ("format", Takes::Text, &["integer", "number", "string"]),
    (
        "minimum maximum exclusiveMinimum exclusiveMaximum",
        Takes::Number,
        &["integer", "number"],
    ),
    ("not", Takes::Object, &["integer"]),
    ("minLength maxLength", Takes::Count, &["string"]),
    ("pattern x-outbox-length-unit", Takes::Text, &["string"]),
    ("items", Takes::Anything, &["array"]),
    ("prefixItems", Takes::List, &["array"]),
    ("minItems maxItems", Takes::Count, &["array"]),
    ("uniqueItems", Takes::Flag, &["array"]),
    (
        "properties patternProperties propertyNames",
        Takes::Object,
        &["object"],
    ),
    ("required", Takes::Names, &["object"]),
    (
        "additionalProperties unevaluatedProperties",
        Takes::Anything,
        &["object"],
    ),
    ("minProperties maxProperties", Takes::Count, &["object"]),
];

/// Checks the keywords of one schema, and returns those that are enforced.
pub(super) fn enforced(schema: &Value) -> Result<Keywords, String> {
    let all = match schema {
        Value::Object(all) => all,
        Value::Bool(true) => return Ok(Keywords::new()),
        _ => {
            return Err(format!(
                "expected a schema such as {{\"type\": \"string\"}}, found {schema}"
            ));
        }
    };
    let types = words(&schema["type"]);
    if let Some(unknown) = types.iter().find(|name| !TYPES.contains(name)) {
        return Err(format!(
            "unknown type `{unknown}`; use one of {}",
            TYPES.join(", ")
        ));
    }
    let applies = |to: &[&str]| types.is_empty() || types.iter().any(|name| to.contains(name));
    let mut keywords = Keywords::new();
    for (keyword, value) in all {
        let is_in = |names: &str| names.split(' ').any(|name| name == keyword);
        if is_in(ANNOTATIONS) || keyword.starts_with("x-") && !keyword.starts_with("x-outbox") {
            continue;
        }
        let usable = SUPPORTED.iter().filter(|(_, _, to)| applies(to));
        let Some((_, takes, _)) = usable.clone().find(|(names, ..)| is_in(names)) else {
            let usable = Vec::from_iter(usable.flat_map(|(names, ..)| names.split(' '))).join(", ");
            return Err(format!(
                "the keyword `{keyword}` is not supported here; remove it, or use one of {usable}"
            ));
        };
        let are_names = value
            .as_array()
            .is_some_and(|names| names.iter().all(Value::is_string));
        let (is_valid, expected) = match takes {
            Takes::Anything => (true, ""),
            Takes::Count => (value.is_u64(), "a whole number that is not negative"),
            Takes::Flag => (value.is_boolean(), "true or false"),
            Takes::List => (value.is_array(), "a list"),
            Takes::Names => (are_names, "a list of field names, next to `properties`"),
            Takes::Number => (value.is_number(), "a number"),
            Takes::Object => (value.is_object(), "an object"),
            Takes::Text => (value.is_string(), "a string"),
            Takes::Types => (
                value.is_string() || are_names,
                "the name of a type, or a list of such names",
            ),
        };
        if !is_valid {
            return Err(format!("`{keyword}` must be {expected}, found {value}"));
        }
        if !words(&schema[UNENFORCED]).contains(&keyword.as_str()) {
            keywords.insert(keyword.clone(), value.clone());
        }
    }
    Ok(keywords)
}

/// The strings of a keyword that holds one string or a list.
pub(super) fn words(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(values) => values.iter().filter_map(Value::as_str).collect(),
        value => value.as_str().into_iter().collect(),
    }
}

/// Adds the restrictions of `other`.
pub(super) fn merge(all: &mut Keywords, other: Keywords) -> Result<(), String> {
    for (keyword, theirs) in other {
        let ours = all.entry(&keyword).or_insert_with(|| theirs.clone());
        match (keyword.as_str(), ours, theirs) {
            (_, ours, theirs) if *ours == theirs => {}
            ("properties", Value::Object(ours), Value::Object(theirs)) => {
                for (name, theirs) in theirs {
                    let both = match ours.remove(&name) {
                        Some(ours) if ours != theirs => {
                            let mut both = json!({ "allOf": [ours, theirs] });
                            for annotation in ["default", "description"] {
                                if let Some(value) = ours.get(annotation).or(theirs.get(annotation))
                                {
                                    both[annotation] = value.clone();
                                }
                            }
                            both
                        }
                        _ => theirs,
                    };
                    ours.insert(name, both);
                }
            }
            ("required", Value::Array(ours), Value::Array(theirs)) => ours.extend(theirs),
            ("enum", Value::Array(ours), Value::Array(theirs)) => {
                ours.retain(|value| theirs.contains(value))
            }
            ("type", ours, theirs) => {
                let theirs = words(&theirs);
                *ours = words(ours)
                    .into_iter()
                    .filter_map(|name| match name {
                        _ if theirs.contains(&name) => Some(name),
                        "integer" if theirs.contains(&"number") => Some(name),
                        "number" if theirs.contains(&"integer") => Some("integer"),
                        _ => None,
                    })
                    .collect();
            }
            (limit, ours, theirs) if limit.starts_with("min") || limit.starts_with("max") => {
                if (theirs.as_f64() > ours.as_f64()) == limit.starts_with("min") {
                    *ours = theirs;
                }
            }
            _ => {
                return Err(format!(
                    "two schemas give it different values for `{keyword}`; keep one of them"
                ));
            }
        }
    }
    Ok(())
}
