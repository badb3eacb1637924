//! Decides which topics their group claims, and how many rows a merge takes. Every other topic claims by itself.

use std::time::Duration;

use tokio::time::Instant;

use super::GroupClaims;
use crate::relay::{
    Mode,
    ordered::{
        claim::{
            LaneClaims,
            size::lane_loads,
            topic::{ClaimedBy, Merging},
        },
        held_lanes::HeldLanes,
        holds::topic::Lane,
        readers::Readers,
        sizes::claim_size::{LaneClaim, LaneLimits, lane_claim_size},
    },
    scheduler::{claim_size::SMALLEST_PART, memory::Reservation},
    state::lanes::GroupLoad,
};

/// If a lane has no room for this long although a call could start, one handler's rows may be filling it. The topics then also claim
/// separately, each within its own limits.
const LONGEST_FULL: Duration = Duration::from_secs(2);

/// The same for one topic, if the lane's rows wait for one of its messages. They were claimed while the topic was left out.
const LONGEST_AWAITED: Duration = Duration::from_millis(250);

impl GroupClaims {
    fn has_one_handler(&self, claims: &LaneClaims<'_>, group: usize) -> bool {
        let members = &self.groups[group].members;
        let first = &claims.served(members[0]).limiter;
        members
            .iter()
            .all(|topic| claims.served(*topic).limiter.is_sibling_of(first))
    }

    /// Whether the lane should wait for a topic in which it is being recovered, as the lane of one topic would. Rows that went ahead would
    /// block their keys, which is slow to undo. The wait ends after a lease, because a locked row can delay a recovery indefinitely.
    pub(super) fn is_recovering(
        &mut self,
        held: &HeldLanes<'_>,
        claims: &LaneClaims<'_>,
        group: usize,
        topics: &[usize],
        lane: usize,
    ) -> bool {
        let is_recovering = claims.run.mode == Mode::Serve
            && topics.iter().any(|&topic| {
                matches!(held.holds.lanes(topic)[lane], Lane::Taken(_) | Lane::Held)
                    && !held.holds.is_open(topic, lane)
            });
        let since = &mut self.groups[group].recovering_since[lane];
        *since = is_recovering.then(|| since.unwrap_or_else(Instant::now));
        since.is_some_and(|since| since.elapsed() < claims.run.setup.config.lease)
    }

    /// Whether the topic's group may claim for it.
    fn is_ready(held: &HeldLanes<'_>, claims: &LaneClaims<'_>, topic: usize) -> bool {
        let holding = &claims.topics[topic];
        let served = claims.served(topic);
        held.readers.is_served(topic)
            && held.readers.of(topic) == Readers::One
            && holding.backoffs.is_empty()
            && !held.failures.has_failed(topic)
            && served.linger.is_zero()
            && !served.availability.is_unavailable()
    }

    /// Whether the group may claim this topic without a merge. Such a claim does not report why it leaves rows behind, so the last probe
    /// must have found nothing unusual.
    pub(super) fn may_skip_probe(
        &self,
        held: &HeldLanes<'_>,
        claims: &LaneClaims<'_>,
        topic: usize,
    ) -> bool {
        let holding = &claims.topics[topic];
        let setup = &claims.run.setup;
        let store = &setup.store;
        let is_published = setup.ordered[topic].queue.is_published();
        let alike = self.groups[holding.group].members_of_kind(setup, is_published);
        let is_alone = alike.count() == 1;
        (store.has_merged_claims() || (store.has_unprobed_claims() && is_alone))
            && Self::is_ready(held, claims, topic)
            && claims.run.mode == Mode::Serve
            && holding.due.is_empty()
            && !holding.is_paused
            && !held.blocked.topics[topic].needs_listing()
            && !claims.ordered.topics[topic].lanes.is_any_stopped()
    }

    /// Whether the topic probably has rows that need no probe.
    fn expects_rows(&self, held: &HeldLanes<'_>, claims: &LaneClaims<'_>, topic: usize) -> bool {
        let holding = &claims.topics[topic];
        match holding.overview {
            // Only a probe explains an empty claim.
            Some(overview) => {
                !overview.needs_probe
                    && !holding.last_claim.had_empty_lane()
                    && claims.likely_lanes(held, topic).contains(&true)
            }
            // After a cooldown, a claim from all lanes costs less than a probe and a claim from some.
            None => {
                claims.pacing.has_cooled_down
                    && holding.last_claim.had_rows()
                    && !holding.written.contains(&true)
                    && holding.probed_at.elapsed() < held.holds.poll
            }
        }
    }

    /// The topics to list in the group's merge, or none if there are fewer than two.
    pub(super) fn mergeable(
        &self,
        held: &HeldLanes<'_>,
        claims: &LaneClaims<'_>,
        group: usize,
    ) -> Vec<usize> {
        let has_one_handler = self.has_one_handler(claims, group);
        let run = claims.run;
        let group = &self.groups[group];
        let now = Instant::now();
        if group.members.len() < 2 {
            return Vec::new();
        }
        let mut topics = group.members.clone();
        topics.retain(|&topic| {
            let holding = &claims.topics[topic];
            let served = claims.served(topic);
            Self::is_ready(held, claims, topic)
                && !matches!(holding.merging, Merging::Suspended(until) if now < until)
                && claims.admission.peers.step_back(run.setup.ordered[topic].first).claim_limit(now) == usize::MAX
                // One handler's limits must not slow the others down.
                && (has_one_handler || served.claim_limit() >= SMALLEST_PART)
        });
        // After a topic has lost its subscribers, the copies that are left have claims of their own.
        topics.dedup_by_key(|topic| run.setup.ordered[*topic].queue.topic);
        if topics.len() < 2 {
            topics.clear();
        }
        topics
    }

