//! Isolated runs for possible poison messages, and when claiming is suspended to allow them.

use std::time::Duration;

use tokio::time::Instant;

/// The longest time for which claiming is suspended at a stretch.
const LONGEST_HOLD: Duration = Duration::from_secs(60 * 60);

/// Tracks messages that may crash the relay's process.
///
/// Such a message runs only when the relay has no other row in flight. While there are other rows, it first waits for one lease
/// period. The relay then suspends claiming until those rows are settled, but for no longer than the message has waited. If that is
/// not enough, both periods double. A slow handler can therefore neither stop all claims forever nor keep a poison message from
/// running. After each isolated run, the other messages go first for one round.
#[derive(Debug)]
pub(super) struct Isolation {
    /// The row in flight is an isolated run.
    running: bool,
    /// When a message began to wait for its isolated run.
    since: Option<Instant>,
    /// How long the message waits before claiming is suspended, and also how long the suspension lasts.
    patience: Duration,
    least_patience: Duration,
    seen_in_round: bool,
    /// Handler limits prevent every reclaim in this round. A waiting message keeps waiting, but claiming is not suspended for it.
    skips_round: bool,
    /// An isolated run has just ended, so due messages go first in the next round.
    others_first: bool,
    /// The current round is the first after an isolated run. A message that is found waiting in it skips the initial wait.
    next_at_once: bool,
}

impl Isolation {
    pub(super) fn new(lease: Duration) -> Self {
        Self {
            running: false,
            since: None,
            patience: lease,
            least_patience: lease,
            seen_in_round: false,
            skips_round: false,
            others_first: false,
            next_at_once: false,
        }
    }

    /// Whether a message is waiting for an isolated run.
    pub(super) fn waits(&self) -> bool {
        self.since.is_some() && !self.skips_round
    }

    /// Whether an isolated run is in flight.
    pub(super) fn runs(&self) -> bool {
        self.running
    }

    /// Whether claiming is suspended until no rows are in flight.
    pub(super) fn holds(&self) -> bool {
        self.running
            || (!self.skips_round
                && self
                    .since
                    .is_some_and(|since| since.elapsed() >= self.patience))
    }

    /// Resumes claiming if it has been suspended for too long, and doubles the wait.
    pub(super) fn give_way(&mut self) {
        let too_long = self
            .since
            .is_some_and(|since| since.elapsed() >= self.patience * 2);
        if too_long {
            self.patience = (self.patience * 2).min(LONGEST_HOLD);
            self.since = Some(Instant::now());
        }
    }

    /// Records that a message was claimed for an isolated run.
    pub(super) fn started(&mut self) {
        self.running = true;
    }

    /// Records that no row is in flight. Returns true if this ends an isolated run.
    pub(super) fn ended(&mut self) -> bool {
        if self.running {
            (self.running, self.since) = (false, None);
            self.patience = self.least_patience;
            self.others_first = true;
            return true;
        }
        false
    }

    /// Starts a round. Returns true if due messages go before expired leases in it.
    pub(super) fn round_begins(&mut self) -> bool {
        (self.seen_in_round, self.skips_round) = (false, false);
        self.next_at_once = std::mem::take(&mut self.others_first);
        self.next_at_once
    }

    /// Records that handler limits prevent every reclaim in this round.
    pub(super) fn skip_round(&mut self) {
        self.skips_round = true;
    }

    /// Stops waiting, because this round has no expired leases.
    pub(super) fn forget(&mut self) {
        self.since = None;
    }

    /// Records that a message could not have its isolated run, because other rows are in flight.
    pub(super) fn seen(&mut self) {
        self.seen_in_round = true;
        let now = Instant::now();
        if std::mem::take(&mut self.next_at_once) {
            self.since = now.checked_sub(self.patience);
        }
        self.since.get_or_insert(now);
    }

    /// Ends a round. If no waiting message was seen in it, the message is gone or another relay has it.
    pub(super) fn round_ends(&mut self) {
        if !self.seen_in_round && !self.skips_round {
            self.since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn claiming_is_suspended_as_long_as_the_message_waited_and_both_periods_double() {
        let mut isolation = Isolation::new(2 * SECOND);
        let mut seconds = String::new();
        for _ in 0..14 {
            isolation.seen();
            isolation.give_way();
            seconds.push(if isolation.holds() { '#' } else { '.' });
            advance(SECOND).await;
        }
        assert_eq!(seconds, "..##....####..");
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_that_a_limit_skips_does_not_restart_the_wait() {
        let mut isolation = Isolation::new(SECOND);
        isolation.seen();
        advance(SECOND).await;
        isolation.round_begins();
        isolation.skip_round();
        isolation.round_ends();
        assert!(!isolation.holds());
        isolation.round_begins();
        isolation.seen();
        assert!(isolation.holds());
    }
}
