//! Describes the problems of one topic, or of all.

use std::collections::BTreeSet;

use maud::{Html, html};
use outbox::operator::{Incident, Problem, TopicStatus, Traffic};

use super::{bulk, dead, flow::role_name, traffic::outlook};
use crate::{
    around::Visit,
    reasons::Reasons,
    shown::{age, ago, ahead, counted, duration, foreign, name},
    topics::{queue_with, split, topic_count},
};

/// The number of topics that an incident names. The table of counts has the others.
const FEW: usize = 20;

/// Lists a topic's problems, one on each line: a short tag followed by a description. `None` if there is nothing to say.
pub(super) fn list(
    visit: &Visit,
    topic: &TopicStatus<'_>,
    traffic: Option<&Traffic>,
    reasons: Option<&Reasons>,
) -> Option<Html> {
    let troubles = topic.problems();
    let backlog = backlog(topic, traffic);
    (!troubles.is_empty() || backlog.is_some()).then(|| {
        html! {
            ul.troubles {
                @for trouble in troubles { li { (describe(visit, topic, trouble, reasons)) (remedy(visit, topic, trouble)) } }
                @if let Some(backlog) = backlog { li { (backlog) } }
            }
        }
    })
}

/// Describes a topic's backlog, if it has one.
pub(super) fn backlog(topic: &TopicStatus<'_>, traffic: Option<&Traffic>) -> Option<Html> {
    let outlook = outlook(topic, traffic?)?;
    Some(html! { span.tag { "backlog" } " " (outlook) })
}

