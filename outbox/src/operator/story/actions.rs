//! The actions that a message's state allows.

use super::{Standing, Story};
use crate::store::MessageRow;

/// A change that an operator can make to one message. See [`Story::allows`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageAction {
    /// End a delay or backoff, with [`Messages::run_now`](crate::operator::Messages::run_now).
    RunNow,
    /// Retry a dead letter, with [`DeadLetters::redrive`](crate::operator::DeadLetters::redrive).
    Redrive,
    /// Give up on a waiting message, with [`DeadLetters::add`](crate::operator::DeadLetters::add).
    DeadLetter,
    /// Delete a waiting message, with [`Messages::cancel`](crate::operator::Messages::cancel).
    Cancel,
    /// Delete a dead letter, with [`DeadLetters::discard`](crate::operator::DeadLetters::discard).
    Discard,
}

/// Why a message does not allow an action. Returned by [`Story::obstacle`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Obstacle {
    /// The message was discarded.
    Discarded,
    /// The message was delivered.
    Delivered,
    /// The message is a dead letter, and the action is for waiting messages.
    Dead,
    /// The action is for dead letters, and the message is not one.
    NotDead,
    /// The dead letter was erased, and can only be discarded.
    Erased,
    /// A relay has the message in flight.
    Running,
    /// The message's lease has expired, and a relay must reclaim it first.
    Abandoned,
    /// The message cannot overtake an earlier message of its key.
    Blocked,
    /// The message has no delay or backoff left.
    AlreadyDue,
    /// The message's due time is its position in an ordered topic.
    Ordered,
}

impl Story {
    /// Whether the message allowed this action when it was read. The action can still be refused, for example because a relay has
    /// claimed the message since.
    #[must_use]
    pub fn allows(&self, action: MessageAction) -> bool {
        self.obstacle(action).is_none()
    }

    /// Returns the reason why the message does not [allow](Self::allows) this action, if there is one.
    #[must_use]
    pub fn obstacle(&self, action: MessageAction) -> Option<Obstacle> {
        use MessageAction::{Cancel, DeadLetter, Discard, Redrive, RunNow};

        match (&self.standing, action) {
            (Standing::Discarded { .. }, _) => Some(Obstacle::Discarded),
            (Standing::Delivered { .. } | Standing::Remembered { .. }, _) => {
                Some(Obstacle::Delivered)
            }
            (Standing::Dead { .. }, Redrive) if self.is_erased => Some(Obstacle::Erased),
            (Standing::Dead { .. }, Redrive | Discard) => None,
            (Standing::Dead { .. }, _) => Some(Obstacle::Dead),
            (_, Redrive | Discard) => Some(Obstacle::NotDead),
            (Standing::Running { .. }, _) => Some(Obstacle::Running),
            (Standing::Abandoned { .. }, _) => Some(Obstacle::Abandoned),
            (Standing::Blocked { .. } | Standing::WaitingInGroup { .. }, RunNow) => {
                Some(Obstacle::Blocked)
            }
            (_, RunNow) => self.timing_obstacle,
            (_, Cancel | DeadLetter) => None,
        }
    }
}

/// Why a row's next attempt cannot be brought forward, by the database's clock.
pub(super) fn timing_obstacle(row: &MessageRow) -> Option<Obstacle> {
    if row.next_attempt_at() <= row.now {
        return Some(Obstacle::AlreadyDue);
    }
    (row.route.lane.is_some() && row.due_at > row.now).then_some(Obstacle::Ordered)
}
