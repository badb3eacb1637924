//! Claims from the lanes that the relay holds.

use std::collections::HashSet;

use tokio::time::Instant;
use uuid::Uuid;

use super::{
    LaneHolder,
    fan_out::Readers,
    start::lease_all,
    topic::{ClaimedBy, LastTurn, Topic},
};
use crate::{
    Error,
    relay::{
        Mode,
        connection::with_session,
        scheduler::{availability::FIRST_WAIT, capacity::Room, lane_prefetch::LanePrefetch},
        state::lanes::Stop,
        task::polling::Step,
    },
    row::lane::{LANES, LaneKey},
    store::{Fault, OrderedClaim, Scan},
};

/// After a step that claimed this many rows, more have probably arrived.
const MANY_ROWS: usize = 5;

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

impl LaneHolder<'_> {
    /// Claims from the lanes and key queues that have due rows.
    pub(super) async fn claim_due(&mut self, topic: usize) -> Result<Step, Error> {
        let state = &self.ordered.topics[topic];
        let Topic {
            backoffs, lanes, ..
        } = &mut self.topics[topic];
        if !backoffs.is_empty() {
            let blocked = state.blocked();
            backoffs.retain(|(lane, key)| {
                lanes[*lane].is_ours() && key.is_none_or(|key| blocked.contains(&key))
            });
        }
        let holding = &self.topics[topic];
        if !(0..LANES).any(|lane| self.is_open(topic, lane)) {
            return Ok(Step::Idle(None));
        }
        let mut round = Step::Idle(None);
        let mut blocked_keys = state.due(&self.admission.in_flight, Instant::now());
        // A drain may have to wait for a key's trial.
        let has_due_keys =
            blocked_keys.has_any() || (self.run.mode == Mode::Drain && blocked_keys.next.is_some());
        if !has_due_keys && holding.claimed_by != ClaimedBy::OwnTurn {
            return Ok(round.or_at(blocked_keys.next));
        }
        let is_empty = !self.likely_lanes(topic).contains(&true);
        let holding = &mut self.topics[topic];
        if !has_due_keys && is_empty && holding.due.is_empty() && holding.backoffs.is_empty() {
            holding.skip_probe(self.poll);
            return Ok(round.or_at(blocked_keys.next));
        }
        if holding.claimed_by == ClaimedBy::Single {
            // A key has become due, and only the topic's own turn alternates between lanes and keys.
            holding.claimed_by = ClaimedBy::OwnTurn;
        }
        let probes = holding.due.is_empty()
            || holding.overview.is_some()
            || holding.probed_at.elapsed() >= self.poll;
        let kind = if probes {
            ClaimKind::Lanes
        } else {
            ClaimKind::UnprobedLanes
        };
        if probes {
            round = self.probe(topic).await?;
            blocked_keys = state.due(&self.admission.in_flight, Instant::now());
        }
        if self.topics[topic].is_paused {
            return Ok(round);
        }
        self.waits |= blocked_keys.is_busy;
        // The key's rows may be settled before this round ends, and a drain must not take that for the end.
        self.is_held_back |= blocked_keys.is_busy && self.run.mode == Mode::Drain;
        let served = &self.run.setup.served[self.run.setup.ordered[topic].first];
        // The key that has met an outage may be the only one for the next trial.
        let is_soon = |at: Instant| {
            at <= Instant::now() + served.availability.waits().unwrap_or_default() + FIRST_WAIT
        };
        self.is_held_back |=
            self.run.awaits_trial(served) && blocked_keys.next.is_some_and(is_soon);
        round = round.or_at(blocked_keys.next);
        round = round.and(
            self.claim_blocked(topic, blocked_keys.suspects, ClaimKind::Suspect)
                .await?,
        );
        if self.topics[topic].lanes_go_first {
            round = round.and(self.claim_lanes(topic, kind).await?);
            // If the lanes found no room, keep the next room for them, unless rows of their own are using it.
            let is_scarce = blocked_keys.is_busy || served.availability.is_unavailable();
            if !(self.topics[topic].lanes_go_first && is_scarce) {
                round = round.and(
                    self.claim_blocked(topic, blocked_keys.keys, ClaimKind::KeyQueues)
                        .await?,
                );
            }
        } else {
            round = round.and(
                self.claim_blocked(topic, blocked_keys.keys, ClaimKind::KeyQueues)
                    .await?,
            );
            round = round.and(self.claim_lanes(topic, kind).await?);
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
        topic: usize,
        kind: ClaimKind,
    ) -> Result<Step, Error> {
        let mut due = std::mem::take(&mut self.topics[topic].due);
        due.retain(|lane| {
            self.is_open(topic, *lane) && self.topics[topic].claimed_by != ClaimedBy::Merge
        });
        let (holding, sent) = (&mut self.topics[topic], Instant::now());
        let batches = holding.backoffs.batches(
            &due,
            |lane| (lane, None),
            self.run.setup.store.lanes_at_once(),
            sent,
        );
        holding.lanes_go_first &= !batches.is_empty();
        let (mut round, mut has_empty_lane) = (Step::Idle(None), false);
        let is_first = self.claimed_in_step == 0;
        let (mut next, mut last) = (Vec::new(), Vec::new());
        for lanes in &batches {
            // MySQL claims from one lane at a time, so with a distant database this loop can take longer than a hold lasts.
            self.renew_lanes().await?;
            let Some((room, _permit)) = self.room_for(topic, lanes, kind) else {
                next.extend(lanes);
                continue;
            };
            let scans = lanes.iter().zip(&room.per_lane);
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
                .claim(topic, scans.collect::<Vec<_>>(), &room, kind)
                .await?
            else {
                last.extend(lanes);
                round = Step::Again;
                continue;
            };
            self.topics[topic].lanes_go_first = false;
            let all = claimed.iter().sum::<usize>();
            self.claimed_in_step += all;
            for (number, limit) in lanes.iter().zip(room.per_lane.iter().copied()) {
                match claimed[*number] {
                    _ if limit == 0 => {
                        // The lane has due rows but no room. Its rows in flight may be settled before this round ends, and a drain
                        // must not take that for the end.
                        (self.waits, self.is_held_back) = (true, true);
                        next.push(*number);
                    }
                    // The lane may have more rows.
                    rows if rows >= limit || all >= room.rows || is_cut => last.push(*number),
                    rows => has_empty_lane |= rows == 0,
                }
            }
            if all > 0 {
                round = Step::Again;
            }
        }
        let holding = &mut self.topics[topic];
        holding.due = [next, last].concat();
        holding.last_turn = match (round, has_empty_lane) {
            (Step::Again, false) => LastTurn::Rows,
            (Step::Again, true) => LastTurn::PartlyEmpty,
            _ => LastTurn::Empty,
        };
        if !holding.due.is_empty() {
            self.cooldown.left_behind();
        }
        // A fan-out does not cool down, because its copies would then wait twice.
        if round == Step::Again && holding.readers == Readers::One {
            self.cool_down_after(sent, is_first);
            return Ok(self.rests_until(topic).map_or(round, Step::until));
        }
        Ok(round)
    }

    /// Returns the time of the next probe, if a claim has taken the few rows for which the task was woken. Those rows may have hidden
    /// delayed ones from this round's probe, so the wait that they interrupted continues.
    fn rests_until(&self, topic: usize) -> Option<Instant> {
        let holding = &self.topics[topic];
        let has_taken_all = holding.due.is_empty() && holding.last_turn == LastTurn::Rows;
        self.woken_before
            .filter(|_| has_taken_all && self.is_trickle() && self.wake.skips_second_probe())
    }

    pub(super) fn is_trickle(&self) -> bool {
        self.claimed_in_step < MANY_ROWS
    }

    /// Whether the claim collects what has arrived during a cooldown. Empty lanes are then expected.
    pub(super) fn is_after_cooldown(&self, kind: ClaimKind) -> bool {
        self.has_cooled_down && kind == ClaimKind::UnprobedLanes
    }

    /// Records that a claim from lanes has returned rows, and whether it was the first of this step.
    pub(super) fn cool_down_after(&mut self, sent: Instant, is_first: bool) {
        if self.run.mode == Mode::Serve {
            let is_notified = self.is_notified || self.wake.lanes.is_notified();
            // A few rows do not make the task busy just because they belong to several topics.
            if is_first || !self.is_trickle() {
                self.cooldown.claimed(Instant::now(), is_notified);
            }
            self.cooldown.emptied(sent, Instant::now());
        }
    }

    /// Claims from these lanes or keys' queues, or fans them out. Returns `None` after a failure that concerns only them.
    pub(super) async fn claim(
        &mut self,
        topic: usize,
        scans: Vec<Scan>,
        room: &Room,
        kind: ClaimKind,
    ) -> Result<Option<Claimed>, Error> {
        let asked: Vec<_> = scans
            .iter()
            .map(|scan| (scan.number, scan.blocked_key))
            .collect();
        let (fans_out, sent) = (
            self.topics[topic].readers == Readers::Several,
            Instant::now(),
        );
        let claimed = match fans_out {
            true => self.fan_out(topic, scans, kind.is_key_queue()).await,
            false => self.claim_rows(topic, scans, room, kind).await,
        };
        let backoffs = &mut self.topics[topic].backoffs;
        let error = match claimed {
            Ok(claimed) => {
                backoffs.retain(|scan| !asked.contains(scan));
                if !fans_out && !self.is_after_cooldown(kind) && !claimed.is_cut {
                    self.topics[topic].stalls.claimed(&asked, &claimed);
                }
                return Ok(Some(claimed));
            }
            Err(error) => error,
        };
        let is_repeated = asked.iter().any(|scan| backoffs.has_failed(*scan));
        backoffs.failed(&asked, sent.elapsed(), Instant::now());
        if error.is_timeout() {
            // The rows may have become much larger.
            self.topics[topic].prefetch.fill(LanePrefetch::new(
                Instant::now(),
                self.run.setup.store.lanes_at_once(),
            ));
        }
        if self.confine(topic, error, is_repeated)? != Fault::Locked && !fans_out {
            // The claim may have committed, and returned a row that can't be read.
            for (lane, _) in asked {
                self.ordered.topics[topic].lanes.stop(lane, Stop::Lost);
            }
        }
        self.renew_lanes().await.map(|()| None)
    }

    /// Claims rows, and starts delivering them.
    async fn claim_rows(
        &mut self,
        topic: usize,
        scans: Vec<Scan>,
        room: &Room,
        kind: ClaimKind,
    ) -> Result<Claimed, Error> {
        let from_queue = kind.is_key_queue();
        let ordered = &self.run.setup.ordered[topic];
        let of_versions = &self.run.setup.served[ordered.served()];
        let (served, newest) = (&of_versions[0], &of_versions[of_versions.len() - 1]);
        let claim = OrderedClaim {
            relay: self.run.id,
            held_by: self.topics[topic].token,
            in_flight: self.ordered.topics[topic].rows_of(&self.admission.in_flight, &scans),
            queue: ordered.queue,
            scans,
            limit: number_of(room.rows),
            bytes: room.bytes,
            versions: served.route.variant.version..=newest.route.variant.version,
            token: Uuid::new_v4(),
            lease: self.run.setup.config.lease,
            cutoff: self.cutoff,
            is_unprobed: kind == ClaimKind::UnprobedLanes,
        };
        let sent = Instant::now();
        let rows = with_session!(self.connection, "claiming messages", |session| session
            .claim_in_order(&claim))?;
        self.count_claim(rows.len());
        self.wake.claimed(rows.iter().map(|it| &it.row));
        if !rows.is_empty() {
            // The topics that find no room after this one go first in the next round.
            self.first_topic = (topic + 1) % self.topics.len();
            self.groups_go_first = true;
            if from_queue {
                // The keys' queues may have more rows.
                self.cooldown.left_behind();
            }
        }
        served.limiter.demand.end_wait();
        let mut claimed = Claimed {
            is_cut: self.admission.budgets[ordered.first]
                .claimed(rows.iter().map(|it| it.row.bytes()), claim.bytes),
            ..Claimed::default()
        };
        let mut last = [None; LANES];
        for row in &rows {
            let key = LaneKey::of(row.row.key.as_deref());
            claimed.keys.extend(from_queue.then_some(key));
            let lane = key.lane();
            claimed.lanes[lane] += 1;
            last[lane] = row.snapshot.map(|snapshot| (row.row.due_at, snapshot));
        }
        let watermarks = self.topics[topic].watermarks.iter_mut().zip(last);
        for (watermark, last) in watermarks {
            if let Some((last, snapshot)) = last {
                watermark.claimed(last, snapshot);
            }
        }
        let mut rows = lease_all(self.ordered, topic, rows, room.filling, sent);
        if kind == ClaimKind::Suspect
            && let [(_, row)] = &mut *rows
            && row.needs_isolation
        {
            let lease = row.leased.lease_id();
            // After a failure, the row is dropped, which restarts its lane.
            with_session!(self.connection, "starting an isolated run", |session| {
                session.mark_isolated(lease)
            })?;
            row.needs_isolation = false;
            self.admission.permits.isolated_run_started();
        }
        self.start(topic, rows, from_queue);
        Ok(claimed)
    }
}
