//! The shapes of lists and tuples.

use serde_json::Value;

use super::{
    alternatives::{Part, Parts},
    compile::{Compiler, Satisfiable},
    numbers,
};
use crate::shape::Shape;

/// A schema for the remaining items or members: those that none of the `owners` describes.
pub(super) struct Remainder<'p, 'r> {
    pub(super) schema: &'r Value,
    pub(super) owners: &'p [Part<'r>],
}

impl<'r> Compiler<'r> {
    pub(super) fn array(&mut self, parts: &Parts<'r>, path: &str) -> Satisfiable {
        let mut size = numbers::size(parts, ["minItems", "maxItems"])?;
        let unique = parts.all("uniqueItems").any(|unique| *unique == true);
        let longest = |parts: &[Part<'_>]| {
            parts
                .iter()
                .map(|part| part.list("prefixItems").len())
                .max()
                .unwrap_or(0)
        };
        let remainders = self.remainders(parts, ["items", "unevaluatedItems"], path);
        let remainders = Vec::from_iter(
            remainders
                .iter()
                .map(|rest| (longest(rest.owners), rest.schema)),
        );
        let length = longest(&parts.0);
        let mut prefix = Vec::new();
        let opening = self.opening(parts, None, path);
        let item = loop {
            let n = prefix.len();
            let listed = parts.all("prefixItems").filter_map(|items| items.get(n));
            let others = remainders
                .iter()
                .filter(|(start, _)| *start <= n)
                .map(|(_, schema)| *schema);
            let index = if n < length {
                n.to_string()
            } else {
                String::new()
            };
            let shape = self.shape(
                &Vec::from_iter(listed.chain(others).chain(opening)),
                &format!("{path}[{index}]"),
            );
            if n == length || shape.is_never() || !self.spend(parts.0.len(), path) {
                break shape;
            }
            prefix.push(shape);
        };
        let count = Some(prefix.len() as u64);
        if item.is_never() {
            if size.min > count {
                return Err(
                    "`minItems` asks for more items than its other rules allow; lower it"
                        .to_owned(),
                );
            }
            size.max = size.max.or(count).min(count);
        }
        Ok(
            if !prefix.is_empty() && [size.min, size.max] == [count; 2] && !unique {
                Shape::Tuple(prefix)
            } else {
                Shape::List {
                    prefix,
                    item: Box::new(item),
                    size,
                    unique,
                }
            },
        )
    }

    /// The keyword `additional` sees only its own schema, and `unevaluated` also sees the schemas within it.
    pub(super) fn remainders<'p>(
        &mut self,
        parts: &'p Parts<'r>,
        [additional, unevaluated]: [&str; 2],
        path: &str,
    ) -> Vec<Remainder<'p, 'r>> {
        let mut found = Vec::new();
        for (at, part) in parts.0.iter().enumerate() {
            if let Some(schema) = part.get(additional) {
                found.push(Remainder {
                    schema,
                    owners: &parts.0[at..=at],
                });
            } else if let Some(schema) = part.get(unevaluated) {
                let owners = parts.within(at);
                if !self.spend(owners.len(), path) {
                    break;
                } else if owners.iter().any(|owner| owner.is_conditional()) {
                    self.unchecked(&format!("`{unevaluated}`"), path, "");
                } else if owners[1..]
                    .iter()
                    .all(|owner| owner.get(additional).or(owner.get(unevaluated)).is_none())
                {
                    found.push(Remainder { schema, owners });
                }
            }
        }
        found
    }
}
