//! The journal of operator actions.

use maud::{Markup, html};
use outbox::{Error, operator::JournalEntry};
use uuid::Uuid;

use crate::{
    around::Visit,
    shown::{counted, foreign, moment, name},
};

/// Renders the entries under a heading, or nothing if there are none. A read error becomes a note, because the application's role
/// may be allowed to write the journal but not to read it. `here` is the message that the current page shows.
pub(crate) fn section(
    visit: &Visit,
    entries: &Result<Vec<JournalEntry>, Error>,
    here: Option<Uuid>,
) -> Markup {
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

fn table(visit: &Visit, entries: &[JournalEntry], here: Option<Uuid>) -> Markup {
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

fn told(visit: &Visit, entry: &JournalEntry, here: Option<Uuid>) -> Markup {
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
        "dead-letter" => "dead-lettered",
        "erase" => "erased the data of",
        "look" => "viewed the payload of",
        "pause" => "paused",
        "resume" => "resumed",
        "pass-over" => "unblocked a key, affecting",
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
            None => { " " (counted(entry.count, "message")) }
        }
        @if is_of_topic && entry.topic.is_none() { " all topics" }
        @if let Some(topic) = entry.topic.as_deref().filter(|_| !is_here) {
            @if !is_of_topic { " in" }
            " " (name(topic))
        }
        @if let Some(reason) = &entry.reason { ": " (foreign(reason)) }
    }
}
