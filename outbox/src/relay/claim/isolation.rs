//! Isolated runs for suspected poison messages, and when claiming stops for them.

use std::time::Duration;

use tokio::time::Instant;

/// The longest that claims cease at a time.
const LONGEST_HOLD: Duration = Duration::from_secs(60 * 60);

/// What a relay knows of messages that may crash it.
///
/// One of them runs when the relay holds no other row. While there are others it waits for one lease; then
/// the relay stops claiming until they are done, but no longer than the message has waited. If that was not
/// enough, both times double: so a slow handler can neither stop all claims for ever nor keep a poison message
/// from its run. After each isolated run, the others have one round first.
#[derive(Debug)]
pub(super) struct Isolation {
    /// The row in flight is one.
    running: bool,
    /// Since when one waits for the others to be done.
    since: Option<Instant>,
    /// How long it waits, and how long claims then cease.
    patience: Duration,
    least_patience: Duration,
    seen_in_round: bool,
    /// None can be looked at before a handler's limit allows it: those that wait go on waiting, but no
    /// claims cease for them.
    skips_round: bool,
    /// One has just run: the others come first, once.
    others_first: bool,
    /// That round is under way; a message that is seen waiting in it need not wait again.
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

    /// Whether one waits.
    pub(super) fn waits(&self) -> bool {
        self.since.is_some() && !self.skips_round
    }

    /// Whether one is in flight.
    pub(super) fn runs(&self) -> bool {
        self.running
    }

    /// Whether nothing may be claimed before all rows in flight are done.
    pub(super) fn holds(&self) -> bool {
        self.running
            || (!self.skips_round
                && self
                    .since
                    .is_some_and(|since| since.elapsed() >= self.patience))
    }

    /// Lets the others go on where claims have ceased for too long.
    pub(super) fn give_way(&mut self) {
        let too_long = self
            .since
            .is_some_and(|since| since.elapsed() >= self.patience * 2);
        if too_long {
            self.patience = (self.patience * 2).min(LONGEST_HOLD);
            self.since = Some(Instant::now());
        }
    }

    /// One was claimed.
    pub(super) fn started(&mut self) {
        self.running = true;
    }

    /// No row is in flight. True if that means that one has run.
    pub(super) fn ended(&mut self) -> bool {
        if self.running {
            (self.running, self.since) = (false, None);
            self.patience = self.least_patience;
            self.others_first = true;
            return true;
        }
        false
    }

    /// Whether the round that begins belongs to the others first.
    pub(super) fn round_begins(&mut self) -> bool {
        (self.seen_in_round, self.skips_round) = (false, false);
        self.next_at_once = std::mem::take(&mut self.others_first);
        self.next_at_once
    }

    /// None can be reclaimed in this round, for want of what their handlers' limits allow.
    pub(super) fn skip_round(&mut self) {
        self.skips_round = true;
    }

    /// None can be reclaimed in this round.
    pub(super) fn forget(&mut self) {
        self.since = None;
    }

    /// One could not run, since others are in flight.
    pub(super) fn seen(&mut self) {
        self.seen_in_round = true;
        let now = Instant::now();
        if std::mem::take(&mut self.next_at_once) {
            self.since = now.checked_sub(self.patience);
        }
        self.since.get_or_insert(now);
    }

    /// None was seen in a whole round: it is gone, or another relay has it.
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
    async fn claims_stop_for_as_long_as_a_suspect_has_waited_and_both_times_double() {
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
