//! The verdicts of `outbox check` on pairs of schemas that no Rust type has produced.

mod cases;
mod models;
mod producers;
#[path = "../services/random.rs"]
mod random;
mod seeded;

use outbox_contracts::{
    check::{self, Kind, Options, Report, Verdict},
    service::Service,
};
use serde_json::{Value, json};

/// Checks a new publisher against a deployed reader that shares its table.
fn check(writer: &Value, reader: &Value) -> Report {
    check_all(writer, std::slice::from_ref(reader))
}

/// Like [`check`], with a service for each reader.
fn check_all(writer: &Value, readers: &[Value]) -> Report {
    let file = |schema: &Value| {
        let mut file = schema.clone();
        file["x-outbox-topic"] = json!("t");
        file["x-outbox-version"] = json!(1);
        file["x-outbox-contract"] = json!({});
        file
    };
    let service =
        |file: Value| Service::from_json(&file.to_string()).expect("a valid service file");
    let orders = service(
        json!({ "x-outbox-service": 1, "name": "orders", "publishes": [file(writer)], "reads": [] }),
    );
    let readers = Vec::from_iter(readers.iter().enumerate().map(|(n, reader)| {
        let reader = json!({ "topic": "t", "handlers": [{ "name": "bill" }], "versions": [file(reader)] });
        service(json!({ "x-outbox-service": 1, "name": format!("billing-{n}"), "publishes": [], "reads": [reader] }))
    }));
    let options = Options {
        is_first_deploy: true,
        ..Options::default()
    };
    check::check(&orders, &readers, None, &options)
}

/// The payloads of all breaking findings, each of which must have one.
fn payloads(report: &Report) -> Vec<Value> {
    let breaks = report
        .findings
        .iter()
        .filter(|finding| finding.verdict == Verdict::Breaks && finding.kind == Kind::Payload);
    let payloads = breaks.map(|finding| {
        finding
            .payload()
            .unwrap_or_else(|| panic!("no payload in {finding:#?}"))
    });
    payloads
        .map(|payload| payload.parse().expect("JSON"))
        .collect()
}

/// An independent validator.
fn validator(schema: &Value) -> jsonschema::Validator {
    jsonschema::options()
        .should_validate_formats(true)
        .build(schema)
        .expect("a valid schema")
}
