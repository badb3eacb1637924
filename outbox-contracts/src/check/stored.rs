//! Checks the new build against its database: the messages that are stored, and the relays that have no service file.

use super::{
    Finding, Kind, Verdict,
    routing::has_subscriber_of,
    topic::{Topic, new, replaced},
};
use crate::{
    schema::{
        Code, Fields,
        advice::{self, Edit},
        inventory::{Origin, Site},
    },
    service::{Reader, Service},
};

/// The state of the checked service's database.
#[derive(Debug, Clone, Default)]
pub struct Live {
    /// The relays that are running.
    pub relays: Vec<Relay>,
    /// The undelivered messages.
    pub stored: Vec<Stored>,
}

/// A running relay.
#[derive(Debug, Clone)]
pub struct Relay {
    /// Its name, or else its id.
    pub name: String,
    /// Its service file, or the reason why there is none, such as "it has registered no service file".
    pub service: Result<Service, String>,
    /// The routes that it serves, and whether it decodes their payloads.
    pub routes: Vec<(Route, bool)>,
}

/// One version of a topic's published messages, or of one subscriber's copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// The topic.
    pub topic: String,
    /// The subscriber. It is empty for the stored copies of the handler without a name.
    pub subscriber: Option<String>,
    /// The version.
    pub version: u32,
}

/// The undelivered messages of a route.
#[derive(Debug, Clone)]
pub struct Stored {
    /// The route.
    pub route: Route,
    /// Their number.
    pub count: u64,
    /// The ids of some of them.
    pub ids: Vec<String>,
}

pub(super) fn findings(topic: &Topic<'_>, live: Option<&Live>) -> Vec<Finding> {
    let mut findings = narrowed_versions(topic, live);
    findings.extend(renamed_fields(topic));
    match live {
        Some(live) => {
            findings.extend(unread_rows(topic, live));
            findings.extend(
                live.relays
                    .iter()
                    .filter_map(|relay| unknown_relay(topic, relay)),
            );
        }
        None => findings.extend(dropped_routes(topic)),
    }
    findings
}

/// Whether a reader takes the rows of a subscriber. Every reader takes part in delivering the rows that have none yet.
fn serves(reader: &Reader, subscriber: Option<&String>) -> bool {
    subscriber.is_none()
        || reader
            .entries()
            .any(|entry| entry.subscriber.as_ref() == named(subscriber))
}

fn named(subscriber: Option<&String>) -> Option<&String> {
    subscriber.filter(|name| !name.is_empty())
}

fn of_subscriber(subscriber: Option<&String>) -> String {
    named(subscriber)
        .map(|name| format!(" for the subscriber `{name}`"))
        .unwrap_or_default()
}

/// Without the database, nothing shows whether rows are left for the versions and subscribers that the new build drops.
fn dropped_routes(topic: &Topic<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for before in replaced(&topic.readers) {
        for entry in before.entries() {
            let successors =
                || new(&topic.readers).filter(|reader| has_subscriber_of(reader, entry));
            let dropped = before
                .versions
                .iter()
                .filter(|old| successors().all(|reader| reader.version(old.version).is_none()));
            findings.extend(dropped.map(|old| {
                let what = format!(
                    "this build no longer reads v{}{}, and such messages may still be stored",
                    old.version,
                    of_subscriber(entry.subscriber.as_ref())
                );
                topic
                    .finding(Verdict::Unknown, Kind::Stored, what)
                    .of_version(old.version)
                    .affects(topic.service)
                    .advise("Check again with --live.")
            }));
        }
    }
    findings
}

/// Stored rows can come from a build that has no file any more, so it is not enough that a reader accepts the present writers.
fn narrowed_versions(topic: &Topic<'_>, live: Option<&Live>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for read in new(&topic.readers).flat_map(|reader| &reader.versions) {
        let is_stored = |stored: &Stored| {
            stored.route.topic == topic.name && stored.route.version == read.version
        };
        if live.is_some_and(|live| !live.stored.iter().any(is_stored)) {
            continue;
        }
        let before = replaced(&topic.readers).filter_map(|before| before.version(read.version));
        if before.clone().any(|before| before == read) {
            continue;
        }
        let problems = before.map(|before| {
            let declared = Fields::of(&before.reads);
            let accepted = before.as_writer(read);
            let known = before.sites();
            let added = read.sites().into_iter().filter(|site| {
                // A type's first declaration reveals code that it had before.
                let is_known = |old: &Site| {
                    old.custom() == site.custom()
                        || old.origin == Origin::Uninspected && old.owner == site.owner
                };
                !known.iter().any(is_known)
                    && site.kind != Code::Serialize
                    && !matches!(site.origin, Origin::Uninspected | Origin::Alias)
                    && declared.includes(&site.field)
                    && accepted.may_write(&site.variants)
            });
            let rejected = read
                .rejects(&accepted)
                .into_iter()
                .map(|problem| problem.path);
            // Old rows can have fields that no schema mentions any more, and a lane or a tenant that this build does not claim.
            let closed = before
                .payload_changes(read)
                .into_iter()
                .filter(|change| change.edit == Edit::Closed)
                .map(|change| change.path);
            let was = before.terms();
            let is = read.terms();
            let claims_less = was.ordered.is_some() && is.ordered.is_none()
                || !was.tenant.is_empty() && is.tenant.is_empty();
            let rejected = rejected.chain(closed).chain(claims_less.then(String::new));
            Vec::from_iter(rejected.chain(added.map(|site| site.field)))
        });
        findings.extend(problems.min_by_key(Vec::len).into_iter().flatten().map(|field| {
            let what = "this build may accept or claim less than the deployed build, and such messages may still be stored".to_owned();
            let advice = "Rehearse the stored messages with this build.";
            topic.finding(Verdict::Unknown, Kind::Stored, what).of_version(read.version).at(&field).affects(topic.service).advise(advice)
        }));
    }
    findings
}

