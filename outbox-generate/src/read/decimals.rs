//! Corrects schemars' pattern for a `BigDecimal`, which is written as `1E-8` or `1e+30` if it is very small or large.
//!
//! The schema file keeps the pattern, because `outbox check` would take a new one for a breaking change.

use std::collections::BTreeSet;

use serde_json::Value;

/// The patterns for what is read, and for what is written.
const PATTERNS: [&str; 2] = [r"^-?\d+(\.\d+)?([eE]\d+)?$", r"^-?\d+(\.\d+)?$"];
const WITH_EXPONENT: &str = r"^-?\d+(\.\d+)?([eE][+-]?\d+)?$";

/// Allows an exponent in the fields that the schema's inventory of code lists as a `BigDecimal`.
pub(super) fn corrected(schema: &Value) -> Value {
    let sites = schema["x-outbox-code"]["sites"]
        .as_array()
        .into_iter()
        .flatten();
    let sites = sites.filter(|site| site["origin"] == "library" && site["code"] == "BigDecimal");
    // Each place is a JSON Pointer, with the remainder of a field's path.
    let mut places =
        Vec::from_iter(sites.filter_map(|site| Some((String::new(), site["field"].as_str()?))));
    let mut corrected = schema.clone();
    let mut visited = BTreeSet::new();
    while let Some((pointer, path)) = places.pop() {
        let Some(node) = corrected.pointer_mut(&pointer) else {
            continue;
        };
        if !visited.insert((pointer.clone(), path)) {
            continue;
        }
        if path.is_empty() && PATTERNS.iter().any(|pattern| node["pattern"] == *pattern) {
            node["pattern"] = WITH_EXPONENT.into();
        }
        let target = node["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
        places.extend(target.map(|target| (target.to_owned(), path)));
        for (child, segment) in children(node) {
            let rest = path.trim_start_matches('.').strip_prefix(&segment);
            let rest = rest.filter(|rest| {
                segment.is_empty() || rest.is_empty() || rest.starts_with(['.', '['])
            });
            places.extend(rest.map(|rest| (format!("{pointer}/{child}"), rest)));
        }
    }
    corrected
}

/// The relative pointer of each possible subschema, and the segment that it adds to a field's path.
fn children(node: &Value) -> Vec<(String, String)> {
    let mut children = vec![
        ("items".to_owned(), "[]".to_owned()),
        ("additionalProperties".to_owned(), "*".to_owned()),
    ];
    for keyword in ["allOf", "anyOf", "oneOf", "prefixItems"] {
        for n in 0..node[keyword].as_array().map_or(0, Vec::len) {
            let segment = (keyword == "prefixItems").then(|| format!("[{n}]"));
            children.push((format!("{keyword}/{n}"), segment.unwrap_or_default()));
        }
    }
    for keyword in ["properties", "patternProperties"] {
        for (name, _) in node[keyword].as_object().into_iter().flatten() {
            let escaped = name.replace('~', "~0").replace('/', "~1");
            let segment = if keyword == "properties" { name } else { "*" };
            children.push((format!("{keyword}/{escaped}"), segment.to_owned()));
        }
    }
    children
}
