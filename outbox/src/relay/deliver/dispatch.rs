//! Starts the delivery of what a claim has brought.

use std::{sync::Arc, time::Instant};

use uuid::Uuid;

use super::{
    call,
    handle::handle,
    leased::Leased,
    rows::Joining,
    side_by_side::{Job, SideBySide},
};
use crate::{
    lease::Lease,
    relay::Run,
    router::{Start, Work},
    store::Claimed,
};

/// A row that is to be handed to its handler.
pub(crate) struct Handling<S: 'static> {
    row: Box<Leased<S>>,
    start: Start<S>,
    claimed_at: Instant,
}

impl<S: Send + Sync + 'static> Job for Handling<S> {
    fn run(self) -> impl Future<Output = ()> + Send {
        handle(self.row, self.start, self.claimed_at)
    }
}

/// Delivers the rows side by side: one by one, or in groups of as many as their handler or sink takes. `route` is their route's
/// position, and `before` what waits of it; `filling` such rows fill the relay; `claimed_at` was taken before the claim was sent.
pub(crate) fn spawn<S: Send + Sync + 'static>(
    run: &Arc<Run<S>>,
    route: usize,
    before: &Arc<SideBySide<Handling<S>>>,
    rows: Vec<Claimed>,
    filling: usize,
    token: Uuid,
    claimed_at: Instant,
) {
    let leases = Lease::of_claim(rows.len(), claimed_at + run.setup.config.lease);
    let rows = rows
        .into_iter()
        .zip(leases)
        .map(|(row, lease)| Leased::new(run, route, row, lease, token, filling, None));
    match run.setup.served[route].work {
        Work::One(start) => {
            let rows = rows.map(|row| Handling {
                row,
                start,
                claimed_at,
            });
            before.add(rows.collect());
        }
        // The next claim need not wait until they are in groups.
        Work::Many(callee) => {
            let (run, rows) = (Arc::clone(run), Vec::from_iter(rows));
            run.deliveries.clone().spawn(async move {
                let rows = rows.into_iter();
                let rows = rows.map(|leased| Joining::new(leased, claimed_at, None));
                call::spawn(&run.deliveries, &run.setup.served[route], callee, rows);
            });
        }
    }
}
