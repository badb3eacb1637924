//! The cooldown: a minimum time between claims while messages arrive often, but only a few at a time.

use std::time::{Duration, Instant};

/// A relay counts as busy if its claims are less than this far apart. Only a busy relay cools down.
const BUSY_INTERVAL: Duration = Duration::from_millis(15);

/// How long a busy relay waits after a claim that took all due rows. Each claim costs the database a transaction, and a few extra rows
/// add little to that cost. Publishers also don't need to notify the relay during the wait.
const CLAIM_COOLDOWN: Duration = Duration::from_millis(4);

/// Decides when a relay probes again after it has claimed all due rows.
#[derive(Debug, Default)]
pub(super) struct Cooldown {
    /// When a claim last returned rows. `busy` is set if that claim closely followed the previous one.
    claimed_at: Option<Instant>,
    busy: bool,
    until: Option<Instant>,
    /// How many rows the relay had claimed at the last notification.
    claimed_when_notified: Option<u64>,
}

impl Cooldown {
    /// Records that a claim returned rows.
    pub(super) fn claimed(&mut self, now: Instant) {
        self.busy = self.just_claimed(now);
        self.claimed_at = Some(now);
    }

    /// Records that a claim took all due rows.
    pub(super) fn emptied(&mut self, now: Instant) {
        if self.busy {
            self.until = Some(now + CLAIM_COOLDOWN);
        }
    }

    /// Records that a probe found rows that are waiting for their batch to fill (`linger`).
    pub(super) fn lingers(&mut self, now: Instant) {
        self.until = Some(now + CLAIM_COOLDOWN);
    }

    /// Returns and clears the earliest time for the next probe.
    pub(super) fn take(&mut self) -> Option<Instant> {
        self.until.take()
    }

    /// Shortens an idle `wait` while the relay is busy, because publishers are not asked to send notifications then.
    pub(super) fn idle_wait(&self, wait: Duration, now: Instant) -> Duration {
        match self.busy && self.just_claimed(now) {
            true => wait.min(CLAIM_COOLDOWN),
            false => wait,
        }
    }

    /// Records a notification. `claimed` is the number of rows that the relay has claimed so far. Returns true if it has claimed none
    /// since the previous notification, which means that other relays were faster.
    pub(super) fn lost_race(&mut self, claimed: u64) -> bool {
        self.claimed_when_notified.replace(claimed) == Some(claimed)
    }

    fn just_claimed(&self, now: Instant) -> bool {
        self.claimed_at
            .is_some_and(|at| now.duration_since(at) < BUSY_INTERVAL)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(1);

    #[test]
    fn only_a_busy_relay_cools_down() {
        let (mut cooldown, now) = (Cooldown::default(), Instant::now());
        cooldown.claimed(now);
        cooldown.emptied(now);
        assert_eq!(cooldown.take(), None, "no cooldown follows the first claim");
        cooldown.claimed(now + SOON);
        cooldown.emptied(now + SOON);
        assert_eq!(cooldown.take(), Some(now + SOON + CLAIM_COOLDOWN));
        assert_eq!(cooldown.take(), None, "one wait per claim");
        let later = now + SOON + BUSY_INTERVAL;
        cooldown.claimed(later);
        cooldown.emptied(later);
        assert_eq!(cooldown.take(), None, "the last claim was long ago");
    }

    #[test]
    fn idle_wait_is_shortened_only_while_the_relay_is_busy() {
        let (mut cooldown, now) = (Cooldown::default(), Instant::now());
        let poll = Duration::from_secs(1);
        cooldown.claimed(now);
        assert_eq!(cooldown.idle_wait(poll, now), poll);
        cooldown.claimed(now + SOON);
        assert_eq!(cooldown.idle_wait(poll, now + SOON), CLAIM_COOLDOWN);
        assert_eq!(cooldown.idle_wait(SOON, now + SOON), SOON);
        let later = now + SOON + BUSY_INTERVAL;
        assert_eq!(cooldown.idle_wait(poll, later), poll);
    }

    #[test]
    fn a_race_is_lost_if_nothing_was_claimed_since_the_last_notification() {
        let mut cooldown = Cooldown::default();
        assert!(!cooldown.lost_race(0), "the first notification is no race");
        assert!(cooldown.lost_race(0));
        assert!(!cooldown.lost_race(1));
    }
}