/// A service that handles its own messages may drop an optional field, but loses the stored values if it renames one.
fn renamed_fields(topic: &Topic<'_>) -> Vec<Finding> {
    let mut findings = Vec::new();
    let handled = new(&topic.readers).filter(|reader| !reader.handlers.is_empty());
    for read in handled.flat_map(|reader| &reader.versions) {
        let is_deployed = replaced(&topic.readers).any(|before| before.versions.contains(read));
        for written in replaced(&topic.writers)
            .filter(|written| !is_deployed && written.version == read.version)
        {
            for (old, new, is_certain) in advice::renamed_fields(&written.payload_changes(read)) {
                let verdict = if is_certain {
                    Verdict::Breaks
                } else {
                    Verdict::Unknown
                };
                let what = format!(
                    "the deployed build writes `{old}` instead, so the value is lost between the builds"
                );
                let advice = "Restore the old name, unless the fields are unrelated.";
                findings.push(
                    topic
                        .finding(verdict, Kind::LostField, what)
                        .of_version(read.version)
                        .at(new)
                        .affects(topic.service)
                        .advise(advice),
                );
            }
        }
    }
    findings
}

fn unread_rows(topic: &Topic<'_>, live: &Live) -> Vec<Finding> {
    let is_unread = |Stored { route, .. }: &&Stored| {
        let takes = |reader: &&Reader| serves(reader, route.subscriber.as_ref());
        let is_of_another = |relay: &Relay| {
            relay
                .service
                .as_ref()
                .is_ok_and(|service| service.name != topic.service)
                && relay.routes.iter().any(|(served, _)| {
                    (&served.topic, served.subscriber.as_ref(), served.version)
                        == (
                            &route.topic,
                            named(route.subscriber.as_ref()),
                            route.version,
                        )
                })
        };
        match new(&topic.readers).find(takes) {
            Some(_) => new(&topic.readers)
                .filter(takes)
                .filter(|reader| !reader.handlers.is_empty() || !topic.has_new_relay())
                .any(|reader| reader.version(route.version).is_none()),
            None => {
                replaced(&topic.readers).find(takes).is_some()
                    && !live.relays.iter().any(is_of_another)
            }
        }
    };
    let finding = |Stored { route, count, ids }: &Stored| {
        let messages = if *count == 1 {
            "message is"
        } else {
            "messages are"
        };
        let what = format!(
            "{count} {messages} stored{}, which this build does not read",
            of_subscriber(route.subscriber.as_ref())
        );
        let advice = format!(
            "Keep reading v{} until these messages are delivered, cancelled or discarded.",
            route.version
        );
        let finding = topic
            .finding(Verdict::Breaks, Kind::Stored, what)
            .of_version(route.version)
            .affects(topic.service)
            .advise(advice);
        Finding {
            count: Some(*count),
            ids: ids.clone(),
            ..finding
        }
    };
    live.stored
        .iter()
        .filter(|stored| stored.route.topic == topic.name)
        .filter(is_unread)
        .map(finding)
        .collect()
}

/// Reports a relay that gets the new build's messages, unless it is known to forward them without decoding them.
fn unknown_relay(topic: &Topic<'_>, relay: &Relay) -> Option<Finding> {
    new(&topic.writers).next()?;
    let routes: Vec<_> = relay
        .routes
        .iter()
        .filter(|(route, _)| route.topic == topic.name)
        .collect();
    let is_listed = |service: &Service, route: &Route| {
        service.reads.iter().any(|reader| {
            reader.topic == route.topic
                && serves(reader, route.subscriber.as_ref())
                && reader.version(route.version).is_some()
        })
    };
    let unlisted: Vec<_> = routes
        .iter()
        .filter(|(route, _)| {
            !relay
                .service
                .as_ref()
                .is_ok_and(|service| is_listed(service, route))
        })
        .collect();
    // A file can cover several routers, so it may list more topics than one relay serves, but not more versions of them.
    let overstates = |(route, _): &&(Route, bool)| {
        let readers = relay.service.iter().flat_map(|service| &service.reads);
        let mut readers = readers.filter(|reader| {
            reader.topic == route.topic
                && reader
                    .entries()
                    .any(|entry| entry.subscriber == route.subscriber)
        });
        readers.any(|reader| {
            reader.versions.iter().any(|read| {
                routes
                    .iter()
                    .all(|(served, _)| served.version != read.version)
            })
        })
    };
    let is_overstated = routes.iter().any(overstates);
    if unlisted.is_empty() && !is_overstated {
        return None;
    }
    let (what, advice) = if is_overstated || unlisted.iter().any(|(_, is_typed)| *is_typed) {
        let why = relay
            .service
            .as_ref()
            .err()
            .map_or("its service file does not match its router", String::as_str);
        (
            format!("reads it, but {why}"),
            "Give the relay its build's file with `service_file`.".to_owned(),
        )
    } else {
        let missing = new(&topic.writers).find(|written| {
            routes
                .iter()
                .all(|(route, _)| route.version != written.version)
        })?;
        (
            format!("forwards it, but not yet v{}", missing.version),
            "Check that its configuration covers that version.".to_owned(),
        )
    };
    Some(
        topic
            .finding(
                Verdict::Unknown,
                Kind::MissingFile,
                format!("the running relay {} {what}", relay.name),
            )
            .advise(advice),
    )
}
