//! The table of selected messages, on the confirmation page and in the report.

use maud::{Html, html};
use outbox::operator::Story;
use uuid::Uuid;

use super::Action;
use crate::{
    around::Visit,
    pages::form,
    shown::{name, short_key},
};

/// The name of a message in a table.
pub(super) struct Label<'s> {
    pub(super) id: Uuid,
    /// `None` if nothing is known about the message.
    pub(super) topic: Option<&'s str>,
    pub(super) key: Option<&'s str>,
    /// The journal does not have the key of every deleted message.
    pub(super) is_stored: bool,
}

impl<'s> Label<'s> {
    pub(super) fn of(story: &'s Story) -> Self {
        Self {
            id: story.id,
            topic: Some(&story.topic),
            key: story.key.as_deref(),
            is_stored: true,
        }
    }

    pub(super) fn unknown(id: Uuid) -> Self {
        Self {
            id,
            topic: None,
            key: None,
            is_stored: false,
        }
    }

    /// The cell that links to the message. The end of the id distinguishes the messages of a key, because ids begin with a time.
    pub(super) fn heading(&self, visit: &Visit) -> Html {
        let id = self.id;
        html! {
            th scope="row" {
                a href=(visit.links().to(&format!("messages/{id}"))) {
                    @if self.key.is_some() || self.is_stored { (short_key(self.key)) } @else { code { (id) } }
                }
                @if let Some(topic) = self.topic {
                    small { (name(topic)) " " code title=(id) { "…" (id.to_string()[30..]) } }
                }
            }
        }
    }
}

/// The form field with the packed filter of the dead letters among which the messages were selected.
pub(super) const ORIGIN: &str = "origin";

/// The hidden field [`ORIGIN`].
pub(crate) fn origin(filter: &str) -> Html {
    html! { input type="hidden" name=(ORIGIN) value=(filter); }
}

/// Lists the messages, each with a cell of the named column.
pub(super) fn list(
    visit: &Visit,
    action: Action,
    origin: Option<&str>,
    column: &str,
    rows: &[(Label<'_>, Html)],
) -> Html {
    let topics = Vec::from_iter(rows.iter().filter_map(|(label, _)| label.topic));
    html! {
        @if topics.iter().any(|topic| topic.contains('@')) {
            p.note { "This applies only to the listed copies, and not to the copies for other subscribers." }
        }
        @if let Some(filter) = origin {
            (form(visit, "dead", &html! { button.plain name="filter" value=(filter) { "Back to the dead letters" } }))
        } @else {
            p { (link_back(visit, action, &topics)) }
        }
        table.messages {
            thead { tr { th scope="col" { "Key" } th scope="col" { (column) } } }
            tbody { @for (label, cell) in rows { tr { (label.heading(visit)) td { (cell) } } } }
        }
    }
}

/// Links to the list that the messages are from, and to their topic if they all have the same one.
fn link_back(visit: &Visit, action: Action, topics: &[&str]) -> Html {
    let topic = topics
        .first()
        .filter(|first| topics.iter().all(|topic| topic == *first));
    let (path, field, list) = match action {
        Action::Skip if topic.is_some() => ("topic", "name", "topic"),
        Action::Redrive | Action::Discard | Action::Skip => ("dead", "topic", "dead letters"),
        Action::RunNow | Action::DeadLetter | Action::Cancel => {
            ("waiting", "topic", "waiting messages")
        }
    };
    let link = match topic {
        Some(topic) => visit.links().with(path, field, topic),
        None => visit.links().to(path),
    };
    html! { a href=(link) { "Back to the " (list) } }
}
