//! The statements for ordered topics.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use uuid::Uuid;

use super::{
    Connected, Locked,
    table::{Row, Table},
};
use crate::{
    row::{lane::LANES, route::Queue},
    store::{
        BlockedKey, DbTime, FirstInLane, GroupClaim, GroupRows, KeptLane, LaneId, LaneOverview,
        LaneProbe, Lanes, Notification, OrderedClaim, OrderedRow, Recovered, Recoverer, Release,
        Snapshot, WatchedQueue, interface::claim::BytesLeft,
    },
};

#[derive(Debug, Clone, Default)]
pub(crate) struct LaneRow {
    holder: Uuid,
    held_until: DbTime,
    token: Option<Uuid>,
    /// The claimed rows, and the lease of the unwritten ones among them.
    pub(super) in_flight: Vec<Uuid>,
    pub(super) leased_until: DbTime,
}

impl Row {
    pub(super) fn in_order(&self, now: DbTime, snapshot: Option<Snapshot>) -> OrderedRow {
        OrderedRow {
            ends_early: false,
            version: self.version,
            failed: self.error.0,
            sealed: false,
            seq: self.position().1,
            token: self.token.expect("it is claimed"),
            snapshot,
            row: self.claimed(now),
        }
    }
}

impl Table {
    pub(super) fn snapshot(&mut self) -> Snapshot {
        self.last_id += 1;
        let oldest = self.uncommitted.keys().next().copied();
        Snapshot {
            at: self.now,
            oldest: oldest.unwrap_or(self.last_id),
            own: self.last_id,
        }
    }

    pub(super) fn lane(&mut self, queue: Queue<&str>, lane: usize) -> &mut LaneRow {
        self.lanes.entry((queue.owned(), lane)).or_default()
    }

    pub(crate) fn holds(
        &self,
        relay: Uuid,
        queue: Queue,
        lane: usize,
        token: Option<Uuid>,
    ) -> bool {
        self.lanes.get(&(queue.owned(), lane)).is_some_and(|row| {
            let is_fenced = self.has_unwritten_rows && token.is_some() && token != row.token;
            row.holder == relay && row.held_until > self.now && !is_fenced
        })
    }

    /// The rows that relays have claimed and not settled.
    pub(crate) fn claimed_rows(&self) -> impl Iterator<Item = &Row> {
        self.rows.values().filter(|row| {
            let lane = || self.lanes.get(&(row.queue.clone(), row.lane?));
            row.unsettled > 0
                || (row.is_unwritten()
                    && lane().is_some_and(|lane| lane.in_flight.contains(&row.id)))
        })
    }

    pub(super) fn overview(
        &self,
        relay: Uuid,
        (queue, watermarks): &WatchedQueue,
        is_poll: bool,
    ) -> LaneOverview {
        let mut overview = LaneOverview {
            has_subscribers: self.has_subscribers(*queue),
            ..LaneOverview::default()
        };
        let lanes = self.lanes.range((queue.owned(), 0)..(queue.owned(), LANES));
        let rows = self.of(*queue);
        let is_held = |lane: &LaneRow| lane.held_until > self.now;
        for (&(_, number), lane) in lanes.clone() {
            let is_surplus = !is_held(lane)
                && lanes
                    .clone()
                    .any(|(_, kept)| kept.holder == lane.holder && is_held(kept));
            overview.taken.0 |= i64::from(is_held(lane) && lane.holder != relay) << number;
            overview.surplus.0 |= i64::from(is_surplus) << number;
            for row in rows
                .iter()
                .filter(|row| row.lane == Some(number) && lane.holder == relay)
            {
                if !row.is_unwritten() {
                    overview.needs_probe |= row.is_waiting() && row.blocked_key.is_none();
                    overview.needs_listing |= row.unsettled == 0 && row.blocked_key.is_some();
                } else if (is_poll || Some(row.due_at) >= watermarks[number])
                    && !lane.in_flight.contains(&row.id)
                {
                    overview.unwritten.0 |= 1 << number;
                }
            }
        }
        overview
    }

