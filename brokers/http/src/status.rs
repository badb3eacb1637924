//! What the status of a response means for the message.

use std::collections::BTreeMap;

/// What the relay does with a message when the receiver answers with a certain status; see
/// [`HttpBuilder::on_status`](crate::HttpBuilder::on_status).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StatusAction {
    /// The receiver has the message.
    Delivered,
    /// The attempt counts as failed, and the message is sent again after the backoff while attempts are left. After a 429 or 503,
    /// a `Retry-After` replaces the backoff, up to 15 minutes. Other messages continue.
    Retry,
    /// The receiver is at fault. No attempt is counted, and the whole topic waits. A `Retry-After` applies to all relays.
    Unavailable,
    /// The receiver will never accept this message, which becomes a dead letter at once.
    DeadLetter,
}

/// The statuses whose action is not the default one.
#[derive(Default)]
pub(crate) struct Statuses(pub(crate) BTreeMap<u16, StatusAction>);

impl Statuses {
    pub(crate) fn action(&self, status: u16) -> StatusAction {
        self.0.get(&status).copied().unwrap_or(match status {
            200..300 => StatusAction::Delivered,
            300..400 | 401 | 403 | 404 | 407 | 410 | 429 | 502..=504 => StatusAction::Unavailable,
            // The method, the URL and the content headers are the same for every message of a topic. As dead letters, these
            // would turn one wrong setting into a dead backlog.
            405 | 406 | 411 | 414 | 415 => StatusAction::Unavailable,
            400 | 412 | 413 | 422 | 431 => StatusAction::DeadLetter,
            _ => StatusAction::Retry,
        })
    }
}
