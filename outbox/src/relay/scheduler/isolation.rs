//! Decides when a possible poison message, a *suspect*, gets its isolated run, and when claims pause for it.
//!
//! A suspect runs only while no other row is in flight. In a busy relay, it first waits for one lease. All claims then pause until the
//! relay is empty, but for no longer than the suspect has waited. If that is not enough, both periods double. A slow handler can
//! therefore neither stop all claims nor keep a suspect from running. Between two isolated runs, the other messages get one round.
//! They also get the first round of a new relay, whose predecessor the suspect may have crashed.
//!
//! A crash hits all outboxes of a relay, so their runs share these decisions.

use std::{mem::take, time::Duration};

use slab::Slab;
use tokio::time::Instant;

/// The longest time for which claims pause at a stretch.
const LONGEST_PAUSE: Duration = Duration::from_hours(1);

/// How long the next suspect waits for a task to finish its round. The task may be backing off.
const LONGEST_ROUND: Duration = Duration::from_secs(1);

/// How often a waiting task checks whether the rows of other outboxes have left.
const OTHER_OUTBOX_POLL: Duration = Duration::from_millis(50);

/// A task that claims rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Claimant {
    Unordered,
    Ordered,
}

/// A task, with the number that [`Isolation::add_run`] has given its run.
pub(crate) type Task = (usize, Claimant);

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
    runs: Slab<Tasks>,
    /// While a suspect waits, claims pause from this time, for `period`.
    pause_at: Instant,
    period: Duration,
    lease: Duration,
    /// A suspect that is found before this time continues the wait of the previous one.
    forget_at: Instant,
    /// After an isolated run, the tasks that were refused go first until this time.
    others_first_until: Instant,
}

