//! Bulk redrive, discard and retry: the confirmation page, the operation itself, and its progress page.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use axum::{
    Extension,
    extract::State,
    http::Uri,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Html, html};
use outbox::{
    Outbox,
    operator::{Bulk, Plan, Progress},
};
use outbox_text::thousands;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::{Watch, again, dead, form, page, reasons};
use crate::{
    Operator,
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    filter::Filter,
    guard::Posted,
    reasons::Reasons,
    repeated,
    shown::{COUNTED, count, counted, name},
};

/// Maximum number of reasons on the confirmation page.
const FEW: usize = 10;

/// How often an interrupted operation continues, and after which delay.
const RESUMPTIONS: u32 = 9;
const REST: Duration = Duration::from_secs(5);

/// A bulk action, with its operator, messages and reason.
struct Change {
    verb: Verb,
    person: Operator,
    outbox: Outbox,
    /// A retry uses only the topic.
    filter: Filter,
    reason: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verb {
    Redrive,
    Discard,
    Retry,
}

impl Verb {
    /// The value of the form field `what`, and the action's name in the journal.
    fn name(self) -> &'static str {
        match self {
            Self::Redrive => "redrive",
            Self::Discard => "discard",
            Self::Retry => "retry",
        }
    }

    /// The words for the action before it begins, while it runs, and after it has ended.
    fn words(self) -> [&'static str; 3] {
        match self {
            Self::Redrive => ["Redrive", "Redriving", "redriven"],
            Self::Discard => ["Discard", "Discarding", "discarded"],
            Self::Retry => ["Retry", "Retrying", "made due"],
        }
    }
}

impl Change {
    /// Reads the action from a form, and checks the operator's permission.
    fn of(app: &App, fields: &Fields, visit: &Visit) -> Result<Self, Failure> {
        let (verb, person) = match fields.text("what") {
            "redrive" => (Verb::Redrive, visit.allowed(|rights| rights.redrive)?),
            "discard" => (Verb::Discard, visit.allowed(|rights| rights.discard)?),
            "retry" => (Verb::Retry, visit.allowed(|rights| rights.run_now)?),
            _ => return Err(Failure::bad("The form does not specify a valid action.")),
        };
        let outbox = app.operated_by(person, fields);
        let reason = fields.given("reason");
        Ok(Self {
            verb,
            person: person.clone(),
            outbox: reason
                .map(|reason| outbox.because(reason))
                .unwrap_or(outbox),
            filter: Filter::unpacked(fields.text("filter")),
            reason: reason.unwrap_or_default().to_owned(),
        })
    }

    fn topic(&self) -> &str {
        self.filter.topic.as_deref().unwrap_or_default()
    }

    fn begin(&self, app: &App) -> Bulk {
        let letters = || {
            self.filter
                .choose(app.dead_letters(&self.outbox, &self.person))
        };
        match self.verb {
            Verb::Redrive => letters().redrive_all(),
            Verb::Discard => letters().discard_all(&self.reason),
            Verb::Retry => app.tables.messages(&self.outbox).retry_all(self.topic()),
        }
    }
}

/// The journal entries of the last operations that have ended in this process. The tables do not show whether an operation still runs.
#[derive(Default)]
pub(crate) struct Ended(Mutex<VecDeque<Uuid>>);

impl Ended {
    const KEPT: usize = 100;

    fn add(&self, entry: Uuid) {
        let mut entries = self.0.lock();
        entries.push_front(entry);
        entries.truncate(Self::KEPT);
    }

    fn contains(&self, entry: Uuid) -> bool {
        let entries = self.0.lock();
        entries.contains(&entry)
    }
}

/// Reads a value that an earlier page has put into the form.
fn carried<T: std::str::FromStr>(text: &str) -> Result<T, Failure> {
    text.parse()
        .map_err(|_| Failure::bad("This form is out of date. Start again from the overview."))
}

/// The button that retries the failing messages of a topic or subscriber, if the operator may.
pub(super) fn retry_button(visit: &Visit, topic: &str) -> Html {
    let filter = Filter {
        topic: Some(topic.to_owned()),
        ..Filter::default()
    };
    html! { @if visit.rights().run_now { (button(visit, Verb::Retry, &filter, "Retry now…")) } }
}

