//! The overview page: the problems, most severe first, one row for each topic, and dead letters grouped by reason.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};
use outbox::operator::{Problem, Stats, TopicStatus, Traffic};

use super::{Watch, all, flow, journal, page, pause::Notice, reasons, traffic, troubles};
use crate::{
    app::App,
    around::Visit,
    chart::{Figure, Series},
    failure::Failure,
    fields::Fields,
    shown::{age, ago, counted, foreign, name, number, rate},
    topics::{queue_with, topic_count},
};

/// The number of topics on one page.
const PAGE: usize = 100;

/// The period of the sparklines.
const PERIOD: Duration = Duration::from_hours(1);

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    let stats = app.stats(visit.operator()).await?;
    let topics = stats.handlers();
    let query = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let part = query.text("name").trim();
    let matching: Vec<_> = topics
        .iter()
        .filter(|topic| topic.name.contains(part))
        .collect();
    let pages = matching.len().div_ceil(PAGE).max(1);
    let current = usize::try_from(query.number("page"))
        .unwrap_or(pages)
        .clamp(1, pages);
    let shown = matching.chunks(PAGE).nth(current - 1).unwrap_or_default();
    let names: Vec<_> = shown.iter().map(|topic| topic.name).collect();
    let history = app.tables.traffic(&app.outbox, &names, PERIOD).await;
    let reasons = if topics.iter().any(|topic| topic.dead > 0) {
        Some(app.reasons(visit.operator()).await?)
    } else {
        None
    };
    let journal = journal::latest(&app, None).await;
    let mut incidents = stats.incidents();
    incidents.retain(|incident| {
        incident
            .topics
            .iter()
            .any(|topic| names.contains(&topic.name))
    });
    let main = html! {
        h1 { "Topics" }
        (Notice::show(&query, stats.all_paused.is_some()))
        (all::notice(&stats))
        (gaps(&stats))
        (summary(&topics))
        @if topics.len() > PAGE || !part.is_empty() {
            form action=(visit.links().home()) {
                label { "Topic name contains" input name="name" value=(part) autocomplete="off"; }
                button.plain { "Filter" }
            }
            @if shown.is_empty() { p { "No topic matches." } }
        }
        @if !shown.is_empty() {
            (troubles::incidents(&visit, &incidents, reasons.as_deref()))
            (table(&visit, shown, history.as_ref().ok(), troubles::backlog))
            @match &history {
                Ok(_) => small { "The pictures show the last hour. In a grey period, no relay reported." },
                Err(error) => (traffic::unreadable(error)),
            }
        }
        @if pages > 1 { (paging(part, current, pages)) }
        @if let Some(reasons) = reasons.filter(|reasons| reasons.letters > 0) {
            (reasons::section(&visit, &reasons, None))
        }
        h2 { "Relays" }
        (flow::relays(&stats))
        (all::section(&visit, &stats))
        (journal::section(&visit, &journal, None))
        (journal::link(&visit, &journal, None))
    };
    Ok(page(&visit, "Topics", Watch::Live, main))
}

fn gaps(stats: &Stats) -> Html {
    html! {
        @for (name, source) in &stats.sources {
            @if let Some((gap, at)) = source.recent_gap() {
                p.summary {
                    span.tag { "gap" }
                    " The source " (foreign(name)) " missed records " (ago(at)) " ago: " (foreign(gap))
                }
            }
        }
    }
}

fn summary(topics: &[TopicStatus<'_>]) -> Html {
    let troubled = topics
        .iter()
        .filter(|topic| !matches!(topic.problems()[..], [] | [Problem::WasUnavailable]));
    let troubled = troubled.count();
    let waiting = topics
        .iter()
        .any(|topic| topic.waiting() + topic.running > 0);
    html! {
        p.summary {
            @match (topics.len(), troubled, waiting) {
                (0, ..) => "The outbox is empty, and no relay is running.",
                (_, 0, false) => "All messages are delivered.",
                (_, 0, true) => "No topics need attention.",
                (all, 1, _) => { "1 of " (counted(all as u64, "topic")) " needs attention." }
                (all, troubled, _) => { (troubled) " of " (counted(all as u64, "topic")) " need attention." }
            }
        }
    }
}

/// The counts of each topic, with its `notes` below them.
pub(super) fn table(
    visit: &Visit,
    topics: &[&TopicStatus<'_>],
    history: Option<&BTreeMap<String, Traffic>>,
    notes: impl Fn(&TopicStatus<'_>, Option<&Traffic>) -> Option<Html>,
) -> Html {
    html! {
        table.topics {
            thead {
                tr {
                    th scope="col" { "Topic" }
                    @for title in ["Deliveries", "Failing", "Waiting", "Oldest", "Dead"] { th.number scope="col" { (title) } }
                }
            }
            @for topic in topics {
                @let traffic = history.and_then(|history| history.get(topic.name));
                tbody {
                    (row(visit, topic, traffic))
                    @if let Some(notes) = notes(topic, traffic) {
                        tr { td colspan="6" { (notes) } }
                    }
                }
            }
        }
    }
}

fn row(visit: &Visit, topic: &TopicStatus<'_>, traffic: Option<&Traffic>) -> Html {
    let sparkline = |figure| {
        traffic
            .map(|traffic| Series::new(figure, traffic).sparkline())
            .unwrap_or_default()
    };
    html! {
        tr {
            th scope="row" { a href=(visit.links().with("topic", "name", topic.name)) { (name(topic.name)) } }
            td.number {
                @match topic.activity.map_or(0, |activity| activity.delivered_per_hour) {
                    0 => (number(0)),
                    per_hour => (rate(per_hour)),
                }
                (sparkline(Figure::Deliveries))
            }
            td.number { (topic_count(topic, topic.failing)) (sparkline(Figure::Failures)) }
            td.number { (topic_count(topic, topic.waiting())) (sparkline(Figure::Backlog)) }
            td.number {
                @if let Some(oldest) = topic.oldest_due { (age(oldest)) } @else { span.none { "–" } }
                (sparkline(Figure::Delay))
            }
            td.number {
                @if topic.dead > 0 {
                    a href=(visit.links().with("dead", "topic", queue_with(topic, |route| route.dead))) { (topic_count(topic, topic.dead)) }
                } @else { (number(0)) }
            }
        }
    }
}

fn paging(part: &str, current: usize, pages: usize) -> Html {
    let part: String = form_urlencoded::byte_serialize(part.as_bytes()).collect();
    html! {
        p.choices {
            span { "Page " (current) " of " (pages) }
            @if current > 1 { a href={ "?name=" (part) "&page=" (current - 1) } { "Previous topics" } }
            @if current < pages { a href={ "?name=" (part) "&page=" (current + 1) } { "More topics" } }
        }
    }
}
