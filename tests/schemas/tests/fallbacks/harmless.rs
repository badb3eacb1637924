//! Changes that look risky, but have to pass.

use outbox_contracts::check::Verdict;

use crate::{
    judges::{Files, assert_compatible, change},
    types::{FIRM, OMITTED_SPEED, PERSON, customer, gift, payment, speed},
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_optional_wrapper_of_arbitrary_json_is_no_ambiguous_enum() {
    let code = |more| {
        format!(
            "message struct M {{ details: Option<Details>, {more} }} payload struct Details(serde_json::Value);"
        )
    };
    let more = "counts: Option<std::collections::BTreeMap<String, u8>>";
    let (result, verdict) = change(&code(""), &code(more), &[Files::Current]).remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn harmless_changes_of_such_types_pass_without_a_warning() {
    assert_compatible(
        &gift("note: String, wrap: bool"),
        &gift("note: String, wrap: bool, to: Option<String>"),
    );
    assert_compatible(
        &payment("last: u16", ""),
        &payment("last: u16, bank: Option<String>", "Gift { code: String },"),
    );
    let tagged = |fields| {
        gift(&format!(
            "note: String, #[serde(flatten)] wrap: Wrap, {fields}"
        )) + r#"payload #[serde(tag = "wrap")] enum Wrap { Box, Paper }"#
    };
    let (result, verdict) = change(
        &tagged(""),
        &tagged("to: Option<String>"),
        &[Files::Current],
    )
    .remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
    assert_compatible(
        &customer(&[FIRM, PERSON]),
        &customer(&[&FIRM.replace("Firm", "Company"), PERSON]),
    );
    assert_compatible(&customer(&[FIRM, "Id(u32)"]), &customer(&["Id(u32)", FIRM]));
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn unchanged_types_pass_with_the_files_of_the_last_release() {
    let code = gift(
        "note: String, wrap: bool, by: Payment, to: Customer, bins: std::collections::BTreeMap<uuid::Uuid, u8>",
    ) + r#"payload #[serde(tag = "kind")] enum Payment { Cash, #[serde(untagged)] Unknown(serde_json::Value) }
        payload #[serde(untagged)] enum Customer { Small(u8), Big(u64) }"#;
    assert_compatible(&code, &code);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn maps_with_restricted_keys_and_new_optional_rules_need_no_help() {
    let code = |seat: &str, more: &str| {
        format!(
            r#"use std::collections::BTreeMap;
            fn any(_: &i64, _: &()) -> garde::Result {{ Ok(()) }}
            payload #[derive(garde::Validate)] struct Money {{ #[garde(custom(any))] cents: i64 }}
            payload #[derive(PartialEq, Eq, PartialOrd, Ord)] struct Id(uuid::Uuid);
            payload #[derive(PartialEq, Eq, PartialOrd, Ord)] enum Size {{ #[doc = "Small."] S, L }}
            payload struct Seat {{ role: String, {seat} }}
            message #[derive(garde::Validate)] #[garde(allow_unvalidated)] struct M {{
                seats: BTreeMap<uuid::Uuid, Seat>, by_id: BTreeMap<Id, Seat>, sizes: BTreeMap<Size, i64>, #[garde(dive)] total: Money,
                #[serde(skip_deserializing)] seen: Option<chrono::DateTime<chrono::Utc>>, {more}
            }}"#
        )
    };
    let more = "#[garde(dive)] fee: Option<Money>, times: Option<BTreeMap<u8, chrono::DateTime<chrono::Utc>>>";
    let new = code("note: Option<String>", more);
    let (result, verdict) = change(&code("", ""), &new, &[Files::Current]).remove(0);
    let output = result.expect("accepted");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_omitted_default_variant_may_be_written() {
    let code = |field| format!("message struct M {{ {field} }}") + &speed("#[default] Slow, Fast");
    let (result, verdict) = change(
        &code(OMITTED_SPEED),
        &code("#[serde(default)] speed: Speed"),
        &[Files::Current],
    )
    .remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_adjacently_tagged_enum_may_have_values_that_serde_cannot_buffer() {
    // serde buffers the content only if it precedes the tag, which it never writes.
    let code = r#"message #[serde(tag = "type", content = "data")] enum M {
        Empty,
        Given { #[schemars(with = "serde_json::Value")] raw: Option<Box<serde_json::value::RawValue>> },
        Counted { bins: std::collections::BTreeMap<u8, u8>, total: u128 },
    }"#;
    let (result, verdict) = change(code, code, &[Files::Current]).remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}
