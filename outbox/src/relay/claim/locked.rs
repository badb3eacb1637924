//! Waits for [rows that stay locked](crate::relay::scheduler::locked_rows), beside the other claims.

use tokio::{sync::mpsc, time::Instant};

use super::{Claimer, start::Starter};
use crate::{
    relay::{
        Mode,
        connection::with_session,
        scheduler::isolation::Claimant,
        state::{admission::Admission, context::RunContext},
    },
    store::{Awaited, Claim, Probe, Watermark},
};

impl Claimer<'_> {
    /// Looks for locked rows in the result of a full scan.
    pub(super) fn look_for_locked(&mut self, probe: &Probe) {
        if self.run.mode != Mode::Serve || !self.run.setup.store.has_row_locks() {
            return;
        }
        let due = probe
            .due
            .iter()
            .map(|(route, at)| ((*route, Awaited::Due), *at));
        let expired = probe.leased.iter().filter(|(_, at)| *at <= probe.now);
        let expired = expired.map(|(route, at)| ((*route, Awaited::Follower), *at));
        for locked in self.locked_rows.scanned(due.chain(expired), Instant::now()) {
            // If the queue is full, a later scan finds the row again.
            let _ = self.to_wait_for.try_send(locked);
        }
    }
}

/// Claims the oldest row of each route that is sent, until the sender is dropped.
pub(super) async fn claim_each(
    run: &RunContext,
    admission: &Admission,
    starter: &Starter<'_>,
    mut routes: mpsc::Receiver<(usize, Awaited)>,
) {
    while let Some((route, awaited)) = routes.recv().await {
        let served = &run.setup.served[route];
        if run.stop.is_cancelled()
            || !run.setup.has_turn()
            || served.availability.is_unavailable()
            || admission.load_of(route).wanted() == 0
        {
            continue;
        }
        // The reclaim that follows the scan may be exclusive.
        let permit = admission.permits.after_exclusive_claim(Claimant::Unordered);
        let Some(Some(_permit)) = run.stop.run_until_cancelled(permit).await else {
            continue;
        };
        let reserved = admission.budgets[route].reserve(1);
        let claim = Claim {
            route: run.setup.routes[route],
            relay: run.id,
            limit: 1,
            bytes: reserved.bytes,
            token: uuid::Uuid::new_v4(),
            lease: run.setup.config.lease,
            watermark: Watermark::default(),
            cutoff: None,
            gives_way: false,
            is_unprobed: false,
        };
        let mut connection = run.connection_for_waiting();
        let sent = Instant::now();
        match with_session!(connection, "waiting for a locked message", |session| {
            session.claim_locked(&claim, awaited, &served.retry)
        }) {
            Ok(taken) => {
                let prefetch = admission.in_flight.capacity().size;
                starter.start(route, taken.rows, prefetch, &claim, sent);
            }
            // Other failures also fail the ordinary claims, which report them.
            Err(error) => tracing::debug!(topic = served.display_name, "{error}"),
        }
        connection.close().await;
    }
}
