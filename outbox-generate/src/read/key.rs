//! Finds the key and the tenant in a payload, for each of serde's representations of an enum.

use outbox_contracts::schema::{Code, KeyField, Terms};

use super::variants::tag;
use crate::shape::{Definitions, ROOT, Shape, Tag};

/// Where a payload has its key.
pub(crate) struct KeyPath {
    /// The variant to which the path applies.
    pub(crate) tag: Option<Tag>,
    /// Names of members, and indexes of tuples.
    pub(crate) steps: Vec<String>,
}

/// `what` is "key" or "tenant".
pub(super) fn paths(
    what: &str,
    keys: &[KeyField],
    terms: &Terms,
    definitions: &Definitions,
) -> Result<Vec<KeyPath>, String> {
    let root = &definitions[ROOT].shape;
    let mut paths = Vec::new();
    for key in keys {
        let field = &key.field;
        if key.computed
            || terms
                .custom
                .iter()
                .any(|custom| custom.kind == Code::Serialize && custom.field == *field)
        {
            return Err(format!(
                "a Rust function computes or encodes its {what} `{field}`; put the {what} into a plain field of its own"
            ));
        }
        let variant = root
            .alternatives(definitions)
            .into_iter()
            .find_map(|shape| {
                let Shape::Object(object) = shape else {
                    return None;
                };
                Some((
                    shape,
                    object,
                    tag(object).filter(|tag| Some(tag.variant()) == key.variant.as_deref())?,
                ))
            });
        let (shape, tag, content) = match variant {
            Some((shape, object, tag)) => {
                // An externally or adjacently tagged variant keeps its fields in one member.
                let others = Vec::from_iter(
                    object
                        .fields
                        .iter()
                        .filter(|field| tag.value.is_none() || field.name != tag.field),
                );
                (
                    shape,
                    Some(tag),
                    if let [only] = others[..] {
                        Some(&only.name)
                    } else {
                        None
                    },
                )
            }
            None if keys.iter().all(|other| other.field == *field) => (root, None, None),
            None => {
                return Err(format!(
                    "its {what} has several fields, and no tag says when `{field}` applies; use one field, or tag the variants"
                ));
            }
        };
        // A newtype has no member for its only field.
        let newtype = (field == "0" || key.variant.is_none()).then(|| Vec::from_iter(content));
        let candidates = [
            Some(vec![field]),
            content.map(|content| vec![content, field]),
            newtype,
        ];
        let steps = candidates
            .into_iter()
            .flatten()
            .find(|steps| leads_to_key(shape, steps, definitions));
        let steps = steps.ok_or_else(|| format!("its {what} `{field}` is not a string or integer field of the payload; name such a field, in a schema with `\"type\": \"object\"`"))?;
        paths.push(KeyPath {
            tag,
            steps: steps.into_iter().cloned().collect(),
        });
    }
    Ok(paths)
}

fn leads_to_key(shape: &Shape, steps: &[&String], definitions: &Definitions) -> bool {
    shape.alternatives(definitions).into_iter().all(|shape| {
        let Some((step, rest)) = steps.split_first() else {
            return match shape {
                Shape::Literal(values) => values.iter().all(|value| !value.is_boolean()),
                _ => matches!(
                    shape,
                    Shape::Text { .. } | Shape::Integer { .. } | Shape::Null
                ),
            };
        };
        let next = match shape {
            Shape::Object(object) => object
                .fields
                .iter()
                .find(|field| field.name == **step)
                .map(|field| &field.shape),
            Shape::Tuple(items) => items
                .iter()
                .enumerate()
                .find(|(n, _)| n.to_string() == **step)
                .map(|(_, item)| item),
            _ => None,
        };
        next.is_some_and(|next| leads_to_key(next, rest, definitions))
    })
}
