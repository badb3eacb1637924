//! Refuses malformed schemas, and schemas whose comparison would take too long. A small file can expand enormously through references.

use serde_json::Value;

use super::{
    Schema,
    walk::{NAMED, NESTED, resolve},
};

/// The deepest nesting of schemas, with references followed.
const DEEPEST: usize = 64;
/// The most parts that a schema may have, with references followed and alternatives multiplied out.
const LARGEST: usize = 100_000;

impl Schema {
    /// Checks the limits, and that each keyword has a value of the right kind. The error names the place.
    pub(crate) fn verify(&self) -> Result<(), String> {
        let reads = (self.reads != self.writes).then_some(&self.reads);
        for root in [&self.writes].into_iter().chain(reads) {
            let mut walk = Walk {
                root,
                open: Vec::new(),
                place: vec!["#".to_owned()],
                parts: 0,
            };
            walk.size(root, 0)
                .map_err(|what| format!("{self}, at `{}`: {what}", walk.place.join("/")))?;
        }
        Ok(())
    }
}

struct Walk<'s> {
    root: &'s Value,
    /// The schemas from the root to the current one.
    open: Vec<&'s Value>,
    /// The path to the current schema. An error leaves it at the offending place.
    place: Vec<String>,
    parts: usize,
}

impl<'s> Walk<'s> {
    /// Returns the number of alternatives and of parts. The schemas from `same_value` on in `open` describe one and the same value.
    fn size(&mut self, schema: &'s Value, same_value: usize) -> Result<(usize, usize), String> {
        let keywords = match schema {
            Value::Object(keywords) => keywords,
            Value::Bool(_) => return Ok((1, 1)),
            _ => return Err("expected a schema".to_owned()),
        };
        match self
            .open
            .iter()
            .position(|open| std::ptr::eq(*open, schema))
        {
            Some(at) if at >= same_value => {
                return Err("the reference leads back to itself".to_owned());
            }
            Some(_) => return Ok((1, 1)),
            None if self.open.len() == DEEPEST || self.open.len() - same_value == DEEPEST / 4 => {
                return Err(format!(
                    "nested too deeply; the limit is {DEEPEST} levels, and {} for one value",
                    DEEPEST / 4
                ));
            }
            None => self.open.push(schema),
        }
        self.parts += 1;
        let (mut alternatives, mut parts) = (1_usize, 1_usize);
        for (keyword, value) in keywords {
            let keyword = keyword.as_str();
            if !has_right_kind(keyword, value) {
                return Err(format!(
                    "the value of `{keyword}` is not valid in a JSON Schema"
                ));
            }
            let is_choice = matches!(keyword, "anyOf" | "oneOf");
            let is_same_value = is_choice || matches!(keyword, "allOf" | "$ref");
            let mut sizes = Vec::new();
            for (place, part) in self.parts_of(keyword, value)? {
                self.place.push(place);
                let size = self.size(
                    part,
                    if is_same_value {
                        same_value
                    } else {
                        self.open.len()
                    },
                )?;
                sizes.push(if is_same_value { size } else { (1, size.1) });
                self.place.pop();
            }
            if is_choice {
                sizes = vec![
                    sizes
                        .iter()
                        .fold((0, 0), |sum, size| (sum.0 + size.0, sum.1 + size.1)),
                ];
            }
            // Each alternative so far is combined with each new one.
            for (more, their_parts) in sizes {
                parts = parts
                    .saturating_mul(more)
                    .saturating_add(their_parts.saturating_mul(alternatives));
                alternatives = alternatives.saturating_mul(more);
                if parts.max(self.parts) > LARGEST {
                    return Err(format!("the schema expands to more than {LARGEST} parts"));
                }
            }
        }
        self.open.pop();
        Ok((alternatives, parts))
    }

    fn parts_of(
        &self,
        keyword: &str,
        value: &'s Value,
    ) -> Result<Vec<(String, &'s Value)>, String> {
        Ok(match (keyword, value) {
            ("$ref", Value::String(target)) => match resolve(target, self.root) {
                Some(part) => vec![(keyword.to_owned(), part)],
                None => return Err(format!("`{target}` is not defined in this schema")),
            },
            // A definition counts where it is used.
            ("$defs", _) => Vec::new(),
            (_, Value::Object(parts)) if NAMED.contains(&keyword) => parts
                .iter()
                .map(|(name, part)| (format!("{keyword}/{name}"), part))
                .collect(),
            _ if !NESTED.contains(&keyword) => Vec::new(),
            (_, Value::Array(parts)) => (0..)
                .zip(parts)
                .map(|(at, part)| (format!("{keyword}/{at}"), part))
                .collect(),
            (_, part) => vec![(keyword.to_owned(), part)],
        })
    }
}

/// The comparison would ignore a keyword with a value of another kind, and so miss a difference.
fn has_right_kind(keyword: &str, value: &Value) -> bool {
    const TYPES: [&str; 7] = [
        "null", "boolean", "integer", "number", "string", "array", "object",
    ];
    let is_type = |value: &Value| value.as_str().is_some_and(|name| TYPES.contains(&name));
    match (keyword, value) {
        ("type", Value::Array(types)) => {
            !types.is_empty()
                && types
                    .iter()
                    .enumerate()
                    .all(|(at, name)| is_type(name) && !types[..at].contains(name))
        }
        ("type", name) => is_type(name),
        ("required", names) => names
            .as_array()
            .is_some_and(|names| names.iter().all(Value::is_string)),
        ("enum" | "allOf" | "anyOf" | "oneOf" | "prefixItems", _) => value.is_array(),
        ("items" | "additionalProperties" | "unevaluatedProperties", _) => !value.is_array(),
        ("properties" | "patternProperties" | "$defs", _) => value.is_object(),
        ("$ref" | "format" | "pattern", _) => value.is_string(),
        ("minimum" | "maximum", _) => value.is_number(),
        (
            "minLength" | "maxLength" | "minItems" | "maxItems" | "minProperties" | "maxProperties",
            _,
        ) => value.is_u64(),
        (super::rules::UNIT, _) => super::rules::Unit::named(value).is_some(),
        _ => true,
    }
}
