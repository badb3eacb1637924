//! The values that a payload may contain, in a form that is simple enough to interpret in every language.

use std::{collections::BTreeMap, fmt, sync::Arc};

use outbox_contracts::document::excerpt;
use serde_json::Value;

use crate::{json::Integer, pattern::Pattern};

/// The reference to the message's own type.
pub(crate) const ROOT: &str = "#";

/// A message's named types, by their `$ref`.
pub(crate) type Definitions = BTreeMap<String, Definition>;

#[derive(Debug, Clone)]
pub(crate) struct Definition {
    pub(crate) description: String,
    pub(crate) shape: Shape,
}

#[derive(Debug, Clone)]
pub(crate) enum Shape {
    Any,
    Null,
    Boolean,
    /// One of these strings, booleans or small integers.
    Literal(Vec<Value>),
    Integer {
        min: Integer,
        max: Integer,
        /// The values of `multipleOf`, as JSON.
        divisors: Vec<String>,
        nonzero: bool,
        /// Whether TypeScript needs a `bigint`.
        big: bool,
    },
    Float {
        min: Option<f64>,
        max: Option<f64>,
        /// Whether the value is rounded to 32 bits before it is compared.
        single: bool,
        divisors: Vec<String>,
        /// Whether the schema names a float format. Otherwise an integer keeps all its digits.
        rounds: bool,
    },
    Text {
        size: Size,
        unit: Unit,
        patterns: Vec<Arc<Pattern>>,
        /// Whether the text is rewritten in a UUID's canonical spelling.
        uuid: bool,
        /// For the tag of a variant with `#[serde(other)]`: the tags of the other variants.
        taken: Option<Vec<String>>,
    },
    List {
        /// The shapes of the first items. `item` is the shape of the others.
        prefix: Vec<Shape>,
        item: Box<Shape>,
        size: Size,
        /// Applies only to publishers, because serde reads a set with duplicates.
        unique: bool,
    },
    Tuple(Vec<Shape>),
    Object(Object),
    /// Any of these alternatives. Without alternatives, no value is valid.
    Union(Vec<Shape>),
    Reference(String),
    /// A variant that readers accept, and publishers refuse.
    Unpublished(Box<Shape>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Object {
    pub(crate) fields: Vec<Field>,
    /// The rules for the names of other members.
    pub(crate) names: Option<Box<Shape>>,
    /// The values of the other members whose names match.
    pub(crate) patterns: Vec<(Arc<Pattern>, Shape)>,
    /// The values of all remaining members, as in a map.
    pub(crate) rest: Option<Box<Shape>>,
    /// Whether `rest` only keeps the entries of a map that match none of its patterns.
    pub(crate) is_rest_implied: bool,
    /// Whether readers refuse unknown members. Publishers always do.
    pub(crate) closed: bool,
    pub(crate) size: Size,
    /// Set for an alternative of a union.
    pub(crate) tag: Option<Tag>,
}

impl Object {
    /// The shapes that the members other than the fields can have.
    pub(crate) fn others(&self) -> impl Iterator<Item = &Shape> {
        self.patterns
            .iter()
            .map(|(_, shape)| shape)
            .chain(self.rest.as_deref())
    }

    /// The shapes that make up the generated type of a map's values. An implied rest would widen every such type to any JSON.
    pub(crate) fn value_types(&self) -> Vec<&Shape> {
        let rest = self.rest.as_deref().filter(|_| !self.is_rest_implied);
        self.patterns
            .iter()
            .map(|(_, shape)| shape)
            .chain(rest)
            .collect()
    }

    pub(crate) fn others_mut(&mut self) -> impl Iterator<Item = &mut Shape> {
        self.patterns
            .iter_mut()
            .map(|(_, shape)| shape)
            .chain(self.rest.as_deref_mut())
    }
}

/// The member by which a variant is recognized. Without a value, its presence is enough.
#[derive(Debug, Clone)]
pub(crate) struct Tag {
    pub(crate) field: String,
    pub(crate) value: Option<String>,
}

impl Tag {
    pub(crate) fn variant(&self) -> &str {
        self.value.as_deref().unwrap_or(&self.field)
    }
}

#[derive(Debug, Clone)]
pub(crate) struct Field {
    pub(crate) name: String,
    pub(crate) description: String,
    pub(crate) shape: Shape,
    /// Whether readers accept a payload without the field.
    pub(crate) optional: bool,
    /// Whether the schema promises the field in every published payload.
    pub(crate) written: bool,
    pub(crate) default: Option<Value>,
    /// The fields that must be present if this one is.
    pub(crate) requires: Vec<String>,
}

/// Inclusive limits on a length or a count.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) min: Option<u64>,
    pub(crate) max: Option<u64>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum Unit {
    Bytes,
    Characters,
    Utf16,
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Bytes => "bytes",
            Self::Characters => "characters",
            Self::Utf16 => "UTF-16 units",
        })
    }
}

