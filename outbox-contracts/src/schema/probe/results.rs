//! Records how the user's code treats a fixed set of values. A different result proves that the code has changed.

use std::rc::Rc;

use serde_json::{Value, json};

use super::round_trip::is_scalar;
use crate::schema::{
    Code, Schema, Subject,
    inventory::{Origin, Samples, Site, can_coincide},
    normalize::{is_of, text, type_of, values},
    paths::encloses,
    values::places::{self, Place},
};

/// Values of a JSON type, of which most custom code accepts some and rejects others.
///
/// Service files store the results, so a change to these lists makes every such file out of date.
#[must_use]
pub fn sample_values(json_type: &str) -> Vec<Value> {
    let texts = [
        "text",
        "1",
        "12.50",
        "DE",
        "EUR",
        "ABC-123",
        "somebody@example.com",
        "A@b",
        "+12025550100",
        "https://example.com/",
        "2024-02-29",
        "2024-02-29T12:30:00Z",
        "018f6f0e-7b5c-7cc1-9d5c-2f6a1e0b4c3d",
        " Zoë ",
        "",
    ];
    let integers = [
        42,
        1,
        0,
        -1,
        100,
        101,
        1000,
        65_536,
        1_700_000_001,
        1_700_000_000_001,
        1_700_000_000_000_001,
        i64::MAX,
    ];
    match json_type {
        "string" => texts.map(Value::from).into(),
        "integer" => integers.map(Value::from).into(),
        "number" => [1.5, 0.125, 0.0, -1.5, 1000.5, 1e15]
            .map(Value::from)
            .into(),
        "boolean" => vec![json!(true), json!(false)],
        _ => Vec::new(),
    }
}

impl Schema {
    /// Samples a function that takes a whole payload, and returns `None` if it fails. `sample` is the version's committed one.
    pub fn record_function(
        &mut self,
        code: &str,
        sample: Option<&Value>,
        run: &dyn Fn(&Value) -> Option<Value>,
    ) {
        let mut site = Site {
            code: code.to_owned(),
            ..Site::new("", Code::Conversion, Origin::User, self.title())
        };
        let is_accepted = |payload: &Value| run(payload).is_some();
        let mut places = places::all(&self.writes, &is_accepted);
        places.extend(in_sample(&places, sample, &is_accepted));
        record(&mut site, &places, &|place, payload| {
            let Some(result) = run(payload) else {
                return Some(false.into());
            };
            // Only the values that depend on the input count, so that a new field or a random one changes no sample.
            let [usual, again] = [(); 2].map(|()| run(&place.payload).unwrap_or_default());
            let mut changed = Vec::new();
            dependent(&result, &usual, &again, &mut changed);
            changed.sort();
            Some(changed.join(", ").into())
        });
        let mut inventory = self.inventory();
        inventory.sites.push(site);
        self.set_inventory(&inventory);
    }
}

/// The same places within the committed sample, for those whose generated payload the code refuses. They have a name of their own, so
/// that their results are not compared with those of a generated payload.
pub(in crate::schema) fn in_sample(
    places: &[Place],
    sample: Option<&Value>,
    is_accepted: &dyn Fn(&Value) -> bool,
) -> Vec<Place> {
    let Some(sample) = sample.filter(|sample| is_accepted(sample)) else {
        return Vec::new();
    };
    let moved = places.iter().filter_map(|place| {
        let value = sample.pointer(&place.pointer)?;
        let is_needed = is_scalar(place)
            && is_of(value, type_of(&place.schema)?)
            && !is_accepted(&place.payload);
        let mut place = is_needed.then(|| place.clone())?;
        Rc::make_mut(&mut place.schema)
            .entry("examples")
            .or_insert(json!([value]));
        place.variants.insert("~".to_owned(), "sample".to_owned());
        Some(Place {
            payload: sample.clone(),
            is_decoded: true,
            ..place
        })
    });
    moved.collect()
}

fn dependent(result: &Value, usual: &Value, again: &Value, changed: &mut Vec<String>) {
    match result {
        Value::Object(fields) => fields
            .iter()
            .for_each(|(name, field)| dependent(field, &usual[name], &again[name], changed)),
        Value::Array(items) => items
            .iter()
            .enumerate()
            .for_each(|(at, item)| dependent(item, &usual[at], &again[at], changed)),
        _ => changed.extend((result != usual && usual == again).then(|| result.to_string())),
    }
}

