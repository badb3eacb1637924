//! Claims from the lanes that the relay holds, and from the queues of their blocked keys, for one topic at a time.
//!
//! On Postgres, a row in a lane is normally inserted once, deleted once, and never updated. Its publisher gives it a fencing token. A
//! claim only reads such an *unwritten* row, which stays `pending`, and records its id and its lease in the lane's row in
//! `outbox_lanes`. When the next holder recovers the lane, it clears the tokens of the listed rows that still exist, and counts one
//! attempt for each. A late settle from the previous holder then matches no row. Rows without a token are claimed by an ordinary UPDATE.
//!
//! An UPDATE of each row would be simpler, but it writes a new version of the row and of its index entries, which is more than half of
//! what an unordered drain writes to the log. The price is that `state` alone does not show such a row as running, so an operator's statement has to
//! look at the lane too.

mod keys;
mod overview;
pub(super) mod pacing;
mod probe;
mod rows;
pub(super) mod size;
mod stalls;
pub(super) mod topic;
mod watermark;

use std::{array, collections::HashSet, sync::Arc};

use tokio::time::Instant;

use self::{
    pacing::Pacing,
    topic::{ClaimedBy, LastClaim, Topic},
};
use super::{
    deliver::{KeyDelivery, OrderedDeliveries},
    held_lanes::HeldLanes,
    readers::Readers,
};
use crate::{
    Error,
    relay::{
        Mode,
        deliver::workers::Workers,
        scheduler::{availability::FIRST_WAIT, cooldown::LANE_COOLDOWN},
        setup::served::Served,
        state::{admission::Admission, context::RunContext, wake::Wake},
        support::log_limit::LogLimiter,
        task::polling::Step,
    },
    row::lane::{LANES, LaneKey},
    store::{DbTime, Scan},
};

pub(super) struct LaneClaims<'r> {
    pub(super) run: &'r RunContext,
    pub(super) admission: &'r Admission,
    pub(super) wake: &'r Wake,
    pub(super) ordered: &'r Arc<OrderedDeliveries>,
    /// The keys whose messages are queued for delivery.
    keys: Arc<Workers<KeyDelivery>>,
    pub(super) topics: Vec<Topic>,
    pub(super) pacing: Pacing,
    pub(super) rotation: Rotation,
    /// A drain claims only rows that were due at this time, by the database's clock.
    pub(super) cutoff: Option<DbTime>,
    failed_overviews: LogLimiter,
}

/// Who claims first in the next round. If the relay is full, the topics and groups that came too late must not come last again.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    pub(super) first_topic: usize,
    pub(super) first_group: usize,
    pub(super) groups_go_first: bool,
}

/// What a claim reads from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClaimKind {
    /// Lanes in which a probe found rows.
    Lanes,
    /// Lanes that probably have rows, or in which an earlier claim left some.
    UnprobedLanes,
    /// The queues of blocked keys.
    KeyQueues,
    /// The first message in a key's queue, for its isolated run.
    Suspect,
}

/// What a claim returned.
#[derive(Debug, Default)]
pub(super) struct Claimed {
    /// The number of rows from each lane.
    pub(super) lanes: [usize; LANES],
    /// The blocked keys from whose queues it returned rows.
    pub(super) keys: HashSet<LaneKey>,
    /// The claim has reached its limit in bytes, so any lane or key may have more rows.
    pub(super) is_cut: bool,
}

impl ClaimKind {
    fn is_key_queue(self) -> bool {
        matches!(self, Self::KeyQueues | Self::Suspect)
    }
}

pub(super) fn number_of(rows: usize) -> u32 {
    u32::try_from(rows).unwrap_or(u32::MAX)
}

impl<'r> LaneClaims<'r> {
    pub(super) fn new(
        run: &'r RunContext,
        admission: &'r Admission,
        wake: &'r Wake,
        ordered: &'r Arc<OrderedDeliveries>,
    ) -> Self {
        Self {
            run,
            admission,
            wake,
            ordered,
            keys: Workers::new(&ordered.deliveries.tasks),
            topics: run
                .setup
                .ordered
                .iter()
                .map(|_| Topic::new(&run.setup))
                .collect(),
            pacing: Pacing::new(run.setup.cooldown(LANE_COOLDOWN)),
            rotation: Rotation::default(),
            cutoff: None,
            failed_overviews: LogLimiter::default(),
        }
    }

