//! Decides what a relay claims, how much, and when. Nothing in this folder does I/O.
//!
//! Ordered and unordered topics are claimed by two tasks, because their statements differ. Both ask [`capacity`] how many rows to
//! claim, and both need a [`Permit`] for every claim.

pub(super) mod availability;
pub(super) mod backlogs;
pub(super) mod backoff;
mod blame;
pub(super) mod capacity;
pub(super) mod congestion;
pub(super) mod cooldown;
mod evidence;
mod isolation;
pub(super) mod lane_backlogs;
pub(super) mod lane_prefetch;
pub(super) mod lane_share;
pub(super) mod limits;
pub(super) mod memory;
pub(super) mod merge_depth;
mod offers;
pub(super) mod prefetch;
pub(super) mod round_robin;
pub(super) mod slots;
pub(super) mod step_back;
pub(super) mod turns;

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use self::isolation::Isolation;
pub(super) use self::isolation::{Claimant, Request};
use super::{Mode, Run, Setup, support::locked};

/// The state that the claiming tasks of a run share.
pub(super) struct Scheduler {
    isolation: Mutex<Isolation>,
    changed: Notify,
    /// Shared with the other outboxes of the relay, if it has any.
    isolated_runs: Option<Arc<Semaphore>>,
    /// Its permit, during an exclusive claim.
    token: Mutex<Option<OwnedSemaphorePermit>>,
}

/// Permission for one claim. Keep it until the claimed rows are in flight.
pub(super) struct Permit<'r> {
    scheduler: &'r Scheduler,
    /// No row is in flight, and no other claim can begin, so this one may take a row for an isolated run.
    pub(super) is_exclusive: bool,
}

impl Scheduler {
    pub(super) fn new(setup: &Setup, mode: Mode, isolated_runs: Arc<Semaphore>) -> Self {
        let mut isolation = Isolation::new(setup.config.lease, Instant::now());
        let tasks = [!setup.routes.is_empty(), !setup.ordered.is_empty()];
        isolation.begin_with_others(tasks, mode == Mode::Serve);
        Self {
            isolation: Mutex::new(isolation),
            changed: Notify::new(),
            isolated_runs: setup.one_of_many.is_some().then_some(isolated_runs),
            token: Mutex::default(),
        }
    }

    /// Records that the task has a message which needs an isolated run. The task must repeat this in each round.
    pub(super) fn found_suspect(&self, task: Claimant) {
        locked(&self.isolation).found_suspect(task, Instant::now());
    }

    pub(super) fn is_isolating(&self) -> bool {
        locked(&self.isolation).is_running()
    }

    /// Records that each of the task's routes or topics has had its turn.
    pub(super) fn round_ended(&self, task: Claimant) {
        locked(&self.isolation).round_ended(task);
        self.changed.notify_waiters();
    }

    /// Whether suspects still wait for the first messages of a new relay.
    pub(super) fn is_starting(&self) -> bool {
        Instant::now() < locked(&self.isolation).first_run_at()
    }

    /// Whether the task has work that is waiting for a permit.
    pub(super) fn is_waiting(&self, task: Claimant) -> bool {
        locked(&self.isolation).is_waiting(task)
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if self.is_exclusive {
            *locked(&self.scheduler.token) = None;
        }
        locked(&self.scheduler.isolation).claim_ended();
        self.scheduler.changed.notify_waiters();
    }
}

impl Run {
    /// How many rows a claim from this route may take now. Lanes check their bytes themselves, because they have a reserve.
    pub(super) fn allowance(&self, route: usize) -> usize {
        let of_handler = self.setup.served[route].allowance();
        of_handler
            .min(self.startable(route))
            .min(self.peers.step_back(route).allowance())
    }

    /// The same, as far as it depends on the relay's slots and bytes.
    pub(super) fn startable(&self, route: usize) -> usize {
        let served = &self.setup.served[route];
        let is_ordered = served.retry.is_ordered;
        match self.setup.config.prefetch {
            _ if !is_ordered && !self.budgets[route].has_room() => 0,
            Some(_) => usize::MAX,
            // One of many outboxes gets at least one call in its turn.
            None if self.setup.one_of_many.is_some()
                && self.slots.free() == 0
                && self.in_flight.is_empty() =>
            {
                served.batch
            }
            None if is_ordered => self.slots.startable_in_lanes(&served.limiter, served.batch),
            None => self.slots.startable(&served.limiter, served.batch),
        }
    }

    /// How long until a claim may take another row. `None` if that does not depend on time.
    pub(super) fn refilled(&self, route: usize) -> Option<Duration> {
        self.setup.served[route]
            .refilled()
            .max(self.peers.step_back(route).waits())
    }

    /// Asks for permission to claim. After a refusal, wait for [`permit_available`](Self::permit_available).
    pub(super) fn permit(&self, task: Claimant, request: Request) -> Option<Permit<'_>> {
        let (mut isolation, mut token) = (self.isolation(), None);
        if let Some(runs) = self
            .scheduler
            .isolated_runs
            .as_ref()
            .filter(|_| request != Request::Due)
        {
            token = Arc::clone(runs).try_acquire_owned().ok();
            isolation.set_permit_taken(token.is_none());
        }
        let is_exclusive = isolation.admit(task, request)?;
        if is_exclusive {
            *locked(&self.scheduler.token) = token;
        }
        Some(Permit {
            scheduler: &self.scheduler,
            is_exclusive,
        })
    }

    /// Records that an exclusive claim has put a row in flight for its isolated run.
    pub(super) fn isolated_run_started(&self) {
        let token = locked(&self.scheduler.token).take();
        self.in_flight.mark_isolated(token);
        locked(&self.scheduler.isolation).run_started();
    }

    /// Completes when a permit that the task is waiting for would be granted.
    pub(super) async fn permit_available(&self, task: Claimant) {
        while self.scheduler.is_waiting(task) {
            let (changed, removed) = (
                self.scheduler.changed.notified(),
                self.in_flight.next_removal(),
            );
            let Some(at) = self.isolation().waits_until(task) else {
                return;
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = removed => {}
                () = tokio::time::sleep_until(at) => {}
            }
        }
        std::future::pending().await
    }

    fn isolation(&self) -> MutexGuard<'_, Isolation> {
        let mut isolation = locked(&self.scheduler.isolation);
        // Read under the lock, so that each claim is seen either by its permit or by its rows.
        let is_idle = self.in_flight.is_idle();
        isolation.update(
            Instant::now(),
            is_idle,
            is_idle && !self.in_flight.has_isolated(),
        );
        if let Some(runs) = &self.scheduler.isolated_runs {
            isolation.set_permit_taken(runs.available_permits() == 0);
        }
        isolation
    }
}
