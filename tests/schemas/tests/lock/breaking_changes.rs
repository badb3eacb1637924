//! The changes that the test refuses, and the fixes that it suggests.

use std::fs;

use crate::project::Project;

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn a_breaking_change_suggests_the_simplest_fix_first() {
    let project = Project::new("remedies");
    let code = |added: &str, renamed: &str, variant: &str, optional: &str, rules: &str| {
        format!(
            r#"
#[outbox::message(topic = "added")]
pub struct Added {{ pub order: i64, {added} }}

#[outbox::message(topic = "renamed")]
pub struct Renamed {{ {renamed}: i64 }}

#[outbox::message(topic = "variant")]
pub enum Variant {{ Kept, {variant} }}

#[outbox::message(topic = "optional")]
pub struct Optional {{ {optional}: Option<String> }}

#[outbox::message(topic = "rules")]
#[derive(garde::Validate)]
pub struct RulesV1 {{ #[garde({rules})] pub quantity: u32 }}
"#
        )
    };
    let first = code("", "pub total", "Paid", "pub note", "range(min = 1)");
    project.test(&first, "accept").passes();

    let second = code(
        "pub currency: String",
        "pub amount",
        "Settled",
        "pub remark",
        "skip",
    );
    let told = project.test(&second, "").text;
    for remedy in [
        "`currency`: add `#[serde(default)]` or make it an `Option`, because rows already written lack this field",
        "`amount`: if it is `total` under a new name, `#[serde(rename = \"total\")]` keeps the name in payloads",
        "`Settled`: if it is `Paid` under a new name, `#[serde(rename = \"Paid\")]` keeps the name in payloads",
        "`remark`: if it is `note` under a new name, `#[serde(rename = \"note\")]` keeps the name in payloads",
        "`RulesV1` must not change: restore its validation rules",
    ] {
        assert!(told.contains(remedy), "not told: {remedy}\n{told}");
    }
    assert!(!told.contains("RulesV1V1"), "{told}");

    let remedied = code(
        "#[serde(default)] pub currency: String",
        "#[serde(rename = \"total\")] pub amount",
        "#[serde(rename = \"Paid\")] Settled",
        "#[serde(rename = \"note\")] pub remark",
        "range(min = 1)",
    );
    project.test(&remedied, "accept").passes();
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn a_removed_field_cannot_return_with_another_type_and_the_service_file_follows() {
    let project = Project::new("returns");
    let code = |field: &str| {
        format!(
            r#"
#[outbox::message(topic = "orders.placed")]
pub struct OrderPlaced {{ pub order: i64, {field} }}

#[test]
fn service_file() {{
    outbox::schema::Service::new("orders").publishes::<OrderPlaced>().assert_file("schemas/service.json");
}}
"#
        )
    };
    project
        .test(&code("pub note: Option<String>"), "accept")
        .passes();
    project.test(&code(""), "accept").passes();
    let (returned, earlier) = (
        code("pub note: Option<u32>"),
        "schemas/orders.placed/v1.earlier-1.json",
    );
    let told = project.test(&returned, "").text;
    for part in [
        &format!("is not compatible with {earlier}"),
        "`note`",
        "schemas/service.json does not match this build",
    ] {
        assert!(told.contains(part), "not told: {part}\n{told}");
    }
    fs::remove_file(project.path(earlier)).expect("it was written");
    fs::write(
        project.path("schemas/orders.placed/v1.sample.json"),
        r#"{"order": 7}"#,
    )
    .expect("a file");
    project.test(&returned, "accept").passes();
    project.test(&returned, "").passes();
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn silent_damage_is_refused_and_a_variant_is_added_in_two_steps() {
    let project = Project::new("growth");
    let code = |case: &str, fields: &str, variant: &str| {
        format!(
            r#"
#[outbox::message(topic = "gifts")]
#[serde(rename_all = "{case}")]
pub struct Gift {{ pub gift_note: Option<String>, pub to: Country, #[schemars(pattern("^[0-9]+$"))] pub price: Digits }}

#[outbox::message(topic = "stock")]
#[serde(tag = "kind")]
pub enum Stock {{ Counted {{ shop: u8, {fields} }} }}

#[outbox::message(topic = "payments")]
#[serde(tag = "by")]
pub enum Payment {{ Cash, {variant} }}

macro_rules! checked {{
    ($name:ident, $check:expr) => {{
        #[outbox::payload]
        #[serde(try_from = "String")]
        pub struct $name(String);

        impl TryFrom<String> for $name {{
            type Error = u8;
            fn try_from(text: String) -> Result<Self, u8> {{ text.chars().all($check).then_some(Self(text)).ok_or(0) }}
        }}
    }};
}}
checked!(Country, char::is_uppercase);
checked!(Digits, char::is_numeric);
"#
        )
    };
    project.test(&code("snake_case", "", ""), "accept").passes();
    let fields = "#[serde(default)] bins: std::collections::HashMap<i64, i64>";
    let told = project
        .test(&code("camelCase", fields, "Card"), "accept")
        .text;
    for part in [
        "3 failed",
        "seems to rename optional fields",
        "can't read what it writes at `bins.*`",
        "`Card`: mark it as unpublished",
    ] {
        assert!(told.contains(part), "not told: {part}\n{told}");
    }
    let told = project
        .test(&code("snake_case", "big: Option<u128>", ""), "accept")
        .says();
    assert!(
        told.contains("can't read what it writes at `big`"),
        "{told}"
    );
    for variant in ["#[serde(skip_serializing)] Card", "Card"] {
        project
            .test(&code("snake_case", "", variant), "accept")
            .passes();
    }
}

#[test]
#[ignore = "builds a project for each change; run scripts/test --full other"]
fn the_first_page_shows_the_answer_to_a_new_variant() {
    let page = include_str!("../../../../outbox/docs/start/getting-started.md");
    let (_, step) = page
        .split_once("## Catch breaking changes")
        .expect("the step");
    let (_, code) = step.split_once("```rust,ignore\n").expect("its code");
    let (code, _) = code.split_once("#[outbox::handler]").expect("a handler");
    let code = code
        .replace("struct", "pub struct")
        .replace("enum", "pub enum");
    let with = |variant: &str| code.replace("Invoice,", &format!("Invoice, {variant} Voucher,"));

    let project = Project::new("first_page");
    project.test(&code, "accept").passes();
    let answer = project.test(&with(""), "").says();
    let (_, shown) = step.split_once("$ cargo test\n").expect("the answer");
    let (shown, _) = shown.split_once("\n```").expect("its end");
    assert!(answer.starts_with(shown), "{answer}");
    project
        .test(&with("#[serde(skip_serializing)]"), "accept")
        .passes();
    project.test(&with(""), "accept").passes();
}
