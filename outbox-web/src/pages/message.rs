//! The page of one message: its history and the available actions.

use std::{cmp::Reverse, sync::Arc, time::SystemTime};

use axum::{
    Extension,
    extract::{Path, State},
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Html, html};
use outbox::{
    Error,
    operator::{Contents, MessageAction, Standing, Story},
};
use uuid::Uuid;

use super::{Watch, all, correct, dead, form, journal, page, pause, selection};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    layout::indented,
    repeated,
    shown::{ago, ahead, counted, exact, foreign, moment, name},
};

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Path(id): Path<String>,
) -> Result<Html, Failure> {
    let id = read(&id)?;
    let story = app.tables.story(&app.outbox, id.into()).await?;
    told(&app, &visit, id, story, None).await
}

/// Shows the message with its payload. This is a POST, because the access is recorded in the journal.
pub(crate) async fn look(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Path(id): Path<String>,
    Posted(fields): Posted,
) -> Result<Html, Failure> {
    let person = visit.allowed(|rights| rights.see_payloads)?;
    let id = read(&id)?;
    // The story is read first, so that an editor never has an old payload together with a newer count of redrives.
    let story = app.tables.story(&app.outbox, id.into()).await?;
    let shown = story.as_ref().map_or(id, |story| story.id);
    let contents = app
        .tables
        .contents(&app.operated_by(person, &fields), shown)
        .await?;
    told(&app, &visit, id, story, contents).await
}

/// Parses the message id from a URL.
pub(super) fn read(id: &str) -> Result<Uuid, Failure> {
    id.parse()
        .map_err(|_| Failure::not_found(format!("{id:?} is not a valid message id.")))
}

async fn told(
    app: &App,
    visit: &Visit,
    id: Uuid,
    story: Option<Story>,
    contents: Option<Contents>,
) -> Result<Html, Failure> {
    let journal_of = |id| app.tables.journal(&app.outbox).message(id).limit(20);
    let mut journal = journal_of(id).list().await;
    // A published id leads to one of the message's copies, which has entries of its own.
    let shown = story.as_ref().map_or(id, |story| story.id);
    if shown != id
        && let Ok(entries) = &mut journal
        && let Ok(of_copy) = journal_of(shown).list().await
    {
        entries.extend(of_copy);
        entries.sort_by_key(|entry| Reverse(entry.at));
    }
    let was_there = journal.as_ref().is_ok_and(|entries| !entries.is_empty());
    let was_cancelled = journal
        .iter()
        .flatten()
        .any(|entry| entry.action == "cancel");
    let pauses = match story.as_ref().map(|story| &story.standing) {
        Some(Standing::Paused { .. }) => Some(app.stats(visit.operator()).await?),
        _ => None,
    };
    // Do not refresh the page while the operator is reading or editing the payload.
    let watch = match &contents {
        None => Watch::Live,
        Some(_) => Watch::Still,
    };
    let main = html! {
        @match &story {
            Some(story) => {
                h1 { (name(&story.topic)) }
                p.lead { (standing(visit, story)) }
                @if let Some(waiting) = story.waiting_behind {
                    p { (dead::blocks_key(waiting)) }
                } @else if story.is_ordered && story.allows(MessageAction::Redrive) {
                    p.notice { "This message does not block its key. If later messages of the key have continued, a redrive delivers it out of order." }
                }
                @if let Some(stats) = &pauses {
                    (all::notice(stats))
                    (pause::resume_forms(visit, stats, &story.topic))
                }
                (actions(visit, story, contents.is_some()))
                @if let Some(contents) = &contents { (payload(visit, story, contents)) }
                (errors(visit, story))
                (copies(visit, story))
                h2 { "Message" }
                (facts(story))
                (discarding(visit, story))
            }
            None => {
                h1 { "Not in the outbox" }
                p {
                    "Message " code { (id) }
                    @if was_cancelled { " was cancelled." } @else {
                        " is no longer stored"
                        @if !was_there { ", or its transaction never committed" }
                        ". A stored message is removed when it is delivered, cancelled, purged or replaced, or when it expires."
                    }
                }
            }
        }
        (journal::section(visit, &journal, Some(shown)))
    };
    Ok(page(visit, "Message", watch, main))
}

