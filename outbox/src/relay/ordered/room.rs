//! Asks the scheduler how many rows to claim from lanes.

use tokio::time::Instant;

use super::{LaneHolder, fan_out::Readers, fetch::ClaimKind};
use crate::relay::scheduler::{
    Claimant, Permit, Request,
    capacity::{LaneDemand, Room, SPARE},
    memory::Reservation,
};

impl<'r> LaneHolder<'r> {
    /// Returns the limits of a claim from these lanes, or from keys' queues in them, or `None` if the claim has to wait. A fan-out puts
    /// no rows in flight, so it needs neither capacity nor a permit.
    pub(super) fn room_for(
        &mut self,
        topic: usize,
        lanes: &[usize],
        source: ClaimKind,
    ) -> Option<(Room, Option<(Permit<'r>, Reservation)>)> {
        let (run, holding) = (self.run, &self.topics[topic]);
        if holding.readers == Readers::Several {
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
        let is_idle = run.in_flight.is_empty();
        let (mut room, request) = match source {
            ClaimKind::Suspect => {
                // Rows in flight may be using the handler's limits, but they will be gone before the isolated run.
                let rows = usize::from(
                    served.availability.trials() != Some(0)
                        && (!is_idle || run.allowance(route) > 0),
                );
                (
                    Room {
                        rows,
                        per_lane: vec![rows],
                        filling: run.in_flight.capacity().size,
                        bytes: u32::MAX,
                    },
                    Request::Suspect,
                )
            }
            _ => (
                self.shared_room(topic, lanes, source, is_idle),
                Request::Due,
            ),
        };
        let reserved = self.fit_budget(topic, lanes, source, &mut room);
        if room.per_lane.iter().all(|limit| *limit == 0) {
            // Claiming continues when rows are settled or the rate allows another start. A drain waits only briefly for an unavailable
            // handler.
            self.waits |= !is_idle;
            run.slots.wait_for_turn(&served.limiter);
            self.is_held_back |= !served.availability.is_unavailable() || run.awaits_trial(served);
            return None;
        }
        Some((
            room,
            Some((run.permit(Claimant::Ordered, request)?, reserved)),
        ))
    }

    /// Reserves the claim's bytes, and reduces its rows to those that are expected to fit.
    fn fit_budget(
        &self,
        topic: usize,
        lanes: &[usize],
        source: ClaimKind,
        room: &mut Room,
    ) -> Reservation {
        let (run, ordered) = (self.run, &self.run.setup.ordered[topic]);
        let (budget, states) = (
            &run.budgets[ordered.first],
            &run.ordered_topics[topic].lanes,
        );
        // An isolated run begins only when nothing is held.
        let has_room = budget.has_room() || source == ClaimKind::Suspect;
        let (has_reserve, reserved) = (budget.has_reserve(), budget.reserve(1));
        (room.rows, room.bytes) = (room.rows.min(reserved.rows), reserved.bytes);
        for (&lane, limit) in lanes.iter().zip(&mut room.per_lane) {
            // The topic's other rows may all be waiting, for one hanging call or for a message in this lane.
            let may_claim = has_room
                || (states.in_flight(lane) == 0
                    && (has_reserve || run.gate.awaits(ordered.queue.topic, lane)));
            *limit = if may_claim { room.rows.min(*limit) } else { 0 };
        }
        reserved
    }

    fn shared_room(
        &mut self,
        topic: usize,
        lanes: &[usize],
        source: ClaimKind,
        is_idle: bool,
    ) -> Room {
        let (run, holding) = (self.run, &mut self.topics[topic]);
        let (states, capacity) = (&run.ordered_topics[topic].lanes, run.in_flight.capacity());
        let route = run.setup.ordered[topic].first;
        let served = &run.setup.served[route];
        // Reading past a stalled call is only useful if another call can start.
        let most_stalled = if run.slots.free() > 0 {
            capacity.quarter()
        } else {
            0
        };
        let now = Instant::now();
        let rooms = lanes.iter().map(|&lane| {
            let stalled = holding
                .prefetch
                .iter()
                .enumerate()
                .map(|(other, prefetch)| prefetch.stalled.min(states.in_flight(other)));
            let spare = most_stalled.saturating_sub(stalled.sum());
            holding.prefetch[lane].room(states.in_flight(lane), states.finished(lane), spare, now)
        });
        let mut room = capacity.for_lanes(&LaneDemand {
            lanes: rooms.collect(),
            in_flight: states.total(),
            allowance: run.allowance(route),
            // After a cooldown, the claim is as large as it is going to be.
            may_wait: !is_idle && !matches!(source, ClaimKind::KeyQueues | ClaimKind::BusyLanes),
            updates_rows: source != ClaimKind::KeyQueues
                && lanes.iter().any(|lane| holding.written[*lane]),
        });
        let is_awaited = run.gate.is_stalled() && run.setup.subscribed.is_grouped(served.topic);
        if is_awaited
            && !served.availability.is_unavailable()
            && run.peers.step_back(route).waits().is_none()
        {
            // Messages of the group's other topics may be using the room while they wait for these.
            for (lane, limit) in lanes.iter().zip(&mut room.per_lane) {
                if *limit == 0 && states.in_flight(*lane) == 0 {
                    (*limit, room.rows) = (SPARE, room.rows + SPARE);
                }
            }
        }
        room
    }
}
