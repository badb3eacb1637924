//! The schema tests refuse a topic that was renamed or removed.

use std::{fs, process::Command};

use outbox_ui_cases::{Package, Target, cases};

const MANIFEST: &str = "[package.metadata.outbox]\nschema = true";

const PLACED: &str =
    r#"#[outbox::message(topic = "orders.placed")] pub struct Placed { pub id: i64 }"#;

const EVENT: &str = r#"#[outbox::event(prefix = "orders")] pub enum Order { Placed { id: i64 }, Cancelled { id: i64 } }"#;

/// Runs the compiled tests with this value of `OUTBOX_SCHEMA`. The error is their output.
fn run(package: &Package<'_>, mode: &str) -> Result<(), String> {
    let ran = Command::new(package.path("case"))
        .env("OUTBOX_SCHEMA", mode)
        .output()
        .expect("starts");
    ran.status
        .success()
        .then_some(())
        .ok_or_else(|| String::from_utf8_lossy(&ran.stdout).into_owned())
}

fn accept(package: &Package<'_>, code: &str) -> Result<(), String> {
    package.compile(code, Target::Tests).expect("compiles");
    run(package, "accept")
}

#[track_caller]
fn assert_refused(result: Result<(), String>, topic: &str) {
    let output = result.expect_err("a topic is left behind");
    for advice in [
        format!("(topic = \"{topic}\")]"),
        format!("rm -r schemas/{topic}"),
        "outbox stats".to_owned(),
    ] {
        assert!(output.contains(&advice), "{output}");
    }
}

#[test]
fn a_renamed_topic_is_refused_until_the_old_one_is_kept_or_retired() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, PLACED).expect("a first schema");
    let renamed = PLACED.replace("orders.placed", "orders.created");
    assert_refused(accept(&package, &renamed), "orders.placed");
    assert_refused(run(&package, ""), "orders.placed");
    assert!(!package.path("schemas/orders.created").exists());

    fs::write(package.path("schemas/orders.placed/keep"), "").expect("a file");
    run(&package, "accept").expect("another target has the type");
    fs::remove_dir_all(package.path("schemas/orders.placed")).expect("a folder");
    accept(&package, &format!("{renamed} pub mod other {{ {PLACED} }}"))
        .expect("two types of one name");
    accept(&package, &renamed.replace("Placed", "Created")).expect("only the type is renamed");
}

#[test]
#[ignore = "takes long; run scripts/test"]
fn a_folder_that_no_variant_has_any_more_is_refused() {
    let cases = cases!();
    let package = cases.package(MANIFEST);
    accept(&package, EVENT).expect("first schemas");
    for (before, after) in [
        ("Cancelled", "Withdrawn"),
        ("orders", "sales"),
        (", Cancelled { id: i64 }", ""),
    ] {
        assert_refused(
            accept(&package, &EVENT.replace(before, after)),
            "orders.cancelled",
        );
    }
    run(&package, "").expect("a package that passed with such a folder still passes");
    assert_eq!(
        fs::read_dir(package.path("schemas"))
            .expect("a folder")
            .count(),
        2
    );
    for variant in [
        "Paid, #[cfg(any())] Cancelled",
        r#"Paid, #[cfg(any())] #[outbox(name = OrderCancelled, topic = "orders.cancelled")] Withdrawn"#,
        r#"Paid, #[outbox(topic = "orders.cancelled")] Withdrawn"#,
    ] {
        accept(&package, &EVENT.replace("Cancelled", variant)).expect(variant);
    }
}

#[test]
fn a_service_file_records_the_topics_of_other_services() {
    let file = outbox::schema::Service::new("orders")
        .unrelated("mail.queued")
        .to_json();
    let build = outbox_contracts::build::Build::from_json(&file).expect("valid");
    assert_eq!(Vec::from_iter(build.routing.unrelated), ["mail.queued"]);
}
