//! Changes whose payloads every JSON Schema allows, but on which serde fails or falls back in silence. `edits/` tries random ones.

use std::{fs, process::Command};

use outbox_contracts::{
    check::{Options, Verdict, check},
    service::Service,
};
use outbox_ui_cases::{Package, Target, cases};
use serde_json::Value;

const SCHEMA: &str = "schemas/t/v1.json";
const SERVICE: &str = "schemas/service.json";

/// The rest of a service that publishes and handles the message `M`.
const REST: &str = r#"
    #[outbox::handler] async fn handle(_: M) {}
    static ROUTER: outbox::Router = outbox::router![handle];
    #[test] fn service() {
        outbox::schema::Service::new("shop").router(&ROUTER).publishes::<M>().assert_file("schemas/service.json")
    }
    fn trimmed<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
        let text: Option<String> = serde::Deserialize::deserialize(from)?;
        Ok(text.map(|text| text.trim().to_owned()))
    }"#;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Files {
    Current,
    /// As 0.1.4 wrote them, without `x-serde`.
    Released,
}

/// The output of the tests, as an error if one has failed.
fn run(package: &Package<'_>, mode: &str) -> Result<String, String> {
    let ran = Command::new(package.path("case"))
        .envs([("OUTBOX_SCHEMA", mode), ("RUST_BACKTRACE", "0")])
        .current_dir(package.path(""))
        .output()
        .expect("starts");
    let output = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    if ran.status.success() {
        Ok(output)
    } else {
        Err(output)
    }
}

/// In `code`, `message` and `payload` stand for the attributes.
fn compile(package: &Package<'_>, code: &str) {
    let code = code
        .replace("message ", "#[outbox::message(topic = \"t\")] ")
        .replace("payload ", "#[outbox::payload] ")
        .replace(
            "derived ",
            "#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)] ",
        );
    package
        .compile(&(code + REST), Target::Tests)
        .expect("compiles");
}

fn without_notes(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(without_notes),
        Value::Object(members) => {
            members.values_mut().for_each(without_notes);
            members.retain(|name, value| {
                name != "x-serde" && (name != "x-outbox-reads" || *value != serde_json::json!({}))
            });
        }
        _ => {}
    }
}

fn read(package: &Package<'_>, name: &str) -> String {
    fs::read_to_string(package.path(name)).expect("it was written")
}

/// Accepts the old code and then the new one. Returns the result of that and the verdict of the check, for each form of the old files.
fn change(old: &str, new: &str, forms: &[Files]) -> Vec<(Result<String, String>, Verdict)> {
    let cases = cases!();
    let package = cases.package("[package.metadata.outbox]\nschema = true");
    compile(&package, old);
    run(&package, "accept").expect("the old code is accepted");
    let accepted = [SCHEMA, SERVICE].map(|name| (name, read(&package, name)));
    compile(&package, new);
    let with_files = |form: &Files| {
        for (name, text) in &accepted {
            let mut file: Value = text.parse().expect("JSON");
            if *form == Files::Released {
                without_notes(&mut file);
            }
            fs::write(package.path(name), file.to_string()).expect("a file");
        }
        let file = || Service::from_json(&read(&package, SERVICE)).expect("a service file");
        let deployed = file();
        if old == new {
            let output = run(&package, "").expect("an unchanged type passes");
            assert!(!output.contains("warning"), "{output}");
        }
        let result = run(&package, "accept");

        let report = check(&file(), &[deployed], None, &Options::default());
        println!("{form:?}: {:#?}", report.lines());
        (result, report.verdict)
    };
    forms.iter().map(with_files).collect()
}

/// Asserts that both judges refuse the change, also with the files that 0.1.4 wrote.
#[track_caller]
fn assert_refused(old: &str, new: &str, reason: &str) {
    let results = change(old, new, &[Files::Current, Files::Released]);
    let output = results[0].0.clone().expect_err("refused");
    assert!(output.contains(reason), "{output}");
    assert_eq!(results[0].1, Verdict::Breaks);
    assert!(
        results[1].0.is_err() && results[1].1 != Verdict::Safe,
        "{:?}",
        results[1]
    );
}

#[track_caller]
fn assert_compatible(old: &str, new: &str) {
    for (result, verdict) in change(old, new, &[Files::Current, Files::Released]) {
        let output = result.expect("accepted");
        assert!(!output.contains("warning"), "{output}");
        assert_eq!(verdict, Verdict::Safe);
    }
}

fn gift(fields: &str) -> String {
    format!(
        "message struct M {{ id: u32, #[serde(flatten)] gift: Option<Gift> }} payload struct Gift {{ {fields} }}"
    )
}

fn payment(card: &str, more: &str) -> String {
    format!(
        r#"message struct M {{ by: Payment }}
        payload #[serde(tag = "kind")] enum Payment {{ Cash, Card {{ {card} }}, {more} #[serde(untagged)] Unknown(serde_json::Value) }}"#
    )
}

