//! Well-known types that differ although their schemas are equal. They are declared by name, because enabling serde in their crates
//! would compile the library's dependencies a second time.

use outbox_contracts::{
    check::Verdict::{Safe, Unknown},
    schema::{Declaration, Schema, Subject, Terms, Tracer},
    service::{Entry, Reader},
};
use serde_json::{Value, json};

use crate::{File, assert_says, check};

/// A type in which probing finds nothing.
struct Unremarkable;

impl Subject for Unremarkable {
    fn decode(&self, _: &Value) -> Result<Vec<String>, String> {
        Ok(Vec::new())
    }

    fn rewrite(&self, payload: &Value) -> Option<Value> {
        Some(payload.clone())
    }

    fn trace(&self, _: Tracer<'_>) -> bool {
        true
    }

    fn is_valid(&self, _: &Value) -> bool {
        true
    }

    fn key_and_tenant(&self, _: &Value) -> Option<(Option<String>, Option<String>)> {
        None
    }
}

/// The publisher and the reader of a message with one field of this type.
fn builds(type_name: &'static str) -> [File; 2] {
    let text =
        json!({ "type": "object", "properties": { "v": { "type": "string" } }, "required": ["v"] });
    let declared = [Declaration::new(
        r#"[{"path": "v", "ty": 1}]"#,
        &["shop::Set", type_name],
    )];
    let schema = Schema::new("values.set", 1, text.clone(), text).inspected(
        Terms::default(),
        &Unremarkable,
        &declared,
        true,
    );
    let reader = Reader {
        topic: schema.topic.clone(),
        handlers: vec![Entry {
            name: "store".to_owned(),
            subscriber: None,
            converts: false,
            sends: None,
        }],
        versions: vec![schema.clone()],
        ..Reader::default()
    };
    [
        ("orders", vec![schema], vec![]),
        ("billing", vec![], vec![reader]),
    ]
    .map(|(name, publishes, reads)| File {
        name: name.to_owned(),
        publishes,
        reads,
    })
}

#[test]
fn a_type_that_departs_from_its_schema_is_safe_only_with_itself() {
    for types in [
        ["bigdecimal::BigDecimal", "rust_decimal::decimal::Decimal"],
        [
            "chrono::datetime::DateTime<chrono::offset::utc::Utc>",
            "jiff::timestamp::Timestamp",
        ],
        ["f64", "rust_decimal::decimal::Decimal"],
        ["time::date::Date", "alloc::string::String"],
    ] {
        let [writes, rejects] = types.map(builds);
        for (new, deployed) in [
            (&writes[0], rejects.each_ref()),
            (&rejects[1], writes.each_ref()),
        ] {
            assert_says(&check(new, &deployed), Unknown, &[]);
            for unchanged in deployed {
                assert_says(&check(unchanged, &deployed), Safe, &[]);
            }
        }
    }
}
