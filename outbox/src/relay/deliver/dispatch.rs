//! Starts delivering the rows of a claim.

use std::sync::Arc;

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    Deliveries, call,
    leased::Leased,
    rows::Joining,
    run_handler::handle,
    workers::{Job, Workers},
};
use crate::{
    handler::lease::Lease,
    relay::{Mode, support::spawn_tracked},
    router::{Start, Work},
    store::Claimed,
};

/// A row that is queued for its handler.
pub(crate) struct Handling {
    row: Box<Leased>,
    start: Start,
    claimed_at: Instant,
}

impl Job for Handling {
    fn run(self) -> impl Future<Output = ()> + Send {
        handle(self.row, self.start, self.claimed_at)
    }
}

/// Delivers the rows concurrently, either individually or in batches of the size that their handler or sink accepts.
///
/// `route` is the index of their route, and `before` holds that route's rows that are already queued. `prefetch` is the number of such
/// rows that would fill the relay. `claimed_at` is an instant from before the claim was sent.
pub(crate) fn spawn(
    deliveries: &Arc<Deliveries>,
    route: usize,
    before: &Arc<Workers<Handling>>,
    rows: Vec<Claimed>,
    prefetch: usize,
    token: Uuid,
    claimed_at: Instant,
) {
    let leases = Lease::of_claim(rows.len(), claimed_at + deliveries.run.setup.config.lease);
    let served = &deliveries.run.setup.served[route];
    let promised = deliveries
        .slots
        .promise(&served.limiter, rows.len().div_ceil(served.batch));
    let is_ahead = deliveries.run.mode == Mode::Serve
        && deliveries.run.setup.config.prefetch.is_none()
        && served.limiter.speed.read().rows > 0;
    let rows = rows
        .into_iter()
        .zip(leases)
        .enumerate()
        .map(|(n, (row, lease))| {
            let mut leased = Leased::new(deliveries, route, row, lease, token, prefetch, None);
            leased.is_promised = n / served.batch < promised && n % served.batch == 0;
            leased.is_ahead = is_ahead;
            leased
        });
    match served.work {
        Work::One(start) => {
            let rows = rows.map(|row| Handling {
                row,
                start,
                claimed_at,
            });
            before.add(rows.collect::<Vec<_>>());
        }
        // Build the batches in another task, so that the next claim does not have to wait.
        Work::Many(callee) => {
            let deliveries = Arc::clone(deliveries);
            let rows = Vec::from_iter(rows);
            spawn_tracked(&deliveries.tasks.clone(), async move {
                let rows = rows.into_iter();
                let rows = rows.map(|leased| Joining::new(leased, claimed_at, None));
                call::spawn(
                    &deliveries.tasks,
                    &deliveries.run.setup.served[route],
                    callee,
                    rows,
                );
            });
        }
    }
}
