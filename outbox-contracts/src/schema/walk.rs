//! Visits the parts of a JSON Schema, without mistaking a field's name or a literal value for a keyword.

use serde_json::{Map, Value};

/// Keywords whose value is a schema, or a list of schemas.
pub(super) const NESTED: [&str; 9] = [
    "allOf",
    "anyOf",
    "oneOf",
    "not",
    "items",
    "prefixItems",
    "additionalProperties",
    "unevaluatedProperties",
    "propertyNames",
];

/// Keywords whose value maps names to schemas.
pub(super) const NAMED: [&str; 3] = ["properties", "patternProperties", "$defs"];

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

/// Finds the schema that a `$ref` points to. Other characters than ASCII letters may be percent-encoded there.
pub(crate) fn resolve<'s>(target: &str, root: &'s Value) -> Option<&'s Value> {
    let mut parts = target.strip_prefix('#')?.split('%');
    let mut pointer = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        pointer.push(u8::from_str_radix(digits, 16).ok()?);
        pointer.extend(rest.bytes());
    }
    root.pointer(str::from_utf8(&pointer).ok()?)
}
