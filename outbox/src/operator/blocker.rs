//! The message that a blocked key waits for, and its state.

use std::fmt;

use uuid::Uuid;

use super::story::Around;
use crate::{
    lifecycle::MessageState,
    operator::Standing,
    store::{Failure, MessageRow},
};

/// The message that a [blocked key](crate::operator::BlockedKey) waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Blocker {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic, with the subscriber's name if the message is a subscriber's copy.
    pub topic: String,
    /// Why the message has not been delivered.
    pub state: BlockerState,
    /// The message's last failure, if it has failed.
    pub last_failure: Option<Failure>,
}

/// Why a [`Blocker`] has not been delivered. `Display` prints the variant's name in lower case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum BlockerState {
    /// The message is a dead letter, which an operator must redrive, discard or skip.
    Dead,
    /// The message's topic is paused.
    Paused,
    /// No live relay serves the message's topic and version.
    Unrouted,
    /// A dependency of the message's handler or sink is unavailable.
    Unavailable,
    /// The message has failed, and is retried automatically.
    Retrying,
    /// The message has not failed, and is waiting for its turn or is in flight.
    Waiting,
    /// The message's handler has postponed it.
    Postponed,
}

impl Blocker {
    pub(super) fn of(row: &MessageRow, around: &Around<'_>) -> Self {
        let state = match (&row.state, around.waiting(row)) {
            (MessageState::Dead, _) => BlockerState::Dead,
            (_, Standing::Paused { .. }) => BlockerState::Paused,
            (_, Standing::Unrouted) => BlockerState::Unrouted,
            (_, Standing::Unavailable { .. }) => BlockerState::Unavailable,
            _ if row.postponement().is_some() => BlockerState::Postponed,
            _ if row.errors.is_empty() => BlockerState::Waiting,
            _ => BlockerState::Retrying,
        };
        Self {
            id: row.id,
            topic: row.route.queue.to_string(),
            state,
            last_failure: row.errors.last().cloned(),
        }
    }
}

impl fmt::Display for BlockerState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Dead => "dead",
            Self::Paused => "paused",
            Self::Unrouted => "unrouted",
            Self::Unavailable => "unavailable",
            Self::Retrying => "retrying",
            Self::Waiting => "waiting",
            Self::Postponed => "postponed",
        })
    }
}
