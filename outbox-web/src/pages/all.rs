//! Pausing and resuming all topics at once.

use std::sync::Arc;

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Markup, html};
use outbox::operator::Stats;

use super::form;
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    guard::Posted,
    shown::{ago, foreign},
};

/// The notice that is shown while all topics are paused.
pub(crate) fn notice(stats: &Stats) -> Markup {
    html! {
        @if let Some(paused) = &stats.all_paused {
            p.summary {
                span.tag { "paused" }
                " All topics have been paused for " (ago(paused.paused_at)) ": "
                @match &paused.reason {
                    Some(reason) => (foreign(reason)),
                    None => "no reason given",
                }
            }
        }
    }
}

/// The form that pauses or resumes all topics.
pub(crate) fn section(visit: &Visit, stats: &Stats) -> Markup {
    html! {
        @if visit.rights().pause {
            h2 { "Deliveries" }
            @if stats.all_paused.is_some() {
                (form(visit, "all/resume", &html! { button { "Resume all deliveries" } }))
            } @else {
                (form(visit, "all/pause", &html! {
                    label { "Reason for pausing all topics" input name="reason" required autocomplete="off"; }
                    button.plain { "Pause all" }
                }))
            }
        }
    }
}

pub(crate) async fn pause(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.pause)?;
    app.tables
        .pause_all(&app.operated_by(person), fields.given("reason"))
        .await?;
    app.forget().await;
    Ok(back(&visit))
}

pub(crate) async fn resume(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(_): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.pause)?;
    app.tables.resume_all(&app.operated_by(person)).await?;
    app.forget().await;
    Ok(back(&visit))
}

fn back(visit: &Visit) -> Response {
    Redirect::to(visit.links().home()).into_response()
}
