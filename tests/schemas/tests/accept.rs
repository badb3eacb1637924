//! After a successful `accept`, the tests pass, and a second one changes nothing. Otherwise, `accept` fails and names the cause.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use outbox_ui_cases::{Package, Target, cases};

const MANIFEST: &str = "[package.metadata.outbox]\nschema = true";

const PLACED: &str = r#"#[outbox::message(topic = "orders.placed")] pub struct Placed { pub id: i64, pub note: Option<String> }"#;

/// Runs the compiled tests as cargo would in this folder, with this value of `OUTBOX_SCHEMA`. Both results are their output.
fn run_in(folder: &Path, package: &Package<'_>, mode: &str) -> Result<String, String> {
    let ran = Command::new(package.path("case"))
        .envs([("OUTBOX_SCHEMA", mode), ("CARGO_PKG_NAME", "case")])
        .env("CARGO_MANIFEST_DIR", folder)
        .current_dir(folder)
        .output()
        .expect("starts");
    let output = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    if ran.status.success() {
        Ok(output)
    } else {
        Err(output)
    }
}

fn run(package: &Package<'_>, mode: &str) -> Result<String, String> {
    run_in(&package.path(""), package, mode)
}

fn files(path: &Path) -> BTreeMap<PathBuf, String> {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flat_map(|entry| files(&entry.expect("an entry").path()))
            .collect(),
        Err(_) => BTreeMap::from_iter(fs::read_to_string(path).map(|text| (path.to_owned(), text))),
    }
}

/// Compiles and accepts the code. If that succeeds, asserts that it has settled the files.
#[track_caller]
fn accept(package: &Package<'_>, code: &str) -> Result<String, String> {
    package.compile(code, Target::Tests).expect("compiles");
    let output = run(package, "accept")?;
    let accepted = files(&package.path("schemas"));
    run(package, "").expect("the tests pass");
    run(package, "accept").expect("accepts again");
    assert_eq!(files(&package.path("schemas")), accepted);
    Ok(output)
}

#[track_caller]
fn assert_says(output: &str, parts: &[&str]) {
    assert!(parts.iter().all(|part| output.contains(part)), "{output}");
}

fn service(router: &str, publishes: &str) -> String {
    format!(
        r#"static ROUTER: outbox::Router = outbox::router![{router}];
        #[test] fn service() {{ outbox::schema::Service::new("shop").router(&ROUTER){publishes}.assert_file("schemas/service.json") }}"#
    )
}

