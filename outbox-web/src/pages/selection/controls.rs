//! The checkboxes and buttons with which other pages start an action.

use maud::{Html, html};
use outbox::operator::Story;
use uuid::Uuid;

use super::{action::Action, listing::Label};
use crate::{
    around::Visit,
    pages::{dead::last_error, form, message::standing},
    shown::ago,
};

/// The controls for those actions that the operator is allowed to use. Without any, a list has no checkboxes.
pub(crate) struct Controls<'v> {
    visit: &'v Visit,
    actions: Vec<Action>,
}

impl<'v> Controls<'v> {
    pub(crate) fn new(visit: &'v Visit, actions: impl IntoIterator<Item = Action>) -> Self {
        let allowed = actions
            .into_iter()
            .filter(|action| action.permission()(visit.rights()));
        Self {
            visit,
            actions: allowed.collect(),
        }
    }

    /// Wraps a table that has this value's checkboxes in a form, below the buttons.
    pub(crate) fn around(&self, table: &Html) -> Html {
        html! {
            @if self.actions.is_empty() { (table) } @else {
                div.selection {
                    (form(self.visit, "selection", &html! {
                        // Enter on a checkbox presses the form's first enabled button. Outside a dialog, this one does nothing.
                        input type="submit" formmethod="dialog" hidden;
                        div.toolbar { (self.buttons()) output.note { "Select messages below." } }
                        (table)
                    }))
                }
            }
        }
    }

    pub(crate) fn header_cell(&self) -> Html {
        html! {
            @if !self.actions.is_empty() {
                td.select { label { input type="checkbox" data-all autocomplete="off" aria-label="Select all messages on this page"; } }
            }
        }
    }

    /// Without `autocomplete="off"`, Back would tick the boxes at the same positions in a list that now has other messages.
    pub(crate) fn cell(&self, id: Uuid) -> Html {
        html! {
            @if !self.actions.is_empty() {
                td.select { label { input type="checkbox" name="id" value=(id) autocomplete="off" aria-label={ "Select message " (id) }; } }
            }
        }
    }

    fn buttons(&self) -> Html {
        html! {
            @for action in &self.actions {
                button.plain name="what" value=(action.name()) {
                    (action.verb()) @if action.warning().is_some() { "…" }
                }
            }
        }
    }
}

/// The buttons for one message. Its page has forms of its own for a redrive and a discard.
pub(crate) fn for_message(visit: &Visit, story: &Story) -> Html {
    let actions = Action::ALL.into_iter().filter(|action| {
        !matches!(action, Action::Redrive | Action::Discard)
            && action.obstacle(Some(story)).is_none()
    });
    let controls = Controls::new(visit, actions);
    html! {
        @if !controls.actions.is_empty() {
            (form(visit, "selection", &html! {
                input type="hidden" name="id" value=(story.id);
                (controls.buttons())
            }))
        }
    }
}

/// The button that skips the dead letter that blocks a key.
pub(crate) fn for_blocker(visit: &Visit, id: Uuid) -> Html {
    html! {
        @if Action::Skip.permission()(visit.rights()) {
            (form(visit, "selection", &html! {
                input type="hidden" name="id" value=(id);
                button.plain name="what" value=(Action::Skip.name()) { "Skip message…" }
            }))
        }
    }
}

/// A table of messages, with the controls for the actions that apply to any of them.
pub(crate) fn table(visit: &Visit, stories: &[Story]) -> Html {
    let applies = |action: &Action| {
        stories
            .iter()
            .any(|story| action.obstacle(Some(story)).is_none())
    };
    let controls = Controls::new(visit, Action::ALL.into_iter().filter(applies));
    controls.around(&html! {
        table.messages {
            thead {
                tr {
                    (controls.header_cell())
                    th scope="col" { "Key" }
                    th scope="col" { "Status" }
                    th.number.extra scope="col" { "Attempts" }
                    th.number.extra scope="col" { "Age" }
                }
            }
            tbody {
                @for story in stories {
                    tr {
                        (controls.cell(story.id))
                        (Label::of(story).heading(visit))
                        td {
                            (standing(visit, story))
                            @if let Some(error) = story.errors.last() { small { (last_error(Some(&visit.visible(error).text))) } }
                        }
                        td.number.extra { (story.attempts) }
                        td.number.extra { (ago(story.created_at)) }
                    }
                }
            }
        }
    })
}
