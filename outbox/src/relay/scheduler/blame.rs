//! Remembers messages that failed without using up an attempt, to tell a problem of one message from an outage.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::time::Instant;
use uuid::Uuid;

use super::evidence::{Answers, Evidence};

/// Upper limit on the remembered messages of one handler. Further messages are treated as if they failed for the first time.
const MOST: usize = 10_000;

/// A message that has not failed for this long is forgotten. Another relay may have delivered it, or an operator removed it.
const FORGET_AFTER: Duration = Duration::from_mins(10);

/// Another message's failure suspends the blame for this long, unless a success follows it.
const RECENT: Duration = Duration::from_mins(5);

/// The minimum time between two searches for messages to forget.
const SWEEP_INTERVAL: Duration = Duration::from_secs(10);

/// The messages of one handler or sink whose last attempt was reported as unavailable or ambiguous.
#[derive(Debug, Default)]
pub(super) struct Blame {
    of: HashMap<Uuid, FailureRecord>,
    last_success: Option<Instant>,
    /// A sample of the destination's health. Repeated failures of a message are left out, or two refused messages would shield each other.
    answers: Answers,
    /// The message that gave the sample its latest answer, if that was a failure, and when it last failed.
    last_failed: Option<(Uuid, Instant)>,
    /// The remembered messages that have failed since the sample's latest answer.
    uncompared: HashSet<Uuid>,
    /// The latest message that was reported as unavailable again after others had succeeded. This suggests that only a part of the
    /// dependency is down, such as one partition, until the message is removed from `of`.
    partial_outage: Option<Uuid>,
    swept_at: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct FailureRecord {
    /// The number of failures since other messages last did well. It sets the delay.
    failures: u32,
    first_failure: Instant,
    last_failure: Instant,
    evidence: Evidence,
    is_ambiguous: bool,
    /// Other messages got an answer during one of its failed attempts.
    others_passed: bool,
}

/// A failed attempt.
#[derive(Debug, Clone, Copy)]
pub(super) struct Attempt {
    pub(super) message: Uuid,
    pub(super) ended: Instant,
    pub(super) answer: Answer,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Answer {
    Unavailable {
        others_passed: bool,
    },
    /// `was_blamed` is true if the row says that a relay blamed the message for its last counted failure.
    Ambiguous {
        was_alone: bool,
        was_blamed: bool,
    },
    /// The payload's key is missing. Other messages may have other keys.
    MissingKey,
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

impl Blame {
    pub(super) fn is_empty(&self) -> bool {
        self.of.is_empty()
    }

    pub(super) fn is_outage_partial(&self) -> bool {
        self.partial_outage
            .is_some_and(|message| self.of.contains_key(&message))
    }

    /// Whether the message must be sent in a call of its own, so that a further failure can be attributed to it.
    pub(super) fn goes_alone(&self, message: Uuid) -> bool {
        self.of
            .get(&message)
            .is_some_and(|record| record.is_ambiguous)
    }

    pub(super) fn succeeded(&mut self, message: Uuid, now: Instant) {
        self.last_success = Some(now);
        // The success of a remembered message proves that the destination has failed a good message.
        self.sample(self.of.contains_key(&message).then_some((message, now)));
        self.sweep(now);
    }

    fn sample(&mut self, failed: Option<(Uuid, Instant)>) {
        self.answers.all += 1;
        self.answers.failed += u64::from(failed.is_some());
        self.last_failed = failed;
        for message in std::mem::take(&mut self.uncompared) {
            if let Some(record) = self.of.get_mut(&message) {
                record.evidence.next_failed = failed.is_some();
            }
        }
    }

    pub(super) fn forget(&mut self, message: Uuid) {
        self.of.remove(&message);
    }

    pub(super) fn failed(&mut self, attempt: Attempt) -> Finding {
        let now = attempt.ended;
        self.sweep(now);
        let known = self.of.get(&attempt.message).copied();
        let others_fail = self
            .last_failed
            .is_some_and(|(other, at)| other != attempt.message && now < at + RECENT);
        if let Some((_, at)) = self
            .last_failed
            .as_mut()
            .filter(|last| last.0 == attempt.message)
        {
            *at = now;
        }
        // A message that was blamed is known to fail, even if its backoff has outlasted its record.
        let is_sample = !matches!(
            attempt.answer,
            Answer::MissingKey
                | Answer::Ambiguous {
                    was_blamed: true,
                    ..
                }
        );
        if known.is_none() && is_sample {
            self.sample(Some((attempt.message, now)));
        }
        let mut record = known.unwrap_or(FailureRecord {
            failures: 0,
            first_failure: now,
            last_failure: now,
            evidence: Evidence::default(),
            is_ambiguous: false,
            others_passed: false,
        });
        record.failures = record.failures.saturating_add(1);
        record.last_failure = now;
        let doubtful = Finding::Doubtful(record.failures);
        let finding = match attempt.answer {
            Answer::Unavailable { others_passed } => {
                let since = |ended| ended > record.first_failure;
                record.others_passed |= others_passed || self.last_success.is_some_and(since);
                if known.is_some() && record.others_passed {
                    self.partial_outage = Some(attempt.message);
                }
                if self.is_outage_partial() {
                    doubtful
                } else {
                    Finding::Outage
                }
            }
            Answer::MissingKey => doubtful,
            Answer::Ambiguous {
                was_alone: false, ..
            } => {
                record.is_ambiguous = true;
                doubtful
            }
            Answer::Ambiguous { was_blamed, .. } => {
                record.is_ambiguous = true;
                self.uncompared.insert(attempt.message);
                if record
                    .evidence
                    .failed(self.answers)
                    .is_some_and(|rate| rate < 1.0)
                {
                    // Collect the evidence quickly, while the destination works.
                    record.failures = 1;
                }
                if (was_blamed || record.evidence.is_conclusive()) && !others_fail {
                    Finding::Blamed
                } else {
                    Finding::Doubtful(record.failures)
                }
            }
        };
        if known.is_some() || self.of.len() < MOST {
            self.of.insert(attempt.message, record);
        }
        finding
    }

    fn sweep(&mut self, now: Instant) {
        if self.swept_at.is_none_or(|at| now >= at + SWEEP_INTERVAL) {
            self.swept_at = Some(now);
            self.of
                .retain(|_, record| now < record.last_failure + FORGET_AFTER);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALONE: Answer = Answer::Ambiguous {
        was_alone: true,
        was_blamed: false,
    };
    const UNAVAILABLE: Answer = Answer::Unavailable {
        others_passed: false,
    };

    struct Clocked(Blame, Instant);

    impl Clocked {
        fn new() -> Self {
            Self(Blame::default(), Instant::now())
        }

        fn succeeds(&mut self, at: u64) {
            self.0
                .succeeded(Uuid::new_v4(), self.1 + Duration::from_secs(at));
        }

        fn fails(&mut self, ended: u64, answer: Answer) -> Finding {
            self.0.failed(Attempt {
                message: Uuid::nil(),
                ended: self.1 + Duration::from_secs(ended),
                answer,
            })
        }
    }

    #[test]
    fn blame_needs_steady_successes_and_is_suspended_while_others_fail() {
        let mut blame = Clocked::new();
        for second in 0..17 {
            assert_eq!(blame.fails(second, ALONE), Finding::Doubtful(1));
            assert_eq!(
                blame.fails(second, ALONE),
                Finding::Doubtful(2),
                "no new evidence"
            );
            blame.succeeds(second);
        }
        assert_eq!(blame.fails(20, ALONE), Finding::Blamed);

        let stored = Answer::Ambiguous {
            was_alone: true,
            was_blamed: true,
        };
        blame.0.failed(Attempt {
            message: Uuid::new_v4(),
            ended: blame.1,
            answer: ALONE,
        });
        assert_ne!(blame.fails(21, stored), Finding::Blamed);
        assert_eq!(
            blame.fails(301, stored),
            Finding::Blamed,
            "the other message is gone"
        );
        blame.succeeds(302);
        assert_eq!(blame.fails(303, stored), Finding::Blamed);
    }

    #[test]
    fn an_unavailable_dependency_never_blames_a_message() {
        let mut blame = Clocked::new();
        assert_eq!(blame.fails(1, UNAVAILABLE), Finding::Outage);
        assert_eq!(blame.fails(2, UNAVAILABLE), Finding::Outage);
        blame.succeeds(4);
        assert_eq!(blame.fails(5, UNAVAILABLE), Finding::Doubtful(3));
        assert_eq!(blame.fails(6, ALONE), Finding::Doubtful(4));
    }

    #[test]
    fn a_first_failure_starts_no_outage_while_only_some_messages_fail() {
        let mut blame = Clocked::new();
        let start = blame.1;
        let another = |second| Attempt {
            message: Uuid::new_v4(),
            ended: start + Duration::from_secs(second),
            answer: UNAVAILABLE,
        };
        blame.fails(1, UNAVAILABLE);
        blame.succeeds(3);
        assert_eq!(blame.0.failed(another(4)), Finding::Outage);
        blame.fails(5, UNAVAILABLE);
        assert_eq!(blame.0.failed(another(6)), Finding::Doubtful(1));
        blame.0.forget(Uuid::nil());
        assert_eq!(blame.0.failed(another(7)), Finding::Outage);
    }

    #[test]
    fn a_message_that_stops_failing_is_forgotten() {
        let mut blame = Clocked::new();
        blame.fails(1, ALONE);
        blame.succeeds(600);
        assert!(!blame.0.is_empty());
        blame.succeeds(701);
        assert!(blame.0.is_empty());
    }
}