/// A button that leads to a confirmation page.
fn button(visit: &Visit, verb: Verb, filter: &Filter, text: &str) -> Html {
    let inside = html! {
        input type="hidden" name="filter" value=(filter.packed());
        button.plain name="what" value=(verb.name()) { (text) }
    };
    form(visit, "bulk", &inside)
}

/// Shows how many messages would be affected, and asks for confirmation.
pub(crate) async fn ask(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Html, Failure> {
    let change = Change::of(&app, &fields, &visit)?;
    let Change {
        verb, ref filter, ..
    } = change;
    let plan = change.begin(&app).plan_up_to(COUNTED).await?;
    let messages = plan.count();
    let [does, ..] = verb.words();
    let (title, reasons) = match verb {
        Verb::Retry if messages == 0 => {
            return Err(Failure::not_found(
                "No failing message of this topic is waiting for a retry that can be brought forward.",
            ));
        }
        _ if messages == 0 => return Err(Failure::not_found("No dead letters match this filter.")),
        Verb::Retry => (
            format!("{does} {} now?", counted(messages, "failing message")),
            None,
        ),
        Verb::Redrive | Verb::Discard => {
            let letters = filter.choose(app.dead_letters(&app.outbox, visit.operator()));
            (
                format!("{does} {}?", counted(messages, "dead letter")),
                Some(Reasons::of(letters).await?),
            )
        }
    };
    let is_discard = verb == Verb::Discard;
    let main = html! {
        h1 { (title) }
        p {
            @if verb == Verb::Retry {
                "This applies to the messages in " strong { (name(change.topic())) }
                @if !change.topic().contains('@') { ", and any copies for its subscribers," }
                " that have failed and wait for their next attempt. Delayed and postponed messages are not affected, nor are keys \
                 behind dead letters."
            } @else {
                "This applies to all dead letters" (filter.words()) ". Messages that are dead-lettered from now on are not affected."
            }
        }
        p {
            @match verb {
                Verb::Redrive => "The messages become due immediately, and their attempt counts are reset. Messages that keep failing are dead-lettered again.",
                Verb::Discard => {
                    "The messages will never be delivered. Their payloads are deleted; their keys, their errors and your reason are kept. "
                    (dead::UNBLOCKS)
                }
                Verb::Retry => {
                    "Fix the cause first: each message uses one of its attempts. Expiries do not change, and pauses and outages still apply."
                }
            }
        }
        (form(&visit, "bulk/run", &html! {
            input type="hidden" name="what" value=(verb.name());
            input type="hidden" name="filter" value=(filter.packed());
            input type="hidden" name="plan" value=(plan);
            label {
                @if is_discard { "Reason" } @else { "Reason (optional)" }
                input name="reason" value=(change.reason) required[is_discard] autocomplete="off";
            }
            button class=[is_discard.then_some("danger")] { (does) " " (counted(messages, "message")) }
            " "
            a href=(visit.links().home()) { "Cancel" }
        }))
        @if let Some(reasons) = &reasons {
            h2 { "By reason" }
            (reasons::counts(reasons, FEW))
        }
    };
    Ok(page(&visit, &title, Watch::Still, main))
}

/// Starts the operation in the background, unless the same form has already started it, and redirects to its progress page.
pub(crate) async fn run(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let change = Change::of(&app, &fields, &visit)?;
    if change.verb == Verb::Discard && change.reason.is_empty() {
        return Err(Failure::bad(
            "Enter a reason for discarding these messages. It is kept on record after they are deleted.",
        ));
    }
    let plan = carried(fields.text("plan"))?;
    let entry = match repeated::entries(&app, &visit, &fields, change.verb.name())
        .await
        .pop()
    {
        Some(earlier) => earlier.id,
        None => start(app, &change, plan).await?,
    };
    // A 307 redirect makes the browser post the same form to the progress page. Reloading that page does not restart the
    // operation.
    let request = repeated::request(&fields);
    Ok(Redirect::temporary(&format!("progress?entry={entry}&request={request}")).into_response())
}

/// Returns the id of the operation's journal entry.
async fn start(app: Arc<App>, change: &Change, plan: Plan) -> Result<Uuid, outbox::Error> {
    let mut bulk = change.begin(&app).confirmed(plan);
    let entry = bulk.journal_entry().unwrap_or_default();
    let (began, mut has_begun) = mpsc::channel(1);
    let bulk = bulk.resume(RESUMPTIONS, REST).on_progress({
        let began = began.clone();
        move |changed| {
            if changed > 0 {
                let _ = began.try_send(Ok(()));
            }
        }
    });
    let action = change.verb.name();
    tokio::spawn(async move {
        let changed = bulk.await;
        app.ended.add(entry);
        app.forget().await;
        if let Err(error) = &changed {
            tracing::warn!(%error, "a bulk {action} failed");
        }
        let _ = began.try_send(changed.map(drop));
    });
    // Wait for the first change, so that the operator sees the error if the database rejects it.
    has_begun.recv().await.transpose()?;
    Ok(entry)
}

/// Shows the operation's progress. It is read from the journal and from the messages that remain, so any instance of the
/// application can report it.
pub(crate) async fn progress(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
    Posted(fields): Posted,
) -> Result<Html, Failure> {
    let change = Change::of(&app, &fields, &visit)?;
    let plan: Plan = carried(fields.text("plan"))?;
    let query = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let entry: Uuid = carried(query.text("entry"))?;
    let request: u32 = carried(query.text("request"))?;
    let has_ended = app.ended.contains(entry);
    let Progress {
        mut changed, left, ..
    } = change.begin(&app).progress(plan, entry).await?;
    // Two submissions of the form that arrive together share the work.
    if let Some(changed) = changed
        .as_mut()
        .filter(|changed| **changed + left < plan.count())
    {
        let entries = repeated::entries_of(&app, &visit, request, change.verb.name()).await;
        *changed += entries
            .iter()
            .filter(|other| other.id != entry)
            .map(|other| other.count)
            .sum::<u64>();
    }
    let [does, doing, done] = change.verb.words();
    let title = match (left, changed) {
        (0, Some(changed)) => format!("{} {done}", outbox_text::counted(changed, "message")),
        (0, None) => "No confirmed messages remain".to_owned(),
        _ if has_ended => format!("{} not {done}", counted(left, "message")),
        _ => format!("{doing} {}", counted(plan.count(), "message")),
    };
    let settled = plan.count() - left;
    let main = html! {
        h1 { (title) }
        progress max=(plan.count()) value=(settled) aria-label="Progress" { (settled) }
        p role="status" {
            @match (left, changed) {
                (0, Some(changed)) => @match plan.shortfall(changed) {
                    Some(shortfall) => { "Done, but " (shortfall) "." }
                    None => "Done.",
                },
                (0, None) => { "The page may not read the journal, so it cannot tell how many of them this action has " (done) "." }
                (_, Some(changed)) => { (thousands(changed)) " " (done) ", " (count(left)) " remaining." }
                (_, None) => { (count(left)) " remaining." }
            }
        }
        @if left > 0 && has_ended {
            p.notice {
                "The operation has ended before it could change these messages. Another transaction had locked them, or the database failed."
            }
            (button(&visit, change.verb, &change.filter, &format!("{does} the rest…")))
        } @else if left > 0 {
            p { "The operation continues if you leave this page. If the number stops falling, the application was stopped or other transactions have locked the messages. In that case, start the operation again for the rest." }
        }
        (again(&visit, &format!("bulk/progress?entry={entry}&request={request}"), &html! {
            @for name in ["what", "filter", "plan", "reason"] {
                input type="hidden" name=(name) value=(fields.text(name));
            }
            @if left > 0 { button.plain { "Refresh" } }
        }))
        p { a href=(visit.links().home()) { "Back to the overview" } }
    };
    let watch = if left > 0 { Watch::Live } else { Watch::Still };
    Ok(page(&visit, &title, watch, main))
}
