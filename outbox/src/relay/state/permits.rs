//! Every claim needs a permit, so that a suspect can get an isolated run. [`Isolation`] makes the decisions.
//!
//! A permit is exclusive if no row is in flight and no other claim is running, in any outbox of the relay. Only such a claim may start an
//! isolated run.
//!
//! A claim from a lane cannot tell in advance that a row is a suspect. That row moves to its key's queue, and is claimed again from there
//! with `unsettled = 2`. Recovering a lane counts a third crash only for a row with that mark.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::Notify, time::Instant};

use super::{context::RunContext, in_flight::InFlight};
use crate::relay::{
    Mode,
    scheduler::isolation::{Claimant, Isolation, Request},
};

/// What the runs of all outboxes of a relay share.
pub(crate) struct RelayPermits {
    isolation: Mutex<Isolation>,
    /// By the number of the run.
    in_flight: Mutex<BTreeMap<usize, Arc<InFlight>>>,
    changed: Notify,
}

/// The permits of one run.
pub(crate) struct ClaimPermits {
    of_relay: Arc<RelayPermits>,
    run: usize,
    in_flight: Arc<InFlight>,
}

/// Permission for one claim. Keep it until the claimed rows are in flight.
pub(crate) struct Permit<'r> {
    of_relay: &'r RelayPermits,
    /// No row is in flight, and no other claim can begin, so this one may take a row for an isolated run.
    pub(crate) is_exclusive: bool,
}

impl RelayPermits {
    pub(crate) fn new(lease: Duration) -> Self {
        Self {
            isolation: Mutex::new(Isolation::new(lease, Instant::now())),
            in_flight: Mutex::default(),
            changed: Notify::new(),
        }
    }

    fn updated(&self) -> MutexGuard<'_, Isolation> {
        let mut isolation = self.isolation.lock();
        // Read under the lock, so that each claim is seen either by its permit or by its rows.
        let runs = self.in_flight.lock();
        let is_idle = runs.values().all(|rows| rows.is_idle());
        let is_safe_to_crash = is_idle && !runs.values().any(|rows| rows.has_isolated());
        isolation.update(Instant::now(), is_idle, is_safe_to_crash);
        isolation
    }
}

impl ClaimPermits {
    pub(crate) fn new(
        run: &RunContext,
        in_flight: &Arc<InFlight>,
        of_relay: Arc<RelayPermits>,
    ) -> Self {
        let tasks = [!run.setup.routes.is_empty(), !run.setup.ordered.is_empty()];
        let run = of_relay
            .isolation
            .lock()
            .add_run(tasks, run.mode == Mode::Serve, Instant::now());
        of_relay.in_flight.lock().insert(run, Arc::clone(in_flight));
        Self {
            of_relay,
            run,
            in_flight: Arc::clone(in_flight),
        }
    }

    /// Records that the task has a message which needs an isolated run. The task must repeat this in each round.
    pub(crate) fn found_suspect(&self, task: Claimant) {
        self.isolation()
            .found_suspect((self.run, task), Instant::now());
    }

    pub(crate) fn is_isolating(&self) -> bool {
        self.isolation().is_running()
    }

    /// Whether the claims of all outboxes are paused for a suspect of this one.
    pub(crate) fn pauses_others(&self) -> bool {
        self.of_relay.updated().pauses_for(self.run)
    }

    /// Records that the task has dealt with each of its routes or topics.
    pub(crate) fn round_ended(&self, task: Claimant) {
        self.isolation().round_ended((self.run, task));
        self.of_relay.changed.notify_waiters();
    }

    /// Whether suspects still wait for the first messages of a new relay.
    pub(crate) fn is_starting(&self) -> bool {
        Instant::now() < self.isolation().first_run_at(self.run)
    }

    /// Whether the task has work that is waiting for a permit.
    pub(crate) fn is_waiting(&self, task: Claimant) -> bool {
        self.isolation().is_waiting((self.run, task))
    }

    /// Asks for permission to claim. After a refusal, wait for [`available`](Self::available).
    pub(crate) fn ask(&self, task: Claimant, request: Request) -> Option<Permit<'_>> {
        let is_exclusive = self.of_relay.updated().admit((self.run, task), request)?;
        Some(Permit {
            of_relay: &self.of_relay,
            is_exclusive,
        })
    }

    /// Asks for permission to claim due rows beside the task's own claims. It waits only for an exclusive claim that is under way.
    pub(crate) async fn after_exclusive_claim(&self, task: Claimant) -> Option<Permit<'_>> {
        while let changed = self.of_relay.changed.notified()
            && self.isolation().is_claiming_exclusively()
        {
            changed.await;
        }
        self.ask(task, Request::Due)
    }

    /// Records that an exclusive claim has put a row in flight for its isolated run.
    pub(crate) fn isolated_run_started(&self) {
        self.in_flight.mark_isolated();
        self.isolation().run_started();
    }

    /// Completes when a permit that the task is waiting for would be granted.
    pub(crate) async fn available(&self, task: Claimant) {
        while self.is_waiting(task) {
            let changed = self.of_relay.changed.notified();
            let removed = self.in_flight.next_removal();
            let Some(at) = self.of_relay.updated().waits_until((self.run, task)) else {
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
        self.of_relay.isolation.lock()
    }
}

impl Drop for ClaimPermits {
    fn drop(&mut self) {
        // In this order, because the next run gets the same number.
        self.of_relay.in_flight.lock().remove(&self.run);
        self.isolation().remove_run(self.run);
        self.of_relay.changed.notify_waiters();
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.of_relay.isolation.lock().claim_ended();
        self.of_relay.changed.notify_waiters();
    }
}
