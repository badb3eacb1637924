//! Compiles the old code and the new, and asks the two judges: the schema test and `outbox check`.

use std::{fs, process::Command};

use outbox_contracts::{
    check::{Options, Verdict, check},
    service::Service,
};
use outbox_ui_cases::{Package, Target, cases};
use serde_json::Value;

pub(crate) const SCHEMA: &str = "schemas/t/v1.json";

pub(crate) const SERVICE: &str = "schemas/service.json";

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
pub(crate) enum Files {
    Current,
    /// As 0.1.4 wrote them, without `x-serde`.
    Released,
}

/// The output of the tests, as an error if one has failed.
pub(crate) fn run(package: &Package<'_>, mode: &str) -> Result<String, String> {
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
pub(crate) fn compile(package: &Package<'_>, code: &str) {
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

pub(crate) fn read(package: &Package<'_>, name: &str) -> String {
    fs::read_to_string(package.path(name)).expect("it was written")
}

/// Accepts the old code and then the new one. Returns the result of that and the verdict of the check, for each form of the old files.
pub(crate) fn change(
    old: &str,
    new: &str,
    forms: &[Files],
) -> Vec<(Result<String, String>, Verdict)> {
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
pub(crate) fn assert_refused(old: &str, new: &str, reason: &str) {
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
pub(crate) fn assert_compatible(old: &str, new: &str) {
    for (result, verdict) in change(old, new, &[Files::Current, Files::Released]) {
        let output = result.expect("accepted");
        assert!(!output.contains("warning"), "{output}");
        assert_eq!(verdict, Verdict::Safe);
    }
}