impl Shape {
    pub(crate) fn is_never(&self) -> bool {
        matches!(self, Self::Union(shapes) if shapes.is_empty())
    }

    pub(crate) fn children(&self) -> Vec<&Self> {
        match self {
            Self::List { prefix, item, .. } => prefix.iter().chain([&**item]).collect(),
            Self::Tuple(shapes) | Self::Union(shapes) => shapes.iter().collect(),
            Self::Object(object) => object
                .fields
                .iter()
                .map(|field| &field.shape)
                .chain(object.others())
                .collect(),
            Self::Unpublished(shape) => vec![shape],
            _ => Vec::new(),
        }
    }

    pub(crate) fn children_mut(&mut self) -> Vec<&mut Self> {
        match self {
            Self::List { prefix, item, .. } => prefix.iter_mut().chain([&mut **item]).collect(),
            Self::Tuple(shapes) | Self::Union(shapes) => shapes.iter_mut().collect(),
            Self::Object(Object {
                fields,
                patterns,
                rest,
                ..
            }) => {
                let others = patterns
                    .iter_mut()
                    .map(|(_, shape)| shape)
                    .chain(rest.as_deref_mut());
                fields
                    .iter_mut()
                    .map(|field| &mut field.shape)
                    .chain(others)
                    .collect()
            }
            Self::Unpublished(shape) => vec![shape],
            _ => Vec::new(),
        }
    }

    /// This shape and all shapes within it. References are not followed.
    pub(crate) fn descendants(&self) -> impl Iterator<Item = &Self> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            pending
                .pop()
                .inspect(|shape| pending.extend(shape.children()))
        })
    }

    /// The members of a union type of these shapes, with nested unions flattened.
    pub(crate) fn members(shapes: Vec<&Self>) -> Vec<&Self> {
        let nested = shapes.into_iter().flat_map(|shape| match shape {
            Self::Union(_) | Self::Unpublished(_) => Self::members(shape.children()),
            _ => vec![shape],
        });
        nested.collect()
    }

    /// Resolves references and unions. Reading a file has ruled out cycles of those.
    pub(crate) fn alternatives<'s>(&'s self, definitions: &'s Definitions) -> Vec<&'s Self> {
        match self {
            Self::Reference(name) => definitions[name].shape.alternatives(definitions),
            Self::Union(shapes) => shapes
                .iter()
                .flat_map(|shape| shape.alternatives(definitions))
                .collect(),
            Self::Unpublished(shape) => shape.alternatives(definitions),
            _ => vec![self],
        }
    }

    /// The error for a value of another kind.
    pub(crate) fn expected(&self, definitions: &Definitions) -> String {
        const MOST_SHOWN: usize = 32;
        let mut kinds = Vec::new();
        for shape in self.alternatives(definitions) {
            let kind = match shape {
                Self::Literal(values) => {
                    kinds.extend(
                        values
                            .iter()
                            .take(MOST_SHOWN + 1)
                            .map(|value| excerpt(&value.to_string())),
                    );
                    continue;
                }
                Self::Null => "null",
                Self::Boolean => "a boolean",
                Self::Integer { .. } => "an integer",
                Self::Float { .. } => "a number",
                Self::Text { .. } => "a string",
                Self::List { .. } | Self::Tuple(_) => "an array",
                Self::Object(Object { tag: Some(tag), .. }) => {
                    &format!("the variant `{}`", excerpt(tag.variant()))
                }
                Self::Object(_) => "an object",
                _ => "JSON",
            };
            kinds.push(kind.to_owned());
        }
        kinds.dedup();
        match kinds.len() {
            0 => "is not allowed".to_owned(),
            1..=MOST_SHOWN => format!("must be {}", kinds.join(" or ")),
            _ => format!(
                "must be {} or another value that the schema lists",
                kinds[..MOST_SHOWN].join(" or ")
            ),
        }
    }
}
