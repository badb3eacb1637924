//! The step that a refusal prints can be pasted.

use outbox_ui_cases::cases;

use crate::{
    MANIFEST, accept, assert_says, reads,
    table::{CASE, Case, failures, message, program},
};

/// The arguments and the items of a printed step.
fn printed(refusal: &str) -> (String, String) {
    let mut lines = refusal
        .lines()
        .skip_while(|line| !line.starts_with("    version = "));
    let arguments = lines
        .next()
        .unwrap_or_else(|| panic!("no step in {refusal}"));
    let items = lines.take_while(|line| !line.starts_with("If no message"));
    (
        arguments.to_owned(),
        items.filter(|line| line.starts_with("    ")).collect(),
    )
}

/// `step` is the body of the printed function, and `refusal` the printed edits.
#[rustfmt::skip]
const CHANGES: &[Case] = &[
    Case {
        was: ["#[outbox::payload] struct Fees { account: u16, #[serde(flatten)] fees: BTreeMap<String, f64> }", "a: Fees"],
        is: ["#[outbox::payload] struct Fees { account: u16, #[serde(flatten)] fees: BTreeMap<String, i64> }", "a: Fees"],
        step: Some("Ok(Fees { account: old.account, fees: old.others.into_iter().map(|(name, fee)| (name, (fee * 100.0) as i64)).collect() })"),
        refusal: r#"convert("a", convert_fees))"#,
        reads: &[[r#"{"a":{"account":7,"postage":3.5}}"#, r#"{"a":{"account":7,"postage":350}}"#]],
    },
    Case {
        was: ["", r#"#[serde(rename = "order.total")] a: u8"#], is: ["", r#"#[serde(rename = "order.total")] a: String"#],
        step: Some("Ok(M { a: old.order_total_field.to_string() })"), refusal: r#"convert("", convert_m))"#,
        reads: &[[r#"{"order.total":12}"#, r#"{"order.total":"12"}"#]],
    },
    Case {
        was: ["#[outbox::payload] struct Part { size: u8, parts: Vec<Part> }", "top: Part"],
        is: ["#[outbox::payload] struct Part { size: String, parts: Vec<Part> }", "top: Part"],
        step: Some("Ok(old.to_string())"), refusal: r#"convert(Part, "size", convert_size))"#, ..CASE
    },
    Case {
        was: ["", r#"#[serde(default = "of::<u32, 1>", skip_serializing_if = "is::<u32, 1>")] count: u32"#], is: ["", "#[serde(default)] count: u32"],
        step: Some("1"), refusal: r#"default("count", earlier_count))"#, reads: &[["{}", r#"{"count":1}"#]],
    },
];

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_printed_step_names_only_paths_and_types_that_the_test_accepts() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        &program(CHANGES, |n, case| message(n, case.was, "")),
    )
    .expect("accepted");
    let changed = program(CHANGES, |n, case| message(n, case.is, ""));
    let output = accept(&package, &changed).expect_err("refused");
    let pasted = program(CHANGES, |n, case| {
        let (arguments, items) = printed(&failures(&output, n));
        assert_says(&arguments, &[case.refusal]);
        let tests = case
            .reads
            .iter()
            .map(|[payload, read]| reads("M", 1, payload, read));
        message(n, case.is, &arguments)
            + &items.replace("todo!()", case.step.expect("a body"))
            + &String::from_iter(tests)
    });
    accept(&package, &pasted).expect("accepted");
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_printed_step_fits_into_a_variant_beside_the_earlier_step() {
    let event = |arguments: &str, ty: &str, items: &str| {
        format!(
            r#"#[outbox::event(prefix = "orders")] pub enum Order {{ #[outbox({arguments})] Placed {{ size: {ty} }} }} {items}"#
        )
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let paste = |code: String, body: &str| {
        let (arguments, items) = printed(&accept(&package, &code).expect_err("refused"));
        (arguments, items.replace("todo!()", body))
    };
    accept(&package, &event("version = 1", "u8", "")).expect("accepted");
    let (second, items) = paste(event("version = 1", "String", ""), "Ok(old.to_string())");
    accept(&package, &event(&second, "String", &items)).expect("accepted");
    let (third, more) = paste(event(&second, "bool", &items), r#"Ok(old == "7")"#);
    let all = items + &more + &reads("OrderPlaced", 1, r#"{"size":7}"#, r#"{"size":true}"#);
    accept(
        &package,
        &event(&second.replace("version = 2", &third), "bool", &all),
    )
    .expect("accepted");
}
