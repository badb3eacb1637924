//! Claims from the lanes that the relay holds.

use std::{collections::HashSet, time::Instant};

use uuid::Uuid;

use super::{
    CLAIM_BATCH, Holder, Lane, Step, Topic,
    deliver::{self, InOrder},
    fan_out::{self, Readers},
};
use crate::{
    Error,
    lane::{LANES, LaneKey},
    lease::Lease,
    lifecycle::Reclaim,
    relay::{
        Mode,
        activity::Task,
        connection::{Connection, with_session},
        counts::add,
        deliver::leased::Leased,
    },
    store::{OrderedClaim, OrderedRow, Place},
};

/// Upper limit on prefetched rows of ordered topics, however fast they are handled.
const FILLING: usize = 4 * CLAIM_BATCH;

/// Extra rows to read from each lane. Keys are hashed to lanes, so the oldest rows are spread about evenly across them. Reading more
/// rows than needed costs time. A quarter more than the even split, plus this many rows, is enough for nearly every claim.
const SPARE: usize = 16;

/// The capacity that is available to one claim from a set of lanes.
#[derive(Debug)]
pub(super) struct Room {
    /// The row limit for each lane.
    pub(super) limits: Vec<usize>,
    /// The row limit for all lanes together.
    pub(super) limit: usize,
    /// How many rows of this topic would fill the relay.
    filling: usize,
}

/// What a claim reads from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// Lanes in which a probe found rows.
    Lanes,
    /// Lanes for which publishers announced rows, or in which an earlier claim left some.
    UnprobedLanes,
    /// All lanes of a busy topic, without a probe.
    BusyLanes,
    /// The queues of blocked keys.
    Lines,
}

/// What a claim returned.
#[derive(Debug, Default)]
pub(super) struct Claimed {
    pub(super) lanes: [OfLane; LANES],
    /// The blocked keys from whose queues it returned rows.
    pub(super) keys: HashSet<LaneKey>,
}

/// What a claim returned from one lane.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct OfLane {
    pub(super) rows: usize,
    /// One of the rows may be a poison message.
    is_careful: bool,
}

/// The result of a turn of a topic's due lanes.
#[derive(Debug)]
pub(super) struct Turn {
    step: Step,
    /// One of the lanes returned no rows.
    pub(super) has_empty_lane: bool,
}

pub(super) fn number_of(rows: usize) -> u32 {
    u32::try_from(rows).unwrap_or(u32::MAX)
}