#[test]
fn computed_defaults_stay_out_of_schema_files_and_service_files() {
    let defaults = [
        ("uuid::Uuid", "uuid::Uuid::new_v4()"),
        ("String", "uuid::Uuid::new_v4().to_string()"),
        ("Vec<uuid::Uuid>", "vec![uuid::Uuid::new_v4()]"),
        ("bool", "uuid::Uuid::new_v4().as_u128() % 2 == 0"),
        ("u64", "std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()"),
        ("std::time::SystemTime", "std::time::SystemTime::now()"),
        (
            "chrono::NaiveDate",
            "chrono::DateTime::<chrono::Utc>::from(std::time::SystemTime::now()).date_naive()",
        ),
    ];
    let (mut code, mut publishes, mut handlers) = (
        "fn seven() -> u8 { 7 }".to_owned(),
        String::new(),
        String::new(),
    );
    for (n, (ty, value)) in defaults.iter().enumerate() {
        let field = format!(r#"#[serde(default = "make{n}")] pub computed: {ty}"#);
        code += &format!(
            r#"fn make{n}() -> {ty} {{ {value} }}
            #[outbox::payload] #[serde(tag = "kind")] pub enum Inner{n} {{ One {{ {} }} }}
            #[outbox::message(topic = "m{n}")]
            pub struct M{n} {{ {field}, pub inner: Inner{n}, #[serde(default = "seven")] pub default: u8 }}
            #[outbox::handler] async fn on{n}(_: M{n}) {{}}"#,
            field.replace("pub ", "")
        );
        publishes += &format!(".publishes::<M{n}>()");
        handlers += &format!("on{n},");
    }
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, &(code + &service(&handlers, &publishes))).expect("accepts");
    for n in 0..defaults.len() {
        let text =
            fs::read_to_string(package.path(&format!("schemas/m{n}/v1.json"))).expect("a schema");
        let values = text
            .lines()
            .filter_map(|line| line.trim().strip_prefix("\"default\": "));
        let mut values = Vec::from_iter(values.map(|value| value.trim_end_matches(',')));
        values.dedup();
        assert_eq!(values, ["{", "7"], "{text}");
    }
}

#[test]
fn a_schema_that_differs_in_each_run_is_refused() {
    let code = r#"#[outbox::message(topic = "a")]
        pub struct A { #[schemars(extend("x-run" = std::process::id()))] pub id: i64 }"#;
    let cases = cases!();
    let output = accept(&cases.package(MANIFEST), code).expect_err("no file can match");
    assert_says(&output, &["`case::A` is different each time"]);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn different_types_for_one_file_are_named_with_the_ways_out() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let with = |other: &str| format!("{PLACED} pub mod other {{ {other} }}");
    accept(&package, &with(PLACED)).expect("equal types can share a file");
    let before = files(&package.path("schemas"));
    let narrower = PLACED.replace(", pub note: Option<String>", "");
    for other in [&narrower, &PLACED.replace("i64", "bool")] {
        let output = accept(&package, &with(other)).expect_err("one type fails");
        assert_says(
            &output,
            &[
                "`case::Placed`, `case::other::Placed`",
                "`role = reader`",
                "`schema = false`",
            ],
        );
        assert_eq!(files(&package.path("schemas")), before);
    }
    for way_out in ["role = reader, topic", "schema = false, topic"] {
        accept(&package, &with(&narrower.replace("topic", way_out))).expect(way_out);
    }
}

#[test]
fn a_float_that_the_type_writes_but_cannot_read_is_refused() {
    // This is how serde reads a buffered float with serde_json's `arbitrary_precision`.
    let code = r#"fn whole<'de, D: serde::Deserializer<'de>>(from: D) -> Result<f64, D::Error> {
            <i32 as serde::Deserialize>::deserialize(from).map(f64::from)
        }
        #[outbox::payload] pub struct Rate { #[serde(deserialize_with = "whole")] #[schemars(with = "f64")] pub rate: f64 }
        #[outbox::payload] #[serde(tag = "kind")] pub enum Tagged { Amount { cents: i64 }, Percent(Rate) }
        #[outbox::payload] #[serde(untagged)] pub enum Untagged { Amount { cents: i64 }, Percent(Rate) }
        #[outbox::payload] pub struct Flat { #[serde(flatten)] pub inner: Rate }
        #[outbox::message(topic = "a")] pub struct A { pub tagged: Tagged }
        #[outbox::message(topic = "b")] pub struct B { pub untagged: Untagged }
        #[outbox::message(topic = "c")] pub struct C { pub flat: Option<Flat> }"#;
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let output = accept(&package, code).expect_err("unreadable");
    assert_says(
        &output,
        &[
            "writes at `tagged.rate`",
            "writes at `untagged.rate`",
            "writes at `flat.rate`",
        ],
    );
    assert!(files(&package.path("schemas")).is_empty());
}

#[test]
fn every_kind_of_value_is_accepted_in_tagged_untagged_and_flattened_types() {
    let code = r#"#[outbox::payload] pub struct Values {
            pub a: f64, pub b: f32, pub c: i64, pub d: u64, pub e: bool, pub f: String, pub g: char, pub h: Vec<f64>, pub i: Option<f64>,
            pub j: std::collections::BTreeMap<String, f64>, pub k: (u8, f32), pub l: uuid::Uuid,
        }
        #[outbox::payload] #[serde(tag = "kind")] pub enum Tagged { All(Values) }
        #[outbox::payload] #[serde(untagged)] pub enum Untagged { Number(f64), All(Values) }
        #[outbox::message(topic = "a")] pub struct A { pub tagged: Tagged, pub untagged: Untagged, #[serde(flatten)] pub flat: Values }"#;
    let cases = cases!();
    accept(&cases.package(MANIFEST), code).expect("readable");
}

#[test]
fn no_file_changes_if_the_stored_sample_cannot_be_read() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, PLACED).expect("a first schema");
    fs::write(
        package.path("schemas/orders.placed/v1.sample.json"),
        r#"{"id": 1, "more": "text"}"#,
    )
    .expect("a file");
    let before = files(&package.path("schemas"));
    let output = accept(
        &package,
        &PLACED.replace("pub id", "pub more: Option<i64>, pub id"),
    )
    .expect_err("unreadable");
    assert_says(&output, &["v1.sample.json", "can no longer be read"]);
    assert_eq!(files(&package.path("schemas")), before);
}

#[test]
fn the_tests_use_the_folder_in_which_they_run() {
    let cases = cases!();
    let (package, moved) = (cases.package(MANIFEST), cases.package(MANIFEST));
    accept(&package, PLACED).expect("a first schema");
    fs::rename(package.path("schemas"), moved.path("schemas")).expect("moves");
    for mode in ["", "accept"] {
        run_in(&moved.path(""), &package, mode).expect("finds its files");
    }
    assert!(!package.path("schemas").exists());
}

