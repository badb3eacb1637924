//! The report on an action: what happened to each selected message.
//!
//! The outcomes travel in the report's URL, so that reloading it changes nothing and any instance of the application can show it.

use std::sync::Arc;

use axum::{Extension, extract::State, http::Uri};
use base64::{Engine as _, prelude::BASE64_URL_SAFE_NO_PAD};
use maud::{Html, html};
use uuid::Uuid;

use super::{
    Action, MAX_SELECTED, find,
    listing::{Label, ORIGIN, list},
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    pages::{Watch, journal, message::standing, page},
    repeated,
    shown::{counted, foreign},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Changed,
    /// An earlier submission of the same form changed the message.
    Repeated,
    Unchanged,
    Failed,
    NotAttempted,
}

pub(super) struct Report {
    pub(super) action: Action,
    pub(super) outcomes: Vec<(Uuid, Outcome)>,
}

pub(crate) async fn result(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    show(&app, &visit, &uri, None).await
}

/// Like [`result`], for messages that were selected in a filtered list.
pub(crate) async fn result_in_list(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
    Posted(fields): Posted,
) -> Result<Html, Failure> {
    show(&app, &visit, &uri, fields.exact(ORIGIN)).await
}

async fn show(app: &App, visit: &Visit, uri: &Uri, filter: Option<&str>) -> Result<Html, Failure> {
    let fields = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let report = Report::read(&fields)
        .ok_or_else(|| Failure::bad("The URL of this report is not complete."))?;
    Ok(report.page(app, visit, filter, None).await)
}

impl Report {
    /// The query of the report's URL. It is compact, because nginx accepts only 4 KiB of response headers by default.
    pub(super) fn query(&self) -> String {
        let mut bytes = Vec::new();
        for (id, outcome) in &self.outcomes {
            bytes.push(*outcome as u8);
            bytes.extend(id.as_bytes());
        }
        format!(
            "what={}&outcomes={}",
            self.action.name(),
            BASE64_URL_SAFE_NO_PAD.encode(bytes)
        )
    }

    /// Reverses [`query`](Self::query). An action that failed is reported without a redirect, so its outcomes do not occur here.
    fn read(fields: &Fields) -> Option<Self> {
        let bytes = BASE64_URL_SAFE_NO_PAD
            .decode(fields.text("outcomes"))
            .ok()?;
        let outcomes = bytes.chunks(1 + size_of::<Uuid>()).map(|chunk| {
            let outcome = [Outcome::Changed, Outcome::Repeated, Outcome::Unchanged]
                .into_iter()
                .find(|outcome| *outcome as u8 == chunk[0]);
            Uuid::from_slice(&chunk[1..]).ok().zip(outcome)
        });
        let outcomes: Vec<_> = outcomes.collect::<Option<_>>()?;
        let action = Action::of(fields).ok()?;
        (1..=MAX_SELECTED)
            .contains(&outcomes.len())
            .then_some(Self { action, outcomes })
    }

    /// Shows the outcomes even if the database is unreachable, and otherwise adds each message's current status.
    pub(super) async fn page(
        &self,
        app: &App,
        visit: &Visit,
        filter: Option<&str>,
        failure: Option<&Failure>,
    ) -> Html {
        let action = self.action;
        let ids = Vec::from_iter(self.outcomes.iter().map(|(id, _)| *id));
        let current = app.tables.messages(&app.outbox).get(&ids).await.ok();
        let entries = match current {
            Some(_) => repeated::latest_entries(app).await,
            None => Vec::new(),
        };
        let rows = self.outcomes.iter().map(|&(id, outcome)| {
            let story = current.as_deref().and_then(|stories| find(stories, id));
            let last_change = entries.iter().find(|entry| entry.message == Some(id) && entry.action != "look");
            let label = match (story, last_change) {
                (Some(story), _) => Label::of(story),
                (None, Some(entry)) => Label { id, topic: entry.topic.as_deref(), key: entry.key.as_deref(), is_stored: false },
                (None, None) => Label::unknown(id),
            };
            let cell = html! {
                @match outcome {
                    Outcome::Changed => span.tag { (action.participle()) },
                    Outcome::Repeated => { span.tag { (action.participle()) } " You had just done this, so it was not repeated." }
                    Outcome::Unchanged => {
                        span.tag.warn { "not changed" }
                        @if current.is_some() { " " (action.refusal(story)) }
                        @if let Some(entry) = last_change { small { (journal::sentence(visit, entry)) } }
                    }
                    Outcome::Failed => span.tag.bad { "failed" },
                    Outcome::NotAttempted => span.tag.warn { "not attempted" },
                }
                @if let Some(story) = story { small { (standing(visit, story)) } }
            };
            (label, cell)
        });
        let title = self.title();
        let main = html! {
            h1 { (title) }
            @if let Some(failure) = failure {
                p.notice role="alert" { (failure.title) ": " (foreign(&failure.text)) }
            }
            (list(visit, action, filter, "Result", &Vec::from_iter(rows)))
        };
        page(visit, &title, Watch::Still, main)
    }

    fn title(&self) -> String {
        let all = self.outcomes.len();
        let outcomes = self.outcomes.iter();
        let changed = outcomes
            .filter(|(_, outcome)| matches!(outcome, Outcome::Changed | Outcome::Repeated))
            .count();
        let title = format!(
            "{} {}",
            counted(all as u64, "message"),
            self.action.participle()
        );
        if changed < all {
            format!("{changed} of {title}")
        } else {
            title
        }
    }
}