/// Samples code that decodes, encodes or validates.
pub(in crate::schema) fn of_code(site: &mut Site, places: &[Place], subject: &dyn Subject) {
    let kind = if site.kind == Code::Unprobed {
        Code::Deserialize
    } else {
        site.kind
    };
    if site.origin == Origin::Uninspected {
        // Such a type can also have rules.
        let mut rules = Site {
            kind: Code::Rule,
            origin: Origin::User,
            ..site.clone()
        };
        of_code(&mut rules, places, subject);
        site.samples.extend(
            rules
                .samples
                .into_iter()
                .map(|(place, samples)| (place + " rules", samples)),
        );
    }
    record(
        site,
        places,
        &|place, payload| match (kind, subject.decode(payload)) {
            (Code::Deserialize, Err(_)) => Some(false.into()),
            (Code::Deserialize | Code::Serialize, Ok(_)) => {
                let Some(written) = subject.rewrite(payload) else {
                    // An unpublished variant is only read.
                    return (kind == Code::Deserialize).then_some(true.into());
                };
                // The order within a list or a map may be random.
                let written = written
                    .pointer(&place.pointer)
                    .filter(|value| !value.is_array() && !value.is_object())?;
                Some(if payload.pointer(&place.pointer) == Some(written) {
                    true.into()
                } else {
                    written.to_string().into()
                })
            }
            (Code::Rule, Ok(violated)) => {
                let anyway = subject.decode(&place.payload).ok()?;
                Some((violated.is_empty() || violated.len() < anyway.len()).into())
            }
            (Code::Validate, Ok(_)) => Some(subject.is_valid(payload).into()),
            _ => None,
        },
    );
}

/// Samples a function that computes the key or the tenant, as the site's `code` says.
pub(in crate::schema) fn of_key(site: &mut Site, places: &[Place], subject: &dyn Subject) {
    let is_tenant = site.code.starts_with("tenant");
    record(site, places, &|_, payload| {
        let (key, tenant) = subject.key_and_tenant(payload)?;
        if is_tenant { tenant } else { key }.map(Value::from)
    });
}

fn record(site: &mut Site, places: &[Place], run: &dyn Fn(&Place, &Value) -> Option<Value>) {
    let mut within = Vec::from_iter(places.iter().filter(|place| {
        encloses(&site.field, &place.path)
            && can_coincide(&site.variants, &place.variants)
            && place.is_decoded
    }));
    let is_tag = |place: &Place| place.schema.contains_key("const");
    let has_scalars = within
        .iter()
        .any(|place| is_scalar(place) && !is_tag(place));
    // Tags are sampled only for code that would have no other results.
    if has_scalars || within.iter().any(|place| type_of(&place.schema).is_none()) {
        within.retain(|place| !is_tag(place));
    }
    for place in within {
        let json_type = type_of(&place.schema).unwrap_or_default();
        let mut inputs = values(&place.schema).map_or_else(
            || sample_values(json_type),
            |listed| listed.into_iter().cloned().collect(),
        );
        // Code that gets only arbitrary JSON would have no results at all.
        if json_type.is_empty() && !has_scalars {
            inputs.extend([
                json!("text"),
                json!(""),
                json!(42),
                json!(-1.5),
                json!(true),
            ]);
        }
        let examples = place.schema.get("examples").and_then(Value::as_array);
        for example in examples.into_iter().flatten() {
            if !inputs.contains(example) {
                inputs.push(example.clone());
            }
        }
        let sample = |place: &Place, input: &Value| {
            let payload = place.with(input.clone());
            let result = run(place, &payload)?;
            // A random result, such as a ciphertext, would change the file with every run.
            (run(place, &payload)? == result).then(|| (input.clone(), result))
        };
        let mut pairs = Vec::from_iter(inputs.iter().filter_map(|input| sample(place, input)));
        let accepts = |pairs: &[(Value, Value)]| pairs.iter().any(|(_, result)| *result != false);
        if !accepts(&pairs) && site.kind == Code::Deserialize && !inputs.is_empty() {
            // A flattened `Option` needs its other fields too, and is `None` if the code rejects a value.
            let whole = place.with_neighbours(places);
            let again = inputs.iter().map(|input| {
                sample(&whole, input).unwrap_or_else(|| (input.clone(), false.into()))
            });
            pairs = Some(Vec::from_iter(again))
                .filter(|again| accepts(again))
                .unwrap_or(pairs);
        }
        let (inputs, results): (Vec<_>, Vec<_>) = pairs.into_iter().unzip();
        if !inputs.is_empty() {
            // The name includes the type, because the results for different types can't be compared.
            let format = place
                .schema
                .get("format")
                .and_then(Value::as_str)
                .unwrap_or(json_type);
            let variants =
                String::from_iter(place.variants.values().map(|name| format!("{name}: ")));
            let kind = place
                .schema
                .get("const")
                .map_or_else(|| format.to_owned(), text);
            site.samples.insert(
                format!("{variants}{} ({kind})", place.path),
                Samples { inputs, results },
            );
        }
    }
}
