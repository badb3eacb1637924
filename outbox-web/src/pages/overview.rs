//! The overview page: one row for each topic, with the most severe problems first, and dead letters grouped by reason.

use std::sync::Arc;

use axum::{Extension, extract::State};
use maud::{Markup, html};
use outbox::{LiveRelay, Stats};

use super::{Watch, all, dead, journal, page};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    reasons::Reasons,
    shown::{age, ago, ahead, counted, foreign, name, number},
    topics::{Topic, Trouble, topics},
};

/// Maximum numbers of dead-letter reasons and journal entries to show.
const FEW: usize = 20;
const LATEST: u32 = 5;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
) -> Result<Markup, Failure> {
    let stats = app.stats().await?;
    let topics = topics(&stats);
    let reasons = match topics.iter().any(|topic| topic.dead > 0) {
        true => Some(app.reasons().await?),
        false => None,
    };
    let journal = app.tables.journal(&app.outbox).limit(LATEST).list().await;
    let main = html! {
        h1 { "Topics" }
        (all::notice(&stats))
        (summary(&topics))
        @if !topics.is_empty() { (table(&visit, &topics)) }
        @if let Some(reasons) = reasons.filter(|reasons| reasons.letters > 0) {
            h2 { "Dead letters by reason" }
            (why(&visit, &reasons))
        }
        h2 { "Relays" }
        (relays(&stats))
        (all::section(&visit, &stats))
        (journal::section(&visit, &journal, None))
    };
    Ok(page(&visit, "Topics", Watch::Live, main))
}

fn summary(topics: &[Topic<'_>]) -> Markup {
    let troubled = topics.iter().filter(|topic| !topic.troubles().is_empty());
    let (troubled, waiting) = (
        troubled.count(),
        topics.iter().any(|topic| topic.waiting() > 0),
    );
    html! {
        p.summary {
            @match (topics.len(), troubled, waiting) {
                (0, ..) => "The outbox is empty, and no relay is running.",
                (_, 0, false) => "All messages are delivered.",
                (_, 0, true) => "No topics need attention.",
                (all, 1, _) => { "1 of " (counted(all as u64, "topic")) " needs attention." }
                (all, troubled, _) => { (troubled) " of " (counted(all as u64, "topic")) " need attention." }
            }
        }
    }
}

fn table(visit: &Visit, topics: &[Topic<'_>]) -> Markup {
    html! {
        table.topics {
            thead {
                tr {
                    th scope="col" { "Topic" }
                    th.number scope="col" { "Waiting" }
                    @for age in ["< 1 min", "< 10 min", "< 1 h", "older"] {
                        th.number.extra scope="col" { (age) }
                    }
                    th.number.narrowest scope="col" { "Oldest" }
                    th.number scope="col" { "Failing" }
                    th.number scope="col" { "Dead" }
                }
            }
            @for topic in topics {
                tbody {
                    tr {
                        th scope="row" {
                            a href=(visit.links().with("topic", "name", topic.name)) { (name(topic.name)) }
                        }
                        td.number { (number(topic.waiting())) }
                        @for due in topic.due_by_age { td.number.extra { (number(due)) } }
                        td.number.narrowest { @if let Some(oldest) = topic.oldest_due { (age(oldest)) } }
                        td.number { (number(topic.failing)) }
                        td.number {
                            @if topic.dead > 0 {
                                a href=(visit.links().with("dead", "topic", topic.name)) { (number(topic.dead)) }
                            } @else { (number(0)) }
                        }
                    }
                    @if !topic.troubles().is_empty() {
                        tr { td colspan="8" { (troubles(visit, topic)) } }
                    }
                }
            }
        }
    }
}

/// Lists a topic's problems, one on each line: a short tag followed by a description.
pub(crate) fn troubles(visit: &Visit, topic: &Topic<'_>) -> Markup {
    html! {
        ul.troubles {
            @for trouble in topic.troubles() {
                li { (told(visit, topic, trouble)) }
            }
        }
    }
}

fn told(visit: &Visit, topic: &Topic<'_>, trouble: Trouble) -> Markup {
    html! {
        @match trouble {
            Trouble::Unrouted => {
                span.tag.bad { "no relay" }
                @if topic.versions > topic.unrouted.len() {
                    " No live relay serves version "
                    (topic.unrouted.iter().map(u32::to_string).collect::<Vec<_>>().join(", "))
                    ". Start one that does."
                } @else {
                    " No live relay serves this topic. Start one that does."
                }
            }
            Trouble::Unavailable => {
                span.tag.bad { "unavailable" }
                @if let Some(lacks) = topic.unavailable {
                    " for " (ago(lacks.since)) ": " (dead::last_error(Some(&lacks.why)))
                    @match lacks.until {
                        Some(until) => { " Delivery resumes in " (ahead(until)) "." }
                        None => " Delivery resumes automatically.",
                    }
                }
            }
            Trouble::Failing => {
                span.tag.bad { "failing" }
                @if let Some(since) = topic.failing_since { " for " (ago(since)) ": " } @else { " " }
                (dead::last_error(topic.last_error))
                @if let Some(id) = topic.last_failed {
                    " " a href=(visit.links().to(&format!("messages/{id}"))) { "View message" }
                }
            }
            Trouble::HeldUp => {
                span.tag.bad { "blocked" }
                " " (counted(topic.held_up, "key")) " waiting behind a failed message"
            }
            Trouble::Dead => {
                span.tag.bad { "dead" }
                " " (counted(topic.dead, "message")) " dead-lettered"
            }
            Trouble::Late => {
                span.tag.warn { "late" }
                " The oldest message has been due for " (age(topic.oldest_due.unwrap_or_default())) ". The relays are falling behind."
            }
            Trouble::Paused => {
                span.tag { "paused" }
                @if let Some(paused) = topic.paused {
                    " for " (ago(paused.paused_at)) ": "
                    @match &paused.reason {
                        Some(reason) => (foreign(reason)),
                        None => "no reason given",
                    }
                }
            }
        }
    }
}

fn why(visit: &Visit, reasons: &Reasons) -> Markup {
    let more = reasons.reasons.len().saturating_sub(FEW);
    html! {
        (dead::reasons_table(visit, reasons, FEW, dead::Of::AllTopics))
        @if more > 0 { p { a href=(visit.links().to("dead")) { (counted(more as u64, "more reason")) } } }
    }
}

fn relays(stats: &Stats) -> Markup {
    let row = |relay: &LiveRelay| {
        let mut topics: Vec<_> = relay.routes.iter().map(|(topic, _)| &**topic).collect();
        topics.dedup();
        html! {
            tr {
                td.extra { code { (relay.id) } }
                td.narrow { (ago(relay.started_at)) }
                td.narrow { (age(relay.seen)) " ago" }
                td { @for (n, topic) in topics.iter().enumerate() { @if n > 0 { ", " } (name(topic)) } }
            }
        }
    };
    html! {
        @if stats.relays.is_empty() {
            p { "No relay was seen in the last 30 s. Messages are not delivered until a relay is running." }
        } @else {
            table {
                thead {
                    tr {
                        th.extra scope="col" { "Relay" }
                        th scope="col" { "Uptime" }
                        th scope="col" { "Last seen" }
                        th scope="col" { "Topics" }
                    }
                }
                tbody { @for relay in &stats.relays { (row(relay)) } }
            }
        }
    }
}
