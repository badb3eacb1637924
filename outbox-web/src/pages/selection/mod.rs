//! Actions on one message or a selection: the confirmation page, the changes, and the report on each message.

mod action;
mod controls;

use std::{collections::HashMap, sync::Arc};

use axum::{Extension, extract::State, http::StatusCode};
use maud::{Markup, html};
use outbox::{
    Outbox,
    operator::{Standing, Story},
};
use uuid::Uuid;

use self::controls::heading;
pub(super) use self::{
    action::Action,
    controls::{Controls, for_message, table},
};
use super::{Watch, form, message::standing, page};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    shown::{counted, foreign},
};

/// Upper limit on a selection, whose messages are all changed within one request. No list is longer.
const MAX_SELECTED: usize = 100;

/// An action that the operator is allowed to use, and the selected messages.
struct Selection {
    action: Action,
    /// The outbox with the operator's name.
    outbox: Outbox,
    ids: Vec<Uuid>,
    /// The selected messages that were stored when the request began.
    stories: Vec<Story>,
}

/// Shows the confirmation page for a destructive action, and carries out any other action immediately.
pub(crate) async fn start(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<(StatusCode, Markup), Failure> {
    let selection = Selection::read(&app, &visit, &fields).await?;
    Ok(match selection.action.warning() {
        Some(warning) => (StatusCode::OK, selection.confirmation(&visit, warning)),
        None => selection.carry_out(&app, &visit, "").await,
    })
}

/// Carries out an action that the operator has confirmed.
pub(crate) async fn run(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<(StatusCode, Markup), Failure> {
    let mut selection = Selection::read(&app, &visit, &fields).await?;
    let reason = fields.given("reason");
    let reason = reason
        .ok_or_else(|| Failure::bad("Enter a reason for the journal. Nothing was changed."))?;
    selection.outbox = selection.outbox.because(reason);
    Ok(selection.carry_out(&app, &visit, reason).await)
}

impl Selection {
    async fn read(app: &App, visit: &Visit, fields: &Fields) -> Result<Self, Failure> {
        let action = Action::ALL
            .into_iter()
            .find(|action| action.name() == fields.text("what"));
        let action =
            action.ok_or_else(|| Failure::bad("The form does not specify a valid action."))?;
        let outbox = app.operated_by(visit.allowed(action.permission())?);
        if !(1..=MAX_SELECTED).contains(&fields.all("id").count()) {
            return Err(Failure::bad(format!(
                "Go back and select between 1 and {MAX_SELECTED} messages. Nothing was changed."
            )));
        }
        let mut ids = Vec::new();
        for id in fields.all("id") {
            let invalid = |_| {
                Failure::bad(format!(
                    "{id:?} is not a valid message id. Nothing was changed."
                ))
            };
            let id = id.parse().map_err(invalid)?;
            if !ids.contains(&id) {
                ids.push(id);
            }
        }
        let stories = app.tables.messages(&outbox).get(&ids).await?;
        Ok(Self {
            action,
            outbox,
            ids,
            stories,
        })
    }

    /// The form has only the messages that it counts, so the action never changes more messages than the operator confirmed.
    fn confirmation(&self, visit: &Visit, warning: &str) -> Markup {
        let action = self.action;
        let eligible = Vec::from_iter(
            self.stories
                .iter()
                .filter(|story| action.obstacle(Some(story)).is_none()),
        );
        let command = format!(
            "{} {}",
            action.verb(),
            counted(eligible.len() as u64, "message")
        );
        let title = match eligible.is_empty() {
            true => format!("No selected message can be {}", action.participle()),
            false => format!("{command}?"),
        };
        let rows = self.ids.iter().map(|&id| {
            let story = find(&self.stories, id);
            html! {
                @if let Some(why) = action.obstacle(story) {
                    span.tag.warn { "left out" } " " (why)
                } @else if let Some(story) = story {
                    (standing(visit, &story.standing))
                }
            }
        });
        let main = html! {
            h1 { (title) }
            @if !eligible.is_empty() {
                p { (warning) }
                (form(visit, "selection/run", &html! {
                    input type="hidden" name="what" value=(action.name());
                    @for story in &eligible { input type="hidden" name="id" value=(story.id); }
                    label { "Reason" input name="reason" required autocomplete="off"; }
                    button.danger { (command) }
                }))
            }
            (self.list(visit, "Status", rows))
        };
        page(visit, &title, Watch::Still, main)
    }

    /// Changes the messages one by one. A database error stops the action, but the report still shows what was changed until then.
    async fn carry_out(&self, app: &App, visit: &Visit, reason: &str) -> (StatusCode, Markup) {
        let action = self.action;
        let mut outcomes = HashMap::new();
        let mut failure = None;
        for id in self.in_safe_order() {
            match action.apply(app, &self.outbox, id, reason).await {
                Ok(is_changed) => _ = outcomes.insert(id, is_changed),
                Err(error) => {
                    failure = Some((id, Failure::from(error)));
                    break;
                }
            }
        }
        app.forget().await;
        let (failed, failure) = failure.unzip();
        let current = app.tables.messages(&self.outbox).get(&self.ids).await.ok();
        let rows = self.ids.iter().map(|&id| {
            html! {
                @let story = current.as_deref().and_then(|stories| find(stories, id));
                @match outcomes.get(&id) {
                    Some(true) => span.tag { (action.participle()) },
                    Some(false) => {
                        span.tag.warn { "not changed" }
                        @if current.is_some() { " " (action.refusal(story)) }
                    }
                    None if failed == Some(id) => span.tag.bad { "failed" },
                    None => span.tag.warn { "not attempted" },
                }
                @if let Some(story) = story { small { (standing(visit, &story.standing)) } }
            }
        });
        let changed = outcomes.values().filter(|is_changed| **is_changed).count();
        let mut title = format!(
            "{} {}",
            counted(self.ids.len() as u64, "message"),
            action.participle()
        );
        if changed < self.ids.len() {
            title = format!("{changed} of {title}");
        }
        let main = html! {
            h1 { (title) }
            @if let Some(failure) = &failure {
                p.notice role="alert" { (failure.title) ": " (foreign(&failure.text)) }
            }
            (self.list(visit, "Result", rows))
        };
        let status = failure.map_or(StatusCode::OK, |failure| failure.status);
        (status, page(visit, &title, Watch::Still, main))
    }

    /// Relays act on each change at once. Messages are therefore released oldest first, and removed newest first: removing the message
    /// that blocks a key would let a relay deliver the selected messages behind it.
    fn in_safe_order(&self) -> Vec<Uuid> {
        let mut ids = self.ids.clone();
        ids.sort_by_cached_key(|&id| {
            let story = find(&self.stories, id)?;
            let is_blocked = matches!(
                story.standing,
                Standing::Blocked { .. } | Standing::WaitingInGroup { .. }
            );
            Some((is_blocked, story.due_at, story.message_id))
        });
        if !matches!(self.action, Action::RunNow | Action::Redrive) {
            ids.reverse();
        }
        ids
    }

    /// Lists the selected messages, each with one of `cells`.
    fn list(&self, visit: &Visit, column: &str, cells: impl Iterator<Item = Markup>) -> Markup {
        html! {
            @if self.stories.iter().any(|story| story.topic.contains('@')) {
                p.note { "This applies only to the listed copies, and not to the copies for other subscribers." }
            }
            p { (self.link_back(visit)) }
            table.messages {
                thead { tr { th scope="col" { "Key" } th scope="col" { (column) } } }
                tbody {
                    @for (&id, cell) in self.ids.iter().zip(cells) {
                        tr { (heading(visit, id, find(&self.stories, id))) td { (cell) } }
                    }
                }
            }
        }
    }

    /// Links to the list that the messages are from, and to their topic if they all have the same one.
    fn link_back(&self, visit: &Visit) -> Markup {
        let (path, list) = match self.action.is_for_dead_letters() {
            true => ("dead", "dead letters"),
            false => ("waiting", "waiting messages"),
        };
        let mut topics = self.stories.iter().map(|story| &story.topic);
        let link = match topics.next() {
            Some(first) if topics.all(|topic| topic == first) => {
                visit.links().with(path, "topic", first)
            }
            _ => visit.links().to(path),
        };
        html! { a href=(link) { "Back to the " (list) } }
    }
}

fn find(stories: &[Story], id: Uuid) -> Option<&Story> {
    stories.iter().find(|story| story.id == id)
}
