//! Searching for messages.

use std::sync::Arc;

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Html, html};
use outbox::operator::{Found, MessageRef, Scan, Standing, Story};
use uuid::Uuid;

use super::{Watch, form, page, selection};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    shown::{counted, exact, foreign, moment, thousands},
};

/// Finds messages by id, dedup key, key or correlation id, and tries the cheapest lookup first. This is a POST, because proxies log
/// URLs and keys may be personal data.
pub(crate) async fn find(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let Some(what) = fields.exact("what") else {
        let topic = fields.given("topic");
        let topic =
            topic.ok_or_else(|| Failure::bad("Enter a message id, a key or a correlation id."))?;
        let found = app.tables.some_messages(&app.outbox, topic).await?;
        return Ok(list(&visit, topic, None, &found, None).into_response());
    };
    if fields.given("scan").is_some() {
        return scan(&app, &visit, what, &fields).await;
    }
    if let Ok(id) = what.trim().parse::<Uuid>()
        && app.tables.story(&app.outbox, id.into()).await?.is_some()
    {
        return Ok(to(id));
    }
    if let Some(topic) = fields.given("topic") {
        let named = MessageRef::dedup_key_of(topic, what);
        let named = app.tables.story(&app.outbox, named).await?;
        let found = app.tables.find_by_key(&app.outbox, topic, what).await?;
        match (&named, &found.messages[..]) {
            (Some(named), all)
                if found.complete
                    && all.iter().all(|story| story.message_id == named.message_id) =>
            {
                return Ok(to(named.id));
            }
            (None, []) => {}
            (None, [only]) if found.complete => return Ok(to(only.id)),
            _ => return Ok(list(&visit, topic, Some(what), &found, named).into_response()),
        }
    }
    scan(&app, &visit, what, &fields).await
}

/// Starts or continues a scan of the whole table, by key and correlation id.
async fn scan(app: &App, visit: &Visit, what: &str, fields: &Fields) -> Result<Response, Failure> {
    let after = fields.given("after").map(str::parse).transpose();
    let after = after.map_err(|_| {
        Failure::bad("The position of this search is not valid. Start the search again.")
    })?;
    let mut scan = Scan::key_or_correlation_id(what);
    let topic = fields.given("topic");
    if let Some(topic) = topic {
        scan = scan.topic(topic);
    }
    let found = app.tables.messages(&app.outbox).scan(&scan, after).await?;
    let has_no_match = after.is_none() && found.next.is_none() && found.messages.is_empty();
    // The text may be the id of a deleted message, whose page still shows the journal.
    let missing_id = what
        .trim()
        .parse::<Uuid>()
        .ok()
        .filter(|_| fields.given("scan").is_none());
    if let Some(id) = missing_id.filter(|_| has_no_match) {
        return Ok(to(id));
    }
    let blockers = missing_blockers(app, &found.messages).await?;
    let scanned = fields.number("scanned").saturating_add(found.looked_at);
    let noun = if after.is_some() {
        "more message"
    } else {
        "message"
    };
    let main = html! {
        h1 { "Messages with key or correlation id " (exact(what)) }
        p.lead {
            (counted(found.messages.len() as u64, noun)) " found in " (foreign(topic.unwrap_or("all topics"))) ". "
            @if found.next.is_none() {
                "The search is complete. Messages scanned: " (thousands(scanned)) "."
            } @else {
                "There may be more: the search stopped after scanning " (thousands(scanned)) " messages"
                @if let Some(reached) = found.reached { ", back to " (moment(reached)) }
                "."
            }
        }
        @if let Some(next) = found.next {
            (scan_form(visit, what, topic, &html! {
                input type="hidden" name="after" value=(next);
                input type="hidden" name="scanned" value=(scanned);
                button { "Continue the search" }
            }))
        }
        @if found.messages.is_empty() && !["", what].contains(&what.trim()) {
            (form(visit, "find", &html! {
                input type="hidden" name="what" value=(what.trim());
                input type="hidden" name="topic" value=[topic];
                button { "Search without the outer spaces" }
            }))
        }
        @if let Some(id) = missing_id {
            p { "No stored message has " a href=(visit.links().to(&format!("messages/{id}"))) { "this id" } " as its own." }
        }
        @if has_no_match {
            p {
                "Such messages were never published, or are no longer stored: delivered, cancelled, purged, replaced or expired."
                @if topic.is_none() { " To search by dedup key, also enter the topic." } @else { " Check the spelling of the topic." }
            }
        }
        @if !blockers.is_empty() {
            h2 { "Blocked by" }
            (selection::table(visit, &blockers))
            h2 { "Found" }
        }
        @if !found.messages.is_empty() { (selection::table(visit, &found.messages)) }
    };
    Ok(page(visit, "Search results", Watch::Still, main).into_response())
}

/// Reads the messages that block the found ones and are not among them. A blocker is its key's oldest message, so a scan finds it late.
async fn missing_blockers(app: &App, found: &[Story]) -> Result<Vec<Story>, Failure> {
    let mut ids = Vec::new();
    for story in found {
        if let Standing::Blocked { by, .. } | Standing::WaitingInGroup { by, .. } = story.standing
            && !ids.contains(&by)
            && found.iter().all(|story| story.id != by)
        {
            ids.push(by);
        }
    }
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    Ok(app.tables.messages(&app.outbox).get(&ids).await?)
}

fn scan_form(visit: &Visit, what: &str, topic: Option<&str>, inside: &Html) -> Html {
    let fields = html! {
        input type="hidden" name="scan" value="all";
        input type="hidden" name="what" value=(what);
        input type="hidden" name="topic" value=[topic];
        (inside)
    };
    form(visit, "find", &fields)
}

fn to(id: Uuid) -> Response {
    Redirect::to(&format!("messages/{id}")).into_response()
}

/// `named` is the message whose dedup key is the same text as `key`.
fn list(
    visit: &Visit,
    topic: &str,
    key: Option<&str>,
    found: &Found,
    named: Option<Story>,
) -> Html {
    let main = html! {
        @if let Some(key) = key {
            h1 { "Messages with key " (exact(key)) }
        } @else {
            h1 { "Recent messages in " (foreign(topic)) }
        }
        p.lead {
            (counted(found.messages.len() as u64, "message")) " found in " (foreign(topic)) "."
            @if key.is_none() {
                " These are the newest messages in each state."
            } @else if !found.complete {
                " There may be more: the search stopped after scanning " (thousands(found.looked_at)) " messages."
            }
        }
        @if found.looked_at == 0 {
            p { "The outbox has no messages in this topic. Check the spelling of the topic." }
        } @else if let Some(key) = key {
            (scan_form(visit, key, Some(topic), &html! {
                button.plain { @if found.complete { "Also search by correlation id" } @else { "Search the whole topic in steps" } }
            }))
        }
        @if let Some(named) = named {
            h2 { "With this dedup key" }
            (selection::table(visit, &[named]))
            @if !found.messages.is_empty() { h2 { "With this key" } }
        }
        @if !found.messages.is_empty() { (selection::table(visit, &found.messages)) }
    };
    page(visit, "Search results", Watch::Still, main)
}
