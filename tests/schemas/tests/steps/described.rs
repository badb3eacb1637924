//! A step reads a payload as the earlier file describes it, or the test refuses the step.

use std::fs;

use outbox_ui_cases::cases;

use crate::{
    MANIFEST, accept, assert_says, read, run,
    table::{CASE, Case, assert_cases},
};

const MUTED: [&str; 2] = [
    "",
    r#"#[serde(default, skip_serializing_if = "std::ops::Not::not")] muted: bool"#,
];
const NOTIFY: [&str; 2] = ["", "#[serde(default)] notify: bool"];
const ONE: [&str; 2] = [
    "",
    r#"#[serde(default = "of::<u32, 1>", skip_serializing_if = "is::<u32, 1>")] count: u32"#,
];
const RARE: [&str; 2] = [
    "fn rare() -> u32 { 5000 } fn is_rare(n: &u32) -> bool { *n == 5000 }",
    r#"#[serde(default = "rare", skip_serializing_if = "is_rare")] count: u32"#,
];
const ALIASED: [&str; 2] = ["", r#"#[serde(alias = "price")] total: u16"#];

#[rustfmt::skip]
const CHANGES: &[Case] = &[
    Case { was: MUTED, is: NOTIFY, step: Some(r#"convert("muted", |muted: bool| !muted), rename("muted", "notify")"#), refusal: "without this field meant false", ..CASE },
    Case { was: ONE, is: ["", "#[serde(default)] n: u32"], step: Some(r#"rename("count", "n")"#), refusal: "omits 1", ..CASE },
    Case { was: ONE, is: ["", "#[serde(default)] count: u32"], step: None, refusal: "the writer omits 1, for which the reader takes 0", ..CASE },
    Case { was: ONE, is: RARE, step: None, refusal: "the reader takes a default that the file does not record", ..CASE },
    Case { was: RARE, is: ["", "#[serde(default)] count: u32"], refusal: "the writer omits a default that the file does not record", ..CASE },
    Case { was: ONE, is: ["", r#"#[serde(default = "of::<u32, 1>", skip_serializing_if = "is::<u32, 1>")] count: u32, more: Option<u8>"#], step: None, ..CASE },
    Case { was: RARE, is: RARE, step: Some(r#"convert("count", |n: u32| n / 2)"#), refusal: "does not record its default", ..CASE },
    Case { was: ["", r#"#[serde(default = "of::<u8, 3>")] a: u8"#], is: ["", "#[serde(default)] a: u16"], refusal: "without this field meant 3", ..CASE },
    Case { was: ALIASED, is: ["", r#"#[serde(alias = "price")] total: u32"#], step: Some(r#"convert("total", cents)"#), refusal: "also read this field as `price`", ..CASE },
    Case { was: ["", "a: Option<u8>"], is: ["", "a: Option<String>"], step: Some(r#"convert("a", |a: Value| a.to_string())"#), reads: &[[r#"{"a":null}"#, r#"{"a":null}"#]], ..CASE },
    Case { was: ["", "a: u8"], is: ["", "a: u8, b: String"], step: Some(r#"fill("b", || uuid::Uuid::new_v4().to_string())"#), refusal: "two calls of a function differ", ..CASE },
    Case { was: ["", "a: Vec<u8>"], is: ["", "a: HashSet<u8>"], step: Some(r#"convert("a", |a: Vec<u8>| HashSet::<u8>::from_iter(a.into_iter().chain(0..9)))"#), ..CASE },
    Case {
        was: ["", "account: u16, #[serde(flatten)] fees: BTreeMap<String, u16>"], is: ["", "account: u32, #[serde(flatten)] fees: BTreeMap<String, u32>"],
        step: Some(r#"convert("*", cents)"#), refusal: r#"write `convert("", …)`"#, ..CASE
    },
    Case {
        was: ["", r#"#[serde(rename = "order.total")] a: u16"#], is: ["", r#"#[serde(rename = "order.total")] a: u32"#],
        step: Some(r#"convert("order.total", cents)"#), refusal: "can't spell a name with `.`", ..CASE
    },
    Case {
        was: ["#[outbox::payload] struct Part { note: Option<String>, parts: Vec<Part> }", "top: Part"],
        is: ["#[outbox::payload] struct Part { remark: Option<String>, parts: Vec<Part> }", "top: Part"],
        step: Some(r#"rename("top.note", "remark")"#), refusal: "`top.parts[].note`", ..CASE
    },
    Case { was: ["", "note: Option<String>, kids: Vec<M>"], is: ["", "remark: Option<String>, kids: Vec<M>"], step: Some(r#"rename("note", "remark")"#), refusal: "`kids[].note`", ..CASE },
    Case {
        was: ["#[outbox::payload] struct Money { amount: u16 }", "total: Money, lines: Vec<Money>"],
        is: ["#[outbox::payload] struct Money { amount: u32 }", "total: Money, lines: Vec<Money>"],
        step: Some(r#"convert("total.amount", cents)"#), refusal: "`lines[].amount`: the step edits `Money`", ..CASE
    },
    Case {
        was: ["#[outbox::payload] #[derive(PartialEq, Eq, PartialOrd, Ord)] enum K { A, /** Third. */ C }", "a: BTreeMap<K, i64>"],
        is: ["#[outbox::payload] #[derive(PartialEq, Eq, PartialOrd, Ord)] enum K { A, B, /** Third. */ C }", "a: BTreeMap<K, i64>"],
        step: None, refusal: "(forward): the writer may produce the key `B`", ..CASE
    },
    Case {
        was: ["#[outbox::payload] #[derive(PartialEq, Eq, PartialOrd, Ord)] enum K { A, B, /** Third. */ C }", "a: Option<Vec<BTreeMap<K, i64>>>"],
        is: ["#[outbox::payload] #[derive(PartialEq, Eq, PartialOrd, Ord)] enum K { A, /** Third. */ C }", "a: Option<Vec<BTreeMap<K, i64>>>"],
        refusal: "the writer may produce the key `B`", ..CASE
    },
];

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_change_that_would_give_a_wrong_value_is_refused() {
    assert_cases(CHANGES);
}

#[rustfmt::skip]
const STATED: &[Case] = &[
    Case {
        was: MUTED, is: NOTIFY, step: Some(r#"default("muted", || false), convert("muted", |muted: bool| !muted), rename("muted", "notify")"#),
        reads: &[["{}", r#"{"notify":true}"#], [r#"{"muted":true}"#, r#"{"notify":false}"#]], ..CASE
    },
    Case { was: ONE, is: ["", "n: u32"], step: Some(r#"default("count", || 2), rename("count", "n")"#), refusal: "without this field meant 1", ..CASE },
    Case { was: RARE, is: ["", "n: u32"], step: Some(r#"default("count", || 5000), rename("count", "n")"#), reads: &[["{}", r#"{"n":5000}"#]], ..CASE },
    Case {
        was: ["", r#"#[serde(default, alias = "price")] total: u16"#], is: ["", "total: u32"],
        step: Some(r#"default("total", || 0), convert("total", cents), convert("price", cents), rename("price", "total")"#),
        reads: &[[r#"{"price":12}"#, r#"{"total":1200}"#], ["{}", r#"{"total":0}"#]], ..CASE
    },
    Case {
        was: [r#"#[outbox::payload] struct Part { #[serde(alias = "b", default = "of::<u32, 1>")] a: u32 }"#, "one: Part"],
        is: [r#"#[outbox::payload] struct Part { #[serde(alias = "b", default)] c: u32 }"#, "one: Part"],
        step: Some(r#"default(Part, "a", || 1), rename("one.a", "c")"#), refusal: "also read this field as `b`", ..CASE
    },
];

#[test]
fn a_step_can_state_a_default_and_an_alias() {
    assert_cases(STATED);
}

#[test]
fn a_file_without_defaults_and_key_names_passes_until_it_is_accepted_again() {
    let code = r#"
        #[outbox::payload] #[derive(PartialEq, Eq, PartialOrd, Ord)] enum K { A, /** Third. */ C }
        #[outbox::message(topic = "t")]
        pub struct M { a: std::collections::BTreeMap<K, u8>, #[serde(default, skip_serializing_if = "Vec::is_empty")] b: Vec<u8> }"#;
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, code).expect("accepted");
    let file = read(&package, "schemas/t/v1.json");
    assert_says(&file, &["\"defaults\"", "\"key_names\""]);
    let mut released: serde_json::Value = file.parse().expect("JSON");
    let notes = released["x-serde"].as_object_mut().expect("notes");
    notes.remove("#");
    let map = notes["#/properties/a"].as_object_mut().expect("a note");
    map.remove("key_names");
    fs::write(package.path("schemas/t/v1.json"), released.to_string()).expect("a file");
    run(&package, "").expect("the type is unchanged");
    run(&package, "accept").expect("accepted");
    assert_eq!(read(&package, "schemas/t/v1.json"), file);
}