/// Describes a message's status and what happens next.
pub(crate) fn standing(visit: &Visit, story: &Story) -> Html {
    let hides_due_time = matches!(
        story.standing,
        Standing::Paused { .. } | Standing::Unavailable { .. } | Standing::Unrouted
    );
    html! {
        @match &story.standing {
            Standing::Due { since } => { "Due for " (ago(*since)) ", waiting for its turn." }
            Standing::Scheduled { until } => { "Published with a delay, due in " (ahead(*until)) "." }
            Standing::Failing { until } => { "Failing: the next attempt is in " (ahead(*until)) "." }
            Standing::Postponed { until, reason } => { "Postponed by its handler, due in " (ahead(*until)) ": " (foreign(reason)) }
            Standing::Paused { reason } => {
                "The topic is paused"
                @if let Some(reason) = reason { ": " (foreign(reason)) }
                "."
            }
            Standing::Unavailable { why, since, until } => {
                "A dependency of the handler or sink has been unavailable for " (ago(*since)) ": " (foreign(why)) ". "
                @match until {
                    Some(until) => { "The next attempt is in " (ahead(*until)) "." }
                    None => "The relay keeps trying. If the error names a wrong password, address or permission, correct that first.",
                }
            }
            Standing::Unrouted => "No live relay serves this topic and version. Start one that does.",
            Standing::Blocked { by, is_dead } => {
                "Blocked by "
                a href=(visit.links().to(&format!("messages/{by}"))) { "an earlier message with the same key" }
                @if *is_dead { ", which is a dead letter." } @else { ", which will be retried." }
            }
            Standing::WaitingInGroup { by, topic } => {
                "Waiting for "
                a href=(visit.links().to(&format!("messages/{by}"))) { "an earlier message with the same key" }
                " in " (foreign(topic)) ", which is in the same order group."
            }
            Standing::Remembered { until } => { "Delivered. Its id and dedup key are remembered for another " (ahead(*until)) "." }
            Standing::Running { .. } => "Claimed by a relay. The handler is running or is about to.",
            Standing::Abandoned { since } => {
                "The lease expired " (ago(*since)) " ago without an outcome. "
                "The message is reclaimed, unless its topic is paused or unavailable, or has no relay."
            }
            Standing::Delivered { at } => { "Delivered " (ago(*at)) " ago." }
            Standing::Dead { at } => {
                "Dead-lettered " (ago(*at)) " ago. Fix the cause, then redrive the message."
            }
            Standing::Discarded { at, reason } => { "Discarded " (ago(*at)) " ago: " (foreign(reason)) }
            other => (foreign(&other.to_string())),
        }
        @if hides_due_time && story.due_at > SystemTime::now() { " Due in " (ahead(story.due_at)) "." }
    }
}

fn facts(story: &Story) -> Html {
    html! {
        dl {
            dt { "Id" } dd { code { (story.id) } }
            @if story.message_id != story.id { dt { "Copy of" } dd { code { (story.message_id) } } }
            @if let Some(key) = &story.key { dt { "Key" } dd { (exact(key)) } }
            @if let Some(key) = &story.dedup_key { dt { "Dedup key" } dd { (exact(key)) } }
            @if let Some(source) = &story.source { dt { "Received from" } dd { (foreign(source)) } }
            @if let Some(id) = &story.source_id { dt { "Published as" } dd { (foreign(id)) } }
            dt { "Version" } dd { (story.version) }
            dt { "Published" } dd { (moment(story.created_at)) }
            dt { "Attempts" }
            dd {
                (story.attempts)
                @if story.redrives > 0 { " since the last redrive (" (counted(story.redrives.into(), "redrive")) " in total)" }
            }
        }
    }
}

/// Lists the subscribers' copies of the message, and links to the others.
fn copies(visit: &Visit, story: &Story) -> Html {
    html! {
        @if !story.copies.is_empty() {
            h2 { "Copies" }
            table {
                thead { tr { th scope="col" { "Subscriber" } th scope="col" { "Status" } } }
                tbody {
                    @for copy in &story.copies {
                        tr {
                            td {
                                @if copy.id == story.id {
                                    (name(&copy.topic)) " (this copy)"
                                } @else {
                                    a href=(visit.links().to(&format!("messages/{}", copy.id))) { (name(&copy.topic)) }
                                }
                            }
                            td { (standing(visit, copy)) }
                        }
                    }
                }
            }
        }
    }
}

fn errors(visit: &Visit, story: &Story) -> Html {
    html! {
        @if !story.errors.is_empty() {
            h2 { "Errors" }
            table {
                thead {
                    tr {
                        th.number scope="col" { "Attempt" }
                        th.narrow scope="col" { "Time" }
                        th scope="col" { "Error" }
                    }
                }
                tbody {
                    @for error in story.errors.iter().rev() {
                        tr {
                            td.number { (error.attempt) }
                            td { (moment(error.at)) }
                            td { span.error { (foreign(&visit.visible(error).text)) } }
                        }
                    }
                }
            }
        }
    }
}

fn to(story: &Story, action: &str) -> String {
    format!("messages/{}/{action}", story.id)
}

