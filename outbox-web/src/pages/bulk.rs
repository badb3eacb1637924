//! Bulk redrive and discard: the confirmation page, the operation itself, and its progress page.

use std::{sync::Arc, time::Duration};

use axum::{
    Extension,
    extract::State,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Markup, html};
use outbox::operator::Bulk;

use super::{Watch, again, dead, form, page};
use crate::{
    Operator,
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    filter::{Filter, Moment},
    guard::Posted,
    reasons::Reasons,
    shown::{COUNTED, count, counted},
};

/// Maximum number of reasons on the confirmation page.
const FEW: usize = 10;

/// A bulk action, with its operator and reason.
#[derive(Debug, Clone)]
struct Change {
    verb: Verb,
    person: Operator,
    reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Redrive,
    Discard,
}

impl Change {
    /// Reads the action from a form, and checks the operator's permission.
    fn of(fields: &Fields, visit: &Visit) -> Result<Self, Failure> {
        let (verb, person) = match fields.text("what") {
            "redrive" => (Verb::Redrive, visit.allowed(|rights| rights.redrive)?),
            "discard" => (Verb::Discard, visit.allowed(|rights| rights.discard)?),
            _ => return Err(Failure::bad("The form does not specify a valid action.")),
        };
        Ok(Self {
            verb,
            person: person.clone(),
            reason: fields.given("reason").unwrap_or_default().to_owned(),
        })
    }

    fn name(&self) -> &'static str {
        match self.verb {
            Verb::Redrive => "redrive",
            Verb::Discard => "discard",
        }
    }

    fn begin(&self, app: &App, filter: &Filter, at: Moment) -> Bulk {
        let outbox = app.operated_by(&self.person);
        let outbox = match &*self.reason {
            "" => outbox,
            reason => outbox.because(reason),
        };
        let letters = at.choose(filter.choose(app.tables.dead_letters(&outbox)));
        match self.verb {
            Verb::Redrive => letters.redrive_all(),
            Verb::Discard => letters.discard_all(&self.reason),
        }
    }
}

/// Counts the dead letters that the change would affect, up to the display limit. A redrive skips erased ones.
async fn left(app: &App, change: &Change, filter: &Filter, at: Moment) -> Result<u64, Failure> {
    let all = change.begin(app, filter, at);
    Ok(all.limit(COUNTED).dry_run(true).await?)
}

