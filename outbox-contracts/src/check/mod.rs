//! Checks a new build of a service against the builds that are deployed.
//!
//! Each writer of a topic is compared with each of its readers, if one of them belongs to the new build. The deployed builds of the
//! same service take part twice: they run beside the new build during a deploy, and they show what the new build changes.

mod code;
mod pair;
mod report;
mod routing;
mod stored;
mod topic;

use std::collections::BTreeMap;

use self::topic::{Party, Topic};
pub use self::{
    report::{Finding, Kind, Report, Verdict},
    stored::{Live, Relay, Route, Stored},
};
use crate::service::Service;

/// What the user knows beyond the files.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The names of the deployed builds' files, in the order of those builds.
    pub files: Vec<String>,
    /// The services that must have a file.
    pub expected: Vec<String>,
    /// Whether the checked service has never been deployed.
    pub is_first_deploy: bool,
    /// Whether the new build's custom code is the same as in the deployed build.
    pub is_code_unchanged: bool,
    /// The topics whose unknown findings are accepted.
    pub allow_unknown: Vec<String>,
    /// The topics whose breaking findings are accepted.
    pub allow_breaking: Vec<String>,
}

/// Checks `new` against the deployed builds, and against its database if `live` is given.
#[must_use]
pub fn check(
    new: &Service,
    deployed: &[Service],
    live: Option<&Live>,
    options: &Options,
) -> Report {
    let files = deployed
        .iter()
        .enumerate()
        .map(|(at, build)| (build, options.files.get(at).cloned()));
    let relays = live.iter().flat_map(|live| &live.relays);
    let running = relays.filter_map(|relay| {
        Some((
            relay.service.as_ref().ok()?,
            Some(format!("the running relay {}", relay.name)),
        ))
    });
    let (mut builds, mut origins) = (Vec::new(), Vec::new());
    for (build, origin) in files.chain(running) {
        if !builds.contains(&build) {
            builds.push(build);
            origins.push(origin);
        }
    }
    let mut findings = missing_files(new, &builds, options);
    let mut topics: BTreeMap<&str, Topic<'_>> = BTreeMap::new();
    for (at, build) in builds.iter().copied().chain([new]).enumerate() {
        let has_several = builds
            .iter()
            .filter(|other| other.name == build.name)
            .count()
            > 1;
        let party = Party {
            name: &build.name,
            origin: origins
                .get(at)
                .and_then(Option::as_deref)
                .filter(|_| has_several),
            is_new: at == builds.len(),
            is_ours: build.name == new.name,
        };
        for schema in &build.publishes {
            let topic = topics
                .entry(&schema.topic)
                .or_insert_with(|| Topic::new(&schema.topic, &new.name));
            topic.writers.push((party, schema));
        }
        for reader in &build.reads {
            let topic = topics
                .entry(&reader.topic)
                .or_insert_with(|| Topic::new(&reader.topic, &new.name));
            topic.readers.push((party, reader));
        }
    }
    for topic in topics.values() {
        findings.extend(topic.findings(options));
        findings.extend(stored::findings(topic, live));
    }
    let against = builds.iter().map(|build| build.name.clone()).collect();
    Report {
        relays: live.map(|live| live.relays.len()),
        ..Report::new(&new.name, against, findings, options)
    }
}

fn missing_files(new: &Service, builds: &[&Service], options: &Options) -> Vec<Finding> {
    let lacks = |name: &String| builds.iter().all(|build| build.name != *name);
    let missing = |name: &String, advice: &str| {
        Finding::new(
            Verdict::Unknown,
            Kind::MissingFile,
            format!("there is no file of the deployed build of {name}"),
        )
        .affects(name)
        .advise(advice)
    };
    let others = options
        .expected
        .iter()
        .filter(|name| **name != new.name && lacks(name));
    let mut findings: Vec<_> = others
        .map(|name| missing(name, "Pass its file to --against."))
        .collect();
    if lacks(&new.name) && !options.is_first_deploy {
        findings.push(missing(
            &new.name,
            "Pass its file to --against, or pass --first-deploy if there is no such build.",
        ));
    }
    findings
}
