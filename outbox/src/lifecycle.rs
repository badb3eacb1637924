//! The state transitions of a message, as pure functions.
//!
//! ```text
//! publish → pending ──claim──→ processing ──settle──→ (deleted | delivered | pending | dead)
//!              ↑                 │     ↑ │
//!              ├─────release─────┘     │ └─claim after the lease expired: processing, or dead
//!              └──redrive── dead       └──
//! ```

use std::{fmt, time::Duration};

use crate::handler::Decision;

/// The state of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum MessageState {
    /// Waiting to be delivered: immediately, at its due time, or after a backoff.
    Pending,
    /// Claimed by a relay that holds a lease on it.
    Processing,
    /// Handled successfully. The row is kept only if the relay's retention keeps delivered messages.
    Delivered,
    /// Dead-lettered. The message is not attempted again unless an operator redrives it.
    Dead,
}

impl MessageState {
    /// Returns the value that is stored in the table's `state` column.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Processing => "processing",
            Self::Delivered => "delivered",
            Self::Dead => "dead",
        }
    }

    pub(crate) fn parse(text: &str) -> Option<Self> {
        [Self::Pending, Self::Processing, Self::Delivered, Self::Dead]
            .into_iter()
            .find(|state| state.as_str() == text)
    }
}

impl fmt::Display for MessageState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The longest delay: 100 years. Much longer delays would overflow a database's time type.
pub(crate) const LONGEST_DELAY: Duration = Duration::from_hours(100 * 365 * 24);

/// The retry policy: the number of attempts, and the backoff between them.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Retry {
    pub(crate) max_attempts: u32,
    pub(crate) base: Duration,
    pub(crate) cap: Duration,
    /// The fraction of the delay that is random, from 0 (none) to 1 (all).
    pub(crate) jitter: f64,
    /// The topic is ordered, so [`CRASHES_IN_ORDER`] applies.
    pub(crate) is_ordered: bool,
}

/// An ordered message is dead-lettered after this many crashes in a row, even if it has attempts left. Each crash stops all keys of the
/// process's lanes until their leases have expired.
const CRASHES_IN_ORDER: u32 = 3;

/// The first attempts of a message, which take about four minutes by default. Only these may cost other messages something: repeated
/// crashes, frequent moves of a lane, or a wait of a key that has asked not to be blocked. The later ones wait for the end of a long outage.
pub(crate) const EARLY_ATTEMPTS: u32 = 10;

/// What a relay does with a message whose earlier claims ended without a settle.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reclaim {
    /// Run it alongside other messages.
    Run,
    /// Run it in isolation, with no other row claimed by this process. It may have crashed the previous process.
    Alone,
    /// Dead-letter it, because it has no attempts left, or has crashed too often.
    Dead,
}

impl Retry {
    /// The number of consecutive claims that may end without a settle before the message gets an isolated run.
    fn suspicion(&self) -> u32 {
        if self.is_ordered {
            CRASHES_IN_ORDER - 1
        } else {
            self.max_attempts.saturating_sub(1).clamp(1, 2)
        }
    }

    /// Decides what to do with a claimed message, from the row's counters *before* that claim.
    ///
    /// A crash costs every in-flight message an attempt. Before such a message is dead-lettered, it therefore gets an isolated run, in
    /// which no other message can be the cause. It gets that run even beyond `max_attempts` if its last attempt was not isolated. The
    /// only exception is `max_attempts = 1`. After the [early attempts](EARLY_ATTEMPTS), a crash in an isolated run is the last one.
    pub(crate) fn reclaim(&self, attempts: u32, unsettled: u32) -> Reclaim {
        let used_up = attempts >= self.max_attempts;
        let ran_alone = unsettled > self.suspicion() || self.max_attempts == 1;
        match (used_up, unsettled) {
            (_, CRASHES_IN_ORDER..) if self.is_ordered => Reclaim::Dead,
            (true, 0) => Reclaim::Dead,
            _ if ran_alone && (used_up || attempts >= EARLY_ATTEMPTS) => Reclaim::Dead,
            (true, _) => Reclaim::Alone,
            (false, _) if unsettled >= self.suspicion() => Reclaim::Alone,
            (false, _) => Reclaim::Run,
        }
    }

    /// The text of the dead letter when [`reclaim`](Self::reclaim) gives up on a message with these counters.
    pub(crate) fn gave_up(&self, attempts: u32, unsettled: u32) -> String {
        match unsettled {
            0 => format!("gave up: all {} attempts are used up", self.max_attempts),
            _ => format!(
                "gave up after {attempts} attempts: the last one ended without a result (its relay crashed, or lost the lease)"
            ),
        }
    }

    /// The row's `unsettled` after a claim for an isolated run. It exceeds the threshold, so the next claim can see that the run was
    /// isolated.
    pub(crate) fn unsettled_alone(&self, unsettled: u32) -> u32 {
        unsettled.max(self.suspicion()).saturating_add(1)
    }

