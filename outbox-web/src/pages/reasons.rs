//! The tables that group dead letters by reason, and the page that lists all reasons.

use std::sync::Arc;

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};

use super::{Watch, dead::last_error, form, page};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    filter::Filter,
    reasons::Reasons,
    shown::{COUNTED, count, counted, name, thousands},
};

const TITLE: &str = "Dead letters by reason";

/// The number of reasons on their own page, and on other pages.
const PAGE: usize = 200;
const FEW: usize = 20;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    let query = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let topic = query.exact("topic");
    let reasons = match topic {
        Some(topic) => Arc::new(app.reasons_of(visit.operator(), topic).await?),
        None => app.reasons(visit.operator()).await?,
    };
    let skipped = usize::try_from(query.number("skip")).unwrap_or(usize::MAX);
    let main = html! {
        h1 { (TITLE) @if let Some(topic) = topic { " in " (name(topic)) } }
        @if reasons.reasons.len() > skipped {
            (table(&visit, &reasons, topic, skipped, PAGE))
        } @else {
            p { "There are no " @if skipped > 0 { "more " } "reasons." }
        }
    };
    Ok(page(&visit, TITLE, Watch::Still, main))
}

/// The most frequent reasons of all topics or of one, under a heading.
pub(super) fn section(visit: &Visit, reasons: &Reasons, topic: Option<&str>) -> Html {
    html! { h2 { (TITLE) } (table(visit, reasons, topic, 0, FEW)) }
}

/// Lists up to `most` reasons with their buttons, and links to the rest.
fn table(
    visit: &Visit,
    reasons: &Reasons,
    topic: Option<&str>,
    skipped: usize,
    most: usize,
) -> Html {
    let may_redrive = visit.rights().redrive;
    let end = skipped + most;
    let more = reasons.reasons.len().saturating_sub(end);
    html! {
        table {
            thead {
                tr {
                    th.number scope="col" { "Count" }
                    th scope="col" { "Last error" }
                    th scope="col" { span.unseen { "Actions" } }
                }
            }
            tbody {
                @for (reason, letters) in reasons.reasons.iter().skip(skipped).take(most) {
                    @let filter = Filter {
                        topic: Some(reason.topic.clone()),
                        reason: reason.error.clone(),
                        ..Filter::default()
                    };
                    tr {
                        td.number { (count(*letters)) }
                        td {
                            (last_error(reason.error.as_deref()))
                            @if topic.is_none() { small { (name(&reason.topic)) } }
                        }
                        td.actions {
                            (form(visit, "dead", &html! {
                                input type="hidden" name="filter" value=(filter.packed());
                                button.plain { "Show" }
                                // Without an error text, the filter would match every dead letter of the topic.
                                @if may_redrive && reason.error.as_deref().is_some_and(|error| !error.is_empty()) {
                                    " "
                                    button.plain name="what" value="redrive" formaction=(visit.links().to("bulk")) { "Redrive…" }
                                }
                            }))
                        }
                    }
                }
            }
        }
        @if more > 0 {
            @let all = visit.links().with("reasons", "topic", topic.unwrap_or_default());
            p { a href={ (all) "&skip=" (end) } { (counted(more as u64, "more reason")) } }
        }
        @if reasons.letters >= COUNTED {
            p.note { "These counts cover only the newest " (thousands(COUNTED)) " dead letters." }
        }
    }
}

/// A table of the most frequent reasons, with their counts.
pub(super) fn counts(reasons: &Reasons, most: usize) -> Html {
    let more = reasons.reasons.len().saturating_sub(most);
    html! {
        table {
            thead {
                tr {
                    th.number scope="col" { "Count" }
                    th scope="col" { "Last error" }
                }
            }
            tbody {
                @for (reason, letters) in reasons.reasons.iter().take(most) {
                    tr {
                        td.number { (count(*letters)) }
                        td { (last_error(reason.error.as_deref())) small { (name(&reason.topic)) } }
                    }
                }
            }
        }
        @if more > 0 { p.note { "And " (counted(more as u64, "other reason")) "." } }
    }
}
