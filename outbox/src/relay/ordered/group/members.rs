//! Decides which topics their group claims, and how many rows a merge takes. Every other topic claims in its own turn.

use std::time::Duration;

use tokio::time::Instant;

use crate::relay::{
    Mode,
    ordered::{
        LaneHolder,
        fan_out::Readers,
        room::Load,
        topic::{ClaimedBy, Lane, Merging},
    },
    scheduler::{
        capacity::{LaneDemand, MIN_SHARE, Room},
        memory::Reservation,
    },
    setup::served::Served,
};

/// If a lane has no room for this long although a call could start, one handler's rows may be filling it. The topics then also claim
/// separately, each within its own limits.
const LONGEST_FULL: Duration = Duration::from_secs(2);

/// The same for one topic, if the lane's rows wait for one of its messages. They were claimed while the topic was left out.
const LONGEST_AWAITED: Duration = Duration::from_millis(250);

impl<'r> LaneHolder<'r> {
    pub(super) fn served(&self, topic: usize) -> &'r Served {
        &self.run.setup.served[self.run.setup.ordered[topic].first]
    }

    fn has_one_handler(&self, group: usize) -> bool {
        let members = &self.groups[group].members;
        let first = &self.served(members[0]).limiter;
        members
            .iter()
            .all(|it| self.served(*it).limiter.is_sibling_of(first))
    }

    /// Whether the lane should wait for a topic in which it is being restored, as the lane of one topic would. Rows that went ahead would
    /// block their keys, which is slow to undo. The wait ends after a lease, because a locked row can delay a restore indefinitely.
    pub(super) fn is_recovering(&mut self, group: usize, topics: &[usize], lane: usize) -> bool {
        let is_recovering = self.run.mode == Mode::Serve
            && topics.iter().any(|&topic| {
                matches!(self.topics[topic].lanes[lane], Lane::Taken(_) | Lane::Held)
                    && !self.is_open(topic, lane)
            });
        let since = &mut self.groups[group].recovering_since[lane];
        *since = is_recovering.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| since.elapsed() < self.run.setup.config.lease)
    }

    /// Whether the topic's group may claim for it.
    fn is_ready(&self, topic: usize) -> bool {
        let (holding, served) = (&self.topics[topic], self.served(topic));
        let store = &self.run.setup.store;
        let is_alone = || self.groups[holding.group].members.len() == 1;
        (store.has_merged_claims() || (store.has_unprobed_claims() && is_alone()))
            && self.is_served(topic)
            && holding.readers == Readers::One
            && holding.backoffs.is_empty()
            && !self.backoffs.has_failed(topic)
            && served.linger.is_zero()
            && !served.availability.is_unavailable()
    }

    /// Whether the group may claim this topic without a merge. Such a claim does not report why it leaves rows behind, so the last probe
    /// must have found nothing unusual.
    pub(super) fn may_skip_probe(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        self.is_ready(topic)
            && self.run.mode == Mode::Serve
            && holding.due.is_empty()
            && !holding.is_paused
            && !holding.needs_listing
            && !self.ordered.topics[topic].lanes.is_any_stopped()
    }

    /// Whether the topic probably has rows that need no probe.
    fn expects_rows(&self, topic: usize) -> bool {
        let holding = &self.topics[topic];
        match holding.overview {
            // Only a probe explains an empty claim.
            Some(overview) => {
                !overview.needs_probe
                    && !holding.last_turn.had_empty_lane()
                    && self.likely_lanes(topic).contains(&true)
            }
            // After a cooldown, a claim from all lanes costs less than a probe and a claim from some.
            None => {
                self.has_cooled_down
                    && holding.last_turn.had_rows()
                    && !holding.written.contains(&true)
                    && holding.probed_at.elapsed() < self.poll
            }
        }
    }

    /// The topics to list in the group's merge, or none if there are fewer than two.
    pub(super) fn mergeable(&self, group: usize) -> Vec<usize> {
        let has_one_handler = self.has_one_handler(group);
        let (run, group, now) = (self.run, &self.groups[group], Instant::now());
        if !group.subscriber.is_empty() || group.members.len() < 2 {
            return Vec::new();
        }
        let mut topics = group.members.clone();
        topics.retain(|&topic| {
            let (holding, served) = (&self.topics[topic], self.served(topic));
            self.is_ready(topic)
                && !matches!(holding.merging, Merging::Suspended(until) if now < until)
                && self.admission.peers.step_back(run.setup.ordered[topic].first).allowance() == usize::MAX
                // One handler's limits must not slow the others down.
                && (has_one_handler || served.allowance() >= MIN_SHARE)
        });
        if topics.len() < 2 {
            topics.clear();
        }
        topics
    }

    /// Decides, from the overview, which of the topics that are not merged leave their lanes to their group.
    pub(in crate::relay::ordered) fn choose_singles(&mut self) {
        if !self.run.setup.store.has_merged_claims() {
            // Each lane needs its own statements, so a probe costs less than a claim from lanes that may be empty.
            return;
        }
        for (topic, state) in self.ordered.topics.iter().enumerate() {
            if self.topics[topic].claimed_by == ClaimedBy::OwnTurn
                && self.may_skip_probe(topic)
                && self.expects_rows(topic)
                && !state
                    .due(&self.admission.in_flight, Instant::now())
                    .has_any()
            {
                let holding = &mut self.topics[topic];
                holding.claimed_by = ClaimedBy::Single;
                if holding.overview.is_some() {
                    holding.skip_probe(self.poll);
                }
            }
        }
    }

    /// Decides, for the round that begins, which topics their groups merge.
    pub(in crate::relay::ordered) fn merge_groups(&mut self) {
        for group in 0..self.groups.len() {
            let full_for = self.groups[group]
                .full_since
                .map(|since| since.map(|it| it.elapsed()).unwrap_or_default());
            let is_stuck = !self.has_one_handler(group)
                && self.admission.slots.free() > 0
                && full_for.iter().any(|it| *it >= LONGEST_FULL);
            for topic in self.mergeable(group) {
                let is_awaited = full_for.iter().enumerate().any(|(lane, full_for)| {
                    *full_for >= LONGEST_AWAITED
                        && self.ordered.gate.awaits(self.served(topic).topic, lane)
                });
                let holding = &mut self.topics[topic];
                if holding.merging == Merging::Possible && !is_stuck && !is_awaited {
                    holding.claimed_by = ClaimedBy::Merge;
                    holding.due.clear();
                }
            }
        }
    }

    /// The limits of a claim from these lanes. All of its rows may be of one topic, so the lowest of the handlers' limits applies.
    pub(super) fn group_room(
        &mut self,
        group: usize,
        topics: &[usize],
        lanes: &[usize],
    ) -> (Room, Reservation) {
        // Read this first, so that a row that leaves the in-flight set during the calculation still triggers another round.
        let (run, is_idle) = (self.run, self.admission.in_flight.is_empty());
        let served: Vec<_> = topics.iter().map(|topic| self.served(*topic)).collect();
        let of_handlers = served.iter().map(|it| it.allowance()).min();
        let of_slots = topics
            .iter()
            .map(|it| self.admission.startable(run.setup.ordered[*it].first))
            .max();
        let group = &mut self.groups[group];
        let load = Load {
            lanes: &group.load.lanes,
            budget: &group.load.budget,
        };
        let demand = LaneDemand {
            lanes: load.prefetches(self.admission, &mut group.prefetch, lanes),
            in_flight: load.lanes.total(),
            allowance: of_handlers.min(of_slots).unwrap_or_default(),
            may_wait: !is_idle && !self.has_cooled_down,
            updates_rows: false,
        };
        let mut room = self.admission.in_flight.capacity().for_lanes(&demand);
        if self.ordered.gate.is_stalled() {
            load.add_spare(lanes, &mut room);
        }
        let is_awaited = |lane| {
            served
                .iter()
                .any(|it| self.ordered.gate.awaits(it.topic, lane))
        };
        let reserved = load.fit_budget(lanes, load.budget.has_room(), &is_awaited, &mut room);
        for (&lane, &limit) in lanes.iter().zip(&room.per_lane) {
            let since = &mut group.full_since[lane];
            *since = (limit == 0).then(|| since.unwrap_or_else(Instant::now));
        }
        if room.per_lane.contains(&0) {
            (self.waits, self.is_held_back) = (self.waits || !is_idle, true);
            served
                .iter()
                .for_each(|it| self.admission.slots.wait_for_turn(&it.limiter));
        }
        group.backlogs.take_turns(lanes, &demand.lanes, &mut room);
        (room, reserved)
    }
}
