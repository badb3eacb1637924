//! Starts delivering the rows of a claim.

use std::sync::Arc;

use tokio::time::Instant;

use crate::{
    relay::{
        deliver::{
            Deliveries,
            dispatch::{self, Handling},
            workers::Workers,
        },
        state::{activity::Task, admission::Admission, wake::Wake},
        status::counts::add,
    },
    store::{Claim, Claimed},
};

/// Hands claimed rows to the deliveries. Two claims that run at once can both use it.
pub(super) struct Starter<'r> {
    wake: &'r Wake,
    admission: &'r Admission,
    pub(super) deliveries: &'r Arc<Deliveries>,
    /// For each route, the claimed rows that are queued for its handler.
    handlings: Vec<Arc<Workers<Handling>>>,
}

impl<'r> Starter<'r> {
    pub(super) fn new(
        wake: &'r Wake,
        admission: &'r Admission,
        deliveries: &'r Arc<Deliveries>,
    ) -> Self {
        let routes = deliveries.run.setup.served.iter();
        Self {
            wake,
            admission,
            deliveries,
            handlings: routes.map(|_| Workers::new(&deliveries.tasks)).collect(),
        }
    }

    /// Starts delivering the rows of a claim, and returns their number.
    pub(super) fn start(
        &self,
        route: usize,
        rows: Vec<Claimed>,
        prefetch: usize,
        claim: &Claim,
        sent: Instant,
    ) -> usize {
        let run = &self.deliveries.run;
        let claimed = rows.len();
        if claimed > 0 {
            run.activity.claimed(Task::Claiming);
            run.note_claim_size(claimed);
            self.admission.budgets[route].claimed(rows.iter().map(Claimed::bytes), claim.bytes);
            run.setup.served[route].limiter.demand.end_wait();
            add(&run.counters.claimed, claimed);
            self.wake.claimed(&rows);
            dispatch::spawn(
                self.deliveries,
                route,
                &self.handlings[route],
                rows,
                prefetch,
                claim.token,
                sent,
            );
        }
        claimed
    }
}
