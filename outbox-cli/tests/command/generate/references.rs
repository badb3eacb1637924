//! References between files, and files that are faulty or expand too far.

use outbox_contracts::document;
use outbox_generate::Message;
use serde_json::{Value, json};

use super::{
    existing::file,
    project::{Language, Project, read},
};

const FILE: &str = "schemas/a.b/v1.json";

fn with_fields(fields: Value) -> String {
    file("a.b", json!({ "type": "object", "properties": fields }))
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn references_find_files_by_path_and_by_id() {
    let project = Project::new(Language::TypeScript);
    project.write(
        FILE,
        with_fields(json!({
            "byPath": { "$ref": "../common%20types/money.json" },
            "byId": { "$ref": "https://shop.example/types/money" },
            "code": { "$ref": "../common types/money.json#/definitions/Code" },
            "other": { "$ref": "https://shop.example/types/unit#/definitions/Code" },
        })),
    );
    let money = json!({
        "$id": "https://shop.example/types/money",
        "type": "object",
        "properties": { "unit": { "$ref": "unit" }, "order": { "$ref": "../a.b/v1.json" } },
        "definitions": { "Code": { "type": "string" } },
    });
    let unit = json!({ "id": "https://shop.example/types/unit", "enum": ["chf"], "definitions": { "Code": { "type": "boolean" } } });
    project.write("schemas/common types/money.json", money.to_string());
    project.write("schemas/currency.json", unit.to_string());
    project.write("schemas/forgotten.json", "{}");
    let shown = project.generate(&[]).await.shown();
    assert!(
        shown.contains("forgotten.json is not a message") && !shown.contains("money.json"),
        "{shown}"
    );
    let code = read(project.path("outbox.ts"));
    for text in [
        "byPath?: Money;",
        "byId?: Money;",
        "order?: AB;",
        "type Unit = \"chf\";",
        "type Code = string;",
        "type Code2 = boolean;",
    ] {
        assert!(code.contains(text), "{text}");
    }
    let decode = |bytes| String::from_utf8(bytes).map_err(std::io::Error::other);
    let load = |folder| document::load(&project.path(FILE), &project.path(folder), decode);
    assert_eq!(load("schemas").expect("a document").sources.len(), 3);
    assert!(load("schemas/a.b").is_err());

    project.write("schemas/copy.json", unit.to_string());
    assert!(
        project
            .generate(&[])
            .await
            .fails(2)
            .contains("is the id of both schemas/copy.json and schemas/currency.json")
    );
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn references_stay_within_the_named_folders() {
    let project = Project::new(Language::Python);
    project.write("outside/type.json", r#"{"type": "string"}"#);
    project.write(FILE, "");
    let outside = project.path("outside/type.json");
    std::os::unix::fs::symlink(&outside, project.path("schemas/link.json")).expect("a link");
    for reference in [
        "../../outside/type.json",
        "%2e%2e/%2e%2e/outside/type.json",
        &format!("file://{}", outside.display()),
        "../link.json",
    ] {
        project.write(FILE, with_fields(json!({ "a": { "$ref": reference } })));
        let expected = format!("{FILE}, at `#/properties/a`: `{reference}` is ");
        assert!(
            project.generate(&[]).await.fails(2).contains(&expected),
            "{reference}"
        );
    }
    project.write(
        FILE,
        with_fields(json!({ "a": { "$ref": "../../outside/type.json" } })),
    );
    project.generate(&["outside"]).await.ok();
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn all_errors_are_shown_at_once_with_their_files_and_places() {
    let project = Project::new(Language::Python);
    let fields = json!({
        "a": { "$ref": "#/$defs/Gone" },
        "b": { "maxLenght": 1 },
        "c": { "type": "integer", "minimum": 2, "maximum": 1 },
        "d": { "$ref": "../shared.json" },
    });
    project.write(FILE, file("Upper", json!({ "properties": fields })));
    project.write(
        "schemas/shared.json",
        r#"{"items": {"type": "text"}, "title": "\"{", "title": ""}"#,
    );
    project.write(
        "schemas/there.json",
        file("a.c", json!({ "$ref": "back.json" })),
    );
    project.write(
        "schemas/back.json",
        r#"{"allOf": [{"$ref": "there.json"}]}"#,
    );
    project.write("schemas/deep.json", "[".repeat(200));
    project.write("schemas/large.json", " ".repeat((16 << 20) + 1));
    let ran = project.generate(&[]).await;
    for expected in [
        "v1.json: set `x-outbox-topic`",
        "v1.json, at `#/properties/a`: `#/$defs/Gone` is not defined",
        "v1.json, at `#/properties/b`: unknown keyword `maxLenght`; write `maxLength`",
        "v1.json: `c`: its minimum is greater",
        "shared.json, at `#/items`: the value of `type`",
        "shared.json: `title` occurs twice",
        "back.json, at `#/allOf/0`: the reference leads back to itself",
        "deep.json: nested more than 127 levels deep at line 1 column 128; move",
        "large.json: the file is larger than 16 MiB",
    ] {
        assert!(
            ran.fails(2).contains(expected),
            "{expected}\n{}",
            ran.shown()
        );
    }
}

#[test]
fn a_schema_that_expands_too_far_gets_one_error() {
    let chain = |count: usize, link: fn(Value) -> Value| {
        let links = (0..count).map(|n| {
            (
                n.to_string(),
                link(json!({ "$ref": format!("#/$defs/{}", n + 1) })),
            )
        });
        json!({ "$ref": "#/$defs/0", "$defs": Value::from_iter(links.chain([(count.to_string(), json!({}))])) })
    };
    for (schema, expected) in [
        (chain(5_000, |next| next), "more than 16 nested references"),
        (
            chain(50, |next| json!({ "allOf": [next, next] })),
            "expands to more than",
        ),
        (
            chain(7, |next| json!({ "anyOf": vec![next; 30] })),
            "expands to more than",
        ),
        (
            chain(
                99,
                |next| json!({ "items": { "allOf": [next], "type": "array" } }),
            ),
            "more than 64 levels",
        ),
        (
            json!({ "allOf": vec![json!({ "anyOf": [true, true] }); 60] }),
            "expands to more than",
        ),
        (
            json!({ "allOf": vec![true; 100_000] }),
            "at `#/allOf/99999`: the schema has more than 100000 parts",
        ),
    ] {
        let error = Message::from_json(&file("a.b", schema)).expect_err(expected);
        assert!(
            error.contains(expected) && error.lines().count() == 1,
            "{error}"
        );
    }
}

#[test]
fn a_long_description_counts_towards_the_limit() {
    let repeated = |field: Value| {
        let choices = vec![json!({ "anyOf": [true, true] }); 11];
        let schema = json!({ "type": "object", "properties": { "a": field }, "allOf": choices });
        Message::from_json(&file("a.b", schema))
    };
    repeated(json!({ "type": "string" })).expect("a short field fits");
    let error = repeated(json!({ "description": "x".repeat(16_000) })).expect_err("too large");
    assert!(error.contains("expands to more than"), "{error}");
}

/// The release `fbb09a8` reads such a file.
#[test]
fn a_small_schema_can_multiply_thousands_of_alternatives() {
    let variant = |name: String| json!({ "type": "object", "properties": { &name: { "type": "integer" } }, "required": [name] });
    let choice = |n| json!({ "anyOf": [variant(format!("a{n}")), variant(format!("b{n}"))] });
    let schema = json!({ "allOf": Value::from_iter((0..11).map(choice)) });
    let message = Message::from_json(&file("a.b", schema)).expect("a schema");
    for (fields, is_valid) in [(11, true), (10, false)] {
        let payload = Value::from_iter((0..fields).map(|n| (format!("b{n}"), n)));
        assert_eq!(message.validate(&payload.to_string()).is_ok(), is_valid);
    }
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn rules_beside_references_do_not_multiply_the_output() {
    const LEVELS: usize = 30;
    let link = |n: usize| {
        let next = json!({ "$ref": format!("#/$defs/{}", n + 1), "maxProperties": 1 });
        (
            n.to_string(),
            json!({ "type": "object", "properties": { "a": next, "b": next } }),
        )
    };
    let links = (0..LEVELS)
        .map(link)
        .chain([(LEVELS.to_string(), json!({ "type": "object" }))]);
    let text = file(
        "a.b",
        json!({ "$ref": "#/$defs/0", "$defs": Value::from_iter(links) }),
    );
    let message = Message::from_json(&text).expect("a schema");
    for (last, is_valid) in [
        (json!({ "a": {} }), true),
        (json!({ "a": {}, "b": {} }), false),
    ] {
        let payload = (0..LEVELS).fold(last, |inner, _| json!({ "b": inner }));
        assert_eq!(message.validate(&payload.to_string()).is_ok(), is_valid);
    }
    let project = Project::new(Language::Python);
    project.write(FILE, text);
    project.generate(&[]).await.ok();
    assert!(read(project.path("outbox.py")).len() < 1_000_000);
}

#[tokio::test]
#[ignore = "needs Node and Python; run scripts/test"]
async fn a_large_character_class_is_written_once() {
    let project = Project::new(Language::Python);
    let field = |n| {
        (
            format!("f{n}"),
            json!({ "type": "string", "pattern": format!(r"^[\w-]{{1,{n}}}$") }),
        )
    };
    project.write(FILE, with_fields((200..300).map(field).collect()));
    assert_eq!(project.generate(&[]).await.ok(), "wrote outbox.py\n");
    assert!(read(project.path("outbox.py")).len() < 150_000);
}
