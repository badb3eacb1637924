//! The names under which the copies for a topic's subscribers are stored (`place` in the code). Each subscriber has its own, such as
//! `orders.placed@mailer`. The unnamed handler has `orders.placed@`.
//!
//! A topic can't contain `@`, so these names never collide with a topic, and older relays that don't support subscribers ignore them.

use crate::topic::{self, MAX_TOPIC};

/// The reason of the fan-out guard: the pause that stops older relays from claiming a topic's messages before its subscribers get
/// their copies. Relays recognize the pause by this text, so it must never change.
pub(crate) const FENCE: &str = "delivered to subscribers";

/// The header in which a copy carries the id of the published message.
pub(crate) const MESSAGE_ID: &str = "outbox-message-id";

/// The name under which this subscriber's copies are stored, for messages published to a topic or to one of its lanes.
pub(crate) fn place(published: &str, name: &str) -> String {
    match published.split_once('/') {
        Some((topic, lane)) => format!("{topic}@{name}/{lane}"),
        None => format!("{published}@{name}"),
    }
}

/// Strips the subscriber suffix from a name, leaving the topic that the messages were published to.
pub(crate) fn published_to(place: &str) -> &str {
    place.split_once('@').map_or(place, |(topic, _)| topic)
}

/// Whether `place` is this topic or one of its subscribers.
pub(crate) fn is_of_topic(topic: &str, place: &str) -> bool {
    topic == place || topic == published_to(place)
}

/// Whether `text` is a valid `topic@subscriber` name.
pub(crate) fn is_place(text: &str) -> bool {
    let is_word = |word| topic::check(word).is_ok();
    text.split_once('@').is_some_and(|(topic, name)| {
        is_word(topic) && (name.is_empty() || is_word(name)) && text.len() <= MAX_TOPIC
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscriber_name_contains_its_topic() {
        for (name, expected) in [("mailer", "orders.placed@mailer"), ("", "orders.placed@")] {
            let place = place("orders.placed", name);
            assert_eq!(place, expected);
            assert_eq!(published_to(&place), "orders.placed");
            assert!(is_place(&place));
            assert_eq!(
                super::place("orders.placed/07", name),
                format!("{expected}/07")
            );
        }
        for none in [
            "",
            "orders.placed",
            "@",
            "@mailer",
            "a@b@c",
            "a@B",
            &format!("{}@", "a".repeat(255)),
        ] {
            assert!(!is_place(none), "{none}");
        }
    }
}
