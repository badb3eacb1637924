//! How schema files and samples are created, read and updated.

use std::fs;

use crate::{
    FIRST,
    project::{Project, as_on_windows},
};

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn a_schema_file_is_created_checked_updated_and_versioned() {
    let project = Project::new("life");
    let (schema, sample) = (
        "schemas/orders.placed/v1.json",
        "schemas/orders.placed/v1.sample.json",
    );

    // The first run.
    insta::assert_snapshot!("missing", project.test(FIRST, "").says());
    assert!(!project.has("schemas"), "nothing is written unasked");
    insta::assert_snapshot!("misspelt", project.test(FIRST, "yes").says());
    // cmd.exe keeps the space in front of `&&`.
    project.test(FIRST, "accept ").passes();
    let read = |name: &str| fs::read_to_string(project.path(name)).expect("it was written");
    insta::assert_snapshot!("file", read(schema));
    insta::assert_snapshot!("sample", read(sample));
    project.test(FIRST, "").passes();

    // A compatible change is reported, and can be accepted.
    let harmless = FIRST
        .replace("Its number.", "The order's number.")
        .replace("pub price", "#[garde(skip)]\n    pub note: Option<String>,\n    #[garde(range(min = 1))]\n    pub price")
        .replace("#[garde(range(min = 1))]\n    #[garde(skip)]", "#[garde(skip)]");
    insta::assert_snapshot!("harmless", project.test(&harmless, "").says());
    project.test(&harmless, "accept").passes();
    project.test(&harmless, "").passes();
    assert!(read(schema).contains("note"));
    assert!(!read(sample).contains("note"), "a sample stays as it is");

    // A breaking change can't be accepted.
    let kept = read(schema);
    let breaking = harmless.replace("pub price: u32", "pub cents: u64");
    let told = project.test(&breaking, "").says();
    insta::assert_snapshot!("breaking", told);
    assert_eq!(project.test(&breaking, "accept").says(), told);
    assert_eq!(read(schema), kept);

    // A new version can be accepted.
    let second = format!(
        r#"
{}
#[outbox::message(topic = "orders.placed", version = 2, from = OrderPlacedV1)]
#[derive(Debug)]
pub struct OrderPlaced {{
    pub order: i64,
    pub cents: u64,
}}

impl From<OrderPlacedV1> for OrderPlaced {{
    fn from(old: OrderPlacedV1) -> Self {{
        Self {{ order: old.order, cents: u64::from(old.price) * 100 }}
    }}
}}
"#,
        harmless.replace("OrderPlaced", "OrderPlacedV1")
    );
    let renamed = project.test(&second, "").says();
    assert!(renamed.contains("breaks nobody") || renamed.contains("v2.json is missing"));
    project.test(&second, "accept").passes();
    project.test(&second, "").passes();
    assert!(project.has("schemas/orders.placed/v2.json"));
    assert!(project.has("schemas/orders.placed/v2.sample.json"));

    // The present code reads old payloads, also those of earlier versions.
    fs::write(
        project.path(sample),
        r#"{"order": 7, "price": "9", "receipt_to": "a@example.com"}"#,
    )
    .expect("a file");
    let told = project.test(&second, "accept").says();
    assert!(
        told.contains(&format!(
            "{sample}, a payload of version 1, can no longer be read as `"
        )) && told.contains("payload can't be decoded: `price`: expected u32"),
        "{told}"
    );
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn an_unreadable_or_mismatched_schema_file_is_rejected() {
    let project = Project::new("files");
    project.test(FIRST, "accept").passes();
    let file = project.path("schemas/orders.placed/v1.json");
    let text = fs::read_to_string(&file).expect("it was written");
    let sample = project.path("schemas/orders.placed/v1.sample.json");
    for file in [&file, &sample] {
        let text = fs::read_to_string(file).expect("it was written");
        fs::write(file, as_on_windows(&text)).expect("a file");
    }
    project.test(FIRST, "").passes();
    fs::write(&file, b"{\"title\": \"Zo\xeb\"}").expect("a file");
    let other = project.test(FIRST, "").says();
    assert!(
        other.contains("v1.json can't be read: line 1 is neither UTF-8"),
        "{other}"
    );
    let says = |text: &str| {
        fs::write(&file, text).expect("a file");
        project.test(FIRST, "accept").says()
    };
    let moved = says(&text.replace("orders.placed\"", "orders.shipped\""));
    assert!(
        moved.contains("is the schema of orders.shipped version 1, not of orders.placed version 1"),
        "{moved}"
    );
    let broken = says("{");
    assert!(
        broken.contains("v1.json can't be read: not a valid message schema: EOF"),
        "{broken}"
    );
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn the_check_asks_for_a_sample_that_it_cannot_generate() {
    let project = Project::new("samples");
    let code = r#"
fn even(it: &Even) -> Result<(), String> {
    if it.number == 7 { Ok(()) } else { Err("is not 7".into()) }
}

#[outbox::message(topic = "numbers.even", validate = even)]
pub struct Even {
    pub number: u8,
}
"#;
    let told = project.test(code, "accept").says();
    assert!(
        told.contains("no sample of `Even` (numbers.even version 1) can be generated from its schema: payload is invalid: is not 7")
            && told.contains("write one by hand in schemas/numbers.even/v1.sample.json"),
        "{told}"
    );
    let sample = project.path("schemas/numbers.even/v1.sample.json");
    fs::write(&sample, r#"{"number": 7}"#).expect("a file");
    project.test(code, "").passes();
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn a_message_that_cannot_deserialize_its_own_output_is_reported() {
    let project = Project::new("read_back");
    let code = r#"
#[outbox::message(topic = "notes.taken")]
pub struct Note {
    pub text: Text,
}

// The compiler would refuse these attributes in a message or a payload type.
#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
pub struct Text {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub lines: Vec<String>,
    #[serde(rename(serialize = "by", deserialize = "author"))]
    pub author: String,
}
"#;
    insta::assert_snapshot!("read_back", project.test(code, "accept").says());
    assert!(!project.has("schemas"), "nothing was accepted");
    project
        .test(
            &code
                .replace("#[serde(skip", "#[serde(default, skip")
                .replace("deserialize = \"author\"", "deserialize = \"by\""),
            "accept",
        )
        .passes();
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn the_full_form_guards_order_key_and_units_once_it_is_accepted() {
    let project = Project::new("terms");
    let code = r#"
#[outbox::message(topic = "orders.placed", ordered)]
#[derive(garde::Validate)]
pub struct OrderPlaced {
    #[outbox(key)] #[garde(skip)] pub order: i64,
    #[garde(length(chars, max = 5))] pub shop: String,
}
"#;
    project.test(code, "accept").passes();
    let file = project.path("schemas/orders.placed/v1.json");
    let full = fs::read_to_string(&file).expect("it was written");
    let changed = code
        .replace(", ordered", "")
        .replace("#[outbox(key)]", "")
        .replace("pub shop", "#[outbox(key)] pub shop")
        .replace("chars, ", "");
    insta::assert_snapshot!("terms", project.test(&changed, "accept").says());

    // The form that the releases with table formats 2 and 6 write.
    let short = r#"{
        "$schema": "https://json-schema.org/draft/2020-12/schema", "x-outbox-topic": "orders.placed", "x-outbox-version": 1,
        "title": "OrderPlaced", "type": "object", "required": ["order", "shop"],
        "properties": { "order": { "type": "integer", "format": "int64" }, "shop": { "type": "string", "maxLength": 5 } }
    }"#;
    fs::write(&file, short).expect("a file");
    project.test(code, "").passes();
    assert_eq!(fs::read_to_string(&file).expect("a file"), short);
    project.test(code, "accept").passes();
    assert_eq!(fs::read_to_string(&file).expect("a file"), full);
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn only_a_package_that_opts_in_gets_schemas() {
    let project = Project::new("neighbour");
    let code = r#"
#[outbox::message(topic = "a", schema = false)]
pub struct Foreign(u8);

#[outbox::message(topic = "b")]
pub struct Sent { pub inner: Foreign, #[schemars(with = "String")] pub text: String }
"#;
    let file = project.path("Cargo.toml");
    let manifest = fs::read_to_string(&file).expect("it was written");
    fs::write(
        &file,
        manifest.replace("[package.metadata.outbox]\nschema = true", ""),
    )
    .expect("a file");
    project.test(code, "").passes();
    // Only the manifest changes from here on.
    for (setting, error) in [
        ("schema = true", "`Foreign` has no schema"),
        ("shema = true", "has no valid `schema`"),
    ] {
        fs::write(&file, manifest.replace("schema = true", setting)).expect("a file");
        let told = project.run("").text;
        assert!(told.contains(error), "{told}");
    }
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn files_without_an_inventory_of_code_pass_until_they_are_accepted() {
    let project = Project::new("released");
    let code = r#"
fn any(_: &Paid) -> Result<(), String> { Ok(()) }

#[outbox::message(topic = "paid", validate = any)]
#[serde(tag = "by")]
pub enum Paid { Cash, #[serde(other)] Other }

#[test]
fn service_file() {
    outbox::schema::Service::new("orders").publishes::<Paid>().assert_file("schemas/service.json");
}
"#;
    let variant = |name| serde_json::json!({ "type": "object", "properties": { "by": { "type": "string", "const": name } }, "required": ["by"] });
    let schema = serde_json::json!({
        "$schema": "https://json-schema.org/draft/2020-12/schema", "x-outbox-topic": "paid", "x-outbox-version": 1, "title": "Paid",
        "x-outbox-contract": { "custom": [{ "kind": "validate" }, { "kind": "deserialize" }] },
        "oneOf": [variant("Cash"), variant("Other")],
    });
    let service = serde_json::json!({ "x-outbox-service": 1, "name": "orders", "publishes": [schema], "reads": [] });
    project.test(code, "accept").passes();
    let files = [
        ("schemas/paid/v1.json", schema),
        ("schemas/service.json", service),
    ];
    for (name, released) in &files {
        fs::write(project.path(name), released.to_string()).expect("a file");
    }
    for accept in ["", "accept"] {
        project.run(accept).passes();
        for (name, _) in &files {
            let text = fs::read_to_string(project.path(name)).expect("a file");
            assert_eq!(text.contains("x-outbox-code"), accept == "accept");
        }
    }
}
