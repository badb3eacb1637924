//! Answers the two questions that come before every claim: how many rows it may take, and whether it may begin.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::sync::Semaphore;

use super::{context::RunContext, in_flight::InFlight, peers::Peers, permits::ClaimPermits};
use crate::relay::{
    scheduler::{
        memory::{Budget, QueueBudget},
        slots::Slots,
    },
    setup::Setup,
};

/// What the two claiming tasks of a run share.
pub(crate) struct Admission {
    setup: Arc<Setup>,
    pub(crate) in_flight: Arc<InFlight>,
    pub(crate) slots: Arc<Slots>,
    /// The budget of each entry of `Setup::served`. The routes of one queue share theirs.
    pub(crate) budgets: Arc<[Arc<QueueBudget>]>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) permits: ClaimPermits,
}

impl Admission {
    pub(crate) fn new(
        run: &RunContext,
        peers: &Arc<Peers>,
        slots: Arc<Slots>,
        budget: &Arc<Budget>,
        isolated_runs: Arc<Semaphore>,
    ) -> Self {
        let setup = &run.setup;
        let in_flight = Arc::new(InFlight::new(setup.config.prefetch(), setup.ordered.len()));
        let mut of_queues = HashMap::new();
        let budgets = setup.served.iter().map(|served| {
            let of_queue = of_queues.entry(served.name);
            Arc::clone(of_queue.or_insert_with(|| budget.for_queue()))
        });
        Self {
            setup: Arc::clone(setup),
            slots,
            budgets: budgets.collect(),
            peers: Arc::clone(peers),
            permits: ClaimPermits::new(run, &in_flight, isolated_runs),
            in_flight,
        }
    }

    /// How many rows a claim from this route may take now. Lanes check their bytes themselves, because they have a reserve.
    pub(crate) fn allowance(&self, route: usize) -> usize {
        let of_handler = self.setup.served[route].allowance();
        of_handler
            .min(self.startable(route))
            .min(self.peers.step_back(route).allowance())
    }

    /// The same, as far as it depends on the relay's slots and bytes.
    pub(crate) fn startable(&self, route: usize) -> usize {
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
    pub(crate) fn refilled(&self, route: usize) -> Option<Duration> {
        self.setup.served[route]
            .refilled()
            .max(self.peers.step_back(route).waits())
    }
}
