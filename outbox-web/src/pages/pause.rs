//! Pausing and resuming one topic or subscriber, and the notices about a pause that someone else has changed.

use std::sync::Arc;

use axum::{Extension, extract::State, response::Redirect};
use maud::{Html, html};
use outbox::operator::{Paused, Stats, TopicStatus};

use super::form;
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::{Fields, micros},
    guard::Posted,
    repeated,
    topics::split,
};

/// Why a form changed nothing. The redirect passes it to the next page.
#[derive(Debug, Clone, Copy)]
pub(super) enum Notice {
    AlreadyPaused,
    NotPaused,
    PausedAgain,
}

impl Notice {
    /// Shows the notice that the query names, unless the pause has changed since. A live page keeps its query.
    pub(super) fn show(query: &Fields, is_paused: bool) -> Html {
        let current: &[Self] = if is_paused {
            &[Self::AlreadyPaused, Self::PausedAgain]
        } else {
            &[Self::NotPaused]
        };
        html! {
            @if let Some(notice) = current.iter().find(|notice| notice.name() == query.text("notice")) {
                p.notice { (notice.text()) }
            }
        }
    }

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::AlreadyPaused => "already-paused",
            Self::NotPaused => "not-paused",
            Self::PausedAgain => "paused-again",
        }
    }

    /// Returns this notice for an action that changed nothing, unless an earlier submission of the same form made the change.
    pub(super) async fn unless_repeated(
        self,
        app: &App,
        visit: &Visit,
        fields: &Fields,
    ) -> Option<Self> {
        let action = match self {
            Self::AlreadyPaused => "pause",
            Self::NotPaused | Self::PausedAgain => "resume",
        };
        let entries = repeated::entries(app, visit, fields, action).await;
        entries.is_empty().then_some(self)
    }

    fn text(self) -> &'static str {
        match self {
            Self::AlreadyPaused => {
                "Deliveries were already paused, so your reason was not recorded. Anyone who ends that pause resumes deliveries, so \
                 tell the operator who began it."
            }
            Self::NotPaused => "Deliveries had already been resumed. Nothing was changed.",
            Self::PausedAgain => {
                "Deliveries were paused again after your page was loaded, so they were not resumed. Read the new reason first."
            }
        }
    }
}

/// The hidden field with the time of the newest pause that a form would end.
pub(super) fn seen<'s>(pauses: impl IntoIterator<Item = &'s Paused>) -> Html {
    html! { input type="hidden" name="paused_at" value=(newest(pauses)); }
}

/// Whether one of these pauses began after those that the operator has [`seen`].
pub(super) fn has_unseen<'s>(
    fields: &Fields,
    pauses: impl IntoIterator<Item = &'s Paused>,
) -> bool {
    newest(pauses) > fields.number("paused_at")
}

fn newest<'s>(pauses: impl IntoIterator<Item = &'s Paused>) -> u64 {
    pauses
        .into_iter()
        .map(|pause| micros(pause.paused_at))
        .max()
        .unwrap_or_default()
}

/// The pause that has exactly this name.
pub(super) fn named<'s>(stats: &'s Stats, name: &str) -> Option<&'s Paused> {
    stats.paused.iter().find(|pause| pause.topic == name)
}

/// The pauses that a resume of this topic or subscriber lifts.
pub(super) fn lifted_by<'s>(stats: &'s Stats, name: &str) -> impl Iterator<Item = &'s Paused> {
    let topic = split(name).0;
    stats.paused.iter().filter(move |pause| {
        [name, topic].contains(&&*pause.topic) || split(&pause.topic).0 == name
    })
}

/// The forms on a topic's page.
pub(super) fn section(visit: &Visit, stats: &Stats, topic: &TopicStatus<'_>) -> Html {
    let name = topic.name;
    let is_paused = named(stats, name).or(named(stats, split(name).0)).is_some();
    html! {
        @if visit.rights().pause {
            h2 { "Deliveries" }
            @if is_paused {
                (resume_forms(visit, stats, name))
            } @else {
                @if topic.unavailable.is_some_and(|lacks| lacks.until.is_some()) {
                    (resume_form(visit, stats, name, "Resume deliveries"))
                }
                // The page of a topic is also that of its unnamed handler.
                @let unnamed = format!("{name}@");
                @if named(stats, &unnamed).is_some() { (resume_form(visit, stats, &unnamed, "Resume the unnamed handler")) }
                (form(visit, "topic/pause", &html! {
                    input type="hidden" name="topic" value=(name);
                    label { "Reason for pausing" input name="reason" required autocomplete="off"; }
                    button.plain { "Pause" }
                }))
            }
        }
    }
}

/// The buttons that end the pause of a topic or subscriber. None of them could end a pause of all topics.
pub(super) fn resume_forms(visit: &Visit, stats: &Stats, name: &str) -> Html {
    let topic = split(name).0;
    html! {
        @if visit.rights().pause {
            div.row {
                @if topic != name && named(stats, topic).is_some() {
                    (resume_form(visit, stats, topic, "Resume the whole topic"))
                    (resume_form(visit, stats, name, "Resume only this subscriber"))
                } @else if named(stats, name).is_some() {
                    (resume_form(visit, stats, name, "Resume deliveries"))
                }
            }
            @if named(stats, topic).is_some() && lifted_by(stats, topic).count() > 1 {
                p.note { "Resuming the whole topic also ends the pauses of its single subscribers." }
            }
        }
    }
}

fn resume_form(visit: &Visit, stats: &Stats, name: &str, button: &str) -> Html {
    let inside = html! {
        input type="hidden" name="topic" value=(name);
        (seen(lifted_by(stats, name)))
        button { (button) }
    };
    form(visit, "topic/resume", &inside)
}

pub(crate) async fn pause(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Redirect, Failure> {
    let outbox = app.operated_by(visit.allowed(|rights| rights.pause)?, &fields);
    let topic = fields.text("topic");
    let notice = if app
        .tables
        .pause(&outbox, topic, fields.given("reason"))
        .await?
    {
        None
    } else {
        Notice::AlreadyPaused
            .unless_repeated(&app, &visit, &fields)
            .await
    };
    app.forget().await;
    Ok(back(topic, notice))
}

pub(crate) async fn resume(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Redirect, Failure> {
    let outbox = app.operated_by(visit.allowed(|rights| rights.pause)?, &fields);
    let topic = fields.text("topic");
    app.forget().await;
    let stats = app.stats(visit.operator()).await?;
    let notice = if has_unseen(&fields, lifted_by(&stats, topic)) {
        Some(Notice::PausedAgain)
    } else if app.tables.resume(&outbox, topic).await? {
        None
    } else {
        Notice::NotPaused
            .unless_repeated(&app, &visit, &fields)
            .await
    };
    app.forget().await;
    Ok(back(topic, notice))
}

fn back(name: &str, notice: Option<Notice>) -> Redirect {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.append_pair("name", name.trim_end_matches('@'));
    query.extend_pairs(notice.map(|notice| ("notice", notice.name())));
    Redirect::to(&format!("../topic?{}", query.finish()))
}
