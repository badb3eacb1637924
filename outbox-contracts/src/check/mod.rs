//! Checks a new build of a service against the builds that are deployed.
//!
//! Each writer of a topic is compared with each of its readers, if one of them belongs to the new build. The deployed builds of the
//! same service take part twice: they run beside the new build during a deploy, and they show what the new build changes.

mod allowances;
mod code;
mod edits;
mod ends;
mod fallbacks;
mod groups;
mod order;
mod pair;
mod pins;
mod report;
mod routing;
mod stored;
mod topic;

use std::collections::BTreeMap;

use self::topic::{Party, Runtime, Topic};
pub use self::{
    report::{Finding, Kind, Report, Verdict},
    stored::{Live, Relay, Route, Stored},
};
use crate::{build::Build, schema::CheckBudget, service::Service};

/// What the user knows beyond the files.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The names of the deployed builds' files, in the order of those builds.
    pub files: Vec<String>,
    /// The services that must have a file.
    pub expected: Vec<String>,
    /// Whether the checked service has never been deployed.
    pub is_first_deploy: bool,
    /// The ids of the findings that are accepted.
    pub allowances: Vec<String>,
    /// The name of the file that has them.
    pub allowances_file: String,
}

/// Like [`check_builds`], for files without routing.
#[must_use]
pub fn check(
    new: &Service,
    deployed: &[Service],
    live: Option<&Live>,
    options: &Options,
) -> Report {
    let deployed = Vec::from_iter(deployed.iter().cloned().map(Build::from));
    check_builds(&new.clone().into(), &deployed, live, options)
}

/// Checks a build against the deployed builds, and against its database if `live` is given.
#[must_use]
pub fn check_builds(
    checked: &Build,
    deployed: &[Build],
    live: Option<&Live>,
    options: &Options,
) -> Report {
    let _budget = CheckBudget::begin();
    let files = deployed
        .iter()
        .enumerate()
        .map(|(at, build)| (build, options.files.get(at).cloned()));
    let relays = live.iter().flat_map(|live| &live.relays);
    let running = Vec::from_iter(relays.filter_map(|relay| {
        let service = relay.service.as_ref().ok()?;
        let has_file = deployed.iter().any(|build| build.service == *service);
        (!has_file).then(|| (Build::from(service.clone()), &relay.name))
    }));
    let running = running
        .iter()
        .map(|(build, name)| (build, Some(format!("the running relay {name}"))));
    let mut builds = Vec::new();
    let mut origins = Vec::new();
    for (build, origin) in files.chain(running) {
        let build = build.with_notes_of(checked);
        if !builds.contains(&build) {
            builds.push(build);
            origins.push(origin);
        }
    }
    let builds = Vec::from_iter(&builds);
    let new = &checked.service;
    let mut findings = missing_files(checked, &builds, options);
    findings.extend(unlisted_topics(checked));
    let all = || builds.iter().copied().chain([checked]);
    let relayed =
        Vec::from_iter(all().map(|build| Some(build.routing.relay.as_ref()?.readers(all()))));
    let mut topics: BTreeMap<&str, Topic<'_>> = BTreeMap::new();
    for (at, file) in all().enumerate() {
        let build = &file.service;
        let routing = &file.routing;
        let has_several = builds
            .iter()
            .filter(|other| other.service.name == build.name)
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
            runtime: if routing.direct {
                Runtime::Direct
            } else {
                Runtime::Library
            },
        };
        for schema in &build.publishes {
            topic(&mut topics, &schema.topic, new)
                .writers
                .push((party, schema));
        }
        for reader in &build.reads {
            topic(&mut topics, &reader.topic, new)
                .readers
                .push((party, reader));
        }
        for reader in relayed[at].iter().flatten() {
            let topic = topic(&mut topics, &reader.topic, new);
            topic.add_relay(party, reader);
            if !party.is_replaced() && !reader.forwards.is_empty() {
                topic.relayed.extend(
                    routing
                        .relay
                        .iter()
                        .flat_map(|relay| &relay.outbox_of)
                        .map(String::as_str),
                );
                topic.relayed.insert(party.name);
            }
        }
        for name in routing.external.iter().filter(|_| !party.is_replaced()) {
            topic(&mut topics, name, new).external.insert(party.name);
        }
    }
    let starts_unread = topics.values().any(Topic::is_new_and_unread);
    for topic in topics.values() {
        findings.extend(topic.loose_ends(starts_unread));
        findings.extend(topic.findings());
        findings.extend(stored::findings(topic, live));
    }

    groups::readers_first(&mut findings, &topics);
    order::advise(&mut findings, &topics);
    let findings = allowances::merged(findings, &topics, options);
    let against = builds
        .iter()
        .map(|build| build.service.name.clone())
        .collect();
    Report {
        relays: live.map(|live| live.relays.len()),
        ..Report::new(&new.name, against, findings, options)
    }
}

fn topic<'t, 's>(
    topics: &'t mut BTreeMap<&'s str, Topic<'s>>,
    name: &'s str,
    checked: &'s Service,
) -> &'t mut Topic<'s> {
    topics
        .entry(name)
        .or_insert_with(|| Topic::new(name, &checked.name))
}

/// The topics of the package about which the service file says nothing. The service may publish them unchecked.
fn unlisted_topics(checked: &Build) -> impl Iterator<Item = Finding> {
    let Build {
        service,
        routing,
        package_topics,
    } = checked;
    let unlisted = package_topics.iter().filter(|topic| {
        service
            .publishes
            .iter()
            .all(|schema| schema.topic != **topic)
            && service.reads.iter().all(|reader| reader.topic != **topic)
            && !routing.unrelated.contains(*topic)
    });
    unlisted.map(|topic| {
        let what = format!("the package has schemas/{topic}, but the service file neither publishes nor reads it");
        Finding { topic: Some(topic.clone()), ..Finding::new(Verdict::Unknown, Kind::Unpublished, what) }
            .affects(&service.name)
            .advise(format!(
                "Add `.publishes::<Type>()` to the `Service`, or `.unrelated(\"{topic}\")` if it is another service's. If the topic is \
                 retired, delete the folder."
            ))
    })
}

fn missing_files(checked: &Build, builds: &[&Build], options: &Options) -> Vec<Finding> {
    let new = &checked.service;
    let relay = &checked.routing.relay;
    let lacks = |name: &String| builds.iter().all(|build| build.service.name != *name);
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
        .chain(relay.iter().flat_map(|relay| &relay.outbox_of))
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
