//! Flattened structs, options and variants.

use crate::{
    judges::{Files, assert_refused, change},
    types::gift,
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_flattened_option_cannot_gain_a_required_field() {
    assert_refused(
        &gift("note: String"),
        &gift("note: String, wrap: bool"),
        "reads the flattened `Gift` as `None`",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_flattened_option_cannot_lose_a_required_field() {
    assert_refused(
        &gift("note: String, wrap: bool"),
        &gift("note: String"),
        "(forward): serde reads the flattened `Gift`",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_flattened_struct_cannot_repeat_a_name() {
    let code = |field| {
        format!(
            "message struct M {{ source: String, #[serde(flatten)] meta: Meta }} payload struct Meta {{ trace: String, {field} }}"
        )
    };
    for field in [
        "#[serde(default)] source: String",
        r#"#[serde(skip_serializing_if = "Option::is_none")] source: Option<String>"#,
    ] {
        assert_refused(
            &code(""),
            &code(field),
            "can't read what it writes at `source`",
        );
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_flattened_variant_cannot_repeat_a_name_with_another_type() {
    let code = |field| {
        format!(
            r#"message struct M {{ #[serde(default)] source: u8, #[serde(flatten)] by: Payment }}
            payload #[serde(tag = "kind")] enum Payment {{ Cash, Card(Card) }} payload struct Card {{ last: u16, {field} }}"#
        )
    };
    let (result, _) = change(&code(""), &code("source: String"), &[Files::Current]).remove(0);
    let output = result.expect_err("refused");
    assert!(
        output.contains("can't read what it writes at `source`"),
        "{output}"
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_field_that_is_only_read_cannot_take_the_name_of_a_flattened_one() {
    let code = |field| {
        format!(
            "message struct M {{ {field} #[serde(flatten)] meta: Meta }} payload struct Meta {{ source: Option<String> }}"
        )
    };
    let field = r#"#[serde(default, skip_serializing, deserialize_with = "trimmed")] source: Option<String>,"#;
    let (result, _) = change(&code(""), &code(field), &[Files::Current]).remove(0);
    let output = result.expect_err("refused");
    assert!(
        output.contains("can't read what it writes at `source`"),
        "{output}"
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn optional_fields_cannot_move_into_a_nested_struct() {
    let flat = gift("note: Option<String>");
    assert_refused(
        &flat,
        &flat.replace("#[serde(flatten)]", ""),
        "at `gift.note`",
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_flattened_option_cannot_deny_the_fields_beside_it() {
    let code = |attribute| {
        format!(
            "message struct M {{ #[serde(flatten)] gift: Option<Gift> }}
            payload {attribute} struct Gift {{ note: String, #[serde(flatten)] wrap: Wrap }}
            payload struct Wrap {{ paper: bool }}"
        )
    };
    let (result, _) = change(
        &code(""),
        &code("#[serde(deny_unknown_fields)]"),
        &[Files::Current],
    )
    .remove(0);
    let output = result.expect_err("refused");
    assert!(
        output.contains("remove `deny_unknown_fields` from `Gift`"),
        "{output}"
    );
}
