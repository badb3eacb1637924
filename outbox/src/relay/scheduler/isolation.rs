//! Decides when a possible poison message, a *suspect*, gets its isolated run, and when claims pause for it.
//!
//! A suspect runs only while no other row is in flight. In a busy relay, it first waits for one lease. All claims then pause until the
//! relay is empty, but for no longer than the suspect has waited. If that is not enough, both periods double. A slow handler can
//! therefore neither stop all claims nor keep a suspect from running. Between two isolated runs, the other messages get one round.
//! They also get the first round of a new relay, whose predecessor the suspect may have crashed.

use std::{mem::take, time::Duration};

use tokio::time::Instant;

/// The longest time for which claims pause at a stretch.
const LONGEST_PAUSE: Duration = Duration::from_secs(60 * 60);

/// How long the next suspect waits for a task to finish its round. The task may be backing off.
const LONGEST_ROUND: Duration = Duration::from_secs(1);

/// How often a suspect checks whether the isolated run of another outbox has ended.
const OTHER_OUTBOX_POLL: Duration = Duration::from_millis(50);

/// A task that claims rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claimant {
    Unordered,
    Ordered,
}

/// The rows that a claim is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Due,
    /// Rows whose leases have expired. The claim is exclusive if possible, because they may be suspects.
    Expired,
    /// A known suspect. The claim must be exclusive.
    Suspect,
}

#[derive(Debug)]
pub(crate) struct Isolation {
    now: Instant,
    /// No row is in flight that a crash could harm.
    is_safe_to_crash: bool,
    phase: Phase,
    /// The number of claims in progress.
    claims: usize,
    /// For each task, what it has waited for in its previous round and in its current one.
    rounds: [[Waits; 2]; 2],
    /// While a suspect waits, claims pause from this time, for `period`.
    pause_at: Instant,
    period: Duration,
    lease: Duration,
    /// A suspect that is found before this time continues the wait of the previous one.
    forget_at: Instant,
    /// After an isolated run, the tasks that were refused go first until this time.
    others_first_until: Instant,
    /// For each task, the time until which suspects wait for its first round.
    first_rounds: [Instant; 2],
    /// No suspect runs before this time, which lets a fan-out finish too.
    started_up_at: Instant,
    /// Since when another outbox has had the right to an isolated run.
    other_outbox_since: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Shared,
    ExclusiveClaim,
    IsolatedRun,
}

#[derive(Debug, Clone, Copy, Default)]
struct Waits {
    has_suspect: bool,
    was_refused: bool,
}

impl Isolation {
    pub(crate) fn new(lease: Duration, now: Instant) -> Self {
        Self {
            now,
            is_safe_to_crash: true,
            phase: Phase::Shared,
            claims: 0,
            rounds: Default::default(),
            pause_at: now,
            period: lease,
            lease,
            forget_at: now,
            others_first_until: now,
            first_rounds: [now; 2],
            started_up_at: now,
            other_outbox_since: None,
        }
    }

    /// Makes suspects wait for the first round of these tasks, for at most a lease.
    pub(crate) fn begin_with_others(&mut self, tasks: [bool; 2], is_serving: bool) {
        self.first_rounds = tasks.map(|exists| self.now + self.lease * exists.into());
        if is_serving {
            self.started_up_at = self.now + LONGEST_ROUND.min(self.lease / 2);
        }
    }

    pub(crate) fn first_run_at(&self) -> Instant {
        self.first_rounds
            .into_iter()
            .fold(self.started_up_at, Instant::max)
    }

    /// Call this before `admit` and `waits_until`. `is_idle` is true if every row in flight has a parked outcome. `is_safe_to_crash` also
    /// requires that none of those outcomes is from an isolated run.
    pub(crate) fn update(&mut self, now: Instant, is_idle: bool, is_safe_to_crash: bool) {
        self.now = now;
        self.is_safe_to_crash = is_safe_to_crash;
        if self.is_running() && is_idle && self.claims == 0 {
            self.phase = Phase::Shared;
            self.pause_at = now;
            self.period = self.lease;
            self.forget_at = now + self.lease;
            self.others_first_until = now + LONGEST_ROUND;
        }
        if self.is_paused() && now >= self.pause_at + self.period {
            self.period = (self.period * 2).min(LONGEST_PAUSE);
            self.pause_at = now + self.period;
        }
    }

    /// Records whether the relay's one permit for isolated runs is taken.
    pub(crate) fn set_permit_taken(&mut self, is_taken: bool) {
        let since = self.other_outbox_since.unwrap_or(self.now);
        self.other_outbox_since = (is_taken && self.phase == Phase::Shared).then_some(since);
    }

