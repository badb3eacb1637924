//! The JSON form of a dead letter, and the displayed form of its topic.

use outbox::operator::{DeadLetter, Failure as Attempt};
use serde_json::{Value, json};

use crate::show::{cut, time};

/// Shortens a topic that is longer than any valid one. Plain SQL can insert a topic of any length.
pub(super) fn topic(topic: &str) -> String {
    cut(crate::show::handler(topic), 255)
}

pub(super) fn as_json(letter: &DeadLetter) -> Value {
    let errors = letter.errors.iter().map(
        |Attempt {
             attempt, at, text, ..
         }| { json!({"attempt": attempt, "at": time(*at), "text": text}) },
    );
    json!({
        "id": letter.id,
        "topic": letter.topic,
        "version": letter.version,
        "key": letter.key,
        "attempts": letter.attempts,
        "redrives": letter.redrives,
        "created_at": time(letter.created_at),
        "died_at": time(letter.died_at),
        "erased": letter.is_erased,
        "waiting_behind": letter.waiting_behind,
        "errors": errors.collect::<Vec<_>>(),
    })
}
