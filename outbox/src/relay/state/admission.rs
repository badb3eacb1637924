//! Answers the two questions that come before every claim: whether its handler can take rows, and whether it may begin.

use std::{collections::HashMap, sync::Arc, time::Duration};

use tokio::time::Instant;

use super::{
    context::RunContext,
    in_flight::InFlight,
    peers::Peers,
    permits::{ClaimPermits, RelayPermits},
};
use crate::relay::{
    scheduler::{
        claim_size::{HandlerLoad, SlotRule},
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
        permits: Arc<RelayPermits>,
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
            permits: ClaimPermits::new(run, &in_flight, permits),
            in_flight,
        }
    }

    /// Reads what the size of a claim needs to know about the route's handler.
    pub(crate) fn load_of(&self, route: usize) -> HandlerLoad {
        let config = &self.setup.config;
        let served = &self.setup.served[route];
        let limiter = &served.limiter;
        let is_ordered = served.retry.is_ordered;
        let free_slots = self.slots.free_for(limiter);
        let rule = match config.prefetch {
            Some(_) => SlotRule::Unlimited,
            None if self.setup.one_of_many.is_some()
                && free_slots == 0
                && self.in_flight.is_empty() =>
            {
                SlotRule::OneCall
            }
            None if is_ordered => SlotRule::Ordered {
                concurrency: config.concurrency,
            },
            None => SlotRule::Unordered,
        };
        let has_room = || {
            let capacity = self.in_flight.capacity();
            self.budgets[route].has_room()
                && capacity.has_room(limiter.held(), self.slots.are_idle())
        };
        // Lanes check their rows and bytes themselves.
        let limit = if is_ordered || has_room() {
            served
                .claim_limit()
                .min(self.peers.step_back(route).claim_limit(Instant::now()))
        } else {
            0
        };
        let waiting = limiter.waiting();
        // In a lane, rows also wait for their key, and those do not compete for a slot.
        let competing = if is_ordered {
            limiter.queued()
        } else {
            waiting
        };
        HandlerLoad {
            limit,
            batch: served.batch,
            waiting,
            speed: limiter.speed.read(),
            idle_slots: self.slots.idle_for(limiter),
            free_slots,
            is_owed_a_call: competing == 0 && self.slots.owes_a_call(limiter),
            rule,
        }
    }

    /// Whether a claim from this route could take any row now.
    pub(crate) fn wants_rows(&self, route: usize) -> bool {
        self.load_of(route).wanted() > 0
    }

    /// How long until a claim may take another row. `None` if that does not depend on time.
    pub(crate) fn refilled(&self, route: usize) -> Option<Duration> {
        self.setup.served[route]
            .refilled()
            .max(self.peers.step_back(route).waits(Instant::now()))
    }
}
