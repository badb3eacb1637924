//! Each step has a committed file of its results, so an edit of its functions fails the test.

use std::fs;

use outbox_ui_cases::{Target, cases};

use crate::{MANIFEST, SERVICE, accept, assert_says, read, run, verdict};

const FILE: &str = "schemas/t/v1.step.sample.json";

const SECOND: &str = r#"
    #[outbox::message(topic = "t", version = 2, step(from = 1, reversible, convert("total", up, back = down)))]
    pub struct M { serial: u128, total: i64 }
    fn up(total: i32) -> i64 { i64::from(total) * 100 }
    fn down(total: i64) -> Result<i32, std::num::TryFromIntError> { (total / 100).try_into() }"#;

#[test]
fn an_edited_function_fails_with_a_difference_until_it_is_rehearsed() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        r#"#[outbox::message(topic = "t")] pub struct M { serial: u128, total: i32 }"#,
    )
    .expect("accepted");
    accept(&package, SECOND).expect("accepted");
    let generated = read(&package, FILE);
    fs::remove_file(package.path(FILE)).expect("a file");
    assert_says(&run(&package, "").expect_err("refused"), &[FILE, "accept"]);

    let real = format!(r#"{{"serial":{},"total":31337}}"#, u128::MAX);
    let added = generated.replacen('[', &format!("[{{ \"before\": {real} }},"), 1);
    fs::write(package.path(FILE), added).expect("a file");
    assert_says(
        &run(&package, "").expect_err("refused"),
        &["has results that"],
    );
    run(&package, "accept").expect("accepted");
    let committed = read(&package, FILE);
    assert_says(
        &committed,
        &[
            &format!("\"after\": {}", real.replace("31337", "3133700")),
            &format!("\"back\": {real}"),
        ],
    );
    run(&package, "").expect("unchanged");

    let edited = SECOND.replace("i64::from(total) * 100", "i64::from(total).abs() * 100");
    package.compile(&edited, Target::Tests).expect("compiles");
    assert_says(
        &run(&package, "accept").expect_err("refused"),
        &[
            "- after: ",
            "\"total\":-700}",
            "+ after: ",
            "\"total\":700}",
            "rehearsed",
        ],
    );
    assert_eq!(read(&package, FILE), committed);
    run(&package, "rehearsed").expect("accepted");
    run(&package, "").expect("unchanged");
}

#[test]
fn other_code_is_sampled_from_the_committed_sample_if_it_refuses_generated_values() {
    let code = format!(
        r#"#[outbox::message(topic = "t", validate = is_valid)] pub struct M {{ customer: String, cents: u32 }}
        fn is_valid(m: &M) -> Result<(), &'static str> {{ (m.customer.starts_with("cus_") && m.cents < 500).then_some(()).ok_or("no") }}
        {SERVICE}"#
    );
    let cases = cases!();
    let package = cases.package(MANIFEST);
    fs::create_dir_all(package.path("schemas/t")).expect("a folder");
    let sample = r#"{"customer":"cus_1","cents":7}"#;
    fs::write(package.path("schemas/t/v1.sample.json"), sample).expect("a file");
    // A program that embeds its service file begins with an empty one.
    fs::write(package.path("service.json"), "").expect("a file");
    accept(&package, &code).expect("accepted");
    let deployed = read(&package, "service.json");
    assert_says(&verdict(&deployed, &deployed).1, &["is safe"]);
    accept(&package, &code.replace("500", "50")).expect("accepted");
    let (_, lines) = verdict(&read(&package, "service.json"), &deployed);
    assert_says(
        &lines,
        &["UNKNOWN", "the sample 100 was accepted and is now rejected"],
    );
}
