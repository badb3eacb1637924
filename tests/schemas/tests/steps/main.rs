//! A new version lists what has changed, and the schema test proves that list against the file of the earlier version.

mod described;
mod printed;
mod results;
mod table;
mod types;

use std::{fs, process::Command};

use outbox_contracts::{
    check::{Options, Verdict, check},
    service::Service,
};
use outbox_ui_cases::{Package, Target, cases};

const MANIFEST: &str = "[package.metadata.outbox]\nschema = true";

const FIRST: &str = r#"
    #[outbox::payload] pub struct Money { amount: rust_decimal::Decimal, currency: String }
    #[outbox::payload] pub struct Line { sku: String, price: Money }
    #[outbox::message(topic = "t")]
    pub struct M { #[outbox(key)] id: i64, lines: Vec<Line>, total: Money, tax: Option<Money>, attempt: u8, note: Option<String> }"#;

const TO_CENTS: &str = r#"
    #[derive(serde::Deserialize)] struct OldMoney { amount: rust_decimal::Decimal, currency: String }
    fn to_cents(old: OldMoney) -> Result<Money, &'static str> {
        let cents = old.amount.checked_mul(100.into()).filter(|cents| cents.is_integer()).ok_or("is no number of cents")?;
        Ok(Money { cents: cents.try_into().map_err(|_| "is too large")?, currency: old.currency })
    }"#;

const SERVICE: &str = r#"
    #[outbox::handler] async fn handle(_: M) {}
    static ROUTER: outbox::Router = outbox::router![handle];
    #[test] fn service() { outbox::schema::Service::new("shop").router(&ROUTER).publishes::<M>().assert_file("service.json") }"#;

fn accept(package: &Package<'_>, code: &str) -> Result<String, String> {
    package.compile(code, Target::Tests).expect("compiles");
    run(package, "accept")
}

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

fn read(package: &Package<'_>, name: &str) -> String {
    fs::read_to_string(package.path(name)).expect("it was written")
}

fn verdict(new: &str, deployed: &str) -> (Verdict, String) {
    let [new, deployed] =
        [new, deployed].map(|text| Service::from_json(text).expect("a service file"));
    let report = check(&new, &[deployed], None, &Options::default());
    (report.verdict, report.lines().join("\n"))
}

#[track_caller]
fn assert_says(output: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|part| output.contains(part)),
        "expected {parts:?} in:\n{output}"
    );
}

#[test]
fn a_refusal_prints_the_step_that_then_passes_the_test_and_the_check() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &format!("{FIRST}{SERVICE}")).expect("accepted");
    let [file, deployed] = ["schemas/t/v1.json", "service.json"].map(|name| read(&package, name));

    let changed = FIRST
        .replace("amount: rust_decimal::Decimal", "cents: i64")
        .replace("u8", "u32");
    let refusal = accept(&package, &changed).expect_err("refused");
    let step = r#"version = 2, step(from = 1, convert(Money, convert_money))"#;
    assert_says(
        &refusal,
        &[
            step,
            "struct OldMoney { amount: String, currency: String }",
            "fn convert_money(old: OldMoney) -> Result<Money, String> { todo!() }",
            "`lines[].price.amount`, `tax.amount`, `total.amount`: removed",
        ],
    );
    assert!(!refusal.contains("schema = false"), "{refusal}");

    let second = changed.replace(
        "\"t\"",
        &format!("\"t\", {}", step.replace("convert_money", "to_cents")),
    ) + TO_CENTS
        + SERVICE;
    let output = accept(&package, &second).expect("accepted");
    assert!(!output.contains("warning"), "{output}");
    assert_eq!(read(&package, "schemas/t/v1.json"), file);
    let stepped = read(&package, "service.json");
    let (first_deploy, lines) = verdict(&stepped, &deployed);
    assert_eq!(first_deploy, Verdict::Safe, "{lines}");
    assert!(!stepped.contains("samples"), "{stepped}");
    assert_says(
        &verdict(&stepped, &stepped).1,
        &["only tried on samples", "is safe"],
    );

    let edited = accept(&package, &second.replace("100.into()", "1000.into()"));
    assert_says(
        &edited.expect_err("refused"),
        &["no longer gives the results"],
    );

    fs::remove_file(package.path("schemas/t/v1.json")).expect("a file");
    assert_says(
        &run(&package, "accept").expect_err("refused"),
        &["is proved against schemas/t/v1.json"],
    );
    assert!(!package.path("schemas/t/v1.json").exists());
}