    /// The rows that a claim or a fan-out takes. With `is_simple`, only unwritten rows from the watermarks on.
    pub(super) fn next_in_order(&self, claim: &OrderedClaim, is_simple: bool) -> Vec<&Row> {
        let all = self.of(claim.queue);
        let mut found = Vec::new();
        for scan in &claim.scans {
            let rows = all
                .iter()
                .copied()
                .filter(|row| row.lane == Some(scan.number) && row.blocked_key == scan.blocked_key);
            let is_blocked = scan.blocked_key.is_some() && rows.clone().any(|row| row.is_dead);
            if is_blocked || !self.holds(claim.relay, claim.queue, scan.number, Some(claim.held_by))
            {
                continue;
            }
            let is_skipped = |row: &Row| {
                if is_simple {
                    !row.is_unwritten()
                        || Some(row.due_at) < scan.watermark
                        || claim.in_flight.from_watermarks.contains(&row.id)
                } else {
                    row.is_unwritten() && claim.in_flight.rows.contains(&row.id)
                }
            };
            let rows = rows.filter(|row| row.is_waiting() && !is_skipped(row));
            found.extend(
                rows.take_while(|row| {
                    row.retry_at <= self.now && claim.versions.contains(&row.version.cast_signed())
                })
                .take(scan.limit as usize),
            );
        }
        found.sort_by_key(|row| row.position());
        found.truncate(claim.limit as usize);
        let mut left = BytesLeft(claim.bytes);
        found.retain(|row| left.takes(row.bytes()));
        found
    }

    fn claim_in_order(&mut self, claim: &OrderedClaim) -> Result<Vec<OrderedRow>, Locked> {
        let is_paused = claim.is_unprobed && self.paused.contains(claim.queue.topic);
        if is_paused || self.has_subscribers(claim.queue) {
            return Ok(Vec::new());
        }
        let tries_unwritten = self.has_unwritten_rows && claim.is_simple();
        // Postgres tries the statement for unwritten rows first, and stops if that finds none.
        if tries_unwritten && self.next_in_order(claim, true).is_empty() {
            return Ok(Vec::new());
        }
        let is_written =
            |row: &Row| row.is_waiting() && !row.is_unwritten() && row.blocked_key.is_none();
        let is_simple = tries_unwritten && !self.of(claim.queue).into_iter().any(is_written);
        let found = self.next_in_order(claim, is_simple);
        if found.iter().any(|row| row.is_locked && !row.is_unwritten()) {
            return Err(Locked);
        }
        let found: Vec<_> = found
            .iter()
            .map(|row| (row.id, row.lane.expect("it is ordered")))
            .collect();
        let now = self.now;
        let until = self.deadline(claim.lease);
        let mut in_flight = BTreeMap::<_, Vec<_>>::new();
        for (id, lane) in &found {
            in_flight.entry(*lane).or_default().push(*id);
        }
        for (scan, range) in claim.scans.iter().zip(&claim.in_flight.of_scans) {
            in_flight
                .entry(scan.number)
                .and_modify(|ids| ids.extend(&claim.in_flight.rows[range.clone()]));
        }
        for (lane, ids) in in_flight {
            let lane = self.lane(claim.queue, lane);
            lane.in_flight = ids;
            lane.leased_until = until;
        }
        let snapshot = is_simple.then_some(self.snapshot());
        let rows = found.into_iter().map(|(id, _)| {
            let row = self.row(id);
            if !row.is_unwritten() {
                row.lease(claim.token, 1, until);
            }
            row.in_order(now, snapshot)
        });
        Ok(rows.collect())
    }