/// Lists the problems of all topics. Topics that have a problem in common share a row.
pub(super) fn incidents(
    visit: &Visit,
    incidents: &[Incident<'_>],
    reasons: Option<&Reasons>,
) -> Html {
    html! {
        @if !incidents.is_empty() {
            table.incidents aria-label="Problems" {
                @for incident in incidents {
                    tr {
                        @if let [topic] = &incident.topics[..] {
                            th scope="row" { a href=(visit.links().with("topic", "name", topic.name)) { (name(topic.name)) } }
                            td { (describe(visit, topic, incident.problem, reasons)) (remedy(visit, topic, incident.problem)) }
                        } @else {
                            th scope="row" {
                                (incident.topics.len()) " topics"
                                @if let Some(reader) = incident.reader { " of " (foreign(reader)) }
                            }
                            td { (describe(visit, &incident.total(), incident.problem, None)) (members(visit, incident)) }
                        }
                    }
                }
            }
        }
    }
}

/// Links to the topics of an incident.
fn members(visit: &Visit, incident: &Incident<'_>) -> Html {
    let section = if incident.problem == Problem::Blocked {
        "#blocked"
    } else {
        ""
    };
    html! {
        ul.members {
            @for topic in incident.topics.iter().take(FEW) {
                @let label = if incident.reader.is_some() { split(topic.name).0 } else { topic.name };
                li {
                    a href={ (visit.links().with("topic", "name", topic.name)) (section) } { (name(label)) }
                    @if incident.problem == Problem::Failing { (remedy(visit, topic, incident.problem)) }
                }
            }
            @if incident.topics.len() > FEW { li { "and " (incident.topics.len() - FEW) " more" } }
        }
    }
}

/// The link or button with which an operator begins to solve a topic's problem.
fn remedy(visit: &Visit, topic: &TopicStatus<'_>, trouble: Problem) -> Html {
    html! {
        @match trouble {
            Problem::Failing => { " " (bulk::retry_button(visit, queue_with(topic, |route| route.failing))) }
            Problem::Blocked => { " " a href={ (visit.links().with("topic", "name", topic.name)) "#blocked" } { "View keys" } }
            _ => {}
        }
    }
}

fn describe(
    visit: &Visit,
    topic: &TopicStatus<'_>,
    trouble: Problem,
    reasons: Option<&Reasons>,
) -> Html {
    html! {
        @match trouble {
            Problem::Unrouted => {
                span.tag.bad { "no relay" }
                @if topic.versions.len() > topic.unrouted.len() {
                    " No live relay serves version "
                    (BTreeSet::from_iter(&topic.unrouted).into_iter().map(u32::to_string).collect::<Vec<_>>().join(", "))
                    ". Start one that does."
                } @else {
                    " No live relay serves this topic. Start its relay, or add the topic to a relay's configuration."
                }
            }
            Problem::Unavailable => {
                span.tag.bad { "unavailable" }
                @if let Some(lacks) = topic.unavailable {
                    " for " (ago(lacks.since)) ". " (consumer(topic)) " cannot take messages: " (dead::last_error(Some(&lacks.why)))
                    small {
                        @match lacks.until {
                            Some(until) => { "Delivery resumes in " (ahead(until)) "." }
                            None => "Messages wait, and an outage uses none of their attempts. If the error is about a password or a setting, fix that first.",
                        }
                    }
                }
            }
            Problem::SourceFailing => {
                span.tag.bad { "source" }
                @for source in &topic.failing_sources {
                    " Source " code { (foreign(&source.name)) } " reports: " (dead::last_error(source.error.as_deref()))
                }
            }
            Problem::Slow => {
                span.tag.warn { "slow" }
                @if let Some(activity) = topic.activity {
                    " " (consumer(topic)) " takes " (duration(activity.call_time)) " for each call, with "
                    (counted(activity.running, "call")) " running, so messages have to wait."
                }
            }
            Problem::RateLimited => {
                span.tag.warn { "limited" }
                " " (consumer(topic)) " runs at its rate limit, so messages have to wait."
            }
            Problem::Failing => {
                span.tag.bad { "failing" }
                @if let Some(since) = topic.failing_since { " for " (ago(since)) ": " } @else { " " }
                (dead::last_error(topic.last_error))
                @if let Some(id) = topic.last_failed {
                    " " a href=(visit.links().to(&format!("messages/{id}"))) { "View message" }
                }
            }
            Problem::Blocked => {
                span.tag.bad { "blocked" }
                " " (counted(topic.blocked_keys, "key")) " waiting behind a failed "
                @if topic.versions.iter().any(|route| route.postponed > 0) { "or postponed " } "message."
            }
            Problem::Dead => {
                span.tag.bad { "dead" }
                " " (topic_count(topic, topic.dead)) @if topic.dead == 1 { " message" } @else { " messages" } " dead-lettered"
                @let mut frequent = reasons.iter().flat_map(|reasons| &reasons.reasons);
                @if let Some((reason, letters)) = frequent.find(|(reason, _)| crate::topics::is_handler_of(topic.name, &reason.topic)) {
                    @if *letters != topic.dead { @if *letters > 1 { ", most often" } @else { ", for example" } } ": " (dead::last_error(reason.error.as_deref()))
                }
            }
            Problem::Late => {
                span.tag.warn { "late" }
                " The oldest message has been due for " (age(topic.oldest_ready.unwrap_or_default())) "."
            }
            Problem::Paused => {
                span.tag { "paused" }
                @if let Some(paused) = topic.paused {
                    " for " (ago(paused.paused_at)) ": "
                    @match &paused.reason {
                        Some(reason) => (foreign(reason)),
                        None => "no reason given",
                    }
                }
            }
            Problem::WasUnavailable => {
                span.tag { "idle" }
                @if let Some(lacks) = topic.unavailable {
                    " " (consumer(topic)) " was unavailable at its last call, and nothing waits now: " (dead::last_error(Some(&lacks.why)))
                    @if let Some(until) = lacks.until { small { "Delivery resumes in " (ahead(until)) "." } }
                }
            }
            other => { span.tag.warn { (format!("{other:?}")) } }
        }
    }
}

/// Names the topic's handler or destination, at the start of a sentence.
fn consumer(topic: &TopicStatus<'_>) -> Html {
    html! {
        @match topic.consumer {
            Some(consumer) => { (role_name(consumer.role)) " " code { (foreign(&consumer.name)) } }
            None => "The handler",
        }
    }
}