/// The fields of version 1, the edits of the step, the fields of version 2, and a part of the refusal.
#[rustfmt::skip]
const STEPS: &[[&str; 4]] = &[
    ["a: u8", "", "a: u32", ""],
    ["a: u32", "", "a: u8", "values above 255"],
    ["a: u32, b: i64", "", "a: f64, b: Option<f64>", "`b`: the new float would round"],
    ["a: u8, b: Option<u8>", "", "a: u8", "add `drop(\"b\")`"],
    ["a: u8, b: Option<u8>", r#"drop("b")"#, "a: u8", ""],
    ["a: u8, b: u8", r#"rename("a", "b"), rename("b", "a")"#, "a: u8, b: u8", ""],
    ["a: Option<u8>", r#"rename("a", "typo")"#, "b: Option<u8>", "does not read this value"],
    ["a: u8", r#"drop("typo")"#, "a: u8", "the earlier version has none"],
    ["a: u8", "", "a: u8, b: u8", "requires this field"],
    ["a: u8", r#"fill("b", uuid::Uuid::nil)"#, "a: u8, b: uuid::Uuid", ""],
    ["a: u8, c: Option<u8>", r#"fill("b", uuid::Uuid::nil)"#, "a: u8, b: uuid::Uuid", "add `drop(\"c\")`"],
    ["a: u8", r#"fill("typo", || 1)"#, "a: u8, b: Option<u8>", "a function writes this value"],
    ["a: u8", r#"fill("b", || "text")"#, "a: u8, b: u8", "expected u8"],
    ["a: Option<bool>", r#"fill("a", || false)"#, "a: bool", ""],
    ["#[serde(default)] a: u8", "", "a: u8", "requires this field"],
    ["a: u32", r#"convert("a", |a: u32| u64::from(a) * 100), rename("a", "b")"#, "b: u64", ""],
    ["a: u32", r#"convert("a", |a: u8| a.to_string())"#, "a: String", "take the earlier type"],
    ["a: u32", r#"convert("a", |a: u32| a * 100)"#, "a: u32", "a function panics"],
    ["a: u32", r#"convert("a", |a: u32| u8::try_from(a))"#, "a: u8", ""],
    ["a: Option<u8>", r#"convert("a", |a: u8| a.to_string())"#, "a: String", "is not read"],
    ["a: Kind", r#"convert("a", |a: String| if a == "A" { Ok(1) } else { Err("unknown") })"#, "a: u8", "unknown"],
    ["a: Vec<Wide>", r#"convert("a[]", |a: Narrow| a.x)"#, "a: Vec<u8>", "add `drop(\"a[].y\")`"],
    ["a: Wide, b: Wide", r#"drop("a.y")"#, "a: Narrow, b: Wide", ""],
    ["a: Wide, b: Wide", r#"drop("a.y")"#, "a: Narrow, b: Narrow", "add `drop(\"b.y\")`"],
    ["#[outbox(key)] a: u8", r#"rename("a", "b")"#, "#[outbox(key)] b: u8", ""],
    ["#[outbox(key)] a: u8, b: u8", "", "a: u8, #[outbox(key)] b: u8", "A step keeps the key"],
    [r#"#[serde(with = "ts_seconds")] a: Time"#, r#"rename("a", "b")"#, r#"#[serde(with = "ts_milliseconds")] b: Time"#, "counts the time in seconds"],
];

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_step_must_account_for_every_earlier_payload() {
    let program = |message: &dyn Fn(&[&str; 4]) -> (String, String)| {
        let messages = STEPS.iter().enumerate().map(|(n, case)| {
            let (arguments, fields) = message(case);
            format!("#[outbox::message(topic = \"t{n}\", {arguments})] pub struct M{n}x {{ {fields} }}\n")
        });
        "use chrono::serde::*; type Time = chrono::DateTime<chrono::Utc>;
        #[outbox::payload] pub enum Kind { A, B }
        #[outbox::payload] pub struct Wide { x: u8, y: Option<u8> }
        #[outbox::payload] pub struct Narrow { x: u8 }"
            .to_owned()
            + &String::from_iter(messages)
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        &program(&|case| (String::new(), case[0].to_owned())),
    )
    .expect("accepted");
    let second = program(&|case| {
        (
            format!("version = 2, step(from = 1, {})", case[1]),
            case[2].to_owned(),
        )
    });
    let output = accept(&package, &second).expect_err("some are refused");
    let wrong = STEPS.iter().enumerate().filter_map(|(n, case)| {
        let refusal = output
            .split("\n---- ")
            .find(|part| part.starts_with(&format!("outbox_schema_of_m{n}x ")));
        let is_right = refusal.map_or(case[3].is_empty(), |text| {
            !case[3].is_empty() && text.contains(case[3])
        });
        (!is_right).then(|| format!("{case:?}: {refusal:?}\n"))
    });
    assert_eq!(String::from_iter(wrong), "");
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_chain_is_proved_against_each_version_and_its_earlier_files() {
    let message = |arguments: &str, fields: &str| {
        format!("#[outbox::message(topic = \"t\", {arguments})] pub struct M {{ {fields} }}")
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &message("", "a: u8, gone: Option<String>")).expect("accepted");
    accept(&package, &message("", "a: u8")).expect("accepted");
    let first = r#"step(from = 1, rename("a", "b"))"#;
    let returned = message(&format!("version = 2, {first}"), "b: u8, gone: Option<u8>");
    assert_says(
        &accept(&package, &returned).expect_err("refused"),
        &["v1.earlier-1.json", "`gone`"],
    );
    accept(
        &package,
        &message(&format!("version = 2, {first}"), "b: u8"),
    )
    .expect("accepted");
    let third =
        format!(r#"version = 3, {first}, step(from = 2, convert("b", |b: u8| b.to_string()))"#);
    accept(&package, &(message(&third, "b: String") + SERVICE)).expect("accepted");

    let view = |field| {
        message(
            &format!(r#"schema = "schemas/t/v3.json", role = reader, {third}"#),
            field,
        )
    };
    accept(&package, &view("b: String")).expect("accepted");
    let unconverted = view("b: String").replace(r#", convert("b", |b: u8| b.to_string())"#, "");
    assert_says(
        &accept(&package, &unconverted).expect_err("refused"),
        &["does not read every payload of schemas/t/v1.json"],
    );
}

/// A test that reads a payload of an earlier version as a relay does, and compares the message's own form with the expected one.
fn reads(message: &str, version: u32, payload: &str, expected: &str) -> String {
    format!(
        r##"#[test] fn reads_{}_{version}() {{
            let read = <{message} as outbox::Message>::from_earlier({version}, r#"{payload}"#).expect("converted");
            assert_eq!(serde_json::to_string(&read).expect("JSON"), r#"{expected}"#);
        }}"##,
        message.to_lowercase()
    )
}

#[test]
fn the_readmes_step_is_proved_and_reads_earlier_payloads() {
    let mut blocks = include_str!("../../../../README.md").split("```text");
    let example = blocks
        .find(|block| block.contains("step(from"))
        .expect("a step");
    let (example, _) = example.split_once("```").expect("a block");
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        r#"#[outbox::message(topic = "orders.placed")] pub struct OrderPlaced { price: u32 }"#,
    )
    .expect("accepted");
    let second =
        example.to_owned() + &reads("OrderPlaced", 1, r#"{"price":12}"#, r#"{"cents":1200}"#);
    assert_says(&accept(&package, &second).expect("accepted"), &["2 passed"]);
}

#[test]
fn the_manuals_steps_are_proved_and_read_earlier_payloads() {
    let page = include_str!("../../../../outbox/docs/publish/changing-a-message.md");
    let blocks = page.split("```").skip(1).step_by(2);
    let examples = blocks.filter(|block| block.contains("step(from"));
    let examples = Vec::from_iter(examples.map(|block| block.split_once('\n').expect("lines").1));
    assert_eq!(examples.len(), 2);
    let types = |amount: &str| {
        format!(
            "use rust_decimal::Decimal;
            #[outbox::payload] #[derive(Clone)] pub struct Money {{ {amount}, currency: String }}
            #[outbox::payload] #[derive(Clone)] pub struct Line {{ price: Money }}"
        )
    };
    let first = r#"
        #[outbox::message(topic = "payments.failed")] pub struct PaymentFailed { attempt: u8 }
        #[outbox::event(prefix = "orders")] pub enum OrderEvent { Placed { id: i64, lines: Vec<Line>, total: Money }, Cancelled { id: i64 } }"#;
    let sink = "
        use outbox::{Router, router};
        #[derive(Clone)] pub struct Http;
        type App = Http;
        impl outbox::sink::Sink for Http { async fn deliver(&self, _: Vec<outbox::sink::Outgoing>) {} }";
    let order = |amount: &str| {
        let money = format!(r#"{{{amount},"currency":"EUR"}}"#);
        format!(r#"{{"id":7,"lines":[{{"price":{money}}}],"total":{money}}}"#)
    };
    let second = [
        types("cents: i64"),
        examples.concat() + sink,
        reads(
            "PaymentFailed",
            1,
            r#"{"attempt":255}"#,
            r#"{"attempt":255}"#,
        ),
        reads(
            "OrderEventPlaced",
            1,
            &order(r#""amount":"12.50""#),
            &order(r#""cents":1250"#),
        ),
    ];
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &(types("amount: Decimal") + first)).expect("accepted");
    assert_says(
        &accept(&package, &second.concat()).expect("accepted"),
        &["5 passed"],
    );
}

#[test]
fn a_variant_of_an_event_has_its_own_step() {
    let event = |arguments: &str, field: &str| {
        format!(
            r#"#[outbox::event(prefix = "orders", ordered)]
            pub enum Order {{ {arguments} Placed {{ #[outbox(key)] id: i64, {field} }}, Cancelled {{ #[outbox(key)] id: i64 }} }}"#
        )
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &event("", "euros: u16")).expect("accepted");
    assert_says(
        &accept(
            &package,
            &event("#[outbox(version = 2, step(from = 1))]", "cents: u32"),
        )
        .expect_err("refused"),
        &[
            "does not read every payload of schemas/orders.placed/v1.json",
            "`cents`",
        ],
    );
    let step = r#"#[outbox(version = 2, step(from = 1, convert("euros", |euros: u16| u32::from(euros) * 100), rename("euros", "cents")))]"#;
    let read = reads(
        "OrderPlaced",
        1,
        r#"{"id":7,"euros":3}"#,
        r#"{"id":7,"cents":300}"#,
    );
    accept(&package, &(event(step, "cents: u32") + &read)).expect("accepted");
    assert!(package.path("schemas/orders.placed/v2.json").exists());
    assert!(!package.path("schemas/orders.cancelled/v2.json").exists());
}

#[test]
fn a_step_of_another_crate_is_proved_against_that_crates_files() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let read = reads("M", 1, r#"{"kilograms":2}"#, r#"{"grams":2000}"#);
    let code = format!("use outbox_schema_tests::ParcelWeighed as M; {SERVICE}{read}");
    accept(&package, &code).expect("accepted");
    assert!(!package.path("schemas").exists());
    let file = self::read(&package, "service.json");
    let service = Service::from_json(&file).expect("a service file");
    let first = &service.reads[0].versions[0];
    assert_eq!(first.writes["required"], serde_json::json!(["kilograms"]));
    assert_says(
        &verdict(&file, &file).1,
        &["only tried on samples", "is safe"],
    );
}

#[test]
fn steps_follow_a_version_that_is_converted_from_its_type() {
    let first = r#"#[outbox::message(topic = "t")] pub struct First { euros: u8 }"#;
    let later = |arguments: &str, field: &str| {
        format!(
            r#"{first} #[outbox::message(topic = "t", from = First, {arguments})] pub struct M {{ {field}: u32 }}
            impl From<First> for M {{ fn from(old: First) -> Self {{ Self {{ {field}: u32::from(old.euros) * 100 }} }} }}"#
        )
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &(later("version = 2", "cents") + SERVICE)).expect("accepted");
    let deployed = read(&package, "service.json");
    assert_says(
        &accept(&package, &later("version = 3, step(from = 2)", "total")).expect_err("refused"),
        &["does not read every payload of schemas/t/v2.json"],
    );
    let third = [
        later(
            r#"version = 3, step(from = 2, rename("cents", "total"))"#,
            "total",
        ),
        reads("M", 1, r#"{"euros":3}"#, r#"{"total":300}"#),
        reads("M", 2, r#"{"cents":45}"#, r#"{"total":45}"#),
        SERVICE.to_owned(),
    ];
    accept(&package, &third.concat()).expect("accepted");
    let (verdict, lines) = verdict(&read(&package, "service.json"), &deployed);
    assert_eq!(verdict, Verdict::Safe, "{lines}");
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_readers_step_is_proved_against_the_owners_files() {
    let cases = cases!();
    let owner = cases.package(MANIFEST);
    let message = |arguments: &str, fields: &str| {
        format!("#[outbox::message(topic = \"t\", {arguments})] pub struct M {{ {fields} }}")
    };
    let step = r#"version = 2, step(from = 1, rename("a", "b"))"#;
    accept(&owner, &message("", "a: Option<u8>, other: String")).expect("accepted");
    accept(&owner, &message(step, "b: Option<u8>, other: String")).expect("accepted");

    let reader = cases.package("");
    fs::create_dir(reader.path("theirs")).expect("a folder");
    let copy = |name: &str| {
        let file = read(&owner, &format!("schemas/t/{name}"));
        fs::write(reader.path(&format!("theirs/{name}")), file).expect("a file");
    };
    let view = |step: &str| {
        let arguments = format!(r#"schema = "theirs/v2.json", role = reader, {step}"#);
        message(&arguments, "b: Option<u8>")
    };
    let code = view(step) + &reads("M", 1, r#"{"a":7,"other":""}"#, r#"{"b":7}"#);
    copy("v2.json");
    assert_says(
        &accept(&reader, &code).expect_err("refused"),
        &["is proved against theirs/v1.json"],
    );
    copy("v1.json");
    accept(&reader, &code).expect("the reader may ignore `other`");
    assert_says(
        &accept(&reader, &view(&step.replace("\"a\"", "\"other\""))).expect_err("refused"),
        &["does not read every payload of theirs/v1.json", "`b`"],
    );
    assert!(!reader.path("schemas").exists());
}

#[test]
fn a_step_that_cannot_be_proved_or_leaves_a_gap_does_not_compile() {
    let mistakes = [
        (
            "version = 2, schema = false, step(from = 1)",
            "only the schema test can prove a step",
        ),
        (
            "version = 2, role = reader, step(from = 1)",
            "name the owner's file",
        ),
        ("step(from = 1)", "write `version = 2`"),
        ("version = 3, step(from = 1)", "add `step(from = 2)`"),
        (
            "version = 3, step(from = 2)",
            "keep `step(from = 1, …)` beside this step",
        ),
        (
            "version = 2, step(from = 1, reversible, drop(\"a\"))",
            "this edit needs a way back",
        ),
        (
            "version = 2, step(from = 1, drop(\"a\", back = none))",
            "add `reversible`",
        ),
        (
            "version = 2, step(from = 1, reversible, rename(\"a\", \"b\", back = none))",
            "needs no function for the way back",
        ),
        (
            "version = 2, step(from = 1, drop(types::Money, \"a\"))",
            "without a module",
        ),
        (
            "version = 2, step(drop(\"a\"))",
            "a step begins with the version",
        ),
        (
            "version = 2, step(from = 1, remove(\"a\"))",
            "expected `convert(",
        ),
        (
            "version = 2, step(from = 1, drop(\"a\"), rename(\"a\", \"b\"))",
            "already says what happens to `a`",
        ),
        (
            "version = 2, step(from = 1, rename(\"a\", \"b.c\"))",
            "stays in its object",
        ),
        (
            "version = 2, step(from = 1, drop(\"a[]\"))",
            "names no field",
        ),
    ];
    let messages = mistakes.iter().enumerate().map(|(n, (arguments, _))| {
        format!("#[outbox::message(topic = \"t{n}\", {arguments})] pub struct M{n} {{}}\n")
    });
    let cases = cases!();
    let errors = cases
        .package(MANIFEST)
        .compile(&String::from_iter(messages), Target::Library)
        .expect_err("refused");
    assert_says(&errors, &mistakes.map(|(_, error)| error));
    assert_eq!(
        errors.matches(": error").count(),
        mistakes.len(),
        "{errors}"
    );
}

#[test]
fn a_version_that_adds_custom_code_is_accepted_only_after_a_rehearsal() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        r#"#[outbox::message(topic = "t")] pub struct M { name: String }"#,
    )
    .expect("accepted");
    let second = |more: &str| {
        format!(
            r#"fn is_short(m: &M) -> Result<(), &'static str> {{ (m.name.len() < 500).then_some(()).ok_or("is too long") }}
            #[outbox::message(topic = "t", version = 2, step(from = 1), validate = is_short)] pub struct M {{ name: String, {more} }}"#
        )
    };
    let refusal = accept(&package, &second("")).expect_err("refused");
    assert_says(
        &refusal,
        &[
            "step from version 1",
            "a `validate` function was added",
            "rehearsed",
        ],
    );
    assert!(!package.path("schemas/t/v2.json").exists());
    run(&package, "rehearsed").expect("accepted");
    accept(&package, &second("note: Option<String>")).expect("a later edit needs no rehearsal");
}

#[test]
fn the_printed_step_for_an_enum_does_not_take_the_new_type() {
    let code = |variants| {
        format!(
            r#"#[outbox::payload] pub enum Speed {{ {variants} }} #[outbox::message(topic = "t")] pub struct M {{ speed: Speed }}"#
        )
    };
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &code("Slow, Fast(u8)")).expect("accepted");
    let refusal = accept(&package, &code("Slow")).expect_err("refused");
    assert_says(
        &refusal,
        &[
            "enum OldSpeed {",
            "(old: OldSpeed) -> Result<Speed, String>",
        ],
    );
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn the_printed_step_compiles_and_renames_no_field_that_may_be_unrelated() {
    let code = |attribute: &str, money: &str, fields: &str| {
        format!(
            "#[outbox::payload] pub struct Money {{ {money} }} {attribute} pub struct M {{ total: Money, {fields} }}"
        )
    };
    let first = r#"#[outbox::message(topic = "t")]"#;
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &code(first, "euros: u8", "coupon: String")).expect("accepted");
    let refusal =
        accept(&package, &code(first, "cents: u32", "currency: String")).expect_err("refused");
    assert_says(
        &refusal,
        &[r#"If `currency` is `coupon` under a new name, add `rename("coupon", "currency")`"#],
    );

    let printed = refusal
        .lines()
        .skip_while(|line| !line.contains("step(from = 1"));
    let mut printed =
        printed.filter(|line| line.starts_with("    ") && line.contains(['=', '#', '{']));
    let attribute = first.replace(')', &format!(", {})", printed.next().expect("arguments")));
    let pasted = code(&attribute, "cents: u32", "currency: String") + &String::from_iter(printed);
    let pasted = pasted.replace("todo!()", "Ok(Money { cents: u32::from(old.euros) * 100 })");
    assert_says(
        &accept(&package, &pasted).expect_err("the user has not chosen"),
        &["`currency`: "],
    );
    let chosen = r#"step(from = 1, drop("coupon"), fill("currency", || "EUR")"#;
    accept(&package, &pasted.replace("step(from = 1", chosen)).expect("accepted");
}
