//! Actions on one message or a selection: the confirmation page and the changes.

mod action;
mod controls;
mod listing;
mod report;

use std::{collections::HashMap, sync::Arc};

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Html, html};
use outbox::{
    Outbox,
    operator::{Standing, Story},
};
use uuid::Uuid;

pub(crate) use self::report::{result, result_in_list};
pub(super) use self::{
    action::Action,
    controls::{Controls, for_blocker, for_message, table},
    listing::origin,
};
use self::{
    listing::{Label, ORIGIN, list},
    report::{Outcome, Report},
};
use super::{Watch, dead, form, message::standing, page};
use crate::{
    app::App, around::Visit, failure::Failure, fields::Fields, guard::Posted, repeated,
    shown::counted,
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

/// Shows the confirmation page for a destructive action, and passes any other action on to [`run`].
pub(crate) async fn start(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    // This must come before anything that can fail: the script repeats the form of a page that this function has rendered.
    let Some(warning) = Action::of(&fields)?.warning() else {
        return Ok(Redirect::temporary("selection/run").into_response());
    };
    let selection = Selection::read(&app, &visit, &fields).await?;
    Ok(selection
        .confirmation(&visit, warning, fields.exact(ORIGIN))
        .into_response())
}

/// Carries out an action, and redirects to its report.
pub(crate) async fn run(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let mut selection = Selection::read(&app, &visit, &fields).await?;
    match fields.given("reason") {
        Some(reason) => selection.outbox = selection.outbox.because(reason),
        None if selection.action.warning().is_some() => {
            return Err(Failure::bad(
                "Enter a reason for the journal. Nothing was changed.",
            ));
        }
        None => {}
    }
    let filter = fields.exact(ORIGIN);
    let (report, failure) = selection.carry_out(&app, &visit, &fields).await;
    let url = format!("result?{}", report.query());
    Ok(match failure {
        Some(failure) => (
            failure.status,
            report.page(&app, &visit, filter, Some(&failure)).await,
        )
            .into_response(),
        // A filter must stay out of URLs, so the browser posts the form on to the report.
        None if filter.is_some() => Redirect::temporary(&url).into_response(),
        None => Redirect::to(&url).into_response(),
    })
}

impl Selection {
    async fn read(app: &App, visit: &Visit, fields: &Fields) -> Result<Self, Failure> {
        let action = Action::of(fields)?;
        let outbox = app.operated_by(visit.allowed(action.permission())?, fields);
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
    fn confirmation(&self, visit: &Visit, warning: &str, filter: Option<&str>) -> Html {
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
        let title = if eligible.is_empty() {
            format!("No selected message can be {}", action.participle())
        } else {
            format!("{command}?")
        };
        let rows = self.ids.iter().map(|&id| {
            let story = find(&self.stories, id);
            let cell = html! {
                @if let Some(why) = action.obstacle(story) {
                    span.tag.warn { "left out" } " " (why)
                } @else if let Some(story) = story {
                    (standing(visit, story))
                    @if let Some(waiting) = story.waiting_behind { small { (dead::blocks_key(waiting)) } }
                }
            };
            (story.map_or(Label::unknown(id), Label::of), cell)
        });
        let main = html! {
            h1 { (title) }
            @if !eligible.is_empty() {
                p { (warning) }
                @if action == Action::Discard && eligible.iter().any(|story| story.waiting_behind.is_some()) { p { (dead::UNBLOCKS) } }
                (form(visit, "selection/run", &html! {
                    input type="hidden" name="what" value=(action.name());
                    (origin(filter.unwrap_or_default()))
                    @for story in &eligible { input type="hidden" name="id" value=(story.id); }
                    label { "Reason" input name="reason" required autocomplete="off"; }
                    button.danger { (command) }
                }))
            }
            (list(visit, action, filter, "Status", &Vec::from_iter(rows)))
        };
        page(visit, &title, Watch::Still, main)
    }

    /// Changes the messages one by one. A database error stops the action, but the report still shows what was changed until then.
    async fn carry_out(
        &self,
        app: &App,
        visit: &Visit,
        fields: &Fields,
    ) -> (Report, Option<Failure>) {
        let action = self.action;
        let reason = fields.given("reason").unwrap_or_default();
        let repeated = repeated::messages(app, visit, fields, action.name()).await;
        let mut outcomes = HashMap::new();
        let mut failure = None;
        for id in self.in_safe_order() {
            let outcome = if repeated.contains(&id) {
                Outcome::Repeated
            } else {
                match action.apply(app, &self.outbox, id, reason).await {
                    Ok(true) => Outcome::Changed,
                    Ok(false) => Outcome::Unchanged,
                    Err(error) => {
                        failure = Some(Failure::from(error));
                        Outcome::Failed
                    }
                }
            };
            outcomes.insert(id, outcome);
            if failure.is_some() {
                break;
            }
        }
        app.forget().await;
        // The first submission of the form may have been running at the same time.
        if outcomes
            .values()
            .any(|outcome| *outcome == Outcome::Unchanged)
        {
            for id in repeated::messages(app, visit, fields, action.name()).await {
                if outcomes.get(&id) == Some(&Outcome::Unchanged) {
                    outcomes.insert(id, Outcome::Repeated);
                }
            }
        }
        let outcome = |id: &Uuid| (*id, *outcomes.get(id).unwrap_or(&Outcome::NotAttempted));
        let outcomes = self.ids.iter().map(outcome).collect();
        (Report { action, outcomes }, failure)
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
}

fn find(stories: &[Story], id: Uuid) -> Option<&Story> {
    stories.iter().find(|story| story.id == id)
}