    /// Returns whether the claim is exclusive, or `None` if it must wait.
    pub(crate) fn admit(&mut self, task: Claimant, request: Request) -> Option<bool> {
        let is_exclusive = request != Request::Due && self.may_isolate();
        if is_exclusive {
            self.phase = Phase::ExclusiveClaim;
        } else if request == Request::Suspect {
            self.found_suspect(task, self.now);
            return None;
        } else if !self.may_share(task) {
            // Only the refused claim could have shown that the suspect is gone.
            if request == Request::Expired && self.waits(task).has_suspect {
                self.found_suspect(task, self.now);
            }
            self.rounds[task as usize][1].was_refused = true;
            return None;
        }
        self.claims += 1;
        Some(is_exclusive)
    }

    pub(crate) fn claim_ended(&mut self) {
        self.claims -= 1;
        if self.phase == Phase::ExclusiveClaim {
            self.phase = Phase::Shared;
        }
    }

    pub(crate) fn found_suspect(&mut self, task: Claimant, now: Instant) {
        if !self.any(|waits| waits.has_suspect) && now >= self.forget_at {
            self.pause_at = now + self.lease;
            self.period = self.lease;
        }
        self.forget_at = now + self.lease;
        self.rounds[task as usize][1].has_suspect = true;
    }

    pub(crate) fn run_started(&mut self) {
        self.phase = Phase::IsolatedRun;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::IsolatedRun
    }

    pub(crate) fn round_ended(&mut self, task: Claimant) {
        let [previous, current] = &mut self.rounds[task as usize];
        *previous = take(current);
        self.first_rounds[task as usize] = self.started_up_at;
    }

    pub(crate) fn is_waiting(&self, task: Claimant) -> bool {
        let waits = self.waits(task);
        waits.has_suspect || waits.was_refused
    }

    /// Returns `None` if the task can continue now, and otherwise the next time at which that can change by itself.
    pub(crate) fn waits_until(&self, task: Claimant) -> Option<Instant> {
        let waits = self.waits(task);
        if (waits.was_refused && self.may_share(task)) || (waits.has_suspect && self.may_isolate())
        {
            return None;
        }
        let times = [
            self.others_first_until,
            self.other_outbox_since
                .map_or(self.now, |_| self.now + OTHER_OUTBOX_POLL),
            self.first_run_at(),
            self.pause_at + self.period,
            self.now + self.lease,
        ];
        times.into_iter().filter(|at| *at > self.now).min()
    }

    fn may_share(&self, task: Claimant) -> bool {
        let goes_first = self.now < self.others_first_until && self.waits(task).was_refused;
        self.phase == Phase::Shared && (goes_first || !self.is_paused())
    }

    fn may_isolate(&self) -> bool {
        let others_go_first = self.now < self.first_run_at()
            || (self.now < self.others_first_until && self.any(|waits| waits.was_refused));
        self.phase == Phase::Shared
            && self.is_safe_to_crash
            && self.claims == 0
            && !others_go_first
            && self.other_outbox_since.is_none()
    }

    fn is_paused(&self) -> bool {
        // A slow isolated run must not stop the claims of other outboxes.
        let is_in_vain = self
            .other_outbox_since
            .is_some_and(|since| self.now >= since + LONGEST_ROUND);
        !is_in_vain && self.now >= self.pause_at && self.any(|waits| waits.has_suspect)
    }

    fn waits(&self, task: Claimant) -> Waits {
        let [previous, current] = self.rounds[task as usize];
        Waits {
            has_suspect: previous.has_suspect || current.has_suspect,
            was_refused: previous.was_refused || current.was_refused,
        }
    }

    fn any(&self, condition: impl Fn(&Waits) -> bool) -> bool {
        self.rounds.as_flattened().iter().any(condition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Shows with `#` the seconds in which a busy relay's claims are paused.
    fn pauses(is_suspect_seen: impl Fn(u32) -> bool) -> String {
        let start = Instant::now();
        let mut isolation = Isolation::new(3 * SECOND, start);
        let seconds = (0..20).map(|second| {
            isolation.update(start + SECOND * second, false, false);
            if is_suspect_seen(second) {
                assert_eq!(isolation.admit(Claimant::Ordered, Request::Suspect), None);
            }
            isolation.round_ended(Claimant::Ordered);
            if isolation.may_share(Claimant::Unordered) {
                '.'
            } else {
                '#'
            }
        });
        seconds.collect()
    }

    #[test]
    fn claims_pause_as_long_as_the_suspect_waited_and_both_periods_double() {
        assert_eq!(pauses(|_| true), "...###......######..");
    }

    #[test]
    fn a_round_that_skips_the_suspect_does_not_restart_the_wait() {
        assert_eq!(pauses(|second| second != 3), "....##......######..");
    }
}
