//! The values that a payload may contain, in a form that is simple enough to interpret in every language.

use std::{collections::BTreeMap, fmt};

use regex::Regex;
use serde_json::Value;

use crate::json::Integer;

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
        nonzero: bool,
        /// Whether TypeScript needs a `bigint`.
        big: bool,
    },
    Float {
        min: Option<f64>,
        max: Option<f64>,
        /// Whether the value is rounded to 32 bits before it is compared.
        single: bool,
    },
    Text {
        size: Size,
        unit: Unit,
        patterns: Vec<Pattern>,
        /// Whether the text is rewritten in a UUID's canonical spelling.
        uuid: bool,
    },
    List {
        item: Box<Shape>,
        size: Size,
        /// Applies only to publishers, because serde reads a set with duplicates.
        unique: bool,
    },
    Tuple(Vec<Shape>),
    Object(Object),
    /// The first alternative that accepts the value.
    Union(Vec<Shape>),
    Reference(String),
}

#[derive(Debug, Clone)]
pub(crate) struct Object {
    pub(crate) fields: Vec<Field>,
    /// The names and the values of other members, as in a map.
    pub(crate) rest: Option<Box<[Shape; 2]>>,
    /// Whether readers refuse unknown members. Publishers always do.
    pub(crate) closed: bool,
    pub(crate) size: Size,
    /// Set for an alternative of a union.
    pub(crate) tag: Option<Tag>,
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

#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    pub(crate) regex: Regex,
    /// The error for a text that does not match.
    pub(crate) reason: String,
}

impl Shape {
    pub(crate) fn children(&self) -> Vec<&Self> {
        match self {
            Self::List { item, .. } => vec![item],
            Self::Tuple(shapes) | Self::Union(shapes) => shapes.iter().collect(),
            Self::Object(object) => {
                let rest = object.rest.iter().flat_map(|rest| rest.iter());
                object
                    .fields
                    .iter()
                    .map(|field| &field.shape)
                    .chain(rest)
                    .collect()
            }
            _ => Vec::new(),
        }
    }

    /// Resolves references and unions. Reading a file has ruled out cycles of those.
    pub(crate) fn alternatives<'s>(&'s self, definitions: &'s Definitions) -> Vec<&'s Self> {
        match self {
            Self::Reference(name) => definitions[name].shape.alternatives(definitions),
            Self::Union(shapes) => shapes
                .iter()
                .flat_map(|shape| shape.alternatives(definitions))
                .collect(),
            _ => vec![self],
        }
    }

    /// The error for a value of another kind.
    pub(crate) fn expected(&self, definitions: &Definitions) -> String {
        let mut kinds =
            Vec::from_iter(
                self.alternatives(definitions)
                    .into_iter()
                    .map(|shape| match shape {
                        Self::Any | Self::Union(_) | Self::Reference(_) => "JSON".to_owned(),
                        Self::Null => "null".to_owned(),
                        Self::Boolean => "a boolean".to_owned(),
                        Self::Literal(values) => {
                            Vec::from_iter(values.iter().map(Value::to_string)).join(" or ")
                        }
                        Self::Integer { .. } => "an integer".to_owned(),
                        Self::Float { .. } => "a number".to_owned(),
                        Self::Text { .. } => "a string".to_owned(),
                        Self::List { .. } | Self::Tuple(_) => "an array".to_owned(),
                        Self::Object(Object { tag: Some(tag), .. }) => {
                            format!("the variant `{}`", tag.variant())
                        }
                        Self::Object(_) => "an object".to_owned(),
                    }),
            );
        kinds.dedup();
        format!("must be {}", kinds.join(" or "))
    }
}
