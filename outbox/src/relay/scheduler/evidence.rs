//! Weighs the evidence that a destination refuses one message, rather than failing at random.
//!
//! Each failure of the message is compared with the answers that other messages get after it. A comparison counts once, however many
//! answers it has, because a thousand successes in one good second say little about the next second.

/// A message is blamed if chance would produce its failures less often than this.
const THRESHOLD: f64 = 1e-9;

/// Older comparisons fade beyond this number, so that a long outage does not protect a message for as long again.
const MOST_COMPARISONS: u32 = 500;

/// Running totals of the answers for other messages.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Answers {
    pub(super) all: u64,
    pub(super) failed: u64,
}

#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Evidence {
    comparisons: u32,
    /// The sum of the other messages' failure rates in these comparisons.
    others_failed: f64,
    /// The totals at the message's last failure.
    since: Option<Answers>,
    /// The first answer after that failure was a failure too.
    pub(super) next_failed: bool,
}

impl Evidence {
    /// Records a failure in a call without other messages. Returns their failure rate since the previous one, if any had an answer.
    pub(super) fn failed(&mut self, answers: Answers) -> Option<f64> {
        let before = self
            .since
            .replace(answers)
            .filter(|before| answers.all > before.all)?;
        let rate = if std::mem::take(&mut self.next_failed) {
            1.0
        } else {
            (answers.failed - before.failed) as f64 / (answers.all - before.all) as f64
        };
        if self.comparisons == MOST_COMPARISONS {
            self.comparisons = MOST_COMPARISONS / 2;
            self.others_failed /= 2.0;
        }
        self.comparisons += 1;
        self.others_failed += rate;
        Some(rate)
    }

    /// Fisher's exact test: the probability that all of this message's attempts are among the failures, if it is like the others.
    pub(super) fn is_conclusive(&self) -> bool {
        let factor = |n| (self.others_failed + f64::from(n)) / f64::from(self.comparisons + n);
        (1..=self.comparisons).map(factor).product::<f64>() < THRESHOLD
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// The number of failures until the blame, if `failed` of `all` other messages fail after each of them.
    fn failures_until_blamed(all: u64, failed: u64) -> Option<u64> {
        let mut evidence = Evidence::default();
        (1..1_000).find(|n| {
            evidence.failed(Answers {
                all: n * all,
                failed: n * failed,
            });
            evidence.is_conclusive()
        })
    }

    #[test]
    fn the_more_other_messages_fail_the_more_evidence_is_needed() {
        assert_eq!(failures_until_blamed(1, 0), Some(18));
        assert_eq!(failures_until_blamed(1_000, 0), Some(18));
        assert_matches!(failures_until_blamed(2, 1), Some(40..60));
        assert_eq!(failures_until_blamed(100, 99), None);
        assert_eq!(failures_until_blamed(0, 0), None);
    }
}
