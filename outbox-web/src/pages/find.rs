//! Searching for messages.

use std::sync::Arc;

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Markup, html};
use outbox::{Found, MessageRef};
use uuid::Uuid;

use super::{Watch, message, page};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    guard::Posted,
    shown::{counted, foreign, moment},
};

/// Finds a message by id, or by topic and dedup key or key. This is a POST, because proxies log URLs and keys may be personal
/// data.
pub(crate) async fn find(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let Some(what) = fields.given("what") else {
        let topic = fields.given("topic");
        let topic = topic
            .ok_or_else(|| Failure::bad("Enter a message id, a topic, or a key and its topic."))?;
        let found = app.tables.some_messages(&app.outbox, topic).await?;
        return Ok(list(&visit, topic, None, &found).into_response());
    };
    if let Ok(id) = what.parse::<Uuid>() {
        return Ok(to(id));
    }
    let Some(topic) = fields.given("topic") else {
        return Err(Failure::bad(
            "That is not a message id. To search by key, also enter the topic.",
        ));
    };
    let named = MessageRef::dedup_key_of(topic, what);
    if let Some(story) = app.tables.story(&app.outbox, named).await? {
        return Ok(to(story.id));
    }
    let found = app.tables.find_by_key(&app.outbox, topic, what).await?;
    match &found.messages[..] {
        [only] if found.complete => Ok(to(only.id)),
        _ => Ok(list(&visit, topic, Some(what), &found).into_response()),
    }
}

fn to(id: Uuid) -> Response {
    Redirect::to(&format!("messages/{id}")).into_response()
}

fn list(visit: &Visit, topic: &str, key: Option<&str>, found: &Found) -> Markup {
    let main = html! {
        @if let Some(key) = key {
            h1 { "Messages with key " (foreign(key)) }
        } @else {
            h1 { "Recent messages in " (foreign(topic)) }
        }
        p.lead {
            (counted(found.messages.len() as u64, "message")) " found in " (foreign(topic)) "."
            @if key.is_none() {
                " These are the newest messages in each state."
            } @else if !found.complete {
                " There may be more: the search stopped after scanning " (counted(found.looked_at, "message")) "."
            }
        }
        @if found.looked_at == 0 {
            p { "The outbox has no messages in this topic. Check the spelling of the topic." }
        } @else if found.messages.is_empty() && found.complete {
            p { "Messages with this key were either delivered and deleted, or never published." }
        }
        @if !found.messages.is_empty() {
            table {
                thead {
                    tr {
                        th.narrow scope="col" { "Published" }
                        th scope="col" { "Status" }
                    }
                }
                tbody {
                    @for story in &found.messages {
                        tr {
                            td {
                                a href=(visit.links().to(&format!("messages/{}", story.id))) { (moment(story.created_at)) }
                            }
                            td { (message::standing(visit, &story.standing)) }
                        }
                    }
                }
            }
        }
    };
    page(visit, "Search results", Watch::Still, main)
}
