//! The list of a topic's waiting messages, and the choice of that topic.

use std::sync::Arc;

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};

use super::{Watch, page, selection};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    shown::name,
    topics::{queue_with, topic_count},
};

const TITLE: &str = "Waiting messages";

/// The number of messages on a page.
const PAGE: u32 = 50;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    let fields = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let topic = fields.text("topic");
    if topic.is_empty() {
        return topics(&app, &visit).await;
    }
    let after = fields.given("after").map(str::parse).transpose()?;
    let messages = app.tables.messages(&app.outbox).limit(PAGE);
    let waiting = messages.waiting(topic, after).await?;
    let first_page = visit.links().with("waiting", "topic", topic);
    let main = html! {
        h1 { (TITLE) " in " a href=(visit.links().with("topic", "name", topic)) { (name(topic)) } }
        @if !waiting.messages.is_empty() {
            p.lead { "Messages that are due, delayed, failing or blocked, earliest due time first." }
            (selection::table(&visit, &waiting.messages))
        } @else if waiting.next.is_some() {
            p { "The messages of this page have just left the outbox." }
        } @else {
            p { "No " @if after.is_some() { "more " } "messages are waiting in this topic." }
        }
        nav aria-label="Pages" {
            @if after.is_some() { a href=(first_page) { "First page" } }
            @if let Some(next) = waiting.next { a rel="next" href={ (first_page) "&after=" (next) } { "Next page" } }
        }
    };
    Ok(page(&visit, TITLE, Watch::Live, main))
}

/// Lists the topics that have waiting messages.
async fn topics(app: &App, visit: &Visit) -> Result<Html, Failure> {
    let stats = app.stats(visit.operator()).await?;
    let mut topics = stats.handlers();
    topics.retain(|topic| topic.waiting() > 0);
    topics.sort_by_key(|topic| topic.name);
    let main = html! {
        h1 { (TITLE) }
        @if topics.is_empty() {
            p { "No messages are waiting." }
        } @else {
            table {
                thead { tr { th scope="col" { "Topic" } th.number scope="col" { "Waiting" } } }
                tbody {
                    @for topic in &topics {
                        tr {
                            @let queue = queue_with(topic, |route| route.due + route.scheduled);
                            th scope="row" { a href=(visit.links().with("waiting", "topic", queue)) { (name(topic.name)) } }
                            td.number { (topic_count(topic, topic.waiting())) }
                        }
                    }
                }
            }
        }
    };
    Ok(page(visit, TITLE, Watch::Live, main))
}
