//! Contracts between services: service files from real types and routers, and the verdicts on them.

#![allow(
    unnameable_test_items,
    reason = "messages are declared inside functions, so that they need no schema files"
)]

mod catalogue;
mod code;
mod deploys;
mod files;
mod generated;
mod payloads;
mod shop;
mod types;

use outbox::{Message, schema::Service};
use outbox_contracts::{
    check::{self, Options, Report, Verdict},
    service::Service as File,
};

fn file(service: &Service) -> File {
    File::from_json(&service.to_json()).expect("the file is read back")
}

fn check(new: &File, deployed: &[&File]) -> Report {
    check_with(new, deployed, &Options::default())
}

fn check_with(new: &File, deployed: &[&File], options: &Options) -> Report {
    check::check(
        new,
        &Vec::from_iter(deployed.iter().copied().cloned()),
        None,
        options,
    )
}

/// Asserts the verdict, and that the report contains each of the texts.
#[track_caller]
fn assert_says(report: &Report, verdict: Verdict, texts: &[&str]) {
    let shown = report.lines().join("\n");
    assert_eq!(report.verdict, verdict, "{shown}");
    assert!(
        texts.iter().all(|text| shown.contains(text)),
        "expected {texts:?} in:\n{shown}"
    );
}

/// Decodes and validates a payload as a relay does, and writes it again as a publisher does.
fn rewrite<M: Message>(payload: &str) -> Option<String> {
    let message = serde_json::from_str::<M>(payload)
        .ok()
        .filter(|message| M::validate(message).is_ok())?;
    serde_json::to_string(&message).ok()
}
