//! The catalogue of all services.

use outbox_contracts::catalogue::Catalogue;
use serde_json::{Value, json};

use crate::{File, shop};

const MARKUP: &str = "</title></svg><img src=x> \"quoted\" {a/b}\u{200f}";

/// The shop, with markup in every kind of name and description.
fn services() -> Vec<File> {
    let markup = json!(MARKUP).to_string();
    let mut files = Vec::from([
        shop::orders().file,
        shop::billing().file,
        shop::mailer().file,
    ]);
    for mut text in [files[0].to_json(), files[2].to_json()] {
        for name in [
            "orders",
            "orders.placed",
            "OrderPlaced",
            "note",
            "Cash",
            "confirm",
            "Broker",
            "A customer has placed an order.",
        ] {
            text = text.replace(&json!(name).to_string(), &markup);
        }
        files.push(File::from_json(&text).expect("a valid file"));
    }
    files
}

#[test]
fn the_page_shows_who_reads_each_field_and_keeps_names_as_text() {
    let page = Catalogue::new(MARKUP, &services())
        .page()
        .expect("a small page");
    assert!(
        !page.contains("<img")
            && !page.contains("\"quoted")
            && !page.contains('\u{200f}')
            && page.contains("&#60;img src=x&#62;"),
        "{page}"
    );
    let note = page
        .lines()
        .find(|line| line.contains("<code>note</code>"))
        .expect("a row for the field");
    assert!(
        note.contains(">mailer<") && !note.contains("billing"),
        "{note}"
    );
    for link in page.split("href=\"#").skip(1) {
        let (target, _) = link.split_once('"').expect("the attribute ends");
        assert!(
            page.contains(&format!("id=\"{target}\"")),
            "no section {target}"
        );
    }
}

#[test]
#[ignore = "needs AsyncAPI's schema from npm; run scripts/test"]
fn the_document_is_valid_asyncapi_and_describes_the_payloads() {
    let path = std::env::var("OUTBOX_TEST_ASYNCAPI").expect("scripts/test names the schema's file");
    let schema: Value =
        serde_json::from_slice(&std::fs::read(path).expect("a file")).expect("JSON");
    let services = services();
    let document = Catalogue::new(MARKUP, &services).asyncapi("1");
    jsonschema::validate(&schema, &document).expect("the document is valid");
    assert_eq!(
        document["operations"]["billing_receive_orders.placed"]["tags"],
        json!([{ "name": "billing" }])
    );
    for reference in document.to_string().split("\"$ref\":\"#").skip(1) {
        let (pointer, _) = reference.split_once('"').expect("the string ends");
        assert!(document.pointer(pointer).is_some(), "{pointer}");
    }

    let payloads = json!({ "allOf": [{ "$ref": "#/channels/orders.placed/messages/v1/payload" }], "channels": document["channels"] });
    let mut payload = services[0].publishes[0].sample();
    assert!(jsonschema::draft7::is_valid(&payloads, &payload));
    payload["lines"][0]["quantity"] = "two".into();
    assert!(!jsonschema::draft7::is_valid(&payloads, &payload));
}
