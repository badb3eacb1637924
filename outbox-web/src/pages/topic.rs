//! The page of one topic: its subscribers, traffic, flow, counts, blocked keys and dead letters.

use std::{collections::BTreeSet, sync::Arc};

use axum::{Extension, extract::State, http::Uri};
use maud::{Html, html};
use outbox::operator::{BlockedKey, BlockedKeysPage, BlockerState, RouteStats, TopicStatus};

use super::{
    Watch, all, dead, flow, form, journal, overview, page,
    pause::{self, Notice},
    reasons, selection,
    traffic::{self, View},
    troubles,
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    shown::{age, ago, count, foreign, number, short_key, thousands},
    topics::{queue_with, split},
};

/// The number of blocked keys on a page.
const KEYS: u32 = 100;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Html, Failure> {
    let fields = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let name = fields.text("name");
    let stats = app.stats_of(visit.operator(), name).await?;
    let topics = if name.ends_with('@') {
        stats.topics()
    } else {
        stats.handlers()
    };
    let topic = topics.iter().find(|topic| topic.name == name);
    let subscribers = topics
        .iter()
        .filter(|topic| matches!(split(topic.name), (of, Some(_)) if of == name));
    let subscribers = Vec::from_iter(subscribers);
    let entries = journal::latest(&app, Some(name)).await;
    let view = View::of(&fields);
    let history = app
        .tables
        .traffic(&app.outbox, &[name], view.period())
        .await;
    let traffic = history.as_ref().ok().and_then(|history| history.get(name));
    // The history is still worth showing when the topic's relays have stopped.
    let had_traffic = traffic.is_some_and(|traffic| {
        traffic
            .minutes
            .iter()
            .flatten()
            .any(|minute| minute.delivered > 0)
    });
    // The journal keeps the page of an idle topic available after its pause has ended.
    let is_known = had_traffic
        || !subscribers.is_empty()
        || entries.iter().flatten().any(|entry| entry.topic.is_some());
    let mut idle = TopicStatus::new(name);
    idle.paused = pause::named(&stats, split(name).0);
    let topic = topic.or(is_known.then_some(&idle)).ok_or_else(|| {
        Failure::not_found(format!(
            "Topic {name:?} was not found: it has no stored messages, and no live relay serves it."
        ))
    })?;
    let after = fields.given("after").map(str::parse).transpose()?;
    let blocked = match topic.blocked_keys {
        0 => BlockedKeysPage::default(),
        _ => {
            app.tables
                .blocked_keys(&app.outbox, name, after, KEYS)
                .await?
        }
    };
    let reasons = match topic.dead {
        0 => None,
        _ => Some(app.reasons_of(visit.operator(), name).await?),
    };
    let main = html! {
        h1 { (foreign(name)) }
        @if let (of, Some(_)) = split(name) {
            p.lead { "A subscriber of " a href=(visit.links().with("topic", "name", of)) { (foreign(of)) } }
        }
        (Notice::show(&fields, pause::lifted_by(&stats, name).next().is_some()))
        (all::notice(&stats))
        (troubles::list(&visit, topic, traffic, reasons.as_ref()).unwrap_or_default())
        @if !subscribers.is_empty() {
            h2 { "Subscribers" }
            (overview::table(&visit, &subscribers, None, |topic, _| troubles::list(&visit, topic, None, None)))
        }
        @if blocked.total > 0 {
            h2 #blocked { "Blocked keys" }
            (keys(&visit, &blocked.keys))
            @if after.is_some() || blocked.next.is_some() {
                @let first_page = visit.links().with("topic", "name", name);
                p { "Showing " (blocked.keys.len()) " of " (thousands(blocked.total)) " keys." }
                nav aria-label="Pages" {
                    @if after.is_some() { a href={ (first_page) "#blocked" } { "First page" } }
                    @if let Some(next) = blocked.next { a rel="next" href={ (first_page) "&after=" (next) "#blocked" } { "Next page" } }
                }
            }
        }
        @if subscribers.is_empty() || had_traffic || topic.consumer.is_some() {
            h2 { "Traffic" }
            @if let Err(error) = &history { (traffic::unreadable(error)) }
            @if let Some(traffic) = traffic { (traffic::section(&visit, topic, traffic, view)) }
        }
        h2 { "Messages" }
        @if !topic.versions.is_empty() { (counts(topic)) }
        @if !subscribers.is_empty() {
            p { "The copies for named subscribers are counted in the table of subscribers." }
        } @else if topic.versions.is_empty() {
            p { "The topic has no stored messages." }
        }
        @if topic.due > 0 {
            @let [minute, ten, hour, older] = topic.due_by_age.map(count);
            p { "Due for under a minute: " (minute) "; under 10 min: " (ten) "; under an hour: " (hour) "; longer: " (older) "." }
        }
        (postponed(&visit, topic))
        @if topic.waiting() > 0 {
            p { a href=(visit.links().with("waiting", "topic", queue_with(topic, |route| route.due + route.scheduled))) { "Browse waiting messages" } }
        }
        (form(&visit, "find", &html! {
            input type="hidden" name="topic" value=(name);
            button.plain { "Show recent messages" }
        }))
        @if let Some(reasons) = reasons { (reasons::section(&visit, &reasons, Some(name))) }
        h2 { "Flow" }
        (flow::section(&visit, &stats, name))
        (pause::section(&visit, &stats, topic))
        (journal::section(&visit, &entries, None))
        (journal::link(&visit, &entries, Some(name)))
    };
    Ok(page(&visit, name, Watch::Live, main))
}