    fn recover(&mut self, queue: Queue<&str>, number: usize, by: Recoverer) -> Recovered {
        let lane = self.lane(queue, number).clone();
        let mut rows = self.of(queue);
        rows.retain(|row| {
            row.lane == Some(number)
                && (row.unsettled > 0 || (row.is_unwritten() && lane.in_flight.contains(&row.id)))
        });
        if rows.iter().any(|row| row.is_locked) {
            return Recovered::Wait(Duration::from_millis(500));
        }
        let leases = rows.iter().filter_map(|row| {
            if row.is_unwritten() {
                (lane.token != by.before).then_some(lane.leased_until)
            } else {
                Some(row.leased_until)
            }
        });
        if let Some(until) = leases.max().filter(|until| *until > self.now) {
            return Recovered::Wait(until.since(self.now));
        }
        let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
        for id in &ids {
            let row = self.row(*id);
            row.attempts -= u32::from(row.unsettled == 1 && row.attempts == row.error.0 + 3);
            row.attempts += u32::from(row.is_unwritten());
            row.unsettled = 0;
            row.token = None;
        }
        let lane = self.lane(queue, number);
        lane.token = Some(by.token);
        lane.in_flight = Vec::new();
        Recovered::Rows(ids.len() as u64)
    }
}

#[async_trait]
impl Lanes for Connected {
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        self.run(|table| {
            let now = table.now;
            let mut taken = Vec::new();
            for (n, (queue, number)) in lanes.iter().enumerate() {
                let lane = table.lane(*queue, *number);
                let is_free = lane.held_until <= now;
                if is_free || lane.holder == relay {
                    lane.holder = relay;
                    lane.held_until = now.plus(hold);
                    table.lane_moves += usize::from(is_free);
                    taken.push(n);
                }
            }
            taken
        })
        .await
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        self.run(|table| {
            let mut kept = Vec::new();
            for (n, held) in lanes.iter().enumerate() {
                if table.holds(relay, held.queue, held.lane, held.token) {
                    table.lane(held.queue, held.lane).held_until = table.now.plus(hold);
                    kept.push(n);
                }
            }
            kept
        })
        .await
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error> {
        self.run(|table| {
            for &(queue, number) in lanes {
                let lane = table.lane(queue, number);
                if lane.holder == relay {
                    lane.held_until = DbTime::default();
                    lane.holder = release.last_holder(relay);
                }
            }
            table.notifications.push(Notification::Look);
        })
        .await
    }

    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        by: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error> {
        self.run(|table| {
            lanes
                .iter()
                .zip(by)
                .map(|(&(queue, lane), by)| table.recover(queue, lane, *by))
                .collect()
        })
        .await
    }

    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error> {
        self.run(|table| {
            let mut keys = BTreeMap::new();
            let rows = queues
                .iter()
                .enumerate()
                .flat_map(|(n, queue)| table.of(*queue).into_iter().map(move |row| (n, row)));
            for (queue, row) in rows {
                if let Some(key) = row.blocked_key.filter(|_| row.unsettled == 0) {
                    let first = BlockedKey {
                        queue,
                        key,
                        is_dead: false,
                        wait: row.retry_at.since(table.now),
                    };
                    keys.entry((queue, key)).or_insert(first).is_dead |= row.is_dead;
                }
            }
            keys.into_values().collect()
        })
        .await
    }

    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        _: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error> {
        self.run(|table| {
            let mut probe = LaneProbe {
                now: table.now,
                is_paused: table.paused.contains(queue.topic),
                lanes: vec![FirstInLane::default(); lanes.len()],
                ..LaneProbe::default()
            };
            for row in table
                .of(queue)
                .into_iter()
                .rev()
                .filter(|row| row.is_waiting() && row.blocked_key.is_none())
            {
                match lanes.iter().position(|(lane, _)| Some(*lane) == row.lane) {
                    Some(n) if !row.is_unwritten() => probe.lanes[n].written = Some(row.due_at),
                    Some(n) if Some(row.due_at) >= lanes[n].1 => {
                        probe.lanes[n].unwritten = Some(row.due_at)
                    }
                    _ => {}
                }
            }
            probe
        })
        .await
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        self.run_locking(|table| table.claim_in_order(claim)).await
    }

    async fn claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        self.run_locking(|table| table.claim_group(claim)).await
    }

    async fn spread(&mut self, _: Queue<&str>, _: u32) -> Result<u64, sqlx::Error> {
        unreachable!("every ordered row has a lane")
    }
}
