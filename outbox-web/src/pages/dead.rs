//! The list of dead letters.

use std::sync::Arc;

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};
use outbox::operator::{DeadLetter, DeadLettersCursor};

use super::{
    Watch, form, page, restore,
    selection::{self, Action, Controls},
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    filter::Filter,
    guard::Posted,
    shown::{ago, beginning, count, name, short_key},
    topics::split,
};

/// The number of dead letters on a page.
const PAGE: u32 = 50;

/// Maximum number of characters of an error that a list shows.
const LONGEST: usize = 240;

/// Handles GET. The query string can prefill the filter.
pub(crate) async fn by_link(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    if uri.query() == Some(restore::QUERY) {
        return Ok(restore::show(Extension(visit)).await);
    }
    let fields = Fields::read(uri.query().unwrap_or_default().as_bytes());
    list(&app, &visit, &Filter::of(&fields), None).await
}

/// Handles POST, which keeps keys and error texts out of proxy logs.
pub(crate) async fn by_form(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Html, Failure> {
    let filter = match fields.text("filter") {
        "" if fields.given("all_reasons").is_some() => Filter::of(&fields),
        "" => Filter {
            reason: Filter::unpacked(fields.text("chosen")).reason,
            ..Filter::of(&fields)
        },
        packed => Filter::unpacked(packed),
    };
    let after = fields.given("after").map(str::parse).transpose()?;
    list(&app, &visit, &filter, after).await
}

async fn list(
    app: &App,
    visit: &Visit,
    filter: &Filter,
    after: Option<DeadLettersCursor>,
) -> Result<Html, Failure> {
    let mut letters = filter.choose(app.dead_letters(&app.outbox, visit.operator()));
    if let Some(after) = after {
        letters = letters.after(after);
    }
    // Fetch one extra row to find out whether there is another page.
    let mut letters = letters.limit(PAGE + 1).list().await?;
    let has_more = letters.len() > PAGE as usize;
    letters.truncate(PAGE as usize);
    let has_subscribers = filter.topic.as_ref().is_some_and(|topic| {
        letters
            .iter()
            .any(|letter| letter.topic != *topic && split(&letter.topic).1.is_some())
    });
    let main = html! {
        h1 { "Dead letters" }
        p.lead { "These messages could not be delivered and will not be retried automatically. Fix the cause, then redrive them." }
        (choice(visit, filter))
        @if letters.is_empty() {
            p { "There are no " @if after.is_some() { "more " } "dead letters" (filter.words()) "." }
        } @else {
            @if filter.reason.is_some() { p { "Showing the dead letters" (filter.words()) "." } }
            @if has_subscribers { p { "The list includes the copies for all subscribers of the topic." } }
            (change(visit, filter))
            (table(visit, &letters, filter))
            @if let Some(last) = letters.last().filter(|_| has_more) {
                (form(visit, "dead", &html! {
                    input type="hidden" name="filter" value=(filter.packed());
                    input type="hidden" name="after" value=(DeadLettersCursor::from(last));
                    button { "Show older" }
                }))
            }
        }
    };
    Ok(page(visit, "Dead letters", Watch::Still, main))
}

fn choice(visit: &Visit, filter: &Filter) -> Html {
    let field = |name: &str, label: &str, value: &Option<String>| {
        html! {
            label { (label) input name=(name) value=[value.as_deref()] autocomplete="off"; }
        }
    };
    html! {
        (form(visit, "dead", &html! {
            (field("topic", "Topic", &filter.topic))
            (field("key", "Key", &filter.key))
            (field("error", "Error contains", &filter.error))
            button.plain { "Show" }
            @if filter.reason.is_some() {
                input type="hidden" name="chosen" value=(filter.packed());
                button.plain name="all_reasons" value="yes" { "Show all reasons" }
            }
        }))
    }
}

/// The buttons for bulk actions on all dead letters that match the filter.
fn change(visit: &Visit, filter: &Filter) -> Html {
    let rights = visit.rights();
    html! {
        @if rights.redrive || rights.discard {
            (form(visit, "bulk", &html! {
                input type="hidden" name="filter" value=(filter.packed());
                @if rights.redrive { button name="what" value="redrive" { "Redrive all matching…" } }
                " "
                @if rights.discard { button.plain name="what" value="discard" { "Discard all matching…" } }
            }))
        }
    }
}

/// Says what a discard does besides deleting the message.
pub(super) const UNBLOCKS: &str =
    "If a discarded message blocks its key, the later messages of that key are then delivered.";

/// Says that a dead letter blocks its key.
pub(super) fn blocks_key(waiting: u64) -> Html {
    html! { "Blocks its key: " (count(waiting)) @if waiting == 1 { " message waits" } @else { " messages wait" } " behind it." }
}

fn table(visit: &Visit, letters: &[DeadLetter], filter: &Filter) -> Html {
    let controls = Controls::new(visit, [Action::Redrive, Action::Discard]);
    controls.around(&html! {
        (selection::origin(&filter.packed()))
        table.messages {
            thead {
                tr {
                    (controls.header_cell())
                    th scope="col" { "Key" }
                    th scope="col" { "Last error" }
                    th.number scope="col" { "Dead for" }
                }
            }
            tbody {
                @for letter in letters {
                    tr {
                        (controls.cell(letter.id))
                        th scope="row" {
                            a href=(visit.links().to(&format!("messages/{}", letter.id))) {
                                @match &letter.key {
                                    Some(key) => (short_key(Some(key))),
                                    None => code { (letter.id) },
                                }
                            }
                            small { (name(&letter.topic)) }
                            @if let Some(waiting) = letter.waiting_behind { small { (blocks_key(waiting)) } }
                        }
                        td { (last_error(letter.errors.last().map(|error| visit.visible(error).text).as_deref())) }
                        td.number { (ago(letter.died_at)) }
                    }
                }
            }
        }
    })
}

pub(crate) fn last_error(error: Option<&str>) -> Html {
    html! {
        @match error {
            Some(error) => span.error { (beginning(error, LONGEST)) },
            None => "no error recorded",
        }
    }
}