    /// Decides, from the overview, which of the topics that are not merged leave their lanes to their group.
    pub(in crate::relay::ordered) fn choose_singles(
        &mut self,
        held: &HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
    ) {
        if !claims.run.setup.store.has_merged_claims() {
            // A claim needs a transaction, so a probe costs less than a claim from lanes that may be empty.
            return;
        }
        for (topic, state) in claims.ordered.topics.iter().enumerate() {
            if claims.topics[topic].claimed_by == ClaimedBy::Topic
                && self.may_skip_probe(held, claims, topic)
                && self.expects_rows(held, claims, topic)
                && !state
                    .due(&claims.admission.in_flight, Instant::now())
                    .has_any()
            {
                let holding = &mut claims.topics[topic];
                holding.claimed_by = ClaimedBy::Single;
                if holding.overview.is_some() {
                    holding.skip_probe(held.holds.poll);
                }
            }
        }
    }

    /// Decides, for the round that begins, which topics their groups merge.
    pub(in crate::relay::ordered) fn merge_groups(
        &mut self,
        held: &HeldLanes<'_>,
        claims: &mut LaneClaims<'_>,
    ) {
        for group in 0..self.groups.len() {
            let full_for = self.groups[group]
                .full_since
                .map(|since| since.map(|since| since.elapsed()).unwrap_or_default());
            let topics = self.mergeable(held, claims, group);
            let slots = &claims.admission.slots;
            let is_stuck = !self.has_one_handler(claims, group)
                && topics
                    .iter()
                    .any(|topic| slots.free_for(&claims.served(*topic).limiter) > 0)
                && full_for.iter().any(|elapsed| *elapsed >= LONGEST_FULL);
            for topic in topics {
                let is_awaited = full_for.iter().enumerate().any(|(lane, full_for)| {
                    *full_for >= LONGEST_AWAITED
                        && claims.ordered.gate.awaits(claims.served(topic).topic, lane)
                });
                let holding = &mut claims.topics[topic];
                if holding.merging == Merging::Possible && !is_stuck && !is_awaited {
                    holding.claimed_by = ClaimedBy::Merge;
                    holding.due.clear();
                }
            }
        }
    }

    /// The limits of a claim from these lanes. All of its rows may be of one topic, so the lowest of the handlers' limits applies.
    pub(super) fn merge_size(
        &mut self,
        claims: &mut LaneClaims<'_>,
        group: usize,
        topics: &[usize],
        lanes: &[usize],
    ) -> (LaneLimits, Reservation) {
        let admission = claims.admission;
        let gate = &claims.ordered.gate;
        // Read this first, so that a row that leaves the in-flight set during the calculation still triggers another round.
        let is_idle = admission.in_flight.is_empty();
        let served: Vec<_> = topics.iter().map(|topic| claims.served(*topic)).collect();
        let of_handlers = served.iter().map(|served| served.claim_limit()).min();
        let routes = topics
            .iter()
            .map(|topic| claims.run.setup.ordered[*topic].first);
        let of_slots = routes
            .map(|route| admission.load_of(route).starting_soon())
            .max();
        let group = &mut self.groups[group];
        let GroupLoad {
            lanes: states,
            budget,
        } = &*group.load;
        let is_awaited = |lane| served.iter().any(|served| gate.awaits(served.topic, lane));
        let loads = lane_loads(
            admission,
            served
                .iter()
                .any(|served| admission.slots.free_for(&served.limiter) > 0),
            states,
            budget,
            &mut group.prefetch,
            lanes,
            &is_awaited,
        );
        let reserved = budget.reserve(1);
        let claim = LaneClaim {
            lanes: loads,
            wanted: of_handlers.min(of_slots).unwrap_or_default(),
            capacity: admission.in_flight.capacity(),
            in_flight: states.total(),
            may_wait: !is_idle && !claims.pacing.has_cooled_down,
            updates_rows: !claims.run.setup.store.has_merged_claims(),
            is_group_stalled: gate.is_stalled(),
            rows_in_budget: reserved.rows,
        };
        let mut limits = lane_claim_size(&claim);
        for (&lane, &limit) in lanes.iter().zip(&limits.per_lane) {
            let since = &mut group.full_since[lane];
            *since = (limit == 0).then(|| since.unwrap_or_else(Instant::now));
        }
        if limits.per_lane.contains(&0) {
            claims.pacing.waits |= !is_idle;
            claims.pacing.is_held_back = true;
            for served in served {
                admission.slots.wait_for_slot(&served.limiter);
            }
        }
        group.backlogs.rotate(lanes, &claim.lanes, &mut limits);
        (limits, reserved)
    }
}
