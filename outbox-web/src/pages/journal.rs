//! The journal of operator actions.

use std::sync::Arc;

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};
use outbox::{Error, operator::JournalEntry};
use outbox_text::abridged;
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{Watch, page};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    shown::{ago, beginning, exact, foreign, moment, name, short_key},
};

/// The number of entries on the journal's own page, and on other pages.
const PAGE: u32 = 50;
const LATEST: u32 = 5;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    let query = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let topic = query.given("topic");
    let before = query.given("before").map(str::parse).transpose();
    let before = before.map_err(|_| {
        Failure::bad(
            "This position in the journal is not valid. Start again from the newest entries.",
        )
    })?;
    // Fetch one extra entry to find out whether there is another page.
    let mut entries = read(&app, topic, before, PAGE + 1).await?;
    let has_more = entries.len() > PAGE as usize;
    entries.truncate(PAGE as usize);
    let first_page = visit
        .links()
        .with("journal", "topic", topic.unwrap_or_default());
    let main = html! {
        h1 { "Journal" }
        p.lead { "The actions of operators, newest first." }
        form action=(visit.links().to("journal")) {
            label { "Topic" input name="topic" value=[topic] autocomplete="off"; }
            button.plain { "Show" }
        }
        @if entries.is_empty() {
            p { "There are no " @if before.is_some() { "older " } "entries." }
        } @else {
            (table(&visit, &entries, None))
        }
        nav aria-label="Pages" {
            @if before.is_some() { a href=(first_page) { "Newest entries" } }
            @if let Some(last) = entries.last().filter(|_| has_more) {
                a rel="next" href={ (first_page) "&before=" (last.id) } { "Older entries" }
            }
        }
    };
    Ok(page(&visit, "Journal", Watch::Still, main))
}

/// Reads the few entries that the overview or a topic's page shows.
pub(super) async fn latest(app: &App, topic: Option<&str>) -> Result<Vec<JournalEntry>, Error> {
    read(app, topic, None, LATEST).await
}

async fn read(
    app: &App,
    topic: Option<&str>,
    before: Option<Uuid>,
    limit: u32,
) -> Result<Vec<JournalEntry>, Error> {
    let mut journal = app.tables.journal(&app.outbox).limit(limit);
    if let Some(topic) = topic {
        // Postgres rejects a parameter that contains NUL.
        journal = journal.topic(topic.replace('\0', "\u{fffd}"));
    }
    if let Some(id) = before {
        journal = journal.before_id(id);
    }
    journal.list().await
}

/// Links from the [`latest`] entries to the rest, if there may be more.
pub(super) fn link(
    visit: &Visit,
    entries: &Result<Vec<JournalEntry>, Error>,
    topic: Option<&str>,
) -> Html {
    html! {
        @if entries.as_ref().is_ok_and(|entries| entries.len() == LATEST as usize) {
            p { a href=(visit.links().with("journal", "topic", topic.unwrap_or_default())) { "Show the whole journal" } }
        }
    }
}

/// Describes an entry about a message, next to that message.
pub(super) fn sentence(visit: &Visit, entry: &JournalEntry) -> Html {
    html! {
        (ago(entry.at)) " ago, " (foreign(entry.operator.as_deref().unwrap_or("an unnamed operator"))) " "
        (told(visit, entry, entry.message))
    }
}

/// Renders the entries under a heading, or nothing if there are none. A read error becomes a note, because the application's role
/// may be allowed to write the journal but not to read it. `here` is the message that the current page shows.
pub(crate) fn section(
    visit: &Visit,
    entries: &Result<Vec<JournalEntry>, Error>,
    here: Option<Uuid>,
) -> Html {
    html! {
        @match entries {
            Ok(entries) if entries.is_empty() => {}
            Ok(entries) => {
                h2 { "Journal" }
                (table(visit, entries, here))
            }
            Err(error) => p.note { "Could not read the journal: " (foreign(&error.to_string())) }
        }
    }
}

fn table(visit: &Visit, entries: &[JournalEntry], here: Option<Uuid>) -> Html {
    html! {
        table {
            thead {
                tr {
                    th.narrow scope="col" { "Time" }
                    th scope="col" { "Operator" }
                    th scope="col" { "Action" }
                }
            }
            tbody {
                @for entry in entries {
                    tr {
                        td { (moment(entry.at)) }
                        td {
                            @match &entry.operator {
                                Some(name) => (foreign(name)),
                                None => "unnamed",
                            }
                        }
                        td { (told(visit, entry, here)) }
                    }
                }
            }
        }
    }
}

fn told(visit: &Visit, entry: &JournalEntry, here: Option<Uuid>) -> Html {
    let did = match &*entry.action {
        "redrive" => "redrove",
        "correct" => "corrected and redrove",
        "replay" => "replayed",
        "adopt" => return html! { "assigned the tables to an environment" },
        "discard" => "discarded",
        "purge" => "purged",
        "cancel" => "cancelled",
        "reschedule" => "rescheduled",
        "run-now" => "ended the delay or backoff of",
        "retry" => "retried",
        "dead-letter" => "dead-lettered",
        "erase" => "erased the data of",
        "look" => "viewed the payload of",
        "pause" => "paused",
        "resume" => "resumed",
        "pass-over" if entry.message.is_some() => "skipped",
        "pass-over" => "unblocked a key, affecting",
        "forget service" => "forgot a service on",
        "ungroup" => "removed the order group of",
        "unorder" => "removed the ordering of",
        "unsubscribe" => "ended a subscription, affecting",
        other => other,
    };
    let is_here = here.is_some() && entry.message == here;
    let is_of_topic = matches!(did, "paused" | "resumed");
    html! {
        (foreign(did))
        @match entry.message {
            Some(_) if is_here => " this message",
            Some(id) => { " " a href=(visit.links().to(&format!("messages/{id}"))) { "a message" } }
            None if is_of_topic => {}
            None => { " " (outbox_text::counted(entry.count, "message")) }
        }
        @if entry.topic.is_none() && entry.message.is_none() { @if is_of_topic { " all topics" } @else { " in any topic" } }
        @if let Some(topic) = entry.topic.as_deref().filter(|_| !is_here) {
            @if !is_of_topic { " in" }
            " " (name(topic))
        }
        @if let Some(key) = entry.key.as_deref().filter(|_| !is_here || entry.action == "pass-over") {
            " with key " (short_key(Some(key)))
        }
        @if let Some(reason) = &entry.reason { ": " (foreign(reason)) }
        (criteria(visit, entry))
    }
}

/// Lists the other criteria by which an action selected its messages.
fn criteria(visit: &Visit, entry: &JournalEntry) -> Html {
    let criteria = entry
        .filter
        .as_deref()
        .and_then(|json| serde_json::from_str::<Map<String, Value>>(json).ok());
    html! {
        @for (criterion, value) in criteria.iter().flatten() {
            small {
                (foreign(&criterion.replace('_', " "))) ": "
                @match value {
                    // The text may include the details of an error.
                    _ if (criterion.contains("error") || criterion.contains("reason")) && !visit.rights().see_payloads => "hidden",
                    Value::String(text) => (exact(&abridged(text, 240))),
                    other => (beginning(&other.to_string(), 240)),
                }
            }
        }
    }
}
