//! Helpers for showing a topic's name and counts.

use maud::{Markup, html};
use outbox::operator::TopicStatus;

use crate::shown::{COUNTED, count, number};

/// Splits a name such as `orders.placed@mailer` into the topic and the subscriber's name.
pub(crate) fn split(name: &str) -> (&str, Option<&str>) {
    let (topic, subscriber) = name.split_once('@').unwrap_or((name, ""));
    (topic, Some(subscriber).filter(|name| !name.is_empty()))
}

/// Formats one of a topic's counts, with a `+` if there may be more.
pub(crate) fn topic_count(topic: &TopicStatus<'_>, rows: u64) -> Markup {
    match topic
        .limit
        .is_some_and(|limit| (limit..COUNTED).contains(&rows))
    {
        true => html! { (count(rows)) "+" },
        false => number(rows),
    }
}

/// Whether the row with this name covers a queue. The row of a topic includes the copies for its unnamed handler, `topic@`.
pub(crate) fn is_handler_of(name: &str, queue: &str) -> bool {
    queue == name || queue.strip_suffix('@') == Some(name)
}
