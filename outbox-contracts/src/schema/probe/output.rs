//! Detects a custom `Serialize` in a nested type, by a written payload whose structure differs from the schema.

use serde_json::Value;

use crate::schema::{
    compatibility::below,
    normalize::{Normalized, is_of, normalize, others, property, required, type_of, values},
};

/// Returns the path of a value whose type, name or fields the schema does not allow. Validation rules are ignored.
pub(super) fn mismatch(value: &Value, schema: &Value, root: &Value, path: &str) -> Option<String> {
    let paths: Option<Vec<_>> = normalize(schema, root)
        .iter()
        .map(|one| in_alternative(value, one, root, path))
        .collect();
    let mut paths = paths?;
    // If several alternatives fit up to different fields, it is unclear which field is at fault.
    paths.retain(|deeper| deeper != path);
    Some(
        paths
            .pop()
            .filter(|_| paths.is_empty())
            .unwrap_or_else(|| path.to_owned()),
    )
}

fn in_alternative(value: &Value, schema: &Normalized, root: &Value, path: &str) -> Option<String> {
    if type_of(schema).is_some_and(|name| !is_of(value, name))
        || values(schema).is_some_and(|values| !values.contains(&value))
        || required(schema).any(|name| value.get(name).is_none())
    {
        return Some(path.to_owned());
    }
    let paths: Vec<_> =
        match value {
            Value::Object(fields) => Vec::from_iter(fields.iter().filter_map(|(name, field)| {
                match property(schema, name) {
                    Some(declared) => mismatch(field, declared, root, &below(path, name)),
                    None => mismatch(field, others(schema)?, root, &below(path, "*")),
                }
            })),
            Value::Array(items) => {
                Vec::from_iter(items.iter().enumerate().filter_map(|(at, item)| {
                    let declared = schema
                        .get("prefixItems")
                        .and_then(|first| first.get(at))
                        .or_else(|| schema.get("items"));
                    mismatch(item, declared?, root, &format!("{path}[]"))
                }))
            }
            _ => Vec::new(),
        };
    paths
        .into_iter()
        .reduce(|one, other| if one == other { one } else { path.to_owned() })
}
