//! Changes of keys, aliases, tags and defaults, which a plain JSON Schema does not show.

use outbox_contracts::check::Verdict;

use crate::{
    judges::{Files, change},
    types::{OMITTED_SPEED, speed},
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_wider_key_and_an_alias_that_becomes_a_field_are_refused() {
    let map = |key| {
        format!("message enum M {{ Empty, Bins(Vec<std::collections::BTreeMap<{key}, u8>>) }}")
    };
    let aliased = r#"message struct M { #[serde(alias = "title")] name: String }"#;
    for (old, new, reason) in [
        (map("i32"), map("i64"), "narrower type of key"),
        (map("uuid::Uuid"), map("String"), "narrower type of key"),
        (
            aliased.to_owned(),
            "message struct M { name: String, title: Option<String> }".to_owned(),
            "duplicate",
        ),
    ] {
        let [current, released] = change(&old, &new, &[Files::Current, Files::Released])
            .try_into()
            .expect("two");
        assert!(current.0.expect_err(reason).contains(reason));
        assert_eq!(current.1, Verdict::Breaks);
        released.0.expect_err("refused");
        assert_ne!(released.1, Verdict::Safe);
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_alias_is_safe_unless_the_other_build_writes_that_name() {
    let code = |fields: &str| {
        format!(
            "message struct M {{ seats: std::collections::BTreeMap<String, Seat> }} payload struct Seat {{ {fields} }}"
        )
    };
    let aliased = code(r#"#[serde(alias = "title")] name: Option<String>"#);
    let verdict = |old: &str| change(&code(old), &aliased, &[Files::Current]).remove(0).1;
    assert_eq!(verdict("name: Option<String>"), Verdict::Safe);
    assert_ne!(verdict("title: Option<String>"), Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn the_check_sees_the_edits_that_only_the_notes_show() {
    let tagged = |more| format!(r#"message #[serde(tag = "type")] struct M {{ id: u8, {more} }}"#);
    let raw = r#"#[schemars(with = "serde_json::Value")] raw: Box<serde_json::value::RawValue>"#;
    for (old, new) in [
        (
            tagged(""),
            tagged(r#"#[serde(deserialize_with = "trimmed")] note: Option<String>"#),
        ),
        (
            format!("message struct M {{ {raw} }}"),
            format!(
                "message struct M {{ #[serde(flatten)] inner: Inner }} payload struct Inner {{ {raw} }}"
            ),
        ),
    ] {
        let (result, verdict) = change(&old, &new, &[Files::Current]).remove(0);
        result.expect_err("refused");
        assert_eq!(verdict, Verdict::Breaks, "{new}");
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn the_test_names_the_cause_of_a_subtle_change() {
    let speed = |variants| format!("message struct M {{ {OMITTED_SPEED} }}") + &speed(variants);
    let nested = |attribute: &str, item: &str| {
        format!("message struct M {{ a: A }} payload {attribute} {item}")
    };
    let tagged = r#"#[serde(tag = "type")]"#;
    let plain = |fields: &str| format!("message struct M {{ {fields} }}");
    for (old, new, cause) in [
        (
            speed("#[default] Slow, Fast"),
            speed("Slow, #[default] Fast"),
            "the writer omits `Slow`",
        ),
        (
            nested(tagged, "struct A { id: u8 }"),
            nested(
                r#"#[serde(tag = "type", rename = "B")]"#,
                "struct A { id: u8 }",
            ),
            "`a.type`",
        ),
        (
            nested(tagged, "enum A { B { id: u8 } }"),
            nested(
                tagged,
                "enum A { B { id: u8, #[schemars(with = \"serde_json::Value\")] raw: Box<serde_json::value::RawValue> } }",
            ),
            "can't read what it writes at `a.raw`",
        ),
        (
            plain("tags: Option<Vec<String>>"),
            plain("#[serde(default)] labels: Vec<String>"),
            "seems to rename",
        ),
        (
            plain(r#"#[serde(skip_serializing_if = "Option::is_none")] a: Option<bool>"#),
            plain("#[serde(default)] a: bool"),
            "stored rows can hold `null`",
        ),
        (
            nested("", "enum A { B, #[serde(skip_serializing)] C }"),
            nested("", "enum A { B }"),
            "would become a dead letter",
        ),
    ] {
        let output = change(&old, &new, &[Files::Current])
            .remove(0)
            .0
            .expect_err(cause);
        assert!(output.contains(cause), "expected {cause} in:\n{output}");
    }
}
