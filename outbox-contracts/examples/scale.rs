//! Measures the work of `outbox check` on 100 services with 1,000 topics: parsing all files, and checking one changed service.
//!
//! Each topic has 20 fields, a list of a nested type with 5 more, and three readers. See `benches/README.md`.

use std::time::Instant;

use outbox_contracts::{
    check::{Options, check},
    schema::{Schema, Terms},
    service::{Entry, Reader, Service},
};
use serde_json::{Value, json};

const SERVICES: usize = 100;
const TOPICS: usize = 1000;
const READERS: usize = 3;

fn object(fields: usize, format: &str) -> Value {
    let names = (0..fields).map(|n| format!("field_{n}"));
    let field = json!({ "description": "A sentence that describes the field.", "type": "integer", "format": format });
    json!({ "type": "object", "required": Value::from_iter(names.clone()), "properties": Value::from_iter(names.map(|name| (name, field.clone()))) })
}

fn schema(topic: usize, fields: usize, format: &str) -> Schema {
    let mut schema = object(fields, "int64");
    schema["properties"]["lines"] = json!({ "type": "array", "items": { "$ref": "#/$defs/Line" } });
    schema["$defs"] = json!({ "Line": object(5, format) });
    Schema {
        terms: Some(Terms::default()),
        ..Schema::new(&format!("topic.{topic}"), 1, schema.clone(), schema)
    }
}

/// The file of a service. The topics are spread over the first `publishers` services.
fn file(service: usize, publishers: usize, format: &str) -> String {
    let published = (0..TOPICS).filter(|topic| topic % publishers == service);
    let read = (0..TOPICS)
        .filter(|topic| (0..READERS).any(|n| 1 + (topic + 7 * n) % (SERVICES - 1) == service));
    let reader = |topic: usize| Reader {
        topic: format!("topic.{topic}"),
        handlers: vec![Entry {
            name: "handle".to_owned(),
            subscriber: None,
            converts: false,
            sends: None,
        }],
        versions: vec![schema(topic, 10, "int32")],
        ..Reader::default()
    };
    Service {
        name: format!("service-{service}"),
        publishes: published.map(|topic| schema(topic, 20, format)).collect(),
        reads: read.map(reader).collect(),
    }
    .to_json()
}

fn main() -> Result<(), String> {
    for publishers in [SERVICES, 1] {
        let files = Vec::from_iter((0..SERVICES).map(|service| file(service, publishers, "int32")));
        let (changed, topics, mut seconds) = (
            file(0, publishers, "uint32"),
            TOPICS / publishers,
            Vec::new(),
        );
        for _ in 0..7 {
            let started = Instant::now();
            let deployed = files
                .iter()
                .map(|text| Service::from_json(text))
                .collect::<Result<Vec<_>, _>>()?;
            let report = check(
                &Service::from_json(&changed)?,
                &deployed,
                None,
                &Options::default(),
            );
            drop(deployed);
            seconds.push(started.elapsed().as_secs_f64());
            assert_eq!(
                report.findings.len(),
                topics * READERS * 5,
                "each reader rejects each nested field"
            );
        }
        seconds.sort_by(f64::total_cmp);
        let megabytes = files.iter().map(String::len).sum::<usize>() / 1_000_000;
        println!(
            "{topics} changed topics, {megabytes} MB of files: {:.2} s ({:.2} to {:.2})",
            seconds[3], seconds[0], seconds[6]
        );
    }
    Ok(())
}
