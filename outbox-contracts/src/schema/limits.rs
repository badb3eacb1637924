//! Refuses malformed schemas, and schemas whose comparison would take too long. A small file can expand enormously through references.

use serde_json::Value;

use super::Schema;
use crate::{
    document::{MOST_PARTS, canonical, children, excerpt, own_size, resolve},
    size,
};

/// The deepest nesting of schemas, with references followed.
const DEEPEST: usize = 64;
/// The size that counts as one further part, so that a long description or list cannot be copied as often as a plain schema.
const VALUES_PER_PART: usize = 40;
/// The limit on the size of all schemas, each multiplied by its depth. A walk through the fields copies a schema, and the path to it, at
/// each level that encloses it.
const MOST_COPIED: usize = 5_000_000;

impl Schema {
    /// Checks the limits, and that each keyword has a value of the right kind. The error names the place.
    pub fn verify(&self) -> Result<(), String> {
        let reads = (self.reads != self.writes).then_some(&self.reads);
        for root in [&self.writes].into_iter().chain(reads) {
            let root = &canonical(root)
                .map_err(|errors| format!("{self}, {}", errors.replace('\n', "; ")))?;
            let mut walk = Walk {
                root,
                open: Vec::new(),
                place: vec!["#".to_owned()],
                parts: 0,
                inline: 0,
                path: 0,
                copied: 0,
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
    /// The number of enclosing schemas, up to the last reference.
    inline: usize,
    /// The size of the names in `place`, beyond that of short names.
    path: usize,
    copied: usize,
}

impl<'s> Walk<'s> {
    /// Returns the number of alternatives and of parts. The schemas from `same_value` on in `open` describe one and the same value.
    fn size(&mut self, schema: &'s Value, same_value: usize) -> Result<(usize, usize), String> {
        let Value::Object(keywords) = schema else {
            return Ok((1, 1));
        };
        if self.open.iter().any(|open| std::ptr::eq(*open, schema)) {
            return Ok((1, 1));
        }
        if self.open.len() == DEEPEST || self.open.len() - same_value == DEEPEST / 4 {
            return Err(format!(
                "nested too deeply; the limit is {DEEPEST} levels, and {} for one value",
                DEEPEST / 4
            ));
        }
        self.open.push(schema);
        let own = own_size(schema);
        self.copied += own * (1 + self.inline) + self.path;
        if self.copied > MOST_COPIED {
            return Err("the schema is too large for its depth; move inner schemas to `$defs`, or shorten long names and texts".to_owned());
        }
        self.parts += 1;
        let mut alternatives = 1_usize;
        let mut parts = 1 + own / VALUES_PER_PART;
        let target = schema["$ref"]
            .as_str()
            .and_then(|target| resolve(target, self.root));
        let inner = Vec::from_iter(
            children(keywords).chain(target.map(|target| ("$ref".to_owned(), target))),
        );
        for group in inner.chunk_by(|one, other| keyword_of(&one.0) == keyword_of(&other.0)) {
            let keyword = keyword_of(&group[0].0);
            let is_choice = matches!(keyword, "anyOf" | "oneOf");
            let is_same_value = is_choice || matches!(keyword, "allOf" | "$ref");
            let mut sizes = Vec::new();
            for (place, part) in group {
                self.place.push(excerpt(place));
                let outer = (self.inline, self.path);
                self.inline = if keyword == "$ref" {
                    0
                } else {
                    self.inline + 1
                };
                self.path += size::of_string(place) - 1;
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
                (self.inline, self.path) = outer;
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
                if parts.max(self.parts) > MOST_PARTS {
                    return Err(format!(
                        "the schema expands to more than {MOST_PARTS} parts; split the message, or shorten long texts and lists"
                    ));
                }
            }
        }
        self.open.pop();
        Ok((alternatives, parts))
    }
}

fn keyword_of(path: &str) -> &str {
    path.split_once('/').map_or(path, |(keyword, _)| keyword)
}
