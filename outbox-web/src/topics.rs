//! Helpers for showing a topic's name and counts.

use maud::{Html, html};
use outbox::operator::{RouteStats, TopicStatus};

use crate::shown::{COUNTED, count, number};

/// Splits a name such as `orders.placed@mailer` into the topic and the subscriber's name.
pub(crate) fn split(name: &str) -> (&str, Option<&str>) {
    let (topic, subscriber) = name.split_once('@').unwrap_or((name, ""));
    (topic, Some(subscriber).filter(|name| !name.is_empty()))
}

/// Formats one of a topic's counts, with a `+` if there may be more.
pub(crate) fn topic_count(topic: &TopicStatus<'_>, rows: u64) -> Html {
    if topic
        .limit
        .is_some_and(|limit| (limit..COUNTED).contains(&rows))
    {
        html! { (count(rows)) "+" }
    } else {
        number(rows)
    }
}

/// Whether the row with this name covers a queue. The row of a topic includes the copies for its unnamed handler, `topic@`.
pub(crate) fn is_handler_of(name: &str, queue: &str) -> bool {
    queue == name || queue.strip_suffix('@') == Some(name)
}

/// The name that selects the messages behind one of a row's counts. The plain topic would also select the copies for named subscribers, so
/// this is `topic@` if all counted messages are copies for the unnamed handler.
pub(crate) fn queue_with<'s>(topic: &TopicStatus<'s>, count: fn(&RouteStats) -> u64) -> &'s str {
    let mut counted = topic
        .versions
        .iter()
        .copied()
        .filter(|route| count(route) > 0);
    match counted.next() {
        Some(first) if counted.all(|route| route.topic == first.topic) => &first.topic,
        _ => topic.name,
    }
}
