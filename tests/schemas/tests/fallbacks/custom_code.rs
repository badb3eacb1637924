//! Types with functions of their own for serde, and types that only the real code can judge.

use outbox_contracts::{
    check::{Options, Verdict, check},
    service::Service,
};
use outbox_ui_cases::cases;

use crate::{
    judges::{
        Files, SCHEMA, SERVICE, assert_compatible, assert_refused, change, compile, read, run,
    },
    types::{BANK, gift, transfer},
};

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn a_later_variant_cannot_gain_an_option_that_a_function_decodes() {
    assert_refused(
        &transfer("payload", ""),
        &transfer("payload", BANK),
        "`by.bank`: added",
    );
    assert_compatible(
        &transfer("payload", ""),
        &transfer("payload", &BANK.replace("serde(", "serde(default, ")),
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn the_real_type_judges_nested_types_without_the_attribute() {
    let derived = |code: String| code.replace("payload ", "derived ");
    for (old, new, reason) in [
        (
            transfer("derived", ""),
            transfer("derived", BANK),
            "missing field `bank`",
        ),
        (
            derived(gift("note: String")),
            derived(gift("note: String, wrap: bool")),
            "loses or changes this value",
        ),
    ] {
        let output = change(&old, &new, &[Files::Current])
            .remove(0)
            .0
            .expect_err(reason);
        assert!(output.contains(reason), "{output}");
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn changed_custom_code_is_accepted_only_after_a_rehearsal() {
    // `serde_as` expands to such a `with`.
    let code = |unit| {
        format!(
            r#"struct As<const UNIT: i64>;
            impl<const UNIT: i64> As<UNIT> {{
                fn serialize<S: serde::Serializer>(seconds: &i64, to: S) -> Result<S::Ok, S::Error> {{ to.serialize_i64(seconds * UNIT) }}
                fn deserialize<'de, D: serde::Deserializer<'de>>(from: D) -> Result<i64, D::Error> {{
                    <i64 as serde::Deserialize>::deserialize(from).map(|time| time / UNIT)
                }}
            }}
            message struct M {{ #[serde(with = "As::<{unit}>")] #[schemars(with = "i64")] at: i64 }}"#
        )
    };
    let cases = cases!();
    let package = cases.package("[package.metadata.outbox]\nschema = true");
    compile(&package, &code(1));
    run(&package, "accept").expect("the old code is accepted");
    let old = [SCHEMA, SERVICE].map(|name| read(&package, name));
    compile(&package, &code(1000));
    for mode in ["", "accept"] {
        let output = run(&package, mode).expect_err("refused");
        assert!(
            output.contains("`at`: the code changed from `As::<1>") && output.contains("rehearsed"),
            "{output}"
        );
        assert_eq!(read(&package, SCHEMA), old[0]);
    }
    run(&package, "rehearsed").expect("accepted");
    run(&package, "").expect("the tests pass");
    let [deployed, new] = [&old[1], &read(&package, SERVICE)]
        .map(|text| Service::from_json(text).expect("a service file"));
    assert_eq!(
        check(&new, &[deployed], None, &Options::default()).verdict,
        Verdict::Unknown
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn code_that_rejects_invented_values_or_panics_causes_no_refusal() {
    let code = |fields| {
        let picky = r#"payload #[serde(try_from = "String")] struct Code(String);
            impl TryFrom<String> for Code {
                type Error = u8;
                fn try_from(text: String) -> Result<Self, u8> { assert!(text != "1"); (text == "text").then_some(Self(text)).ok_or(0) }
            }"#;
        gift(fields) + picky
    };
    assert_compatible(
        &code("note: String, code: Code"),
        &code("note: String, code: Code, wrap: Option<bool>"),
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn code_that_reads_arbitrary_json_is_sampled() {
    let code = |body| {
        format!(
            r#"fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<serde_json::Value, D::Error> {{
                serde::Deserialize::deserialize(from).map(|value: serde_json::Value| {body})
            }}
            message struct M {{ #[serde(deserialize_with = "read")] details: serde_json::Value }}"#
        )
    };
    let verdict = |body| {
        change(&code("value"), &code(body), &[Files::Current])
            .remove(0)
            .1
    };
    assert_eq!(verdict("value"), Verdict::Safe);
    assert_eq!(
        verdict("if value.is_number() { 0.into() } else { value }"),
        Verdict::Unknown
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn an_option_that_a_function_makes_required_hides_no_other_field() {
    let code = |more| {
        format!(
            r#"message struct M {{ #[serde(deserialize_with = "trimmed")] note: Option<String>, {more} }}"#
        )
    };
    let (result, verdict) =
        change(&code(""), &code("count: Option<u8>"), &[Files::Current]).remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn code_that_does_not_decide_a_variant_excuses_no_loss_of_it() {
    let code = |by: &str| {
        format!(
            r#"fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<By, D::Error> {{ serde::Deserialize::deserialize(from) }}
            payload {by}"#
        )
    };
    let skipped = "#[serde(untagged)] enum By { Card { #[serde(skip_deserializing)] at: Option<chrono::DateTime<chrono::Utc>> }, Cash { at: u8 } }";
    let large =
        r#"#[serde(tag = "kind")] enum By { Card { cents: u128 }, #[serde(untagged)] Other {} }"#;
    for new in [
        code(skipped) + "message struct M { by: By }",
        code(large) + r#"message struct M { #[serde(deserialize_with = "read")] by: By }"#,
        code("struct By { at: chrono::DateTime<chrono::Utc>, #[serde(flatten)] fees: Fees }")
            + "message struct M { by: By }
            payload #[serde(deny_unknown_fields)] struct Fees { #[serde(flatten)] all: std::collections::BTreeMap<String, u8> }",
        code("#[serde(untagged)] enum By { Card, Cash }")
            + r#"message struct M { #[serde(deserialize_with = "read")] by: By }"#,
        code(
            "#[serde(untagged)] enum By { Card(Option<serde_json::Value>), Other(serde_json::Value) }",
        ) + "message struct M { by: By }",
    ] {
        let (result, _) = change("message struct M {}", &new, &[Files::Current]).remove(0);
        let output = result.expect_err("refused");
        assert!(
            output.contains("can't read what it writes at `by"),
            "{output}"
        );
    }
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn code_that_reads_only_tags_is_sampled() {
    let code = |body| {
        format!(
            r#"fn read<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<Size>, D::Error> {{
                serde::Deserialize::deserialize(from).map(|sizes: Vec<Size>| {body})
            }}
            payload #[serde(tag = "size")] enum Size {{ Small, Large }}
            message struct M {{ #[serde(deserialize_with = "read")] sizes: Vec<Size> }}"#
        )
    };
    let verdict = |body| {
        change(&code("sizes"), &code(body), &[Files::Current])
            .remove(0)
            .1
    };
    assert_eq!(verdict("sizes"), Verdict::Safe);
    assert_eq!(
        verdict("sizes.iter().map(|_| Size::Small).collect()"),
        Verdict::Unknown
    );
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn numbers_as_keys_do_not_count_as_custom_code() {
    let code = |attribute| {
        format!("message struct M {{ {attribute} bins: std::collections::BTreeMap<u8, u8> }}")
    };
    let (result, verdict) = change(
        &code(""),
        &code("#[serde(skip_deserializing)]"),
        &[Files::Current],
    )
    .remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
#[ignore = "compiles two programs for each change; run scripts/test --full schema-edits"]
fn code_within_a_removed_field_is_not_reached() {
    let seat = r#"payload struct Seat { #[serde(default, deserialize_with = "trimmed")] name: Option<String> }
        type Seats = std::collections::BTreeMap<String, Seat>;
        fn seats() -> Seats { [("front".to_owned(), Seat { name: None })].into() }"#;
    let code = |fields| format!("{seat} message struct M {{ id: u8, {fields} }}");
    let old = code(r#"#[serde(default = "seats")] seats: Seats"#);
    let (result, verdict) = change(&old, &code(""), &[Files::Current]).remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}