#[test]
fn a_merge_conflict_is_recognized_in_every_file() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(
        &package,
        &format!(
            "{PLACED} #[outbox::handler] async fn on(_: Placed) {{}} {}",
            service("on", "")
        ),
    )
    .expect("accepts");
    let all = files(&package.path("schemas"));
    assert_eq!(all.len(), 3);
    for (path, text) in all {
        fs::write(
            &path,
            text.replacen('\n', "\n<<<<<<< HEAD\n=======\n>>>>>>> other\n", 1),
        )
        .expect("a file");
        let output = run(&package, "accept").expect_err("a conflict");
        assert_says(
            &output,
            &["merge conflict at line 2", "the deployed branch"],
        );
        assert!(!output.contains("delete"), "{output}");
        fs::write(&path, text).expect("a file");
    }
}

#[test]
fn schemas_in_the_table_of_the_workspace_are_refused() {
    let cases = cases!();
    let package = cases.package("[workspace.metadata.outbox]\nschema = true");
    let said = package
        .compile(PLACED, Target::CheckedTests)
        .expect_err("is refused");
    assert_says(&said, &["move it to `[package.metadata.outbox]`"]);
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_nested_rule_that_the_compiler_cannot_see_fails_the_test_unless_it_runs_or_is_declined() {
    const MONEY: &str = "#[outbox::payload] #[derive(garde::Validate)] pub struct Money { #[garde(custom(any))] cents: i64 }
        fn any(_: &i64, _: &()) -> garde::Result { Ok(()) }";
    const PLAIN: &str = "#[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)] pub struct Line { price: Money }";
    const DIVES: &str = "#[derive(garde::Validate)] pub struct M { #[garde(dive)] it:";
    const DECLINES: &str = "pub struct M { #[outbox(validate = false)] it:";
    let generic = "#[outbox::payload] pub struct Page<T> { items: Vec<T> }";
    let cases = [
        (
            generic,
            "pub struct M { it: Page<Money> }".to_owned(),
            "field `items` of `case::Page<case::Money>`",
        ),
        (
            "type Pair = (u8, Money);",
            "pub struct M { it: Pair }".to_owned(),
            "field `it` of `case::M`",
        ),
        (
            PLAIN,
            "pub struct M { it: Line }".to_owned(),
            "add `#[outbox::payload]` to that type",
        ),
        (PLAIN, format!("{DECLINES} Line }}"), ""),
        (
            &generic.replace("items", "#[outbox(validate = false)] items"),
            "pub struct M { it: Page<Money> }".to_owned(),
            "",
        ),
        (
            "#[outbox::payload] #[derive(garde::Validate)] pub struct Page<T: garde::Validate<Context = ()>> { #[garde(dive)] items: Vec<T> }",
            format!("{DIVES} Page<Money> }}"),
            "",
        ),
    ];
    for (types, message, error) in cases {
        let cases = cases!();
        let code = format!(r#"{MONEY} {types} #[outbox::message(topic = "t")] {message}"#);
        match accept(&cases.package(MANIFEST), &code) {
            Ok(_) => assert_eq!(error, "", "{code}"),
            Err(output) => assert!(
                !error.is_empty() && output.contains(error),
                "{code}\n{output}"
            ),
        }
    }
}

#[test]
fn a_date_that_is_only_written_has_a_schema() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let code = r#"#[outbox::message(topic = "t")]
        pub struct M { id: i64, #[serde(skip_deserializing)] seen: Option<chrono::DateTime<chrono::Utc>> }"#;
    accept(&package, code).expect("accepts");
    let file = fs::read_to_string(package.path("schemas/t/v1.json")).expect("a file");
    assert_says(&file, &["seen", "date-time"]);
}

#[test]
fn the_test_of_the_service_file_warns_about_a_renamed_subscriber() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    let build = |mail: &str, crm: &str| {
        let handlers = format!(
            r#"#[outbox::handler({mail})] async fn mail(_: Placed) {{}} #[outbox::handler(subscriber = "crm")] async fn crm(_: Placed) {{}}"#
        );
        format!(
            "{PLACED} {handlers} {}",
            service(&format!("mail, {crm}"), "")
        )
    };
    accept(&package, &build("", "")).expect("accepts");
    let output = accept(&package, &build("", "crm")).expect("accepts");
    assert!(!output.contains("warning"), "{output}");
    let output = accept(&package, &build(r#"subscriber = "mail""#, "crm")).expect("accepts");
    assert_says(
        &output,
        &[
            "warning: `mail` had no subscriber name",
            "`outbox unsubscribe orders.placed@ --to=mail`",
        ],
    );
}