/// The two claiming tasks of one run.
#[derive(Debug)]
struct Tasks {
    /// For each task, what it has waited for in its previous round and in its current one.
    rounds: [[Waits; 2]; 2],
    /// For each task, the time until which the run's suspects wait for its first round.
    first_rounds: [Instant; 2],
    /// None of its suspects runs before this time, which lets a fan-out finish too.
    started_up_at: Instant,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Concurrent,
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
            phase: Phase::Concurrent,
            claims: 0,
            runs: Slab::new(),
            pause_at: now,
            period: lease,
            lease,
            forget_at: now,
            others_first_until: now,
        }
    }

    /// Adds a run, whose suspects wait for the first round of these tasks, for at most a lease. Returns its number.
    pub(crate) fn add_run(&mut self, tasks: [bool; 2], is_serving: bool, now: Instant) -> usize {
        self.runs.insert(Tasks {
            rounds: Default::default(),
            first_rounds: tasks.map(|exists| now + self.lease * exists.into()),
            started_up_at: now + LONGEST_ROUND.min(self.lease / 2) * is_serving.into(),
        })
    }

    pub(crate) fn remove_run(&mut self, run: usize) {
        self.runs.remove(run);
    }

    pub(crate) fn first_run_at(&self, run: usize) -> Instant {
        let tasks = &self.runs[run];
        tasks
            .first_rounds
            .into_iter()
            .fold(tasks.started_up_at, Instant::max)
    }

    /// Call this before `admit` and `waits_until`. `is_idle` is true if every row in flight has a parked outcome. `is_safe_to_crash` also
    /// requires that none of those outcomes is from an isolated run.
    pub(crate) fn update(&mut self, now: Instant, is_idle: bool, is_safe_to_crash: bool) {
        self.now = now;
        self.is_safe_to_crash = is_safe_to_crash;
        if self.is_running() && is_idle && self.claims == 0 {
            self.phase = Phase::Concurrent;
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

    /// Returns whether the claim is exclusive, or `None` if it must wait.
    pub(crate) fn admit(&mut self, task: Task, request: Request) -> Option<bool> {
        let wants_exclusive = match request {
            Request::Due => false,
            // An exclusive claim on a slow database would stop the other outboxes, and most expired rows are no suspects.
            Request::Expired => self.runs.len() == 1 || self.waits(task).has_suspect,
            Request::Suspect => true,
        };
        let is_exclusive = wants_exclusive && self.may_isolate(task);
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
            self.current_round(task).was_refused = true;
            return None;
        }
        self.claims += 1;
        Some(is_exclusive)
    }

    pub(crate) fn is_claiming_exclusively(&self) -> bool {
        self.phase == Phase::ExclusiveClaim
    }

    pub(crate) fn claim_ended(&mut self) {
        self.claims -= 1;
        if self.phase == Phase::ExclusiveClaim {
            self.phase = Phase::Concurrent;
        }
    }

    pub(crate) fn found_suspect(&mut self, task: Task, now: Instant) {
        if !self.any(|waits| waits.has_suspect) && now >= self.forget_at {
            self.pause_at = now + self.lease;
            self.period = self.lease;
        }
        self.forget_at = now + self.lease;
        self.current_round(task).has_suspect = true;
    }

    pub(crate) fn run_started(&mut self) {
        self.phase = Phase::IsolatedRun;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.phase == Phase::IsolatedRun
    }

    pub(crate) fn round_ended(&mut self, (run, task): Task) {
        let tasks = &mut self.runs[run];
        let [previous, current] = &mut tasks.rounds[task as usize];
        *previous = take(current);
        tasks.first_rounds[task as usize] = tasks.started_up_at;
    }

    /// Whether all claims are paused while this run has a suspect.
    pub(crate) fn pauses_for(&self, run: usize) -> bool {
        let mut waits = self.runs[run].rounds.as_flattened().iter();
        self.is_paused() && waits.any(|waits| waits.has_suspect)
    }

    pub(crate) fn is_waiting(&self, task: Task) -> bool {
        let waits = self.waits(task);
        waits.has_suspect || waits.was_refused
    }

    /// Returns `None` if the task can continue now, and otherwise the next time at which that can change by itself.
    pub(crate) fn waits_until(&self, task: Task) -> Option<Instant> {
        let waits = self.waits(task);
        if (waits.was_refused && self.may_share(task))
            || (waits.has_suspect && self.may_isolate(task))
        {
            return None;
        }
        let times = [
            self.others_first_until,
            self.now + OTHER_OUTBOX_POLL * (self.runs.len() > 1).into(),
            self.first_run_at(task.0),
            self.pause_at + self.period,
            self.now + self.lease,
        ];
        times.into_iter().filter(|at| *at > self.now).min()
    }

    fn may_share(&self, task: Task) -> bool {
        let goes_first = self.now < self.others_first_until && self.waits(task).was_refused;
        self.phase == Phase::Concurrent && (goes_first || !self.is_paused())
    }

    fn may_isolate(&self, (run, _): Task) -> bool {
        let others_go_first = self.now < self.first_run_at(run)
            || (self.now < self.others_first_until && self.any(|waits| waits.was_refused));
        self.phase == Phase::Concurrent
            && self.is_safe_to_crash
            && self.claims == 0
            && !others_go_first
    }

    fn is_paused(&self) -> bool {
        self.now >= self.pause_at && self.any(|waits| waits.has_suspect)
    }

    fn current_round(&mut self, (run, task): Task) -> &mut Waits {
        &mut self.runs[run].rounds[task as usize][1]
    }

    fn waits(&self, (run, task): Task) -> Waits {
        let [previous, current] = self.runs[run].rounds[task as usize];
        Waits {
            has_suspect: previous.has_suspect || current.has_suspect,
            was_refused: previous.was_refused || current.was_refused,
        }
    }

    fn any(&self, condition: impl Fn(&Waits) -> bool) -> bool {
        let runs = self.runs.iter();
        runs.flat_map(|(_, tasks)| tasks.rounds.as_flattened())
            .any(condition)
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
        let run = isolation.add_run([false; 2], false, start);
        let seconds = (0..20).map(|second| {
            isolation.update(start + SECOND * second, false, false);
            if is_suspect_seen(second) {
                assert_eq!(
                    isolation.admit((run, Claimant::Ordered), Request::Suspect),
                    None
                );
            }
            isolation.round_ended((run, Claimant::Ordered));
            if isolation.may_share((run, Claimant::Unordered)) {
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
