//! Adds the notes of one type to its schema, while schemars generates that.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{
    Declaration,
    declaration::{Member, Part},
    name,
};
use crate::schema::{
    normalize::{normalize, values},
    serde_model::notes::Note,
    values::sample::{FILLERS, sample},
};

impl Declaration {
    /// Annotates the schema of this type for [`Schema::noted`](crate::schema::Schema::noted). `inner` has the annotated schemas of the
    /// types within it, by the compiler's names.
    pub fn annotate(&self, schema: &mut Value, is_written: bool, inner: &BTreeMap<&str, Value>) {
        // A field that is only read still takes its name away from a flattened part.
        let mut names = BTreeSet::from_iter(self.parts.iter().filter_map(|part| {
            let field = part
                .field
                .as_ref()
                .filter(|field| field.written.is_none() && !field.is_flattened)?;
            let variant = part
                .variant
                .as_ref()
                .map(|variant| variant.name(is_written));
            Some((variant, field.read.clone()?))
        }));
        for part in &self.parts {
            let variant = part
                .variant
                .as_ref()
                .map(|variant| variant.name(is_written));
            if variant == Some(None) {
                continue;
            }
            if part.is_other && !is_written {
                mark_other(schema, part, variant.flatten());
            }
            let (Some(field), Some(ty)) = (&part.field, part.ty) else {
                continue;
            };
            let (Some(name), Some(whole)) =
                (field.name(is_written), content(schema, part, is_written))
            else {
                continue;
            };
            let ty = self.names[ty];
            let tag = part.tag.as_ref().filter(|_| part.content.is_none());
            names.extend(tag.map(|(tag, _)| (variant, tag.clone())));
            let mut written = BTreeSet::new();
            if field.is_flattened || tag.is_some() && name.is_empty() {
                annotate_maps(whole, ty, inner);
                let (ty, is_optional) = name::unwrapped(ty);
                if let Some(inner) = inner.get(ty) {
                    written = field_names(inner);
                    if is_optional {
                        mark_option(whole, name::base(ty), inner);
                    }
                }
            } else {
                written.extend((!name.is_empty()).then(|| name.to_owned()));
                annotate_field(whole, field, ty, is_written, inner);
            }
            for name in written {
                if !names.insert((variant, name.clone())) && is_written {
                    mark_repeated(whole, &name);
                }
            }
        }
    }
}

/// The schema of the struct or the variant that has a field.
fn content<'s>(schema: &'s mut Value, part: &Part, is_written: bool) -> Option<&'s mut Value> {
    let Some(variant) = &part.variant else {
        return Some(schema);
    };
    let name = variant.name(is_written)?;
    let keyword = ["oneOf", "anyOf"]
        .into_iter()
        .find(|keyword| schema.get(keyword).is_some())?;
    let mut alternatives = schema[keyword].as_array_mut()?.iter_mut();
    let (alternative, key) = match &part.tag {
        _ if variant.is_untagged => (alternatives.find(|one| one["title"] == name)?, None),
        Some((tag, _)) => (
            alternatives.find(|one| one["properties"][tag]["const"] == name)?,
            part.content.as_deref(),
        ),
        None => (
            alternatives.find(|one| one["required"][0] == name)?,
            Some(name),
        ),
    };
    match key {
        Some(key) => property(alternative, key),
        None => Some(alternative),
    }
}

fn property<'s>(object: &'s mut Value, name: &str) -> Option<&'s mut Value> {
    object.get_mut("properties")?.get_mut(name)
}

fn is_required(object: &Value, name: &str) -> bool {
    let required = object["required"].as_array();
    required.is_some_and(|required| required.iter().any(|one| one == name))
}

fn annotate_field(
    whole: &mut Value,
    field: &Member,
    ty: &str,
    is_written: bool,
    inner: &BTreeMap<&str, Value>,
) {
    let name = field.name(is_written).unwrap_or_default();
    let is_optional = !is_required(whole, name);
    let schema = match field.index {
        Some(index) => whole
            .get_mut("prefixItems")
            .and_then(|items| items.get_mut(index)),
        None if name.is_empty() => return annotate_maps(whole, ty, inner),
        None => property(whole, name),
    };
    let Some(schema) = schema else { return };
    annotate_maps(schema, ty, inner);
    Note::edit(schema, |note| {
        note.required |= field.needs_value && is_optional && !is_written;
        note.aliases.clone_from(&field.aliases);
    });
}

