//! Pausing and resuming all topics at once.

use std::sync::Arc;

use axum::{Extension, extract::State, response::Redirect};
use maud::{Html, html};
use outbox::operator::Stats;

use super::{
    form,
    pause::{Notice, has_unseen, seen},
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    guard::Posted,
    shown::{ago, foreign},
};

/// The notice that is shown while all topics are paused.
pub(crate) fn notice(stats: &Stats) -> Html {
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
pub(crate) fn section(visit: &Visit, stats: &Stats) -> Html {
    html! {
        @if visit.rights().pause {
            h2 { "Deliveries" }
            @if stats.all_paused.is_some() {
                (form(visit, "all/resume", &html! { (seen(&stats.all_paused)) button { "Resume all deliveries" } }))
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
) -> Result<Redirect, Failure> {
    let outbox = app.operated_by(visit.allowed(|rights| rights.pause)?, &fields);
    let notice = if app
        .tables
        .pause_all(&outbox, fields.given("reason"))
        .await?
    {
        None
    } else {
        Notice::AlreadyPaused
            .unless_repeated(&app, &visit, &fields)
            .await
    };
    app.forget().await;
    Ok(back(&visit, notice))
}

pub(crate) async fn resume(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Redirect, Failure> {
    let outbox = app.operated_by(visit.allowed(|rights| rights.pause)?, &fields);
    app.forget().await;
    let stats = app.stats(visit.operator()).await?;
    let notice = if has_unseen(&fields, &stats.all_paused) {
        Some(Notice::PausedAgain)
    } else if app.tables.resume_all(&outbox).await? {
        None
    } else {
        Notice::NotPaused
            .unless_repeated(&app, &visit, &fields)
            .await
    };
    app.forget().await;
    Ok(back(&visit, notice))
}

fn back(visit: &Visit, notice: Option<Notice>) -> Redirect {
    let home = visit.links().home();
    match notice {
        Some(notice) => Redirect::to(&format!("{home}?notice={}", notice.name())),
        None => Redirect::to(home),
    }
}
