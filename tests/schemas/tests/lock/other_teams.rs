//! Messages that are checked against the schema file of another team.

use std::fs;

use crate::{
    FIRST,
    project::{Project, as_on_windows},
};

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn another_teams_message_is_checked_against_its_schema_file() {
    let owner = Project::new("owner");
    owner.test(FIRST, "accept").passes();
    let file = fs::read_to_string(owner.path("schemas/orders.placed/v1.json")).expect("written");
    let reader = Project::new("reader");
    fs::write(reader.path("their.json"), as_on_windows(&file)).expect("a file");
    let code = |field: &str| {
        format!(
            r#"
#[outbox::message(topic = "orders.placed", schema = "their.json", role = reader)]
#[derive(Debug, garde::Validate)]
pub struct Ordered {{
    {field}
}}
"#
        )
    };
    reader
        .test(&code("#[garde(range(min = 1))] pub price: u64"), "")
        .passes();
    let told = reader
        .test(&code("#[garde(range(max = 10))] pub price: u64"), "")
        .says();
    insta::assert_snapshot!("contract", told);
    // The file changes: cargo builds again, and the compiler reports the difference.
    fs::write(
        reader.path("their.json"),
        file.replace("\"price\"", "\"cents\""),
    )
    .expect("a file");
    let ran = reader.test(&code("#[garde(range(min = 1))] pub price: u64"), "");
    assert!(
        ran.text
            .contains("`price` is not a field of orders.placed v1"),
        "{}",
        ran.text
    );
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn another_teams_schema_can_span_files_of_an_older_draft() {
    let project = Project::new("references");
    fs::create_dir_all(project.path("theirs/orders")).expect("a folder");
    let schema = r#"{"$schema": "http://json-schema.org/draft-07/schema#", "x-outbox-topic": "orders", "x-outbox-version": 1,
        "type": "object", "required": ["id"], "properties": {"id": {"$ref": "../shared.json#/definitions/id"}}}"#;
    fs::write(project.path("theirs/orders/v1.json"), schema).expect("a file");
    let shared = r#"{"definitions": {"id": {"type": "integer"}}}"#;
    fs::write(project.path("theirs/shared.json"), shared).expect("a file");
    let code = r#"
#[outbox::message(topic = "orders", schema = "theirs/orders/v1.json", role = reader)]
pub struct Order { pub id: i64 }
"#;
    project.test(code, "").passes();
    fs::write(
        project.path("theirs/shared.json"),
        shared.replace("integer", "string"),
    )
    .expect("a file");
    let told = project.run("").text;
    assert!(told.contains("`id` of orders v1 is a string"), "{told}");
}
