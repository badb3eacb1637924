//! Records how the user's code treats a fixed set of values. A different result proves that the code has changed.

use serde_json::{Value, json};

use super::places::Place;
use crate::schema::{
    Code, Subject,
    inventory::{Samples, Site, can_coincide, encloses},
    normalize::{type_of, values},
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

/// Samples code that decodes, encodes or validates.
pub(in crate::schema) fn of_code(site: &mut Site, places: &[Place], subject: &dyn Subject) {
    let kind = site.kind;
    record(
        site,
        places,
        &|place, payload| match (kind, subject.decode(payload)) {
            (Code::Deserialize, Err(_)) => Some(false.into()),
            (Code::Deserialize | Code::Serialize, Ok(_)) => {
                let written = subject.rewrite(payload)?;
                // The order within a list or a map may be random.
                let written = written
                    .pointer(&place.pointer)
                    .filter(|value| !value.is_array() && !value.is_object())?;
                Some(match payload.pointer(&place.pointer) == Some(written) {
                    true => true.into(),
                    false => written.to_string().into(),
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
    for place in places {
        let is_within =
            encloses(&site.field, &place.path) && can_coincide(&site.variants, &place.variants);
        if !is_within || !place.is_decoded || place.schema.contains_key("const") {
            continue;
        }
        let json_type = type_of(&place.schema).unwrap_or_default();
        let mut inputs = values(&place.schema).map_or_else(
            || sample_values(json_type),
            |listed| listed.into_iter().cloned().collect(),
        );
        let examples = place.schema.get("examples").and_then(Value::as_array);
        for example in examples.into_iter().flatten() {
            if !inputs.contains(example) {
                inputs.push(example.clone());
            }
        }
        let sample = |input: Value| {
            let payload = place.with(input.clone());
            let result = run(place, &payload)?;
            // A random result, such as a ciphertext, would change the file with every run.
            (run(place, &payload)? == result).then_some((input, result))
        };
        let (inputs, results): (Vec<_>, Vec<_>) = inputs.into_iter().filter_map(sample).unzip();
        if !inputs.is_empty() {
            // The name includes the type, because the results for different types can't be compared.
            let format = place
                .schema
                .get("format")
                .and_then(Value::as_str)
                .unwrap_or(json_type);
            let variants =
                String::from_iter(place.variants.values().map(|name| format!("{name}: ")));
            site.samples.insert(
                format!("{variants}{} ({format})", place.path),
                Samples { inputs, results },
            );
        }
    }
}
