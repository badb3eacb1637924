//! Redriving a dead letter with a corrected payload.

use std::{collections::BTreeSet, sync::Arc};

use axum::{
    Extension,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use maud::{Html, html};
use outbox::operator::{Correction, Story};
use serde_json::{Map, Value};
use uuid::Uuid;

use super::{
    Watch, form, journal,
    message::{Submission, back, read},
    page,
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    layout::{Layout, Originals},
    shown::foreign,
};

/// Redrives with the submitted payload. If its field names differ from the original's, asks for confirmation first, because a
/// name may be mistyped. After any error it shows the editor again, so that the edit is not lost.
pub(crate) async fn correct(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Path(id): Path<String>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let draft = Draft {
        id: read(&id)?,
        payload: fields.text("payload").to_owned(),
        is_edited: true,
        before: Names::unpacked(fields.text("before")),
        layout: Layout::named(fields.text("layout")),
        originals: Originals::unpacked(fields.text("originals")),
        redrives: fields.text("redrives").parse().unwrap_or_default(),
    };
    let answer = submit(&app, &visit, &fields, &draft).await;
    Ok(answer.unwrap_or_else(|failure| refusal(&visit, &draft, &failure, &html! {})))
}

async fn submit(
    app: &App,
    visit: &Visit,
    fields: &Fields,
    draft: &Draft,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.redrive && rights.change_payloads)?;
    let changes = Changes::between(&draft.before, &draft.payload);
    if !changes.is_empty() && changes.packed() != fields.text("agreed") {
        return Ok(question(visit, draft, &changes).into_response());
    }
    let id = draft.id;
    let payload = draft
        .layout
        .for_storage(&draft.originals.restore(&draft.payload));
    let correction = Correction::new()
        .payload(payload)
        .if_redrives(draft.redrives);
    let letters = app.tables.dead_letters(&app.operated_by(person, fields));
    let form = Submission {
        app,
        visit,
        fields,
        id,
        action: "correct",
    };
    match form.apply(letters.redrive_corrected(id, correction)).await {
        Ok(true) => Ok(back(id)),
        Ok(false) => Ok(conflict(app, visit, draft).await),
        Err(error) if error.is_invalid() || error.is_too_large() => Err(Failure {
            title: "Invalid payload",
            ..error.into()
        }),
        Err(error) => Err(error.into()),
    }
}

/// The text that the operator is editing, and what the form remembers of the original.
struct Draft {
    id: Uuid,
    payload: String,
    is_edited: bool,
    before: Names,
    layout: Layout,
    originals: Originals,
    /// Every correction is also a redrive, so this count shows whether the original is still current.
    redrives: u32,
}

/// The editor for the stored payload of a dead letter.
pub(super) fn editor(visit: &Visit, story: &Story, payload: &str) -> Html {
    let layout = Layout::of(payload);
    let draft = Draft {
        id: story.id,
        payload: layout.for_editor(payload),
        is_edited: false,
        before: Names::of(payload).unwrap_or_default(),
        layout,
        originals: Originals::of(payload),
        redrives: story.redrives,
    };
    edit(visit, &draft, "")
}

/// The edit form. `agreed` holds the field changes that the operator is being asked to confirm.
fn edit(visit: &Visit, draft: &Draft, agreed: &str) -> Html {
    let path = format!("messages/{}/correct", draft.id);
    let inside = html! {
        input type="hidden" name="before" value=(draft.before.packed());
        input type="hidden" name="layout" value=(draft.layout.name());
        input type="hidden" name="originals" value=(draft.originals.packed());
        input type="hidden" name="redrives" value=(draft.redrives);
        input type="hidden" name="agreed" value=(agreed);
        label.wide {
            span.unseen { "JSON" }
            textarea name="payload" rows="12" spellcheck="false" data-edited[draft.is_edited] { "\n" (draft.payload) }
        }
        p.notice.wide role="alert" data-unsent hidden {}
        button { "Redrive with this payload" }
        a href=(visit.links().to(&format!("messages/{}", draft.id))) { "Cancel" }
    };
    form(visit, &path, &inside)
}

fn question(visit: &Visit, draft: &Draft, changes: &Changes) -> Html {
    let names = |names: &[String]| {
        html! { @for (n, name) in names.iter().enumerate() { @if n > 0 { ", " } strong { (foreign(name)) } } }
    };
    let main = html! {
        h1 { "Confirm the changed fields" }
        @if !changes.missing.is_empty() { p { "Missing from the new payload: " (names(&changes.missing)) "." } }
        @if !changes.new.is_empty() { p { "Not in the original payload: " (names(&changes.new)) "." } }
        (edit(visit, draft, &changes.packed()))
    };
    page(visit, "Payload", Watch::Still, main)
}

/// Refuses an edit of a message that someone has changed since the editor was opened.
async fn conflict(app: &App, visit: &Visit, draft: &Draft) -> Response {
    let entries = app
        .tables
        .journal(&app.outbox)
        .message(draft.id)
        .list()
        .await;
    let last_change = entries
        .iter()
        .flatten()
        .find(|entry| entry.action != "look");
    let failure = Failure::new(
        StatusCode::CONFLICT,
        "The message has changed",
        "This message was redriven after you opened its payload, or it was discarded or erased. Your edit was not applied.",
    );
    let details = html! {
        @if let Some(entry) = last_change { p { (journal::sentence(visit, entry)) } }
        p {
            a href=(visit.links().to(&format!("messages/{}", draft.id))) target="_blank" { "Open the message in a new tab" }
            ". If it is a dead letter again, repeat your edit on its current payload."
        }
    };
    refusal(visit, draft, &failure, &details)
}

fn refusal(visit: &Visit, draft: &Draft, failure: &Failure, details: &Html) -> Response {
    let main = html! {
        h1 { (failure.title) }
        p.notice role="alert" { (foreign(&failure.text)) }
        (details)
        (edit(visit, draft, ""))
    };
    (failure.status, page(visit, "Payload", Watch::Still, main)).into_response()
}

/// The names of a payload's top-level fields.
#[derive(Debug, Default)]
struct Names(BTreeSet<String>);

impl Names {
    /// Returns `None` if the payload is not a JSON object.
    fn of(payload: &str) -> Option<Self> {
        let fields = serde_json::from_str::<Map<String, Value>>(payload).ok()?;
        Some(Self(fields.into_iter().map(|(name, _)| name).collect()))
    }

    /// Encodes the names for a hidden field.
    fn packed(&self) -> String {
        let mut packed = form_urlencoded::Serializer::new(String::new());
        for name in &self.0 {
            packed.append_pair("name", name);
        }
        packed.finish()
    }

    fn unpacked(packed: &str) -> Self {
        let fields = Fields::read(packed.as_bytes());
        Self(fields.all("name").map(str::to_owned).collect())
    }
}

/// The field names that occur in only one of two payloads.
#[derive(Debug, Default)]
struct Changes {
    missing: Vec<String>,
    new: Vec<String>,
}

impl Changes {
    fn between(Names(before): &Names, after: &str) -> Self {
        let Some(Names(after)) = Names::of(after) else {
            return Self::default();
        };
        Self {
            missing: before.difference(&after).cloned().collect(),
            new: after.difference(before).cloned().collect(),
        }
    }

    fn is_empty(&self) -> bool {
        self.missing.is_empty() && self.new.is_empty()
    }

    fn packed(&self) -> String {
        let mut packed = form_urlencoded::Serializer::new(String::new());
        packed.extend_pairs(self.missing.iter().map(|name| ("missing", name)));
        packed.extend_pairs(self.new.iter().map(|name| ("new", name)));
        packed.finish()
    }
}
