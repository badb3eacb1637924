//! The contents of a service file, and the errors for files that are not valid.

use outbox::{Router, schema::Service};
use outbox_contracts::check::Verdict;
use serde_json::{Map, Value, json};

use crate::{File, assert_says, check, file, shop::Broker};

#[test]
fn a_service_file_describes_the_whole_contract() {
    #[outbox::message(
        topic = "invoices.sent",
        ordered(group = "invoices"),
        sealed,
        subscribers
    )]
    #[derive(garde::Validate)]
    #[serde(rename_all = "camelCase")]
    struct Sent {
        #[outbox(key)]
        #[garde(length(max = 20))]
        invoice_number: String,
    }
    #[outbox::message(topic = "orders.placed", expires = "10m", then = "delete")]
    struct Placed {
        #[outbox(tenant)]
        shop: String,
    }
    #[outbox::handler(subscriber = "billing")]
    async fn bill(_: Placed) {}
    static ROUTER: Router<Broker> =
        outbox::router![bill, "audit.logged" => Broker; receives Placed from Broker];
    insta::assert_snapshot!(
        Service::new("billing")
            .router(&ROUTER)
            .publishes::<Sent>()
            .to_json()
    );
}

#[test]
fn an_object_without_fields_is_a_struct_in_a_released_file_and_a_map_in_other_languages() {
    #[outbox::message(topic = "caches.cleared")]
    struct Empty {}
    #[outbox::message(topic = "caches.cleared")]
    struct Grown {
        reason: Option<String>,
    }
    #[outbox::handler]
    async fn refill(_: Grown) {}
    static ROUTER: Router = outbox::router![refill];
    let reader = file(&Service::new("search").router(&ROUTER));

    let current = Service::new("orders").publishes::<Empty>();
    let mut released: Value = current.to_json().parse().expect("JSON");
    let schema = released["publishes"][0].as_object_mut().expect("a schema");
    schema
        .remove("x-outbox-code")
        .expect("the mark of an empty struct");
    let mut described = file(&current);
    described.publishes[0] = described.publishes[0].without_code();

    for (text, verdict) in [
        (released.to_string(), Verdict::Safe),
        (described.to_json(), Verdict::Breaks),
    ] {
        let writer = File::from_json(&text).expect("a service file");
        assert_says(&check(&reader, &[&reader, &writer]), verdict, &[]);
    }
}

fn publishing(mut schema: Value) -> String {
    schema["x-outbox-topic"] = "t".into();
    schema["x-outbox-version"] = 1.into();
    json!({ "x-outbox-service": 1, "name": "orders", "publishes": [schema], "reads": [] })
        .to_string()
}

/// A schema in which each of `count` definitions has the next one in these fields.
fn chain(count: usize, fields: &[&str]) -> Value {
    let next = |n: usize| {
        if n < count {
            json!({ "$ref": format!("#/$defs/{n}") })
        } else {
            json!(true)
        }
    };
    let definition = |n: usize| json!({ "properties": Value::from_iter(fields.iter().map(|field| (*field, next(n + 1)))) });
    json!({ "$ref": "#/$defs/0", "$defs": Map::from_iter((0..count).map(|n| (n.to_string(), definition(n)))) })
}

/// The release `fbb09a8` reads such a file.
#[test]
fn a_small_schema_can_expand_to_thousands_of_parts() {
    let text = publishing(chain(13, &["a", "b"]));
    let service = File::from_json(&text).expect("a service file");
    assert_eq!(service.publishes.len(), 1);
}

#[test]
fn a_field_with_millions_of_alternatives_is_described_as_anything() {
    let part = |most: u8| {
        let either = json!([{ "type": "string", "maxLength": most }, { "type": "integer", "maximum": most }]);
        json!({ "properties": { "x": { "anyOf": either } } })
    };
    let text = publishing(json!({ "allOf": Vec::from_iter((0..28).map(part)) }));
    let service = File::from_json(&text).expect("a service file");
    assert_eq!(service.publishes[0].table()[0].kinds, "anything");
}

#[test]
fn an_invalid_file_is_refused_with_the_place() {
    for (text, error) in [
        (
            "{\n,".to_owned(),
            "not valid JSON: key must be a string at line 2 column 1",
        ),
        (
            "[".repeat(100_000),
            "nested more than 127 levels deep at line 1 column 128",
        ),
        ("[]".to_owned(), "not a service file"),
        (
            json!({ "x-outbox-service": 2, "more": 1 }).to_string(),
            "`x-outbox-service` is 2, but this version of outbox reads only format 1",
        ),
        (
            json!({ "x-outbox-service": 1, "name": "a", "publishes": [] }).to_string(),
            "missing field `reads`",
        ),
        (
            publishing(json!({ "x-outbox-contract": { "orderd": {} } })),
            "publishes[0]: `x-outbox-contract`: orderd: unknown field",
        ),
        (
            publishing(json!({ "properties": { "a": { "type": "int" } } })),
            "at `#/properties/a`: the value of `type`",
        ),
        (
            publishing(json!({ "$ref": "other.json" })),
            "`other.json` is not defined",
        ),
        (
            publishing(json!({ "anyOf": [{ "$ref": "#" }, { "$ref": "#" }] })),
            "leads back to itself",
        ),
        (publishing(chain(1000, &["a"])), "the limit is 64 levels"),
        (publishing(chain(30, &["a", "b"])), "more than 100000 parts"),
        (
            publishing(json!({ "allOf": vec![json!({ "anyOf": [true, true] }); 60] })),
            "more than 100000 parts",
        ),
    ] {
        let refusal = File::from_json(&text).expect_err(error);
        assert!(refusal.contains(error), "expected `{error}` in: {refusal}");
    }
}

#[test]
fn references_resolve_under_ids_that_a_uri_parser_refuses() {
    for (base, id, reference) in [
        ("urn:shop:types/order", "urn:shop:types/money", "money"),
        ("Order", "Page<Order Line>", "Page<Order%20Line>"),
    ] {
        let schema = json!({ "$id": base, "items": { "$ref": reference }, "$defs": { "A": { "$id": id, "type": "string" } } });
        let canonical = outbox_contracts::document::canonical(&schema);
        assert!(canonical.is_ok(), "{canonical:?}");
    }
}
