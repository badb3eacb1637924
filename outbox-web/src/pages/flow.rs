//! Where a topic's messages come from and go to, and the relays that move them.

use std::collections::{BTreeMap, BTreeSet};

use maud::{Html, html};
use outbox::operator::{EndpointRole, LiveRelay, Stats};

use crate::{
    around::Visit,
    shown::{age, ago, beginning, foreign, name},
    topics::split,
};

/// The number of topics that are listed for each relay.
const FEW: usize = 5;

/// The flow of a whole topic, even if `queue` names one of its subscribers.
pub(super) fn section(visit: &Visit, stats: &Stats, queue: &str) -> Html {
    let (topic, _) = split(queue);
    let mut endpoints = BTreeMap::<_, Vec<&LiveRelay>>::new();
    for relay in &stats.relays {
        for endpoint in relay
            .endpoints
            .iter()
            .filter(|endpoint| endpoint.topic == topic)
        {
            endpoints
                .entry((
                    endpoint.role,
                    endpoint.subscriber.as_deref(),
                    &*endpoint.name,
                ))
                .or_default()
                .push(relay);
        }
    }
    // A subscriber whose relays are all down is known by its stored copies.
    let stored = stats.routes.iter().map(|route| split(&route.topic));
    let unserved: BTreeSet<_> = stored
        .filter_map(|(of, subscriber)| subscriber.filter(|_| of == topic))
        .filter(|subscriber| {
            endpoints
                .keys()
                .all(|(_, served, _)| *served != Some(subscriber))
        })
        .collect();
    let link = |subscriber: &str| html! { a href=(visit.links().with("topic", "name", &format!("{topic}@{subscriber}"))) { (name(subscriber)) } };
    html! {
        @if endpoints.is_empty() && unserved.is_empty() {
            p { "No live relay reports a source, handler or destination for this topic." }
        } @else {
            table {
                thead { tr { th scope="col" { "Step" } th scope="col" { "Relays" } } }
                tbody {
                    @for ((role, subscriber, title), relays) in &endpoints {
                        tr {
                            td {
                                (role_name(*role)) " " code { (foreign(title)) }
                                @if let Some(subscriber) = subscriber { small { "as subscriber " (link(subscriber)) } }
                            }
                            td { @for relay in relays { div { (identity(relay)) } } }
                        }
                    }
                    @for subscriber in unserved {
                        tr { td { "Subscriber " (link(subscriber)) } td { "No live relay" } }
                    }
                }
            }
        }
    }
}

pub(super) fn role_name(role: EndpointRole) -> &'static str {
    match role {
        EndpointRole::Source => "Source",
        EndpointRole::Destination => "Destination",
        _ => "Handler",
    }
}

pub(super) fn relays(stats: &Stats) -> Html {
    let row = |relay: &LiveRelay| {
        let topics: BTreeSet<_> = relay
            .routes
            .iter()
            .map(|(topic, _)| topic.trim_end_matches('@'))
            .collect();
        html! {
            tr {
                td { (identity(relay)) small.extra { code { (relay.id) } } }
                td.narrow { (ago(relay.started_at)) }
                td.narrow { (age(relay.seen)) " ago" }
                td.extra {
                    @for (n, topic) in topics.iter().take(FEW).enumerate() { @if n > 0 { ", " } (name(topic)) }
                    @if topics.len() > FEW { " and " (topics.len() - FEW) " more" }
                }
            }
        }
    };
    html! {
        @if stats.relays.is_empty() {
            p { "No relay was seen in the last 30 s. Messages are not delivered until a relay is running. If one refuses to start, for \
                 example because of a wrong broker password, its log has the reason." }
        } @else {
            table {
                thead {
                    tr {
                        th scope="col" { "Relay" }
                        th scope="col" { "Uptime" }
                        th scope="col" { "Last seen" }
                        th.extra scope="col" { "Topics" }
                    }
                }
                tbody { @for relay in &stats.relays { (row(relay)) } }
            }
        }
    }
}

/// A relay's name, host and build.
fn identity(relay: &LiveRelay) -> Html {
    let name = match relay.name() {
        // The ready-made relay's default name continues with hashes of its settings.
        Some(name) if name.starts_with("outbox relay with ") => "outbox relay",
        name => name.unwrap_or("unnamed"),
    };
    html! {
        (beginning(name, 80))
        @if let Some(host) = &relay.host { " on " (foreign(host)) }
        @if let Some(build) = &relay.build { small { "build " (foreign(build)) } }
    }
}
