//! The files in `released/schemas`, which the release 0.1.5 has written, with the unchanged types and this build.
//!
//! That release's service `shop` has also vouched for `Money`, so its file has the member `stable`.

use std::{collections::BTreeSet, fs, path::Path, process::Command};

use outbox_contracts::{
    check::{Options, Verdict, check},
    service::Service,
};
use outbox_ui_cases::{Package, Target, cases};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/released/schemas");

const PROGRAM: &str = concat!(
    include_str!("../released/messages.rs"),
    r#"
    #[test] fn service_shop() { shop().assert_file("schemas/shop.json") }
    #[test] fn service_refunds() { refunds().assert_file("schemas/refunds.json") }"#
);

/// The tests whose files have to change: for a variant that 0.1.5 could not probe, for a struct's tag, for a map with UUIDs as keys, and for
/// the results of a key function.
const OUT_OF_DATE: [&str; 4] = [
    "outbox_schema_of_hook_received",
    "outbox_schema_of_seat_assigned",
    "outbox_schema_of_team_resized",
    "service_refunds",
];

fn copy(from: &Path, to: &Path) {
    if from.is_file() {
        fs::copy(from, to).expect("a copy");
        return;
    }
    fs::create_dir(to).expect("a folder");
    for entry in fs::read_dir(from).expect("a folder") {
        let entry = entry.expect("an entry");
        copy(&entry.path(), &to.join(entry.file_name()));
    }
}

/// Returns the tests that fail, and the output of all.
fn run(package: &Package<'_>, mode: &str) -> (BTreeSet<String>, String) {
    let ran = Command::new(package.path("case"))
        .envs([("OUTBOX_SCHEMA", mode), ("RUST_BACKTRACE", "0")])
        .current_dir(package.path(""))
        .output()
        .expect("starts");
    let output = String::from_utf8_lossy(&[ran.stdout, ran.stderr].concat()).into_owned();
    let failed = output
        .lines()
        .filter_map(|line| line.strip_prefix("test ")?.strip_suffix(" ... FAILED"));
    let failed = BTreeSet::from_iter(failed.map(str::to_owned));
    assert_eq!(failed.is_empty(), ran.status.success(), "{output}");
    (failed, output)
}

#[test]
fn unchanged_types_pass_or_are_told_once_to_accept() {
    let cases = cases!();
    let package = cases.package("[package.metadata.outbox]\nschema = true");
    copy(Path::new(RELEASED), &package.path("schemas"));
    package.compile(PROGRAM, Target::Tests).expect("compiles");

    let (failed, output) = run(&package, "");
    assert_eq!(Vec::from_iter(&failed), OUT_OF_DATE, "{output}");
    let advice = output.matches(outbox_contracts::ACCEPT_COMMAND);
    assert_eq!(advice.count(), OUT_OF_DATE.len(), "{output}");
    assert!(!output.contains("warning"), "{output}");

    for mode in ["accept", ""] {
        let (failed, output) = run(&package, mode);
        assert!(failed.is_empty() && !output.contains("warning"), "{output}");
    }

    for (name, verdict) in [
        ("shop.json", Verdict::Safe),
        ("refunds.json", Verdict::Unknown),
    ] {
        let [new, deployed] = [package.path("schemas"), RELEASED.into()].map(|folder| {
            let text = fs::read_to_string(folder.join(name)).expect("a file");
            Service::from_json(&text).expect("a service file")
        });
        let deployed = [deployed];
        let report = check(&new, &deployed, None, &Options::default());
        assert_eq!(report.verdict, verdict, "{:#?}", report.lines());
        let options = Options {
            allowances: report
                .findings
                .into_iter()
                .filter_map(|one| one.id)
                .collect(),
            ..Options::default()
        };
        assert_eq!(
            check(&new, &deployed, None, &options).verdict,
            Verdict::Safe
        );
    }
}
