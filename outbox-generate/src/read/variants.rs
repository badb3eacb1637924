//! Builds unions, and finds what tells their alternatives apart.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;

use super::compile::Compiler;
use crate::shape::{Definitions, Object, Shape, Tag};

pub(super) fn union(mut shapes: Vec<Shape>) -> Shape {
    if shapes.len() == 1 {
        return shapes.remove(0);
    }
    let has_variants = has_variants(&shapes);
    let has_integer = shapes
        .iter()
        .any(|shape| matches!(shape, Shape::Integer { .. }));
    for shape in &mut shapes {
        match shape {
            Shape::Object(object) if has_variants => object.tag = tag(object),
            Shape::Float { rounds, .. } if has_integer => *rounds = false,
            _ => {}
        }
    }
    Shape::Union(shapes)
}

impl Compiler<'_> {
    /// serde does not fall back to the variant with `#[serde(other)]` if it knows the tag. Returns whether there is such a variant.
    pub(super) fn reserve_tags(&mut self, variants: &mut [Shape], path: &str) -> bool {
        let mut tags = Vec::new();
        let mut open = Vec::new();
        let has_open_name = variants
            .iter()
            .any(|shape| matches!(shape, Shape::Text { taken: Some(_), .. }));
        for variant in variants {
            let Shape::Object(object) = variant else {
                continue;
            };
            tags.extend(tag(object));
            open.extend(
                object
                    .fields
                    .iter_mut()
                    .filter_map(|field| match &mut field.shape {
                        Shape::Text { taken, .. } => Some((&field.name, taken.as_mut()?)),
                        _ => None,
                    }),
            );
        }
        for (name, taken) in &mut open {
            if self.spend(tags.len(), path) {
                taken.extend(
                    tags.iter()
                        .filter(|tag| tag.field == **name)
                        .filter_map(|tag| tag.value.clone()),
                );
            }
        }
        has_open_name || !open.is_empty()
    }
}

/// Hand-written unions usually name their variants by `$ref`. Without tags, every error would describe the first variant.
pub(super) fn tag_referenced(definitions: &mut Definitions) {
    let mut variants = BTreeSet::new();
    for shape in definitions
        .values()
        .flat_map(|definition| definition.shape.descendants())
    {
        if let Shape::Union(shapes) = shape
            && has_variants(shapes)
        {
            variants.extend(shapes.iter().filter_map(|shape| match shape {
                Shape::Reference(name) => Some(name.clone()),
                _ => None,
            }));
        }
    }
    for (name, definition) in definitions {
        if let Shape::Object(object) = &mut definition.shape
            && variants.contains(name)
        {
            object.tag = tag(object).filter(|tag| tag.value.is_some());
        }
    }
}

/// Whether types, constants and tags show that no value matches two alternatives.
pub(super) fn are_distinct(shapes: &[&Shape]) -> bool {
    let mut kinds = Vec::new();
    let mut constants = Vec::new();
    let mut objects = Vec::new();
    for shape in shapes {
        match shape {
            Shape::Literal(values) => constants.extend(values),
            Shape::Object(object) => objects.push(object),
            Shape::Null => kinds.push("null"),
            Shape::Boolean => kinds.push("boolean"),
            Shape::Integer { .. } | Shape::Float { .. } => kinds.push("number"),
            Shape::Text { .. } => kinds.push("string"),
            Shape::List { .. } | Shape::Tuple(_) => kinds.push("array"),
            _ => return false,
        }
    }
    kinds.extend(BTreeSet::from_iter(constants.iter().map(
        |value| match value {
            Value::Bool(_) => "boolean",
            Value::String(_) => "string",
            _ => "number",
        },
    )));
    let differ_in = |name: &str| {
        let values = objects.iter().map(|object| {
            match &object
                .fields
                .iter()
                .find(|field| field.name == name && !field.optional)?
                .shape
            {
                Shape::Literal(values) => Some(values),
                _ => None,
            }
        });
        values
            .collect::<Option<Vec<_>>>()
            .is_some_and(|values| are_unique(values.into_iter().flatten()))
    };
    let only_fields = objects
        .iter()
        .map(|object| only_field(object))
        .collect::<Option<Vec<_>>>();
    are_unique(kinds)
        && are_unique(constants)
        && (objects.len() < 2
            || only_fields.is_some_and(are_unique)
            // Constants come first.
            || objects[0].fields.iter().take(16).any(|field| differ_in(&field.name)))
}

/// Finds serde's tag: a required field with one possible text, or else the only field.
pub(super) fn tag(object: &Object) -> Option<Tag> {
    let constant = object
        .fields
        .iter()
        .filter(|field| !field.optional)
        .find_map(|field| match &field.shape {
            Shape::Literal(values) if values.len() == 1 => Some(Tag {
                field: field.name.clone(),
                value: Some(values[0].as_str()?.to_owned()),
            }),
            _ => None,
        });
    constant.or_else(|| {
        Some(Tag {
            field: only_field(object)?.to_owned(),
            value: None,
        })
    })
}

fn only_field(object: &Object) -> Option<&str> {
    match &object.fields[..] {
        [only] if object.closed && object.patterns.is_empty() && !only.optional => Some(&only.name),
        _ => None,
    }
}

/// Whether a union is more than a nullable value.
fn has_variants(shapes: &[Shape]) -> bool {
    shapes
        .iter()
        .filter(|shape| !matches!(shape, Shape::Null))
        .count()
        > 1
}

fn are_unique<T: Eq + std::hash::Hash>(items: impl IntoIterator<Item = T>) -> bool {
    let mut seen = HashSet::new();
    items.into_iter().all(|item| seen.insert(item))
}
