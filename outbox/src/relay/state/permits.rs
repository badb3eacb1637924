//! Every claim needs a permit, so that a suspect can get an isolated run. [`Isolation`] makes the decisions.
//!
//! A permit is exclusive if no row is in flight and no other claim is running. Only such a claim may start an isolated run, and only in
//! one outbox at a time.
//!
//! A claim from a lane cannot tell in advance that a row is a suspect. That row moves to its key's queue, and is claimed again from there
//! with `unsettled = 2`. Restoring a lane counts a third crash only for a row with that mark.

use std::sync::{Arc, Mutex, MutexGuard};

use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

use super::{context::RunContext, in_flight::InFlight};
use crate::relay::{
    Mode,
    scheduler::isolation::{Claimant, Isolation, Request},
    support::locked,
};

pub(crate) struct ClaimPermits {
    in_flight: Arc<InFlight>,
    isolation: Mutex<Isolation>,
    changed: Notify,
    /// Shared with the other outboxes of the relay, if it has any.
    isolated_runs: Option<Arc<Semaphore>>,
    /// Its permit, during an exclusive claim.
    token: Mutex<Option<OwnedSemaphorePermit>>,
}

/// Permission for one claim. Keep it until the claimed rows are in flight.
pub(crate) struct Permit<'r> {
    permits: &'r ClaimPermits,
    /// No row is in flight, and no other claim can begin, so this one may take a row for an isolated run.
    pub(crate) is_exclusive: bool,
}

impl ClaimPermits {
    pub(crate) fn new(
        run: &RunContext,
        in_flight: &Arc<InFlight>,
        isolated_runs: Arc<Semaphore>,
    ) -> Self {
        let setup = &run.setup;
        let mut isolation = Isolation::new(setup.config.lease, Instant::now());
        let tasks = [!setup.routes.is_empty(), !setup.ordered.is_empty()];
        isolation.begin_with_others(tasks, run.mode == Mode::Serve);
        Self {
            in_flight: Arc::clone(in_flight),
            isolation: Mutex::new(isolation),
            changed: Notify::new(),
            isolated_runs: setup.one_of_many.is_some().then_some(isolated_runs),
            token: Mutex::default(),
        }
    }

    /// Records that the task has a message which needs an isolated run. The task must repeat this in each round.
    pub(crate) fn found_suspect(&self, task: Claimant) {
        locked(&self.isolation).found_suspect(task, Instant::now());
    }

    pub(crate) fn is_isolating(&self) -> bool {
        locked(&self.isolation).is_running()
    }

    /// Records that the task has dealt with each of its routes or topics.
    pub(crate) fn round_ended(&self, task: Claimant) {
        locked(&self.isolation).round_ended(task);
        self.changed.notify_waiters();
    }

    /// Whether suspects still wait for the first messages of a new relay.
    pub(crate) fn is_starting(&self) -> bool {
        Instant::now() < locked(&self.isolation).first_run_at()
    }

    /// Whether the task has work that is waiting for a permit.
    pub(crate) fn is_waiting(&self, task: Claimant) -> bool {
        locked(&self.isolation).is_waiting(task)
    }

    /// Asks for permission to claim. After a refusal, wait for [`available`](Self::available).
    pub(crate) fn ask(&self, task: Claimant, request: Request) -> Option<Permit<'_>> {
        let mut isolation = self.isolation();
        let mut token = None;
        if let Some(runs) = self
            .isolated_runs
            .as_ref()
            .filter(|_| request != Request::Due)
        {
            token = Arc::clone(runs).try_acquire_owned().ok();
            isolation.set_permit_taken(token.is_none());
        }
        let is_exclusive = isolation.admit(task, request)?;
        if is_exclusive {
            *locked(&self.token) = token;
        }
        Some(Permit {
            permits: self,
            is_exclusive,
        })
    }

    /// Records that an exclusive claim has put a row in flight for its isolated run.
    pub(crate) fn isolated_run_started(&self) {
        let token = locked(&self.token).take();
        self.in_flight.mark_isolated(token);
        locked(&self.isolation).run_started();
    }

    /// Completes when a permit that the task is waiting for would be granted.
    pub(crate) async fn available(&self, task: Claimant) {
        while self.is_waiting(task) {
            let changed = self.changed.notified();
            let removed = self.in_flight.next_removal();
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
        let mut isolation = locked(&self.isolation);
        // Read under the lock, so that each claim is seen either by its permit or by its rows.
        let is_idle = self.in_flight.is_idle();
        isolation.update(
            Instant::now(),
            is_idle,
            is_idle && !self.in_flight.has_isolated(),
        );
        if let Some(runs) = &self.isolated_runs {
            isolation.set_permit_taken(runs.available_permits() == 0);
        }
        isolation
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        if self.is_exclusive {
            *locked(&self.permits.token) = None;
        }
        locked(&self.permits.isolation).claim_ended();
        self.permits.changed.notify_waiters();
    }
}
