//! The cooldown: a minimum time between claims while messages arrive often, but only a few at a time.

use std::time::Duration;

use tokio::time::Instant;

use crate::relay::builder::config::Config;

/// A task counts as busy if the time between its claims exceeds its cooldown by less than this. Without `max_delay`, only a busy task
/// cools down.
const BUSY_MARGIN: Duration = Duration::from_millis(11);

/// How long a busy task waits after a claim that took all due rows. Each claim costs the database a transaction, and a few extra rows
/// add little to that cost. Publishers also don't need to notify the relay during the wait.
const CLAIM_COOLDOWN: Duration = Duration::from_millis(4);

/// A probe's cost grows with the routes. So the cooldown is `CLAIM_COOLDOWN` for every 16 of them, and at most six times that.
///
/// A longer cooldown also makes the next probe more likely to find a message. So a relay without a listener stays awake at lower rates,
/// where it costs more than one that sleeps until its next poll, and delivers within milliseconds.
pub(crate) fn claim_cooldown(routes: usize) -> Duration {
    CLAIM_COOLDOWN.mul_f64((routes as f64 / 16.0).clamp(1.0, 6.0))
}

/// The cooldown for ordered topics, whose claims cost more: each scans all lanes, and updates the row of every lane that has messages.
pub(crate) const LANE_COOLDOWN: Duration = Duration::from_millis(10);

/// After this many consecutive claims that came with notifications, a task relies on the notifications instead of polling. Under heavy
/// load, notifications are turned on too briefly for such a series.
const TRUSTED_AFTER: u32 = 3;

/// Decides when a task claims again after it has claimed all due rows.
#[derive(Debug, Default)]
pub(crate) struct Cooldown {
    /// The cooldown of a busy task.
    length: Duration,
    /// The cooldown that the application chose. It follows every claim that takes all due rows.
    max_delay: Option<Duration>,
    /// The longest idle wait. Without notifications, only polling can keep to `max_delay`.
    longest_wait: Option<Duration>,
    has_listener: bool,
    /// When a claim last returned rows. `busy` is set if that claim closely followed the previous one.
    claimed_at: Option<Instant>,
    busy: bool,
    /// How many more claims must come with notifications until they are trusted.
    distrust: u32,
    until: Option<Instant>,
    /// A claim of this round left due rows behind.
    has_backlog: bool,
}

impl Cooldown {
    /// `watches_file` is true if the store detects the commits of other processes.
    pub(in crate::relay) fn new(
        length: Duration,
        config: &Config,
        has_listener: bool,
        watches_file: bool,
    ) -> Self {
        let max_delay = config
            .max_delay
            .map(|delay| delay.min(config.poll_interval));
        let is_woken = has_listener || watches_file;
        Self {
            length,
            max_delay,
            longest_wait: max_delay.filter(|_| !is_woken),
            has_listener,
            ..Self::default()
        }
    }

    /// Records that a claim returned rows, and whether a publisher has sent a notification since the previous round.
    pub(crate) fn claimed(&mut self, now: Instant, is_notified: bool) {
        self.distrust = if is_notified {
            self.distrust.saturating_sub(1)
        } else {
            TRUSTED_AFTER
        };
        self.busy = self.just_claimed(now) && self.distrust > 0;
        self.claimed_at = Some(now);
    }

    /// Records that a claim which was sent at `sent` returned all due rows of its route, and at least one.
    pub(crate) fn emptied(&mut self, sent: Instant, now: Instant) {
        match self.max_delay {
            Some(delay) => self.until = Some(sent + delay),
            None if self.busy => self.until = Some(now + self.length),
            None => {}
        }
    }

    /// Records that due rows remain, because a claim was full or a handler had no room. No cooldown follows this round, since it would
    /// limit the throughput of that route.
    pub(crate) fn left_behind(&mut self) {
        self.has_backlog = true;
    }

    /// Records that a probe found rows that are waiting for their batch to fill (`linger`).
    pub(crate) fn lingers(&mut self, now: Instant) {
        self.until = Some(now + self.length);
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.until.is_some() && !self.has_backlog
    }

    /// Ends a round, and returns the earliest time for the next.
    pub(crate) fn take(&mut self) -> Option<Instant> {
        let has_backlog = std::mem::take(&mut self.has_backlog);
        self.until.take().filter(|_| !has_backlog)
    }

    /// Shortens an idle `wait` while the task is busy, because publishers are not asked to send notifications then.
    pub(crate) fn idle_wait(&self, wait: Duration, now: Instant) -> Duration {
        let polls = self.has_listener && self.max_delay.is_none();
        if polls && self.busy && self.just_claimed(now) {
            wait.min(self.length)
        } else {
            wait.min(self.longest_wait.unwrap_or(wait))
        }
    }

    fn just_claimed(&self, now: Instant) -> bool {
        self.claimed_at
            .is_some_and(|at| now.duration_since(at) < self.length + BUSY_MARGIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOON: Duration = Duration::from_millis(1);

    fn usual() -> Cooldown {
        Cooldown {
            length: CLAIM_COOLDOWN,
            ..Cooldown::default()
        }
    }

    /// Records a claim that took all due rows, and returns the cooldown that follows it.
    fn after_claim(cooldown: &mut Cooldown, at: Instant, is_notified: bool) -> Option<Duration> {
        cooldown.claimed(at, is_notified);
        cooldown.emptied(at, at);
        cooldown.take().map(|until| until - at)
    }

    #[test]
    fn only_a_busy_task_cools_down() {
        let mut cooldown = usual();
        let now = Instant::now();
        let claims = [now, now + SOON, now + SOON + CLAIM_COOLDOWN + BUSY_MARGIN];
        assert_eq!(
            claims.map(|at| after_claim(&mut cooldown, at, false)),
            [None, Some(CLAIM_COOLDOWN), None]
        );
    }

    #[test]
    fn a_task_is_not_busy_while_all_its_claims_come_with_notifications() {
        let mut cooldown = usual();
        let now = Instant::now();
        let notified = [true, true, false, true, true, true];
        assert_eq!(
            notified.map(|is_notified| after_claim(&mut cooldown, now, is_notified).is_some()),
            [false, false, true, true, true, false]
        );
    }

    #[test]
    fn max_delay_follows_every_round_without_a_backlog() {
        let delay = Duration::from_millis(100);
        let now = Instant::now();
        let mut cooldown = Cooldown {
            max_delay: Some(delay),
            ..usual()
        };
        cooldown.left_behind();
        assert_eq!(after_claim(&mut cooldown, now, true), None);
        assert_eq!(after_claim(&mut cooldown, now, true), Some(delay));
        assert_eq!(cooldown.take(), None, "one wait per round");
    }

    #[test]
    fn idle_wait_is_shortened_only_while_the_task_is_busy() {
        let poll = Duration::from_secs(1);
        let now = Instant::now();
        let mut cooldown = Cooldown {
            has_listener: true,
            ..usual()
        };
        cooldown.claimed(now, false);
        assert_eq!(cooldown.idle_wait(poll, now), poll);
        cooldown.claimed(now + SOON, false);
        assert_eq!(cooldown.idle_wait(poll, now + SOON), CLAIM_COOLDOWN);
        assert_eq!(cooldown.idle_wait(SOON, now + SOON), SOON);
        let later = now + SOON + CLAIM_COOLDOWN + BUSY_MARGIN;
        assert_eq!(cooldown.idle_wait(poll, later), poll);
    }
}