impl Holder<'_> {
    /// Claims from the lanes and key queues that have due rows.
    pub(super) async fn claim_due(&mut self, topic: usize) -> Result<Step, Error> {
        let hand = &self.run.hands[topic];
        let is_held = |known: &Topic, number: usize| known.lanes[number] == Lane::Held;
        let known = &self.topics[topic];
        if hand.ending().is_some() || !(0..LANES).any(|number| is_held(known, number)) {
            return Ok(Step::Idle(None));
        }
        let mut round = Step::Idle(None);
        let source = if known.probed_at.elapsed() >= self.poll {
            Source::Lanes
        } else if !known.due.is_empty() {
            Source::UnprobedLanes
        } else if self.expects_rows(topic) {
            self.topics[topic].due = Vec::from_iter(0..LANES);
            Source::BusyLanes
        } else {
            Source::Lanes
        };
        let probes = source == Source::Lanes;
        if probes {
            round = self.probe(topic).await?;
        }
        if self.topics[topic].is_paused || hand.ending().is_some() {
            return Ok(round);
        }
        let lines = hand.due(&self.run.in_flight, Instant::now());
        self.waits |= lines.is_busy;
        if let Some(at) = lines.next {
            round = round.and(Step::until(at));
        }
        if self.topics[topic].lanes_go_first {
            round = round.and(self.claim_lanes(topic, source).await?.step);
            // If the lanes found no room, keep the next room for them, unless rows of their own are using it.
            let served = &self.run.setup.served[self.run.setup.ordered[topic].first];
            let is_scarce = lines.is_busy || served.availability.is_unavailable();
            if !(self.topics[topic].lanes_go_first && is_scarce) {
                round = round.and(self.claim_blocked(topic, lines.keys).await?);
            }
        } else {
            round = round.and(self.claim_blocked(topic, lines.keys).await?);
            round = round.and(self.claim_lanes(topic, source).await?.step);
        }
        if !probes && self.topics[topic].due.is_empty() {
            // The claims may have stopped at rows without a lane, which only a probe finds.
            return Ok(Step::Again);
        }
        let refilled = self.run.setup.served[self.run.setup.ordered[topic].first].refilled();
        Ok(match refilled {
            Some(refilled) => round.and(Step::Idle(Some(refilled))),
            None => round,
        })
    }

    /// Claims from the lanes that have due rows. Lanes for which there is no room are tried before the others next time.
    pub(super) async fn claim_lanes(
        &mut self,
        topic: usize,
        source: Source,
    ) -> Result<Turn, Error> {
        let known = &mut self.topics[topic];
        // A locked row stalls the whole claim. After a failure, claim one lane at a time, so that the row does not keep stalling all
        // lanes.
        let is_refused = known.is_refused || known.handed_out < fan_out::MOST;
        let at_once = match known.careful || is_refused {
            true => 1,
            false => self.run.setup.store.lanes_at_once(),
        };
        known.is_refused = true;
        let mut due = std::mem::take(&mut known.due);
        due.retain(|number| known.lanes[*number] == Lane::Held);
        known.lanes_go_first &= !due.is_empty();
        let (mut round, mut has_empty_lane, sent) = (Step::Idle(None), false, Instant::now());
        let (mut careful, mut next, mut last) = (Vec::new(), Vec::new(), Vec::new());
        for lanes in due.chunks(at_once) {
            let Some(room) = self.room_for(topic, lanes, source) else {
                next.extend(lanes);
                continue;
            };
            let places = lanes.iter().zip(&room.limits);
            let places = places.filter(|(_, limit)| **limit > 0);
            let places = places.map(|(number, limit)| Place {
                number: *number,
                was_written: self.topics[topic].written[*number],
                watermark: self.topics[topic].watermarks[*number].at(),
                blocked_key: None,
                limit: number_of(*limit),
            });
            let claimed = self
                .claim(topic, places.collect(), &room, source)
                .await?
                .lanes;
            self.topics[topic].lanes_go_first = false;
            let all = claimed.iter().map(|lane| lane.rows).sum::<usize>();
            for (number, limit) in lanes.iter().zip(room.limits.iter().copied()) {
                match &claimed[*number] {
                    lane if lane.is_careful => careful.push(*number),
                    _ if limit == 0 => {
                        // The lane has due rows but no room. Its rows in flight may be settled before this round ends, and a drain
                        // must not take that for the end.
                        (self.waits, self.is_held_back) = (true, true);
                        next.push(*number);
                    }
                    // The lane may have more rows.
                    lane if lane.rows >= limit || all >= room.limit => last.push(*number),
                    lane => has_empty_lane |= lane.rows == 0,
                }
            }
            if all > 0 {
                round = Step::Again;
            }
        }
        let known = &mut self.topics[topic];
        (known.due, known.is_refused) = ([careful, next, last].concat(), false);
        known.had_rows = round == Step::Again;
        if !known.due.is_empty() {
            self.cooldown.left_behind();
        }
        // A fan-out does not cool down, because its copies would then wait twice.
        if round == Step::Again && self.run.mode == Mode::Serve && known.readers == Readers::One {
            let is_notified = self.is_notified || self.run.wake.lanes.is_notified();
            self.cooldown.claimed(Instant::now(), is_notified);
            self.cooldown.emptied(sent, Instant::now());
        }
        Ok(Turn {
            step: round,
            has_empty_lane,
        })
    }

    /// Returns how many rows to claim from each of these lanes, or from keys' queues in them. Returns `None` if there is no room.
    pub(super) fn room_for(
        &mut self,
        topic: usize,
        lanes: &[usize],
        source: Source,
    ) -> Option<Room> {
        let of_line = source == Source::Lines;
        if self.topics[topic].readers == Readers::Several {
            let limit = self.topics[topic].handed_out;
            return Some(Room {
                limits: vec![limit; lanes.len()],
                limit,
                filling: 0,
            });
        }
        let (hand, in_flight) = (&self.run.hands[topic], &self.run.in_flight);
        let known = &mut self.topics[topic];
        let served = &self.run.setup.served[self.run.setup.ordered[topic].first];
        // Read this first, so that a row that leaves the in-flight set during the calculation still triggers another round.
        let is_idle = in_flight.is_empty();
        // Wait for more room rather than send a small claim, because a large claim costs less per row. After a cooldown, the claim is
        // as large as it is going to be.
        let may_wait = !is_idle && !of_line && source != Source::BusyLanes;
        let is_small = |room: usize, rows: usize| room < rows.min(CLAIM_BATCH) / 2 && may_wait;
        let (mut wanted, mut rooms) = (0, Vec::new());
        for number in lanes {
            let (in_hand, done) = hand.of_lane(*number);
            let rows = known.prefetch[*number].rows(in_hand, done, Instant::now());
            let room = rows.saturating_sub(in_hand);
            let is_small = is_small(room, rows);
            rooms.push(if is_small { 0 } else { room });
            wanted += if is_small { 0 } else { rows };
        }
        let filling = wanted.min(FILLING).max(in_flight.size());
        let free = in_flight.free(filling).min(CLAIM_BATCH);
        let mut limit = match is_small(free, wanted) {
            true => 0,
            false => free.min(served.allowance()),
        };
        if known.careful {
            limit = limit.min(usize::from(hand.is_empty()));
        }
        // The oldest rows are spread about evenly across the lanes. With equal shares, the lanes still drift apart over a backlog, and
        // each claim then touches more table pages. That is cheap only if the claim does not update its rows.
        let updates = !of_line && lanes.iter().any(|number| known.written[*number]);
        let share = match limit >= SPARE * lanes.len() && !updates {
            true => limit / lanes.len(),
            false => (limit + limit / 4).div_ceil(lanes.len()) + SPARE,
        };
        let limits = rooms.into_iter().map(|room| room.min(share).min(limit));
        let mut limits: Vec<_> = limits.collect();
        let is_awaited =
            self.run.gate.is_stalled() && self.run.setup.subscribed.is_grouped(served.topic);
        if is_awaited && !known.careful && !served.availability.is_unavailable() {
            // Messages of the group's other topics may be using the room while they wait for these.
            for (number, of_lane) in lanes.iter().zip(&mut limits) {
                if *of_lane == 0 && hand.of_lane(*number).0 == 0 {
                    (*of_lane, limit) = (SPARE, limit + SPARE);
                }
            }
        }
        if limits.iter().all(|limit| *limit == 0) {
            // Claiming continues when rows are settled or the rate allows another start. A drain does not wait for an unavailable
            // handler.
            self.waits |= !is_idle;
            self.is_held_back |= !served.availability.is_unavailable();
            return None;
        }
        Some(Room {
            limits,
            limit,
            filling,
        })
    }

    /// Claims from these lanes or key queues, and starts delivering the rows.
    pub(super) async fn claim(
        &mut self,
        topic: usize,
        places: Vec<Place>,
        room: &Room,
        source: Source,
    ) -> Result<Claimed, Error> {
        let from_line = source == Source::Lines;
        if self.topics[topic].readers == Readers::Several {
            return self.hand_out(topic, places, from_line).await;
        }
        let ordered = &self.run.setup.ordered[topic];
        let of_versions = &self.run.setup.served[ordered.served()];
        let (served, newest) = (&of_versions[0], &of_versions[of_versions.len() - 1]);
        let claim = OrderedClaim {
            relay: self.run.id,
            held_by: self.topics[topic].token,
            hand: self.run.hands[topic].rows_of(&self.run.in_flight, &places),
            queue: ordered.queue,
            places,
            limit: number_of(room.limit),
            versions: served.route.variant.version..=newest.route.variant.version,
            token: Uuid::new_v4(),
            lease: self.run.setup.config.lease,
            cutoff: self.cutoff,
            is_unprobed: matches!(source, Source::UnprobedLanes | Source::BusyLanes),
        };
        let sent = Instant::now();
        let rows = with_session!(self.connection, "claiming messages", |session| session
            .claim_in_order(&claim))?;
        add(&self.run.counters.claimed, rows.len());
        if !rows.is_empty() {
            self.run.activity.claimed(Task::HoldingLanes);
            if from_line {
                // The keys' queues may have more rows.
                self.cooldown.left_behind();
            }
        }
        let mut claimed = Claimed::default();
        let mut last = [None; LANES];
        for row in &rows {
            let key = LaneKey::of(row.row.key.as_deref());
            claimed.keys.extend(from_line.then_some(key));
            let lane = key.lane();
            let of_lane = &mut claimed.lanes[lane];
            of_lane.rows += 1;
            of_lane.is_careful |= self.must_run_alone(topic, row);
            last[lane] = row.snapshot.map(|snapshot| (row.row.due_at, snapshot));
        }
        let watermarks = self.topics[topic].watermarks.iter_mut().zip(last);
        for (watermark, last) in watermarks {
            if let Some((last, snapshot)) = last {
                watermark.claimed(last, snapshot);
            }
        }
        self.start(topic, rows, &claim, from_line, room.filling, sent);
        Ok(claimed)
    }

    /// Whether the row may be a poison message, and needs an isolated run.
    fn must_run_alone(&self, topic: usize, row: &OrderedRow) -> bool {
        let setup = &self.run.setup;
        let retry = &setup.served[setup.ordered[topic].route_of(row.version)].retry;
        retry.reclaim(row.row.attempts.saturating_sub(1), row.crashes()) == Reclaim::Alone
    }

    /// Starts delivering the rows, grouped by key.
    fn start(
        &mut self,
        topic: usize,
        rows: Vec<OrderedRow>,
        claim: &OrderedClaim,
        from_line: bool,
        filling: usize,
        sent: Instant,
    ) {
        let (ordered, hand) = (&self.run.setup.ordered[topic], &self.run.hands[topic]);
        let is_careful = rows.iter().any(|row| self.must_run_alone(topic, row));
        // If a possible poison message is not alone, release all the rows, so that they can be claimed one at a time.
        let is_shared = is_careful && (rows.len() > 1 || !hand.is_empty());
        if is_shared {
            self.topics[topic].watermarks = Default::default();
        }
        self.topics[topic].careful = is_careful;
        let mut in_order = Vec::with_capacity(rows.len());
        let leases = Lease::of_claim(rows.len(), sent + claim.lease);
        for (row, lease) in rows.into_iter().zip(leases) {
            let crashes = row.crashes();
            let OrderedRow {
                version,
                sealed,
                seq,
                token,
                row,
                ..
            } = row;
            let key = LaneKey::of(row.key.as_deref());
            let route = ordered.route_of(version);
            let in_hand = Some(hand.take(key, &row));
            let mut leased = Leased::new(self.run, route, row, lease, token, filling, in_hand);
            (leased.crashes, leased.seq, leased.is_sealed) = (crashes, seq, sealed);
            let row = InOrder {
                leased,
                claimed_at: sent,
            };
            match is_shared {
                true => row.release(),
                false => in_order.push((key, row)),
            }
        }
        deliver::add(self.run, topic, &self.keys, in_order, from_line);
    }
}
