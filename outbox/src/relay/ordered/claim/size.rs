//! Gathers the inputs of [`lane_claim_size`], and reserves what a claim from lanes needs.

use tokio::time::Instant;

use super::{ClaimKind, LaneClaims};
use crate::relay::{
    ordered::{
        held_lanes::HeldLanes,
        readers::Readers,
        sizes::{
            claim_size::{LaneClaim, LaneLimits, LaneLoad, lane_claim_size},
            prefetch::LanePrefetch,
        },
    },
    scheduler::{
        isolation::{Claimant, Request},
        memory::{QueueBudget, Reservation},
    },
    state::{admission::Admission, lanes::LaneStates, permits::Permit},
};

/// What a claim from lanes may take.
pub(super) struct Granted<'r> {
    pub(super) limits: LaneLimits,
    pub(super) bytes: u32,
    /// Kept until the rows are in flight. A fan-out puts none in flight, so it needs neither a permit nor bytes.
    _held: Option<(Permit<'r>, Reservation)>,
}

impl<'r> LaneClaims<'r> {
    /// Asks for a claim from these lanes, or from keys' queues in them. Returns `None` if the claim has to wait.
    pub(super) fn ask(
        &mut self,
        held: &HeldLanes<'_>,
        topic: usize,
        lanes: &[usize],
        kind: ClaimKind,
    ) -> Option<Granted<'r>> {
        if held.readers.of(topic) == Readers::Several {
            let rows = self.topics[topic].fan_out_limit;
            return Some(Granted {
                limits: LaneLimits {
                    rows,
                    per_lane: vec![rows; lanes.len()],
                    prefetch: 0,
                },
                bytes: u32::MAX,
                _held: None,
            });
        }
        let admission = self.admission;
        let route = self.run.setup.ordered[topic].first;
        let served = self.served(topic);
        // Read this first, so that a row that leaves the in-flight set during the calculation still triggers another round.
        let is_idle = admission.in_flight.is_empty();
        let (limits, reserved) = match kind {
            ClaimKind::Suspect => {
                // Rows in flight may be using the handler's limits and the bytes, but they will be gone before the isolated run.
                let may_run = served.availability.trials() != Some(0)
                    && (!is_idle || admission.wants_rows(route));
                let rows = usize::from(may_run);
                let prefetch = admission.in_flight.capacity().size;
                (
                    LaneLimits {
                        rows,
                        per_lane: vec![rows],
                        prefetch,
                    },
                    admission.budgets[route].reserve(1),
                )
            }
            _ => self.size(topic, lanes, kind, is_idle),
        };
        if limits.per_lane.iter().all(|limit| *limit == 0) {
            // Claiming continues when rows are settled or the rate allows another start. A drain waits only briefly for an unavailable
            // handler.
            self.pacing.waits |= !is_idle;
            admission.slots.wait_for_slot(&served.limiter);
            self.pacing.is_held_back |=
                !served.availability.is_unavailable() || self.run.awaits_trial(served);
            return None;
        }
        let request = match kind {
            ClaimKind::Suspect => Request::Suspect,
            _ => Request::Due,
        };
        let permit = admission.permits.ask(Claimant::Ordered, request)?;
        Some(Granted {
            limits,
            bytes: reserved.bytes,
            _held: Some((permit, reserved)),
        })
    }

    fn size(
        &mut self,
        topic: usize,
        lanes: &[usize],
        kind: ClaimKind,
        is_idle: bool,
    ) -> (LaneLimits, Reservation) {
        let admission = self.admission;
        let gate = &self.ordered.gate;
        let route = self.run.setup.ordered[topic].first;
        let served = self.served(topic);
        let is_from_lanes = kind != ClaimKind::KeyQueues;
        // After a cooldown, the claim is as large as it is going to be.
        let may_wait = !is_idle && !self.is_after_cooldown(kind) && is_from_lanes;
        let holding = &mut self.topics[topic];
        let states = admission.in_flight.lanes(topic);
        let budget = &admission.budgets[route];
        let is_awaited = |lane| gate.awaits(served.topic, lane);
        let loads = lane_loads(
            admission,
            admission.slots.free_for(&served.limiter) > 0,
            states,
            budget,
            &mut holding.prefetch,
            lanes,
            &is_awaited,
        );
        let reserved = budget.reserve(1);
        let limits = lane_claim_size(&LaneClaim {
            lanes: loads,
            wanted: admission.load_of(route).wanted(),
            capacity: admission.in_flight.capacity(),
            in_flight: states.total(),
            may_wait,
            updates_rows: is_from_lanes && lanes.iter().any(|lane| holding.written[*lane]),
            is_group_stalled: gate.is_stalled()
                && self.run.setup.subscribed.is_grouped(served.topic)
                && !served.availability.is_unavailable()
                && admission
                    .peers
                    .step_back(route)
                    .waits(Instant::now())
                    .is_none(),
            rows_in_budget: reserved.rows,
        });
        (limits, reserved)
    }
}

/// Updates the prefetches of these lanes of a topic or a group, and returns their loads. Call it before the claim's bytes are reserved.
pub(in crate::relay::ordered) fn lane_loads(
    admission: &Admission,
    has_free_slot: bool,
    states: &LaneStates,
    budget: &QueueBudget,
    prefetches: &mut [LanePrefetch],
    lanes: &[usize],
    is_awaited: &dyn Fn(usize) -> bool,
) -> Vec<LaneLoad> {
    // Reading past a stalled call is only useful if another call can start.
    let most_stalled = if has_free_slot {
        admission.in_flight.capacity().quarter()
    } else {
        0
    };
    let has_room = budget.has_room();
    let has_reserve = budget.has_reserve();
    let now = Instant::now();
    let loads = lanes.iter().map(|&lane| {
        let stalled = prefetches
            .iter()
            .enumerate()
            .map(|(other, prefetch)| prefetch.stalled.min(states.in_flight(other)));
        let spare = most_stalled.saturating_sub(stalled.sum());
        let in_flight = states.in_flight(lane);
        let (prefetch, unused) =
            prefetches[lane].update(in_flight, states.finished(lane), spare, now);
        LaneLoad {
            prefetch,
            unused,
            in_flight,
            // The rows of the other lanes may all be waiting, for one hanging call or for a message in this lane.
            has_bytes: has_room || (in_flight == 0 && (has_reserve || is_awaited(lane))),
        }
    });
    loads.collect()
}