fn counts(topic: &TopicStatus<'_>) -> Html {
    html! {
        table {
            thead {
                tr {
                    th scope="col" { "Version" }
                    th.number scope="col" { "Due" }
                    th.number scope="col" { "Delayed" }
                    th.number scope="col" { "Failing" }
                    th.number scope="col" { "Running" }
                    th.number scope="col" { "Dead" }
                    th.number.extra scope="col" { "Kept" }
                }
            }
            tbody {
                @for version in BTreeSet::from_iter(topic.versions.iter().map(|route| route.version)) {
                    // An unnamed handler has a second route for its copies.
                    @let routes = || topic.versions.iter().copied().filter(move |route| route.version == version);
                    @let sum = |of: fn(&RouteStats) -> u64| number(routes().map(of).sum());
                    tr {
                        th scope="row" { (version) }
                        td.number { (sum(|route| route.due)) }
                        td.number { (sum(|route| route.delayed)) }
                        td.number { (sum(|route| route.failing)) }
                        td.number { (sum(|route| route.processing)) }
                        td.number { (sum(|route| route.dead)) }
                        td.number.extra { (sum(|route| route.delivered)) }
                    }
                }
            }
        }
    }
}

fn postponed(visit: &Visit, topic: &TopicStatus<'_>) -> Html {
    html! {
        @for route in &topic.versions {
            @if let Some((oldest, id)) = route.oldest_postponed.zip(route.last_postponed) {
                p {
                    "Postponed by the handler" @if topic.versions.len() > 1 { ", in version " (route.version) }
                    ": " (count(route.postponed)) ". The oldest was published " (age(oldest)) " ago. "
                    a href=(visit.links().to(&format!("messages/{id}"))) { "View the latest" }
                }
            }
        }
    }
}

fn keys(visit: &Visit, keys: &[BlockedKey]) -> Html {
    html! {
        table {
            thead {
                tr {
                    th scope="col" { "Key" }
                    th scope="col" { "Blocked by" }
                    th.number scope="col" { "Waiting" }
                }
            }
            tbody {
                @for key in keys {
                    tr {
                        th scope="row" { (short_key(key.key.as_deref())) }
                        td {
                            a href=(visit.links().to(&format!("messages/{}", key.blocker.id))) {
                                (describe_blocker(key.blocker.state))
                            }
                            @if key.blocker.topic != key.topic { " in " (foreign(&key.blocker.topic)) }
                            @if let Some(failure) = key.blocker.last_failure.as_ref().map(|failure| visit.visible(failure)) {
                                @if let Some(reason) = failure.postponement() {
                                    ": " (dead::last_error(Some(reason)))
                                } @else {
                                    ", failed " (ago(failure.at)) " ago: " (dead::last_error(Some(&failure.text)))
                                }
                            }
                            @if key.blocker.state == BlockerState::Dead { (selection::for_blocker(visit, key.blocker.id)) }
                        }
                        td.number { (count(key.waiting)) }
                    }
                }
            }
        }
    }
}

fn describe_blocker(state: BlockerState) -> &'static str {
    match state {
        BlockerState::Dead => "a dead letter",
        BlockerState::Paused => "a paused message",
        BlockerState::Unrouted => "a message that no live relay serves",
        BlockerState::Unavailable => "a message that waits for an unavailable dependency",
        BlockerState::Retrying => "a message that will be retried",
        BlockerState::Postponed => "a postponed message",
        _ => "a message that has not been delivered yet",
    }
}