fn customer(variants: &[&str]) -> String {
    format!(
        "message struct M {{ to: Customer }} payload #[serde(untagged)] enum Customer {{ {} }}",
        variants.join(", ")
    )
}

fn speed(variants: &str) -> String {
    format!(
        "payload #[derive(Default, PartialEq)] enum Speed {{ {variants} }} fn is_default(speed: &Speed) -> bool {{ *speed == Speed::default() }}"
    )
}

const OMITTED_SPEED: &str = r#"#[serde(default, skip_serializing_if = "is_default")] speed: Speed"#;
const FIRM: &str = "Firm { name: String, vat: String }";
const PERSON: &str = "Person { name: String }";

#[test]
fn a_flattened_option_cannot_gain_a_required_field() {
    assert_refused(
        &gift("note: String"),
        &gift("note: String, wrap: bool"),
        "reads the flattened `Gift` as `None`",
    );
}

#[test]
fn a_flattened_option_cannot_lose_a_required_field() {
    assert_refused(
        &gift("note: String, wrap: bool"),
        &gift("note: String"),
        "(forward): serde reads the flattened `Gift`",
    );
}

#[test]
fn a_variant_beside_a_catch_all_cannot_gain_a_required_field() {
    assert_refused(
        &payment("last: u16", ""),
        &payment("last: u16, bank: String", ""),
        "reads `Card` as `Unknown`",
    );
}

#[test]
fn overlapping_untagged_variants_cannot_swap_places() {
    assert_refused(
        &customer(&[FIRM, PERSON]),
        &customer(&[PERSON, FIRM]),
        "can't read what it writes at `to`",
    );
    let (small, big) = ("Small(i8)", "Big(u32)");
    assert_refused(
        &customer(&[small, big]),
        &customer(&[big, small]),
        "reads `Small` as `Big`, which comes first",
    );
}

#[test]
fn an_untagged_variant_cannot_gain_a_required_field_or_hide_behind_another() {
    let grown = FIRM.replace("vat", "city: String, vat");
    assert_refused(
        &customer(&[FIRM, PERSON]),
        &customer(&[&grown, PERSON]),
        "reads `Firm` as `Person`",
    );
    assert_refused(
        &customer(&[PERSON]),
        &customer(&[PERSON, FIRM]),
        "can't read what it writes at `to`",
    );
}

#[test]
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

fn transfer(kind: &str, field: &str) -> String {
    format!(
        r#"message struct M {{ by: Payment }} {kind} #[serde(tag = "kind")] enum Payment {{ Cash, Transfer {{ iban: String, {field} }} }}"#
    )
}

const BANK: &str = r#"#[serde(deserialize_with = "trimmed")] bank: Option<String>"#;

#[test]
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
fn an_adjacent_fallback_takes_no_variant_with_data() {
    let code = |more| {
        format!(
            r#"message #[serde(tag = "t", content = "c")] enum M {{ Paid, {more} #[serde(other)] Other }}"#
        )
    };
    let (result, verdict) = change(&code(""), &code("Refunded(u32),"), &[Files::Current]).remove(0);
    assert!(result.expect_err("refused").contains("(forward)"));
    assert_eq!(verdict, Verdict::Breaks);
    assert_compatible(&code(""), &code("Refunded,"));
}

#[test]
fn optional_fields_cannot_move_into_a_nested_struct() {
    let flat = gift("note: Option<String>");
    assert_refused(
        &flat,
        &flat.replace("#[serde(flatten)]", ""),
        "at `gift.note`",
    );
}

#[test]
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
fn unchanged_types_pass_with_the_files_of_the_last_release() {
    let code = gift(
        "note: String, wrap: bool, by: Payment, to: Customer, bins: std::collections::BTreeMap<uuid::Uuid, u8>",
    ) + r#"payload #[serde(tag = "kind")] enum Payment { Cash, #[serde(untagged)] Unknown(serde_json::Value) }
        payload #[serde(untagged)] enum Customer { Small(u8), Big(u64) }"#;
    assert_compatible(&code, &code);
}

#[test]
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
fn a_new_variant_may_reach_an_empty_struct() {
    let code = |more| customer(&[FIRM, more]);
    let (result, verdict) = change(
        &code("Other {}"),
        &code("Sent { at: u8 }, Other {}"),
        &[Files::Current],
    )
    .remove(0);
    result.expect("accepted");
    assert_eq!(verdict, Verdict::Safe);
}

#[test]
fn the_none_of_a_removed_option_cannot_reach_a_catch_all() {
    let required = payment("last: u16", "");
    let optional = required.replace("by: Payment", "by: Option<Payment>");
    let (result, verdict) = change(&optional, &required, &[Files::Current]).remove(0);
    let output = result.expect_err("refused");
    assert!(
        output.contains("(backward): serde reads a variant as `Unknown`"),
        "{output}"
    );
    assert_eq!(verdict, Verdict::Breaks);
}

#[test]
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

#[test]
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

#[test]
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

#[test]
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

#[test]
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
