//! Remembers messages that failed without using up an attempt, to tell a problem of one message from an outage.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use uuid::Uuid;

/// Upper limit on the remembered messages of one handler. Further messages are treated as if they failed for the first time.
const MOST: usize = 10_000;

/// A message that has not failed for this long is forgotten. Another relay may have delivered it, or an operator removed it.
const FORGET_AFTER: Duration = Duration::from_secs(10 * 60);

/// The minimum time between two searches for messages to forget.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The messages of one handler or sink whose last attempt was reported as unavailable or ambiguous.
#[derive(Debug, Default)]
pub(super) struct Suspects {
    of: HashMap<Uuid, Suspect>,
    /// The latest start of an attempt that succeeded, and the latest end of one.
    success: Option<(Instant, Instant)>,
    /// The latest message that was reported as unavailable again after others had succeeded. This suggests that only a part of the
    /// dependency is down, such as one partition, until the message is removed from `of`.
    partial_outage: Option<Uuid>,
    swept_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Suspect {
    failures: u32,
    first_failure: Instant,
    last_failure: Instant,
    /// When it first got an ambiguous answer in a call without other messages.
    failed_alone: Option<Instant>,
    is_ambiguous: bool,
    /// Other messages got an answer during one of its failed attempts.
    others_passed: bool,
}

/// A failed attempt.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) message: Uuid,
    pub(super) ended: Instant,
    /// The result of [`Suspects::last_success`] at the start of the attempt.
    pub(super) success_before: Option<Instant>,
    pub(super) answer: Answer,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Answer {
    Unavailable { others_passed: bool },
    Ambiguous { was_alone: bool },
}

/// What the failures of a message show so far.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Finding {
    /// The dependency is unavailable, as far as anyone can tell.
    Outage,
    /// The problem may concern only this message, which has failed this many times.
    Doubtful(u32),
    /// The destination refuses this message and accepts others.
    Blamed,
}

impl Suspects {
    pub(super) fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    /// Whether the message must be sent in a call of its own, so that a further failure can be attributed to it.
    pub(super) fn goes_alone(&self, message: Uuid) -> bool {
        self.of.get(&message).is_some_and(|it| it.is_ambiguous)
    }

    /// When the latest successful attempt started.
    pub(super) fn last_success(&self) -> Option<Instant> {
        self.success.map(|(began, _)| began)
    }

    pub(super) fn succeeded(&mut self, began: Instant, now: Instant) {
        let latest = self.last_success().map_or(began, |last| last.max(began));
        self.success = Some((latest, now));
        self.sweep(now);
    }

    pub(super) fn forget(&mut self, message: Uuid) {
        self.of.remove(&message);
    }

    pub(super) fn failed(&mut self, attempt: Attempt) -> Finding {
        let now = attempt.ended;
        self.sweep(now);
        let known = self.of.get(&attempt.message).copied();
        let mut suspect = known.unwrap_or(Suspect {
            failures: 0,
            first_failure: now,
            last_failure: now,
            failed_alone: None,
            is_ambiguous: false,
            others_passed: false,
        });
        (suspect.failures, suspect.last_failure) = (suspect.failures.saturating_add(1), now);
        let doubtful = Finding::Doubtful(suspect.failures);
        let finding = match attempt.answer {
            Answer::Unavailable { others_passed } => {
                let since = |(_, ended)| ended > suspect.first_failure;
                suspect.others_passed |= others_passed || self.success.is_some_and(since);
                if known.is_some() && suspect.others_passed {
                    self.partial_outage = Some(attempt.message);
                }
                match self
                    .partial_outage
                    .is_some_and(|it| self.of.contains_key(&it))
                {
                    true => doubtful,
                    false => Finding::Outage,
                }
            }
            Answer::Ambiguous { was_alone: false } => {
                suspect.is_ambiguous = true;
                doubtful
            }
            Answer::Ambiguous { was_alone: true } => {
                suspect.is_ambiguous = true;
                // The success must lie entirely between the two failures. One that overlaps either of them may have been the last
                // before an outage, or the first after it.
                let first = *suspect.failed_alone.get_or_insert(now);
                match attempt.success_before.is_some_and(|began| began > first) {
                    true => Finding::Blamed,
                    false => doubtful,
                }
            }
        };
        if known.is_some() || self.of.len() < MOST {
            self.of.insert(attempt.message, suspect);
        }
        finding
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.of.retain(|_, it| now < it.last_failure + FORGET_AFTER);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: Answer = Answer::Ambiguous { was_alone: true };
    const UNAVAILABLE: Answer = Answer::Unavailable {
        others_passed: false,
    };

    struct Clocked(Suspects, Instant);

    impl Clocked {
        fn new() -> Self {
            Self(Suspects::default(), Instant::now())
        }

        fn succeeds(&mut self, began: u64, ended: u64) {
            let at = |second| self.1 + Duration::from_secs(second);
            self.0.succeeded(at(began), at(ended));
        }

        /// An attempt that starts after all successes so far.
        fn fails(&mut self, ended: u64, answer: Answer) -> Finding {
            self.0.failed(Attempt {
                message: Uuid::nil(),
                ended: self.1 + Duration::from_secs(ended),
                success_before: self.0.last_success(),
                answer,
            })
        }
    }

    #[test]
    fn only_a_success_between_two_lone_failures_blames_a_message() {
        let mut it = Clocked::new();
        let in_batch = Answer::Ambiguous { was_alone: false };
        assert_eq!(it.fails(1, in_batch), Finding::Doubtful(1));
        it.succeeds(2, 3);
        assert_eq!(it.fails(5, ALONE), Finding::Doubtful(2));
        it.succeeds(4, 6);
        assert_eq!(it.fails(7, ALONE), Finding::Doubtful(3), "it overlapped");
        it.succeeds(8, 9);
        assert_eq!(it.fails(10, in_batch), Finding::Doubtful(4));
        assert_eq!(it.fails(11, ALONE), Finding::Blamed);
        assert_eq!(it.fails(12, ALONE), Finding::Blamed);
    }

    #[test]
    fn an_unavailable_dependency_never_blames_a_message() {
        let mut it = Clocked::new();
        assert_eq!(it.fails(1, UNAVAILABLE), Finding::Outage);
        assert_eq!(it.fails(2, UNAVAILABLE), Finding::Outage);
        it.succeeds(3, 4);
        assert_eq!(it.fails(5, UNAVAILABLE), Finding::Doubtful(3));
        assert_eq!(it.fails(6, ALONE), Finding::Doubtful(4));
    }

    #[test]
    fn a_first_failure_starts_no_outage_while_only_some_messages_fail() {
        let mut it = Clocked::new();
        let start = it.1;
        let another = |second| Attempt {
            message: Uuid::new_v4(),
            ended: start + Duration::from_secs(second),
            success_before: None,
            answer: UNAVAILABLE,
        };
        it.fails(1, UNAVAILABLE);
        it.succeeds(2, 3);
        assert_eq!(it.0.failed(another(4)), Finding::Outage);
        it.fails(5, UNAVAILABLE);
        assert_eq!(it.0.failed(another(6)), Finding::Doubtful(1));
        it.0.forget(Uuid::nil());
        assert_eq!(it.0.failed(another(7)), Finding::Outage);
    }

    #[test]
    fn a_message_that_stops_failing_is_forgotten() {
        let mut it = Clocked::new();
        it.fails(1, ALONE);
        it.succeeds(599, 600);
        assert!(!it.0.is_empty());
        it.succeeds(700, 701);
        assert!(it.0.is_empty());
    }
}