/// Notes the type of the keys of each map within a field.
fn annotate_maps(schema: &mut Value, ty: &str, schemas: &BTreeMap<&str, Value>) {
    let (ty, _) = name::unwrapped(ty);
    let (inner, part) = match (name::base(ty), name::split(ty).1.as_slice()) {
        _ if !name::is_library(ty) => return,
        ("BTreeMap" | "HashMap" | "IndexMap", [key, value, ..]) => {
            let patterns = schema["patternProperties"].as_object();
            let pattern = patterns.and_then(|patterns| patterns.keys().next().cloned());
            // An enum as a key has a field for each variant.
            if pattern.is_some() || name::is_library(key) {
                Note::edit(schema, |note| note.keys = Some(name::short(key)));
            }
            if let Some(Value::String(example)) = schemas
                .get(key)
                .map(sample)
                .filter(|example| example != FILLERS[0])
                && schema
                    .get("additionalProperties")
                    .is_some_and(|entry| *entry != false)
            {
                Note::edit(schema, |note| note.key = Some(example));
            }
            let key_names = variant_names(key, schemas);
            if schema.get("properties").is_none() {
                Note::edit(schema, |note| note.key_names = key_names);
            }
            match pattern {
                Some(pattern) => (*value, schema["patternProperties"].get_mut(pattern)),
                None => (*value, schema.get_mut("additionalProperties")),
            }
        }
        (_, [item, ..]) => (*item, schema.get_mut("items")),
        _ => return,
    };
    if let Some(part) = part {
        annotate_maps(part, inner, schemas);
    }
}

/// The names of an enum without data and without a fallback. schemars leaves them out of a map if a variant has a doc comment.
fn variant_names(ty: &str, schemas: &BTreeMap<&str, Value>) -> BTreeSet<String> {
    let Some(schema) = schemas
        .get(ty)
        .filter(|schema| Note::of(schema).other.is_none())
    else {
        return BTreeSet::new();
    };
    // A newtype refers to the type that it wraps.
    if let Some((_, inner)) = schema["$ref"].as_str().and_then(|to| to.rsplit_once('/')) {
        let inner = schemas
            .keys()
            .find(|known| **known != ty && name::base(known) == inner);
        return inner.map_or_default(|inner| variant_names(inner, schemas));
    }
    let variants = normalize(schema, schema);
    let names: Option<Vec<_>> = variants.iter().map(values).collect();
    let names = names.into_iter().flatten().flatten();
    names
        .filter_map(|name| Some(name.as_str()?.to_owned()))
        .collect()
}

/// Probing finds the fallback of an enum with a tag, but not the name of a `content` that no variant has.
fn mark_other(schema: &mut Value, part: &Part, name: Option<&str>) {
    match (&part.tag, &part.content) {
        (None, _) => Note::edit(schema, |note| note.other = name.map(str::to_owned)),
        (Some(_), Some(content)) if !field_names(schema).contains(content) => {
            let variants = schema.get_mut("oneOf").and_then(Value::as_array_mut);
            if let Some(last) = variants.and_then(|variants| variants.last_mut()) {
                Note::edit(last, |note| note.content = Some(content.clone()));
            }
        }
        _ => {}
    }
}

/// schemars drops the `required` of a flattened `Option`.
fn mark_option(whole: &mut Value, ty: &str, inner: &Value) {
    let mut of_variants = field_names(inner);
    of_variants.retain(|name| inner["properties"].get(name).is_none());
    for name in inner["properties"]
        .as_object()
        .into_iter()
        .flat_map(|fields| fields.keys())
    {
        if let Some(field) = property(whole, name) {
            Note::edit(field, |note| {
                let is_first = note.beside.is_empty();
                note.option.get_or_insert_with(|| ty.to_owned());
                note.beside.extend(of_variants.iter().cloned());
                note.optional_enum = !note.beside.is_empty()
                    && !needs_variant(inner)
                    && (is_first || note.optional_enum);
                note.required |= is_required(inner, name);
            });
        }
    }
}

/// Whether a struct has a flattened enum that is not in an `Option`, for which schemars adds an empty alternative.
fn needs_variant(schema: &Value) -> bool {
    let list = |keyword| schema[keyword].as_array();
    list("oneOf").is_some()
        || list("anyOf").is_some_and(|variants| !variants.contains(&json!({})))
        || list("allOf").is_some_and(|parts| parts.iter().any(needs_variant))
}

const COMBINATIONS: [&str; 3] = ["allOf", "anyOf", "oneOf"];

/// The names of the fields of a struct, or of all variants of an enum.
fn field_names(schema: &Value) -> BTreeSet<String> {
    let own = schema["properties"].as_object().into_iter().flatten();
    let parts = COMBINATIONS
        .iter()
        .filter_map(|keyword| schema[keyword].as_array());
    let own = own.map(|(name, _)| name.clone());
    own.chain(parts.flatten().flat_map(field_names)).collect()
}

fn mark_repeated(schema: &mut Value, name: &str) {
    if let Some(field) = property(schema, name) {
        return Note::edit(field, |note| note.repeated = true);
    }
    for keyword in COMBINATIONS {
        let parts = schema.get_mut(keyword).and_then(Value::as_array_mut);
        parts
            .into_iter()
            .flatten()
            .for_each(|part| mark_repeated(part, name));
    }
}