/// The buttons for the most common actions, shown at the top of the page.
fn actions(visit: &Visit, story: &Story, is_open: bool) -> Html {
    let rights = visit.rights();
    let has_payload = !matches!(story.standing, Standing::Discarded { .. });
    html! {
        div.row {
            (selection::for_message(visit, story))
            @if story.allows(MessageAction::Redrive) && rights.redrive && !is_open {
                (form(visit, &to(story, "redrive"), &html! { button { "Redrive" } }))
            }
            @if has_payload && rights.see_payloads && !is_open {
                (form(visit, &to(story, "payload"), &html! {
                    button.plain title="Viewing the payload is recorded in the journal" { "Show payload" }
                }))
            }
            // The id of a chain's first message is the chain's correlation id. Any other correlation id is a header, and is not shown.
            @if story.correlation_id.is_none() {
                (form(visit, "find", &html! {
                    input type="hidden" name="what" value=(story.message_id);
                    button.plain name="scan" value="all" { "Find related messages" }
                }))
            }
        }
    }
}

fn payload(visit: &Visit, story: &Story, contents: &Contents) -> Html {
    let rights = visit.rights();
    html! {
        h2 { "Payload" }
        @if let Some(key) = &contents.sealed_with {
            p { "The payload is sealed (encrypted) with key " strong { (foreign(key)) } "." }
        } @else if story.allows(MessageAction::Redrive) && rights.redrive && rights.change_payloads {
            (correct::editor(visit, story, &contents.payload))
        } @else {
            pre { (foreign(&indented(&contents.payload))) }
        }
        @if !contents.headers.is_empty() {
            h2 { "Headers" }
            dl {
                @for (name, value) in &contents.headers {
                    dt { (foreign(name)) }
                    dd { (foreign(value)) @if contents.non_string_headers.contains(name) { " (not a string)" } }
                }
            }
        }
    }
}

fn discarding(visit: &Visit, story: &Story) -> Html {
    html! {
        @if story.allows(MessageAction::Discard) && visit.rights().discard {
            h2 { "Discard this message" }
            @if story.waiting_behind.is_some() { p { (dead::UNBLOCKS) } }
            (form(visit, &to(story, "discard"), &html! {
                label { "Reason for discarding" input name="reason" required autocomplete="off"; }
                button.danger { "Discard" }
            }))
        }
    }
}

pub(super) fn back(id: Uuid) -> Response {
    Redirect::to(&format!("../{id}")).into_response()
}

/// The form of an action on one dead letter, which the journal records as `action`.
pub(super) struct Submission<'r> {
    pub(super) app: &'r App,
    pub(super) visit: &'r Visit,
    pub(super) fields: &'r Fields,
    pub(super) id: Uuid,
    pub(super) action: &'static str,
}

impl Submission<'_> {
    /// Makes the change, unless an earlier submission of the form has made it. Returns whether either of them changed the message.
    pub(super) async fn apply(
        &self,
        change: impl Future<Output = Result<bool, Error>>,
    ) -> Result<bool, Error> {
        if self.is_repeated().await {
            return Ok(true);
        }
        let changed = change.await;
        self.app.forget().await;
        // The first submission may have been running at the same time.
        Ok(changed? || self.is_repeated().await)
    }

    async fn is_repeated(&self) -> bool {
        let messages = repeated::messages(self.app, self.visit, self.fields, self.action).await;
        messages.contains(&self.id)
    }
}

/// Redirects to the message's page, or fails if the message had stopped being a dead letter before the change.
fn done(id: Uuid, is_done: bool) -> Result<Response, Failure> {
    if is_done {
        Ok(back(id))
    } else {
        Err(Failure::bad(
            "This message is not a dead letter any more, or it was erased and can only be discarded. Nothing was changed.",
        ))
    }
}

pub(crate) async fn redrive(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Path(id): Path<String>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.redrive)?;
    let id = read(&id)?;
    let letters = app.tables.dead_letters(&app.operated_by(person, &fields));
    let form = Submission {
        app: &app,
        visit: &visit,
        fields: &fields,
        id,
        action: "redrive",
    };
    done(id, form.apply(letters.redrive(id)).await?)
}

pub(crate) async fn discard(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Path(id): Path<String>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.discard)?;
    let id = read(&id)?;
    let reason = fields.given("reason");
    let reason =
        reason.ok_or_else(|| Failure::bad("Enter a reason for discarding the message."))?;
    let letters = app.tables.dead_letters(&app.operated_by(person, &fields));
    let form = Submission {
        app: &app,
        visit: &visit,
        fields: &fields,
        id,
        action: "discard",
    };
    done(id, form.apply(letters.discard(id, reason)).await?)
}
