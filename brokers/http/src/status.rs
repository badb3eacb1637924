//! Maps response statuses to actions.

use std::collections::BTreeMap;

/// The action that the relay takes when the receiver responds with a given status. See
/// [`HttpBuilder::on_status`](crate::HttpBuilder::on_status).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatusAction {
    /// The receiver has accepted the message.
    Delivered,
    /// The attempt counts as failed, and the message is retried after the backoff if it has attempts left. On a 429 or 503, a
    /// `Retry-After` of up to 15 minutes replaces the backoff. Other messages continue.
    Retry,
    /// The receiver cannot accept any messages at the moment. No attempt is counted, and the whole topic waits. A `Retry-After`
    /// applies to all relays.
    Unavailable,
    /// The receiver will never accept this message, so it is dead-lettered immediately.
    DeadLetter,
    /// The status could mean that the receiver accepts no messages, or that it refuses only this one. No attempt is counted, and
    /// other messages continue. If they succeed and this one keeps failing, it is treated as with `Retry`. If they fail too, the
    /// whole topic waits.
    Ambiguous,
}

/// Overrides of the default actions, by status.
#[derive(Default)]
pub(crate) struct Statuses(pub(crate) BTreeMap<u16, StatusAction>);

impl Statuses {
    pub(crate) fn action(&self, status: u16) -> StatusAction {
        self.0.get(&status).copied().unwrap_or(match status {
            200..300 => StatusAction::Delivered,
            300..400 | 401 | 407 | 429 | 502 | 503 => StatusAction::Unavailable,
            400 | 403 | 404 | 410 | 504 => StatusAction::Ambiguous,
            // The method, the URL and the content headers are the same for every message of a topic. If these statuses meant
            // `DeadLetter`, one wrong setting would dead-letter the entire backlog.
            405 | 406 | 411 | 414 | 415 => StatusAction::Unavailable,
            412 | 413 | 422 | 431 => StatusAction::DeadLetter,
            _ => StatusAction::Retry,
        })
    }
}
