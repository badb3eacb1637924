//! Describes a topic's problems, each cause before its consequences.

use maud::{Markup, html};
use outbox::operator::{Problem, TopicStatus, Traffic};

use super::{dead, flow::role_name, traffic::outlook};
use crate::{
    around::Visit,
    reasons::Reasons,
    shown::{age, ago, ahead, counted, duration, foreign},
    topics::topic_count,
};

/// Lists the problems, one on each line: a short tag followed by a description. `None` if there is nothing to say.
pub(super) fn list(
    visit: &Visit,
    topic: &TopicStatus<'_>,
    traffic: Option<&Traffic>,
    reasons: Option<&Reasons>,
) -> Option<Markup> {
    let troubles = topic.problems();
    let outlook = traffic.and_then(|traffic| outlook(topic, traffic));
    (!troubles.is_empty() || outlook.is_some()).then(|| {
        html! {
            ul.troubles {
                @for trouble in troubles { li { (describe(visit, topic, trouble, reasons)) } }
                @if let Some(outlook) = outlook { li { span.tag { "backlog" } " " (outlook) } }
            }
        }
    })
}

fn describe(
    visit: &Visit,
    topic: &TopicStatus<'_>,
    trouble: Problem,
    reasons: Option<&Reasons>,
) -> Markup {
    html! {
        @match trouble {
            Problem::Unrouted => {
                span.tag.bad { "no relay" }
                @if topic.versions.len() > topic.unrouted.len() {
                    " No live relay serves version "
                    (topic.unrouted.iter().map(u32::to_string).collect::<Vec<_>>().join(", "))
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
                            None => "Messages wait without using up attempts. If the error is about a password or a setting, fix that first.",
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
                @if topic.versions.iter().any(|route| route.postponed > 0) { "or postponed " } "message. "
                a href={ (visit.links().with("topic", "name", topic.name)) "#blocked" } { "View keys" }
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
            other => { span.tag.warn { (format!("{other:?}")) } }
        }
    }
}

/// Names the topic's handler or destination, at the start of a sentence.
fn consumer(topic: &TopicStatus<'_>) -> Markup {
    html! {
        @match topic.consumer {
            Some(consumer) => { (role_name(consumer.role)) " " code { (foreign(&consumer.name)) } }
            None => "The handler",
        }
    }
}
