//! The page of one topic: its traffic, flow, counts, blocked keys and dead letters, and the pause form.

use std::{collections::BTreeSet, sync::Arc};

use axum::{
    Extension,
    extract::State,
    http::Uri,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Markup, html};
use outbox::operator::{BlockedKey, BlockedKeysPage, BlockerState, RouteStats, TopicStatus};

use super::{
    Watch, all, dead, flow, form, page,
    traffic::{self, View},
    troubles,
};
use crate::{
    app::App,
    around::Visit,
    failure::Failure,
    fields::Fields,
    guard::Posted,
    shown::{age, ago, beginning, count, foreign, number, thousands},
};

const FEW: usize = 20;

/// The number of blocked keys on a page.
const KEYS: u32 = 100;

pub(crate) async fn show(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    uri: Uri,
) -> Result<Markup, Failure> {
    let fields = Fields::read(uri.query().unwrap_or_default().as_bytes());
    let name = fields.text("name");
    let stats = app.stats_of(name).await?;
    let topics = if name.ends_with('@') {
        stats.topics()
    } else {
        stats.handlers()
    };
    let topic = topics.iter().find(|topic| topic.name == name);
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
    let idle = TopicStatus::new(name);
    let topic = topic.or(had_traffic.then_some(&idle)).ok_or_else(|| {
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
        _ => Some(app.reasons_of(name).await?),
    };
    let main = html! {
        h1 { (foreign(name)) }
        (all::notice(&stats))
        (troubles::list(&visit, topic, traffic, reasons.as_ref()).unwrap_or_default())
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
        h2 { "Traffic" }
        @if let Err(error) = &history { (traffic::unreadable(error)) }
        @if let Some(traffic) = traffic { (traffic::section(&visit, topic, traffic, view)) }
        h2 { "Messages" }
        @if !topic.versions.is_empty() { (counts(topic)) } @else { p { "The topic has no stored messages." } }
        @if topic.due > 0 {
            @let [minute, ten, hour, older] = topic.due_by_age.map(count);
            p { "Due for under a minute: " (minute) "; under 10 min: " (ten) "; under an hour: " (hour) "; longer: " (older) "." }
        }
        (postponed(&visit, topic))
        @if topic.waiting() > 0 {
            p { a href=(visit.links().with("waiting", "topic", name)) { "Browse waiting messages" } }
        }
        (form(&visit, "find", &html! {
            input type="hidden" name="topic" value=(name);
            button.plain { "Show recent messages" }
        }))
        @if let Some(reasons) = reasons {
            h2 { "Dead letters by reason" }
            (dead::reasons_table(&visit, &reasons, FEW, dead::Of::OneTopic))
        }
        h2 { "Flow" }
        (flow::section(&visit, &stats, name))
        (pause(&visit, topic))
    };
    Ok(page(&visit, name, Watch::Live, main))
}

fn counts(topic: &TopicStatus<'_>) -> Markup {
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

fn postponed(visit: &Visit, topic: &TopicStatus<'_>) -> Markup {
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

fn pause(visit: &Visit, topic: &TopicStatus<'_>) -> Markup {
    let own_pause = topic
        .paused
        .filter(|pause| crate::topics::is_handler_of(topic.name, &pause.topic));
    let name = html! { input type="hidden" name="topic" value=(own_pause.map_or(topic.name, |pause| &pause.topic)); };
    html! {
        @if visit.rights().pause {
            h2 { "Deliveries" }
            @if own_pause.is_some() || topic.unavailable.is_some_and(|lacks| lacks.until.is_some()) {
                (form(visit, "topic/resume", &html! { (name) button { "Resume deliveries" } }))
            } @else {
                (form(visit, "topic/pause", &html! {
                    (name)
                    label { "Reason for pausing" input name="reason" required autocomplete="off"; }
                    button.plain { "Pause" }
                }))
            }
        }
    }
}

fn keys(visit: &Visit, keys: &[BlockedKey]) -> Markup {
    let may_pass_over = visit.rights().discard;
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
                        th scope="row" { (beginning(key.key.as_deref().unwrap_or("no key"), 80)) }
                        td {
                            a href=(visit.links().to(&format!("messages/{}", key.blocker.id))) {
                                (describe_blocker(key.blocker.state))
                            }
                            @if key.blocker.topic != key.topic { " in " (foreign(&key.blocker.topic)) }
                            @if let Some(failure) = &key.blocker.last_failure {
                                @if let Some(reason) = failure.postponement() {
                                    ": " (dead::last_error(Some(reason)))
                                } @else {
                                    ", failed " (ago(failure.at)) " ago: " (dead::last_error(Some(&failure.text)))
                                }
                            }
                            @if let Some(name) = key.key.as_deref().filter(|_| may_pass_over && key.blocker.state == BlockerState::Dead) {
                                (form(visit, "topic/pass-over", &html! {
                                    input type="hidden" name="topic" value=(key.blocker.topic);
                                    input type="hidden" name="key" value=(packed(name));
                                    button.plain { "Skip message" }
                                }))
                            }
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

/// URL-encodes a value for a hidden field, because browsers normalize line endings in form values.
fn packed(value: &str) -> String {
    form_urlencoded::byte_serialize(value.as_bytes()).collect()
}

fn back(name: &str) -> Response {
    let mut query = form_urlencoded::Serializer::new(String::new());
    let query = query.append_pair("name", name).finish();
    Redirect::to(&format!("../topic?{query}")).into_response()
}

pub(crate) async fn pause_it(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.pause)?;
    let topic = fields.text("topic");
    app.tables
        .pause(&app.operated_by(person), topic, fields.given("reason"))
        .await?;
    app.forget().await;
    Ok(back(topic))
}

pub(crate) async fn resume_it(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.pause)?;
    let topic = fields.text("topic");
    app.tables.resume(&app.operated_by(person), topic).await?;
    app.forget().await;
    Ok(back(topic))
}

pub(crate) async fn pass_over(
    State(app): State<Arc<App>>,
    Extension(visit): Extension<Visit>,
    Posted(fields): Posted,
) -> Result<Response, Failure> {
    let person = visit.allowed(|rights| rights.discard)?;
    let topic = fields.text("topic");
    let key = Fields::read(format!("key={}", fields.text("key")).as_bytes());
    app.tables
        .pass_over(&app.operated_by(person), topic, key.text("key"))
        .await?;
    app.forget().await;
    Ok(back(topic))
}
