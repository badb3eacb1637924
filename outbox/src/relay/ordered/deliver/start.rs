//! Puts claimed rows in flight, and starts their deliveries.

use std::sync::Arc;

use tokio::time::Instant;

use super::{OrderedDeliveries, keys::InOrder};
use crate::{
    handler::lease::Lease,
    lifecycle::Reclaim,
    relay::{
        deliver::leased::Leased,
        state::{lanes::GroupLoad, places::Proof},
    },
    row::lane::LaneKey,
    store::OrderedRow,
};

/// What the rows of one claim have in common.
pub(in crate::relay::ordered) struct Leasing<'c> {
    pub(in crate::relay::ordered) ordered: &'c OrderedDeliveries,
    pub(in crate::relay::ordered) prefetch: usize,
    pub(in crate::relay::ordered) claimed_at: Instant,
    pub(in crate::relay::ordered) group: Option<&'c Arc<GroupLoad>>,
}

impl Leasing<'_> {
    pub(in crate::relay::ordered) fn leases(&self, rows: usize) -> impl Iterator<Item = Lease> {
        Lease::of_claim(
            rows,
            self.claimed_at + self.ordered.deliveries.run.setup.config.lease,
        )
    }

    pub(in crate::relay::ordered) fn row(
        &self,
        topic: usize,
        found: OrderedRow,
        lease: Lease,
        proof: Option<Proof>,
    ) -> (LaneKey, InOrder) {
        let deliveries = &self.ordered.deliveries;
        let run = &deliveries.run;
        let state = &self.ordered.topics[topic];
        let key = LaneKey::of(found.row.key.as_deref());
        let crashes = found.crashes();
        let route = run.setup.ordered[topic].route_of(found.version);
        let attempts = found.row.attempts.saturating_sub(1);
        let needs_isolation = run.setup.served[route].retry.reclaim(attempts, crashes)
            == Reclaim::Alone
            && !state.is_cleared(key, found.row.id);
        let mut slot = state.lanes.add(key, found.row.due_at);
        slot.place = state.group().map(|group| {
            self.ordered
                .gate
                .places
                .add((group, key), topic, found.position(), proof)
        });
        if let Some(group) = self.group {
            slot.count_in(group);
        }
        let mut leased = Leased::new(
            deliveries,
            route,
            found.row,
            lease,
            found.token,
            self.prefetch,
            Some(slot),
        );
        leased.crashes = crashes;
        leased.seq = found.seq;
        leased.is_sealed = found.sealed;
        (
            key,
            InOrder {
                leased,
                claimed_at: self.claimed_at,
                needs_isolation,
            },
        )
    }
}

/// Puts the rows of one topic's claim in flight.
pub(in crate::relay::ordered) fn lease_all(
    ordered: &OrderedDeliveries,
    topic: usize,
    rows: Vec<OrderedRow>,
    prefetch: usize,
    claimed_at: Instant,
) -> Vec<(LaneKey, InOrder)> {
    let leasing = Leasing {
        ordered,
        prefetch,
        claimed_at,
        group: None,
    };
    let rows = leasing.leases(rows.len()).zip(rows);
    rows.map(|(lease, row)| leasing.row(topic, row, lease, None))
        .collect()
}
