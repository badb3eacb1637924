//! Asks the scheduler how many rows to claim from lanes.

use tokio::time::Instant;

use super::{ClaimKind, LaneClaims};
use crate::relay::{
    ordered::{held_lanes::HeldLanes, readers::Readers},
    scheduler::{
        capacity::{LaneDemand, Room, SPARE},
        isolation::{Claimant, Request},
        lane_prefetch::LanePrefetch,
        memory::{QueueBudget, Reservation},
    },
    state::{admission::Admission, lanes::LaneStates, permits::Permit},
};

impl<'r> LaneClaims<'r> {
    /// Returns the limits of a claim from these lanes, or from keys' queues in them, or `None` if the claim has to wait. A fan-out puts
    /// no rows in flight, so it needs neither capacity nor a permit.
    pub(super) fn room_for(
        &mut self,
        held: &HeldLanes<'_>,
        topic: usize,
        lanes: &[usize],
        kind: ClaimKind,
    ) -> Option<(Room, Option<(Permit<'r>, Reservation)>)> {
        let (run, holding) = (self.run, &self.topics[topic]);
        if held.readers.of(topic) == Readers::Several {
            let (rows, per_lane) = (
                holding.fan_out_limit,
                vec![holding.fan_out_limit; lanes.len()],
            );
            return Some((
                Room {
                    rows,
                    per_lane,
                    filling: 0,
                    bytes: u32::MAX,
                },
                None,
            ));
        }
        let route = run.setup.ordered[topic].first;
        let served = &run.setup.served[route];
        // Read this first, so that a row that leaves the in-flight set during the calculation still triggers another round.
        let is_idle = self.admission.in_flight.is_empty();
        let (mut room, request) = match kind {
            ClaimKind::Suspect => {
                // Rows in flight may be using the handler's limits, but they will be gone before the isolated run.
                let rows = usize::from(
                    served.availability.trials() != Some(0)
                        && (!is_idle || self.admission.allowance(route) > 0),
                );
                (
                    Room {
                        rows,
                        per_lane: vec![rows],
                        filling: self.admission.in_flight.capacity().size,
                        bytes: u32::MAX,
                    },
                    Request::Suspect,
                )
            }
            _ => (self.shared_room(topic, lanes, kind, is_idle), Request::Due),
        };
        let load = Load {
            lanes: &self.ordered.topics[topic].lanes,
            budget: &self.admission.budgets[route],
        };
        // An isolated run begins only when nothing is held.
        let has_room = load.budget.has_room() || kind == ClaimKind::Suspect;
        let reserved = load.fit_budget(
            lanes,
            has_room,
            &|lane| self.ordered.gate.awaits(served.topic, lane),
            &mut room,
        );
        if room.per_lane.iter().all(|limit| *limit == 0) {
            // Claiming continues when rows are settled or the rate allows another start. A drain waits only briefly for an unavailable
            // handler.
            self.pacing.waits |= !is_idle;
            self.admission.slots.wait_for_turn(&served.limiter);
            self.pacing.is_held_back |=
                !served.availability.is_unavailable() || run.awaits_trial(served);
            return None;
        }
        Some((
            room,
            Some((
                self.admission.permits.ask(Claimant::Ordered, request)?,
                reserved,
            )),
        ))
    }

    fn shared_room(
        &mut self,
        topic: usize,
        lanes: &[usize],
        kind: ClaimKind,
        is_idle: bool,
    ) -> Room {
        let is_after_cooldown = self.is_after_cooldown(kind);
        let (run, holding) = (self.run, &mut self.topics[topic]);
        let route = run.setup.ordered[topic].first;
        let served = &run.setup.served[route];
        let load = Load {
            lanes: &self.ordered.topics[topic].lanes,
            budget: &self.admission.budgets[route],
        };
        let mut room = self.admission.in_flight.capacity().for_lanes(&LaneDemand {
            lanes: load.prefetches(self.admission, &mut holding.prefetch, lanes),
            in_flight: load.lanes.total(),
            allowance: self.admission.allowance(route),
            // After a cooldown, the claim is as large as it is going to be.
            may_wait: !is_idle && !is_after_cooldown && kind != ClaimKind::KeyQueues,
            updates_rows: kind != ClaimKind::KeyQueues
                && lanes.iter().any(|lane| holding.written[*lane]),
        });
        let is_awaited =
            self.ordered.gate.is_stalled() && run.setup.subscribed.is_grouped(served.topic);
        if is_awaited
            && !served.availability.is_unavailable()
            && self.admission.peers.step_back(route).waits().is_none()
        {
            load.add_spare(lanes, &mut room);
        }
        room
    }
}

/// What a topic, or a group that is claimed as one, has in flight.
pub(in crate::relay::ordered) struct Load<'l> {
    pub(in crate::relay::ordered) lanes: &'l LaneStates,
    pub(in crate::relay::ordered) budget: &'l QueueBudget,
}

impl Load<'_> {
    /// Returns the prefetch of each of these lanes, and its unused part.
    pub(in crate::relay::ordered) fn prefetches(
        &self,
        admission: &Admission,
        prefetch: &mut [LanePrefetch],
        lanes: &[usize],
    ) -> Vec<(usize, usize)> {
        // Reading past a stalled call is only useful if another call can start.
        let most_stalled = if admission.slots.free() > 0 {
            admission.in_flight.capacity().quarter()
        } else {
            0
        };
        let (states, now) = (self.lanes, Instant::now());
        let rooms = lanes.iter().map(|&lane| {
            let stalled = prefetch
                .iter()
                .enumerate()
                .map(|(other, prefetch)| prefetch.stalled.min(states.in_flight(other)));
            let spare = most_stalled.saturating_sub(stalled.sum());
            prefetch[lane].room(states.in_flight(lane), states.finished(lane), spare, now)
        });
        rooms.collect()
    }

    /// Gives the idle lanes a few rows, because other messages of the group may be using the room while they wait for these.
    pub(in crate::relay::ordered) fn add_spare(&self, lanes: &[usize], room: &mut Room) {
        for (lane, limit) in lanes.iter().zip(&mut room.per_lane) {
            if *limit == 0 && self.lanes.in_flight(*lane) == 0 {
                (*limit, room.rows) = (SPARE, room.rows + SPARE);
            }
        }
    }

    /// Reserves the claim's bytes, and reduces its rows to those that are expected to fit.
    pub(in crate::relay::ordered) fn fit_budget(
        &self,
        lanes: &[usize],
        has_room: bool,
        is_awaited: &dyn Fn(usize) -> bool,
        room: &mut Room,
    ) -> Reservation {
        let (has_reserve, reserved) = (self.budget.has_reserve(), self.budget.reserve(1));
        (room.rows, room.bytes) = (room.rows.min(reserved.rows), reserved.bytes);
        for (&lane, limit) in lanes.iter().zip(&mut room.per_lane) {
            // The other rows may all be waiting, for one hanging call or for a message in this lane.
            let may_claim =
                has_room || (self.lanes.in_flight(lane) == 0 && (has_reserve || is_awaited(lane)));
            *limit = if may_claim { room.rows.min(*limit) } else { 0 };
        }
        reserved
    }
}