    /// The batch size for this attempt, given the handler's `batch`. Each attempt uses a quarter of the previous size. A failed batch
    /// does not show which message caused the failure, so a message runs alone on its last attempt.
    pub(crate) fn batch_size(&self, attempt: u32, batch: usize) -> usize {
        if attempt >= self.max_attempts {
            return 1;
        }
        let halved = attempt.saturating_sub(1).saturating_mul(2);
        batch.checked_shr(halved).unwrap_or(0).max(1)
    }

    /// Returns the delay before the next attempt, or `None` to dead-letter the message. `random` is uniform in 0..1.
    pub(crate) fn after_failure(
        &self,
        attempt: u32,
        decision: Decision,
        random: f64,
    ) -> Option<Duration> {
        let delay = match decision {
            Decision::Cancel => return None,
            _ if attempt >= self.max_attempts => return None,
            Decision::Retry => self.delay(attempt, random),
            Decision::RetryAfter(delay) => delay,
        };
        Some(delay.min(LONGEST_DELAY))
    }

    /// Uniform between (1 − jitter) × d and d, where d = min(cap, base × 2^(attempt − 1)).
    fn delay(&self, attempt: u32, random: f64) -> Duration {
        let factor = 1u32
            .checked_shl(attempt.saturating_sub(1))
            .unwrap_or(u32::MAX);
        let full = self.base.saturating_mul(factor).min(self.cap);
        full.mul_f64(1.0 - self.jitter * random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RETRY: Retry = Retry {
        max_attempts: 10,
        base: Duration::from_secs(1),
        cap: Duration::from_mins(5),
        jitter: 1.0,
        is_ordered: false,
    };

    #[test]
    fn the_delay_doubles_and_saturates_at_the_cap() {
        let full = |attempt| RETRY.delay(attempt, 0.0).as_secs();
        assert_eq!(
            [
                full(1),
                full(2),
                full(3),
                full(9),
                full(33),
                full(1_000),
                full(u32::MAX)
            ],
            [1, 2, 4, 256, 300, 300, 300]
        );
    }

    #[test]
    fn jitter_shortens_the_delay_by_at_most_its_fraction() {
        let retry = Retry {
            jitter: 0.5,
            ..RETRY
        };
        assert_eq!(
            retry.delay(3, 0.999_999_999),
            Duration::from_secs_f64(4.0 * (1.0 - 0.5 * 0.999_999_999))
        );
        assert_eq!(RETRY.delay(3, 1.0), Duration::ZERO);
    }

    #[test]
    fn batches_shrink_until_a_message_is_alone() {
        let sizes = |max_attempts, batch| {
            let retry = Retry {
                max_attempts,
                ..RETRY
            };
            let sizes = (1..=max_attempts).map(move |attempt| retry.batch_size(attempt, batch));
            sizes.collect::<Vec<_>>()
        };
        assert_eq!(sizes(10, 100), [100, 25, 6, 1, 1, 1, 1, 1, 1, 1]);
        assert_eq!(sizes(3, 1_000), [1_000, 250, 1]);
        assert_eq!(sizes(2, 100), [100, 1]);
        assert_eq!(sizes(1, 100), [1]);
        // Crashes may add attempts beyond the last.
        assert_eq!(RETRY.batch_size(11, 1_000), 1);
        let endless = Retry {
            max_attempts: u32::MAX,
            ..RETRY
        };
        assert_eq!(endless.batch_size(u32::MAX - 1, usize::MAX), 1);
    }

    #[test]
    fn an_ordered_message_has_one_isolated_run() {
        let ordered = Retry {
            is_ordered: true,
            ..RETRY
        };
        assert_eq!(ordered.reclaim(1, 1), Reclaim::Run);
        assert_eq!(ordered.reclaim(2, 2), Reclaim::Alone);
        assert_eq!(ordered.reclaim(3, 3), Reclaim::Dead);
        assert_eq!(RETRY.reclaim(3, 3), Reclaim::Alone);
    }

    #[test]
    fn a_crash_dead_letters_only_after_an_isolated_run() {
        let retry = |max_attempts| Retry {
            max_attempts,
            ..RETRY
        };
        assert_eq!(retry(10).reclaim(1, 1), Reclaim::Run);
        assert_eq!(retry(10).reclaim(2, 2), Reclaim::Alone);
        assert_eq!(retry(3).reclaim(2, 2), Reclaim::Alone);
        assert_eq!(
            retry(3).reclaim(3, retry(3).unsettled_alone(2)),
            Reclaim::Dead
        );
        assert_eq!(retry(2).reclaim(1, 1), Reclaim::Alone);
        assert_eq!(
            retry(2).reclaim(2, retry(2).unsettled_alone(1)),
            Reclaim::Dead
        );
        assert_eq!(retry(1).reclaim(1, 1), Reclaim::Dead);
        // Nine failures of its own, then a crash caused by another message: it gets one isolated run.
        assert_eq!(retry(10).reclaim(10, 1), Reclaim::Alone);
        assert_eq!(
            retry(10).reclaim(11, retry(10).unsettled_alone(1)),
            Reclaim::Dead
        );
    }
}
