//! Contracts between services: service files from real types and routers, and the verdicts on them.

#![allow(
    unnameable_test_items,
    reason = "messages are declared inside functions, so that they need no schema files"
)]

mod catalogue;
mod code;
mod common_types;
mod deploys;
mod enums;
mod events;
mod everyday;
mod files;
mod gate;
mod generated;
mod payloads;
mod random;
mod routes;
mod shop;
mod types;
mod written;

use outbox::{Message, schema::Service};
use outbox_contracts::{
    build::Build,
    check::{self, Options, Report, Verdict},
    service::Service as File,
};

fn file(service: &Service) -> File {
    File::from_json(&service.to_json()).expect("the file is read back")
}

fn check(new: &File, deployed: &[&File]) -> Report {
    check_with(new, deployed, &Options::default())
}

/// Assumes that a program without a file forwards every published topic. The module `routes` tests the forwards.
fn check_with(new: &File, deployed: &[&File], options: &Options) -> Report {
    let others = deployed
        .iter()
        .copied()
        .filter(|file| file.name != new.name);
    let published = others.chain([new]).flat_map(|file| &file.publishes);
    let published = Vec::from_iter(published.map(|schema| &schema.topic));
    let build = |file: &File| {
        let mut build = Build::from(file.clone());
        let received = file
            .reads
            .iter()
            .filter(|reader| !reader.sources.is_empty());
        let topics = received.map(|reader| reader.topic.clone());
        build.routing.external = topics.filter(|topic| published.contains(&topic)).collect();
        build
    };
    let deployed = Vec::from_iter(deployed.iter().copied().map(build));
    check::check_builds(&build(new), &deployed, None, options)
}

/// Asserts the verdict, and that the report or one of its notes contains each of the texts.
#[track_caller]
fn assert_says(report: &Report, verdict: Verdict, texts: &[&str]) {
    let notes = report
        .findings
        .iter()
        .filter(|finding| finding.verdict == Verdict::Safe);
    let notes = notes.map(|note| format!("\n{}", note.what));
    let shown = report.lines().join("\n") + &String::from_iter(notes);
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
