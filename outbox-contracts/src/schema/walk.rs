//! Visits the parts of a JSON Schema, without mistaking a field's name or a literal value for a keyword.

use serde_json::{Map, Value};

/// Keywords whose value is a schema, or a list of schemas.
pub(super) const NESTED: [&str; 15] = [
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "if",
    "then",
    "else",
    "contains",
    "additionalItems",
    "unevaluatedItems",
    "items",
    "prefixItems",
    "additionalProperties",
    "unevaluatedProperties",
    "propertyNames",
];

/// Keywords whose value maps names to schemas.
pub(super) const NAMED: [&str; 5] = [
    "properties",
    "patternProperties",
    "dependentSchemas",
    "$defs",
    "definitions",
];

/// Calls `visit` for every schema within `schema`, innermost first and always in the same order. It does not follow references.
pub(crate) fn each(schema: &mut Value, visit: &mut dyn FnMut(&mut Map<String, Value>)) {
    let Value::Object(keywords) = schema else {
        return;
    };
    for (keyword, value) in keywords.iter_mut() {
        match value {
            Value::Object(parts) if NAMED.contains(&keyword.as_str()) => {
                parts.values_mut().for_each(|part| each(part, visit))
            }
            _ if !NESTED.contains(&keyword.as_str()) => {}
            Value::Array(parts) => parts.iter_mut().for_each(|part| each(part, visit)),
            part => each(part, visit),
        }
    }
    visit(keywords);
}