    /// The settings of the topic's handler.
    pub(super) fn served(&self, topic: usize) -> &'r Served {
        &self.run.setup.served[self.run.setup.ordered[topic].first]
    }

    /// Claims from the lanes and key queues that have due rows.
    pub(super) async fn claim_due(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
    ) -> Result<Step, Error> {
        let state = &self.ordered.topics[topic];
        let backoffs = &mut self.topics[topic].backoffs;
        if !backoffs.is_empty() {
            let blocked = state.blocked();
            backoffs.retain(|(lane, key)| {
                held.holds.lanes(topic)[*lane].is_ours()
                    && key.is_none_or(|key| blocked.contains(&key))
            });
        }
        let holding = &self.topics[topic];
        if !(0..LANES).any(|lane| held.holds.is_open(topic, lane)) {
            return Ok(Step::Idle(None));
        }
        let mut round = Step::Idle(None);
        let mut blocked_keys = state.due(&self.admission.in_flight, Instant::now());
        // A drain may have to wait for a key's trial.
        let has_due_keys =
            blocked_keys.has_any() || (self.run.mode == Mode::Drain && blocked_keys.next.is_some());
        if !has_due_keys && holding.claimed_by != ClaimedBy::Topic {
            return Ok(round.or_at(blocked_keys.next));
        }
        let is_empty = !self.likely_lanes(held, topic).contains(&true);
        let holding = &mut self.topics[topic];
        if !has_due_keys && is_empty && holding.due.is_empty() && holding.backoffs.is_empty() {
            holding.skip_probe(held.holds.poll);
            return Ok(round.or_at(blocked_keys.next));
        }
        if holding.claimed_by == ClaimedBy::Single {
            // A key has become due, and only the topic's own claims alternate between lanes and keys.
            holding.claimed_by = ClaimedBy::Topic;
        }
        let probes = holding.due.is_empty()
            || holding.overview.is_some()
            || holding.probed_at.elapsed() >= held.holds.poll;
        let kind = if probes {
            ClaimKind::Lanes
        } else {
            ClaimKind::UnprobedLanes
        };
        if probes {
            round = self.probe(held, topic).await?;
            blocked_keys = state.due(&self.admission.in_flight, Instant::now());
        }
        if self.topics[topic].is_paused {
            return Ok(round);
        }
        self.pacing.waits |= blocked_keys.is_busy;
        // The key's rows may be settled before this round ends, and a drain must not take that for the end.
        self.pacing.is_held_back |= blocked_keys.is_busy && self.run.mode == Mode::Drain;
        let served = self.served(topic);
        // The key that has met an outage may be the only one for the next trial.
        let is_soon = |at: Instant| {
            at <= Instant::now() + served.availability.waits().unwrap_or_default() + FIRST_WAIT
        };
        self.pacing.is_held_back |=
            self.run.awaits_trial(served) && blocked_keys.next.is_some_and(is_soon);
        round = round.or_at(blocked_keys.next);
        round = round.and(
            self.claim_blocked(held, topic, blocked_keys.suspects, ClaimKind::Suspect)
                .await?,
        );
        if self.topics[topic].lanes_go_first {
            round = round.and(self.claim_lanes(held, topic, kind).await?);
            // If the lanes found no room, keep the next room for them, unless rows of their own are using it.
            let is_scarce = blocked_keys.is_busy || served.availability.is_unavailable();
            if !(self.topics[topic].lanes_go_first && is_scarce) {
                round = round.and(
                    self.claim_blocked(held, topic, blocked_keys.keys, ClaimKind::KeyQueues)
                        .await?,
                );
            }
        } else {
            round = round.and(
                self.claim_blocked(held, topic, blocked_keys.keys, ClaimKind::KeyQueues)
                    .await?,
            );
            round = round.and(self.claim_lanes(held, topic, kind).await?);
        }
        if !probes && self.topics[topic].due.is_empty() {
            // The claims may have stopped at rows without a lane, which only a probe finds.
            return Ok(Step::Again);
        }
        let refilled = self.admission.refilled(self.run.setup.ordered[topic].first);
        Ok(match refilled {
            Some(refilled) => round.and(Step::Idle(Some(refilled))),
            None => round,
        })
    }

    /// Claims from the lanes that have due rows. Lanes for which there is no room are tried before the others next time.
    pub(super) async fn claim_lanes(
        &mut self,
        held: &mut HeldLanes<'_>,
        topic: usize,
        kind: ClaimKind,
    ) -> Result<Step, Error> {
        let mut due = std::mem::take(&mut self.topics[topic].due);
        due.retain(|lane| {
            held.holds.is_open(topic, *lane) && self.topics[topic].claimed_by != ClaimedBy::Merge
        });
        let holding = &mut self.topics[topic];
        let sent = Instant::now();
        let batches = holding
            .backoffs
            .batches(&due, |lane| (lane, None), LANES, sent);
        holding.lanes_go_first &= !batches.is_empty();
        let mut round = Step::Idle(None);
        let mut has_empty_lane = false;
        let is_first = self.pacing.claimed_in_step == 0;
        let mut next = Vec::new();
        let mut last = Vec::new();
        for lanes in &batches {
            // After a failure, each lane is claimed separately, and the waits for locked rows can add up to more than a hold lasts.
            held.renew().await?;
            let Some(granted) = self.ask(held, topic, lanes, kind) else {
                next.extend(lanes);
                continue;
            };
            let scans = lanes.iter().zip(&granted.limits.per_lane);
            let scans = scans.filter(|(_, limit)| **limit > 0);
            let scans = scans.map(|(number, limit)| Scan {
                number: *number,
                was_written: self.topics[topic].written[*number],
                watermark: self.topics[topic].watermarks[*number].at(),
                blocked_key: None,
                limit: number_of(*limit),
            });
            let Some(Claimed {
                lanes: claimed,
                is_cut,
                ..
            }) = self
                .claim(held, topic, scans.collect(), &granted, kind)
                .await?
            else {
                last.extend(lanes);
                round = Step::Again;
                continue;
            };
            self.topics[topic].lanes_go_first = false;
            let all = claimed.iter().sum::<usize>();
            self.pacing.claimed_in_step += all;
            for (number, limit) in lanes.iter().zip(granted.limits.per_lane.iter().copied()) {
                match claimed[*number] {
                    _ if limit == 0 => {
                        // The lane has due rows but no room. Its rows in flight may be settled before this round ends, and a drain
                        // must not take that for the end.
                        self.pacing.waits = true;
                        self.pacing.is_held_back = true;
                        next.push(*number);
                    }
                    // The lane may have more rows.
                    rows if rows >= limit || all >= granted.limits.rows || is_cut => {
                        last.push(*number)
                    }
                    rows => has_empty_lane |= rows == 0,
                }
            }
            if all > 0 {
                round = Step::Again;
            }
        }
        let holding = &mut self.topics[topic];
        holding.due = [next, last].concat();
        holding.last_claim = match (round, has_empty_lane) {
            (Step::Again, false) => LastClaim::Rows,
            (Step::Again, true) => LastClaim::PartlyEmpty,
            _ => LastClaim::Empty,
        };
        if !holding.due.is_empty() {
            self.pacing.cooldown.left_behind();
        }
        // A fan-out does not cool down, because its copies would then wait twice.
        if round == Step::Again && held.readers.of(topic) == Readers::One {
            self.cool_down_after(sent, is_first);
            return Ok(self.rests_until(topic).map_or(round, Step::until));
        }
        Ok(round)
    }

    /// Returns the time of the next probe, if a claim has taken the few rows for which the task was woken. Those rows may have hidden
    /// delayed ones from this round's probe, so the wait that they interrupted continues.
    fn rests_until(&self, topic: usize) -> Option<Instant> {
        let holding = &self.topics[topic];
        let has_taken_all = holding.due.is_empty() && holding.last_claim == LastClaim::Rows;
        self.pacing
            .woken_before
            .filter(|_| has_taken_all && self.pacing.is_trickle() && self.wake.skips_second_probe())
    }

    /// Whether the claim collects what has arrived during a cooldown. Empty lanes are then expected.
    fn is_after_cooldown(&self, kind: ClaimKind) -> bool {
        self.pacing.has_cooled_down && kind == ClaimKind::UnprobedLanes
    }

    /// Records that a claim from lanes has returned rows, and whether it was the first of this step.
    pub(super) fn cool_down_after(&mut self, sent: Instant, is_first: bool) {
        if self.run.mode == Mode::Serve {
            self.pacing
                .claimed(sent, is_first, self.wake.lanes.is_notified());
        }
    }

    /// The topic's open lanes that may have rows. Without an overview, those are all of them.
    pub(super) fn likely_lanes(&self, held: &HeldLanes<'_>, topic: usize) -> [bool; LANES] {
        let overview = self.topics[topic].overview;
        array::from_fn(|lane| {
            overview
                .is_none_or(|overview| overview.needs_probe || overview.unwritten.contains(lane))
                && held.holds.is_open(topic, lane)
        })
    }
}
