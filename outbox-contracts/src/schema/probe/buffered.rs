//! Probes for what schemars omits about tagged and flattened types, whose values serde buffers before it decodes them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::schema::{
    Schema, Subject,
    inventory::ClosedObject,
    normalize::{is_closed, others, properties, type_of, values},
    paths::below,
    rules::UNENFORCED,
    values::places::{self, Place},
    walk,
};

/// Marks a field that probing has added to a schema.
const PROBED: &str = "x-outbox-probed";

impl Schema {
    /// Lets the fallback variants of tagged enums write only their own tags, unless `newer` has lost a fallback.
    pub(crate) fn close_fallbacks_of(&mut self, newer: &Self) {
        let close = |schema: &Value| {
            let mut schema = schema.clone();
            let mut count = 0;
            walk::each(&mut schema, &mut |keywords| {
                let fields = keywords
                    .get_mut("properties")
                    .and_then(Value::as_object_mut);
                for tag in fields
                    .into_iter()
                    .flat_map(Map::values_mut)
                    .filter(|field| field.get("const").is_some())
                {
                    count += usize::from(
                        tag.as_object_mut()
                            .and_then(|tag| tag.remove(UNENFORCED))
                            .is_some(),
                    );
                }
            });
            (schema, count)
        };
        let (closed, count) = close(&self.writes);
        if count <= close(&newer.reads).1 {
            self.writes = closed;
        }
    }
}

/// Finds `deny_unknown_fields` where schemars drops it, as in an enum within a tagged enum.
pub(in crate::schema) fn closed_objects(
    places: &[Place],
    subject: &dyn Subject,
) -> Vec<ClosedObject> {
    let closed = places.iter().filter(|place| {
        let schema = &place.schema;
        place.is_decoded
            && type_of(schema) == Some("object")
            && !is_closed(schema)
            && others(schema).is_none()
            && subject
                .decode(&place.with_field("~an unknown field", json!(1)))
                .is_err()
    });
    let describe = |place: &Place| ClosedObject {
        field: place.path.clone(),
        variants: place.variants.clone(),
        fields: Vec::from_iter(BTreeSet::from_iter(
            properties(&place.schema).map(|(name, _)| name.clone()),
        )),
    };
    closed.map(describe).collect()
}

/// Finds the unit variants that `skip_serializing_if` omits. schemars does not record such a default.
pub(in crate::schema) fn omitted_variants(
    places: &[Place],
    subject: &dyn Subject,
) -> BTreeMap<String, String> {
    // The written and the omitted names of each enum, within each variant.
    let mut enums = BTreeMap::<_, [BTreeSet<_>; 2]>::new();
    for place in places.iter().filter(|place| place.is_decoded) {
        for name in values(&place.schema)
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
        {
            let is_written = |place: &Place| {
                let written = subject.rewrite(&place.with(name.into()))?;
                Some(written.pointer(&place.pointer).is_some())
            };
            // A flattened `Option` is `None` without its other fields.
            if let Some(is_alone) = is_written(place) {
                let is_written =
                    is_alone || is_written(&place.with_neighbours(places)) == Some(true);
                enums.entry((&place.path, &place.variants)).or_default()[usize::from(!is_written)]
                    .insert(name);
            }
        }
    }
    enums.retain(|_, [written, omitted]| !written.is_empty() && omitted.len() == 1);
    enums
        .into_iter()
        .map(|((path, _), [_, omitted])| (path.clone(), String::from_iter(omitted)))
        .collect()
}

/// Lets the `#[serde(other)]` variant of each tagged enum take any tag. Returns the paths of those tags.
pub(in crate::schema) fn open_fallbacks(
    reads: &mut Value,
    subject: &dyn Subject,
) -> BTreeSet<String> {
    let label = |number: usize| format!("x-probe-fallback-{number}");
    let mut labelled = reads.clone();
    let mut count = 0;
    walk::each(&mut labelled, &mut |keywords| {
        if let Some((_, variant, _)) = last_unit_variant(keywords) {
            count += 1;
            variant[label(count)] = true.into();
        }
    });
    let mut paths = BTreeSet::new();
    let mut number = 0;
    if count == 0 {
        return paths;
    }
    let places = places::all(&labelled, &|payload| subject.decode(payload).is_ok());
    walk::each(reads, &mut |keywords| {
        let Some((tag, variant, siblings)) = last_unit_variant(keywords) else {
            return;
        };
        number += 1;
        let uses = Vec::from_iter(
            places
                .iter()
                .filter(|place| place.schema.contains_key(&label(number))),
        );
        let falls_back = |place: &&Place| {
            let unknown = place.with_field(&tag, json!("an unknown variant"));
            let read_as = |payload| {
                subject.rewrite(payload).map(|written| {
                    written
                        .pointer(&place.pointer)
                        .map(|object| object[&tag].clone())
                })
            };
            subject.decode(&unknown).is_ok() && read_as(&unknown) == read_as(&place.payload)
        };
        if uses.is_empty() || !uses.iter().all(falls_back) {
            return;
        }
        variant["properties"][&tag][UNENFORCED] = json!(["const"]);
        paths.extend(uses.iter().map(|place| below(&place.path, &tag)));
        // In an adjacently tagged enum, the fallback takes only variants without content.
        let names = BTreeSet::from_iter(
            siblings
                .iter()
                .filter_map(|sibling| sibling["properties"].as_object())
                .flat_map(Map::keys),
        );
        for name in names.into_iter().filter(|name| **name != tag) {
            if uses
                .iter()
                .any(|place| subject.decode(&place.with_field(name, json!(1))).is_err())
            {
                variant["properties"][name] = json!({ "type": "null", PROBED: true });
            }
        }
    });
    paths
}

/// Removes the fields that `open_fallbacks` has added.
pub(in crate::schema) fn forget_fields(schema: &mut Value) {
    walk::each(schema, &mut |keywords| {
        if let Some(Value::Object(fields)) = keywords.get_mut("properties") {
            fields.retain(|_, field| field.get(PROBED).is_none());
        }
    });
}

/// serde allows `other` only on the last variant, which must have no fields. Returns the tag's name, that variant and the others.
fn last_unit_variant(keywords: &mut Map<String, Value>) -> Option<(String, &mut Value, &[Value])> {
    let (last, siblings) = keywords
        .get_mut("oneOf")?
        .as_array_mut()?
        .split_last_mut()?;
    let fields = last
        .get("properties")?
        .as_object()
        .filter(|fields| fields.len() == 1)?;
    let (tag, _) = fields
        .iter()
        .find(|(_, field)| field["const"].is_string())?;
    Some((tag.clone(), last, siblings))
}
