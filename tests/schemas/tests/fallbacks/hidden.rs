//! Breaking changes whose errors a fallback would hide.

use outbox_contracts::check::Verdict;

use crate::{
    judges::{Files, change},
    types::{OMITTED_SPEED, gift, payment, speed, transfer},
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_fallback_hides_neither_a_narrower_key_nor_a_moved_default() {
    let keyed = |key| {
        gift(&format!("counts: std::collections::BTreeMap<{key}, u8>"))
            + "payload #[derive(PartialEq, Eq, PartialOrd, Ord)] struct Id(uuid::Uuid);"
    };
    let beside_an_enum = |variants| {
        gift(&format!("#[serde(flatten)] wrap: Wrap, {OMITTED_SPEED}"))
            + r#"payload #[serde(tag = "wrap")] enum Wrap { Box, Paper }"#
            + &speed(variants)
    };
    let beside_a_catch_all = |variants| {
        format!(
            "message enum M {{ Sent {{ {OMITTED_SPEED} }}, Lost {{}}, #[serde(untagged)] Other(serde_json::Value) }}"
        ) + &speed(variants)
    };
    let sped = |variants| gift(&format!("note: String, {OMITTED_SPEED}")) + &speed(variants);
    for (old, new, reason) in [
        (
            keyed("String"),
            keyed("Id"),
            "reads the flattened `Gift` as `None`",
        ),
        (
            beside_a_catch_all("#[default] Slow, Fast"),
            beside_a_catch_all("Slow, #[default] Fast"),
            "the writer omits `Slow`",
        ),
        (
            beside_an_enum("#[default] Slow, Fast"),
            beside_an_enum("Slow, #[default] Fast"),
            "the writer omits `Slow`",
        ),
        (
            sped("#[default] Slow, Fast"),
            sped("Slow, #[default] Fast"),
            "the writer omits `Slow`",
        ),
    ] {
        let (result, verdict) = change(&old, &new, &[Files::Current]).remove(0);
        let output = result.expect_err(reason);
        assert!(output.contains(reason), "{output}");
        assert_eq!(verdict, Verdict::Breaks);
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_raw_value_is_refused_even_if_a_fallback_hides_the_error() {
    let raw =
        r#"#[schemars(with = "serde_json::Value")] raw: Option<Box<serde_json::value::RawValue>>"#;
    let derived = |fields| transfer("derived", fields);
    for (old, new) in [
        (transfer("payload", ""), transfer("payload", raw)),
        (payment("", ""), payment(raw, "")),
        (derived(""), derived(raw)),
    ] {
        let output = change(&old, &new, &[Files::Current])
            .remove(0)
            .0
            .expect_err("refused");
        assert!(
            output.contains("can't read what it writes at `by.raw`"),
            "{output}"
        );
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_fallback_hides_neither_unreadable_numbers_nor_a_default_for_an_omitted_none() {
    let wrap =
        r#"#[serde(default = "yes", skip_serializing_if = "Option::is_none")] wrap: Option<bool>"#;
    for (old, new, place) in [
        (
            payment("", ""),
            payment(
                "#[serde(default)] fees: std::collections::BTreeMap<u8, u8>",
                "",
            ),
            "at `by.fees.*`",
        ),
        (
            payment("", ""),
            payment("fee: Option<u128>", ""),
            "at `by.fee`",
        ),
        (
            gift("note: String"),
            gift(&format!("note: String, {wrap}")) + "fn yes() -> Option<bool> { Some(true) }",
            "at `wrap`",
        ),
    ] {
        let (result, _) = change(&old, &new, &[Files::Current]).remove(0);
        let output = result.expect_err(place);
        assert!(
            output.contains(&format!("can't read what it writes {place}")),
            "{output}"
        );
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_fallback_of_an_outer_type_hides_no_edit_of_an_inner_one() {
    let wrapped = |ty: &str| {
        gift(&format!("note: String, #[serde(flatten)] wrap: {ty}"))
            + r#"payload #[serde(tag = "wrap")] enum Wrap { Box, Paper }"#
    };
    let optional = |more| {
        format!(
            r#"message struct M {{ #[serde(flatten)] by: Option<By> }}
            payload #[serde(tag = "kind")] enum By {{ Card {{ last: u16, {more} }}, Cash {{ cents: u8 }} }}"#
        )
    };
    let nested = |more| {
        format!(
            r#"message #[serde(tag = "kind")] enum M {{ Paid(By), #[serde(untagged)] Other {{}} }}
            payload enum By {{ Card(u8), {more} }}"#
        )
    };
    for (old, new, reason) in [
        (
            wrapped("Option<Wrap>"),
            wrapped("Wrap"),
            "reads the flattened `Gift` as `None`",
        ),
        (nested(""), nested("Gift(u8)"), "as `Other`"),
        (
            optional(""),
            optional("bank: String"),
            "serde reads `Card` as",
        ),
    ] {
        let (result, verdict) = change(&old, &new, &[Files::Current]).remove(0);
        let output = result.expect_err(reason);
        assert!(output.contains(reason), "{output}");
        assert_ne!(verdict, Verdict::Safe);
    }
}
