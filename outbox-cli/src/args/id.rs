//! Parsers for message ids.

use uuid::Uuid;

/// The id of a dead letter.
pub(super) fn of_dead(text: &str) -> Result<Uuid, String> {
    read(text, "`outbox dead list` prints the ids")
}

/// The id of a pending message.
pub(super) fn of_waiting(text: &str) -> Result<Uuid, String> {
    read(text, "`outbox find` prints the ids")
}

/// The id of a message in any state.
pub(super) fn of_any(text: &str) -> Result<Uuid, String> {
    read(text, "the logs and `outbox find` print the ids")
}

fn read(text: &str, source: &str) -> Result<Uuid, String> {
    text.parse()
        .map_err(|_| format!("`{text}` is not a message id (a UUID); {source}"))
}