/// Shows how many dead letters would be affected, and asks for confirmation.
pub(crate) async fn ask(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Markup, Failure> {
    let change = Change::of(&fields, &visit)?;
    let filter = Filter::unpacked(fields.text("filter"));
    question(&app, &visit, &change, &filter, None).await
}

async fn question(
    app: &App,
    visit: &Visit,
    change: &Change,
    filter: &Filter,
    before: Option<u64>,
) -> Result<Markup, Failure> {
    let at = Moment::now();
    let letters = left(app, change, filter, at).await?;
    if letters == 0 {
        return Err(Failure::not_found("No dead letters match this filter."));
    }
    let reasons = Reasons::of(filter.choose(app.dead_letters())).await?;
    let (verb, button) = match change.verb {
        Verb::Redrive => ("Redrive", None),
        Verb::Discard => ("Discard", Some("danger")),
    };
    let must_say_why = change.verb == Verb::Discard;
    let title = format!("{verb} {}?", counted(letters, "dead letter"));
    let main = html! {
        h1 { (title) }
        @if let Some(before) = before {
            p.notice role="alert" { "More messages were dead-lettered in the meantime: the count rose from " (count(before)) " to " (count(letters)) ". Confirm again." }
        }
        p { "This applies to all dead letters" (filter.words()) "." }
        p {
            @match change.verb {
                Verb::Redrive => "The messages become due immediately, and their attempt counts are reset. Messages that keep failing are dead-lettered again.",
                Verb::Discard => "The messages will never be delivered. Their payloads are deleted; their keys, their errors and your reason are kept.",
            }
        }
        (form(visit, "bulk/run", &html! {
            input type="hidden" name="what" value=(change.name());
            input type="hidden" name="filter" value=(filter.packed());
            input type="hidden" name="count" value=(letters);
            input type="hidden" name="at" value=(at.text());
            label {
                @if must_say_why { "Reason" } @else { "Reason (optional)" }
                input name="reason" value=(change.reason) required[must_say_why] autocomplete="off";
            }
            button class=[button] { (verb) " " (counted(letters, "message")) }
            " "
            a href=(visit.links().home()) { "Cancel" }
        }))
        h2 { "By reason" }
        (dead::counts(&reasons, FEW))
    };
    Ok(page(visit, &title, Watch::Still, main))
}

/// Starts the operation in the background, and redirects to its progress page.
pub(crate) async fn run(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let change = Change::of(&fields, &visit)?;
    let filter = Filter::unpacked(fields.text("filter"));
    if change.verb == Verb::Discard && change.reason.is_empty() {
        return Err(Failure::bad(
            "Enter a reason for discarding these messages. It is kept on record after they are deleted.",
        ));
    }
    let asked = fields.number("count");
    if left(&app, &change, &filter, Moment::now()).await? > asked {
        let again = question(&app, &visit, &change, &filter, Some(asked)).await?;
        return Ok(again.into_response());
    }
    let at = Moment::of(&fields);
    // Change the first message within the request, so that the operator sees the error if the database rejects the change.
    change.begin(&app, &filter, at).limit(1).await?;
    tokio::spawn(carry_out(Arc::clone(&app), change, filter, at));
    // A 307 redirect makes the browser post the same form to the progress page. Reloading that page does not restart the
    // operation.
    Ok(Redirect::temporary("progress").into_response())
}

/// Maximum number of tries for an operation that fails, and the delay between them.
const TRIES: u32 = 10;
const REST: Duration = Duration::from_secs(5);

async fn carry_out(app: Arc<App>, change: Change, filter: Filter, at: Moment) {
    for tried in 1..=TRIES {
        let changed = change.begin(&app, &filter, at).await;
        app.forget().await;
        let Err(error) = changed else { return };
        tracing::warn!(%error, tried, "bulk {} of dead letters was interrupted", change.name());
        tokio::time::sleep(REST).await;
    }
}

/// Shows the operation's progress. It is computed from the dead letters that remain in the table, so any instance of the
/// application can report it.
pub(crate) async fn progress(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Markup, Failure> {
    let change = Change::of(&fields, &visit)?;
    let filter = Filter::unpacked(fields.text("filter"));
    let at = Moment::of(&fields);
    let all = fields.number("count");
    let left = left(&app, &change, &filter, at).await?;
    let done = all.saturating_sub(left);
    let title = match (change.verb, left) {
        (Verb::Redrive, 0) => format!("{} redriven", counted(all, "message")),
        (Verb::Redrive, _) => format!("Redriving {}", counted(all, "message")),
        (Verb::Discard, 0) => format!("{} discarded", counted(all, "message")),
        (Verb::Discard, _) => format!("Discarding {}", counted(all, "message")),
    };
    let main = html! {
        h1 { (title) }
        progress max=(all) value=(done) aria-label="Progress" { (done) }
        p role="status" {
            @if left == 0 { "Done. No matching dead letters remain." } @else { (count(left)) " remaining." }
        }
        @if left > 0 {
            p { "The operation continues if you leave this page. If the number stops falling, the application was stopped or other transactions have locked the messages. In that case, start the operation again for the rest." }
        }
        (again(&visit, "bulk/progress", &html! {
            @for name in ["what", "filter", "count", "at", "reason"] {
                input type="hidden" name=(name) value=(fields.text(name));
            }
            @if left > 0 { button.plain { "Refresh" } }
        }))
        p { a href=(visit.links().home()) { "Back to the overview" } }
    };
    let watch = if left > 0 { Watch::Live } else { Watch::Still };
    Ok(page(&visit, &title, watch, main))
}
