//! The rows, and the statements for unordered topics and for settles.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::FutureExt as _;
use uuid::Uuid;

use super::{Locked, lanes::LaneRow};
use crate::{
    lifecycle::Retry,
    row::{
        lane::LaneKey,
        route::{Queue, Route, Variant, lane_column},
    },
    store::{
        Announcement, Claim, Claimed, DbTime, FailureText, LeaseId, LiveRelay, Notification,
        Position, Probe, Reclaimed, Recorded, Renewed, Settlement, Verdict, Watermark, Written,
        interface::claim::{BytesLeft, LastFailure},
        portable::reclaim::{self, Expired, ExpiredRows},
    },
};

#[derive(Debug, Default)]
pub(crate) struct Table {
    /// Whether claims from lanes only read new rows, as on Postgres.
    pub(crate) has_unwritten_rows: bool,
    /// The number of spaces after the payload of each new row.
    pub(crate) padding: usize,
    /// How far the clocks of two processes can differ. Leases are stored with this margin.
    pub(crate) skew: Duration,
    /// The time and the sender of the current statement.
    pub(crate) now: DbTime,
    pub(crate) process: usize,
    pub(crate) rows: BTreeMap<Uuid, Row>,
    /// The rows of open transactions, by transaction id.
    pub(crate) uncommitted: BTreeMap<i64, Row>,
    /// The rows that settles have deleted, for the caller to take.
    pub(crate) deleted: Vec<Row>,
    /// Ids of rows and of transactions come from this counter.
    pub(crate) last_id: i64,
    pub(crate) lanes: BTreeMap<(Queue<String>, usize), LaneRow>,
    pub(crate) relays: BTreeMap<Uuid, (DbTime, LiveRelay)>,
    pub(crate) topics: BTreeMap<String, Recorded>,
    pub(crate) subscribers: BTreeSet<Queue<String>>,
    /// The ordered topics that are paused.
    pub(crate) paused: BTreeSet<&'static str>,
    /// How many operations the relays have sent.
    pub(crate) operations: usize,
    /// How often a relay has acquired a free lane.
    pub(crate) lane_moves: usize,
    /// If this is set, the relays hear of each publish before its commit, like a relay in the publisher's process on MySQL.
    pub(crate) publisher: Option<tokio::sync::broadcast::Sender<Written>>,
    /// All notifications so far.
    pub(crate) notifications: Vec<Notification>,
}

#[derive(Debug, Clone)]
pub(crate) struct Row {
    pub(crate) id: Uuid,
    pub(crate) queue: Queue<String>,
    pub(crate) key: String,
    /// With the key, this is the payload.
    pub(crate) number: usize,
    /// The number of spaces after the payload.
    padding: usize,
    /// Only claims from lanes look at it.
    pub(crate) version: u32,
    pub(crate) lane: Option<usize>,
    pub(crate) blocked_key: Option<LaneKey>,
    pub(crate) is_dead: bool,
    pub(crate) is_locked: bool,
    /// The process that has claimed the row for an isolated run, until the row's next settle or ordinary claim.
    pub(crate) isolated_by: Option<usize>,
    pub(super) due_at: DbTime,
    pub(super) retry_at: DbTime,
    pub(super) attempts: u32,
    pub(super) unsettled: u32,
    pub(super) token: Option<Uuid>,
    pub(super) leased_until: DbTime,
    /// The last attempt that failed, and its error.
    pub(super) error: (u32, Option<LastFailure>),
    created_at: DbTime,
    was_postponed: bool,
}

impl Row {
    pub(super) fn is_waiting(&self) -> bool {
        !self.is_dead && self.unsettled == 0
    }

    fn is_in(&self, queue: Queue<&str>) -> bool {
        self.queue.topic == queue.topic && self.queue.subscriber == queue.subscriber
    }

    /// Turns a new row into one that has failed this often since `created_at`, and is retried at `due_at`.
    pub(crate) fn backdate(
        &mut self,
        attempts: u32,
        text: &FailureText,
        [created_at, due_at]: [DbTime; 2],
    ) {
        self.attempts = attempts;
        self.fail(text, false);
        self.created_at = created_at;
        self.was_postponed = true;
        if self.lane.is_some() {
            self.token = None;
            self.blocked_key = Some(LaneKey::of(Some(&self.key)));
            self.retry_at = due_at;
        } else {
            self.due_at = due_at;
        }
    }

    pub(super) fn is_unwritten(&self) -> bool {
        self.unsettled == 0 && self.token.is_some()
    }

    pub(super) fn position(&self) -> Position {
        (self.due_at, self.number as i64, self.id)
    }

    pub(crate) fn lease(&mut self, token: Uuid, unsettled: u32, until: DbTime) {
        self.attempts += 1;
        self.token = Some(token);
        self.unsettled = unsettled;
        self.leased_until = until;
        (self.retry_at, self.isolated_by) = Default::default();
    }

    pub(crate) fn claimed(&self, now: DbTime) -> Claimed {
        Claimed {
            id: self.id,
            message_id: None,
            expiry: None,
            has_dedup_window: false,
            key: Some(self.key.clone()),
            payload: format!(r#"{{"key":"{}","number":{}}}"#, self.key, self.number)
                + &" ".repeat(self.padding),
            headers: None,
            attempts: self.attempts + u32::from(self.is_unwritten()),
            last_failure: self.error.1.clone().map(Box::new),
            unsettled_before: 0,
            created_at: self.created_at,
            unreadable: false,
            due_at: self.due_at,
            claimed_at: now,
            address: None,
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.claimed(self.due_at).bytes()
    }

    fn announcement(&self, is_copy: bool) -> Announcement {
        Announcement {
            topic: Announcement::topic(&self.queue.topic),
            variant: Variant::FIRST,
            lane: lane_column(self.lane),
            is_copy,
        }
    }

    fn fail(&mut self, text: &FailureText, is_dead: bool) {
        let failure = LastFailure {
            text: text.stored().to_owned(),
            has_hung: text.has_hung(),
        };
        self.error = (self.attempts, Some(failure));
        self.is_dead = is_dead;
    }
}

impl Table {
    /// Inserts a row in a new transaction, and returns the transaction's id.
    pub(crate) fn publish(
        &mut self,
        topic: &str,
        key: &str,
        number: usize,
        is_ordered: bool,
    ) -> i64 {
        let id = self.new_id();
        let row = Row {
            id,
            queue: Queue::published(topic).owned(),
            key: key.to_owned(),
            number,
            padding: self.padding,
            version: 1,
            lane: is_ordered.then(|| LaneKey::of(Some(key)).lane()),
            blocked_key: None,
            is_dead: false,
            is_locked: false,
            isolated_by: None,
            due_at: self.now,
            retry_at: DbTime::default(),
            attempts: 0,
            unsettled: 0,
            token: (is_ordered && self.has_unwritten_rows).then_some(id),
            leased_until: DbTime::default(),
            error: (0, None),
            created_at: self.now,
            was_postponed: false,
        };
        if let Some(publisher) = &self.publisher {
            let _ = publisher.send(Written {
                message: Some(id),
                announcement: Some(row.announcement(false)),
            });
        }
        self.uncommitted.insert(self.last_id, row);
        self.last_id
    }

    pub(crate) fn commit(&mut self, transaction: i64) {
        if let Some(row) = self.uncommitted.remove(&transaction) {
            self.announce(&row, false);
            self.rows.insert(row.id, row);
        }
    }

    fn announce(&mut self, row: &Row, is_copy: bool) {
        self.notifications
            .push(Notification::Published(Some(row.announcement(is_copy))));
    }

    pub(super) fn new_id(&mut self) -> Uuid {
        self.last_id += 1;
        Uuid::from_u128(self.last_id as u128)
    }

    pub(super) fn row(&mut self, id: Uuid) -> &mut Row {
        self.rows.get_mut(&id).expect("the row exists")
    }

    pub(super) fn held(&mut self, lease: LeaseId) -> Option<&mut Row> {
        self.rows
            .get_mut(&lease.message)
            .filter(|row| row.token == Some(lease.token))
    }

    /// Settles a row as a handler's own transaction does. Returns whether the lease still held it.
    pub(crate) fn delete_held(&mut self, lease: LeaseId) -> bool {
        let is_held = self.held(lease).is_some();
        if is_held {
            self.deleted.extend(self.rows.remove(&lease.message));
        }
        is_held
    }

    pub(super) fn deadline(&self, lease: Duration) -> DbTime {
        self.now.plus(lease + self.skew)
    }

    /// The rows of a queue, in order.
    pub(super) fn of(&self, queue: Queue<&str>) -> Vec<&Row> {
        let mut rows: Vec<_> = self.rows.values().filter(|row| row.is_in(queue)).collect();
        rows.sort_by_key(|row| row.position());
        rows
    }

    /// The rows of a route that wait, in no order. Sorting thousands of delayed rows for each statement would slow a long simulation down.
    fn waiting(&self, route: Route, from: Watermark) -> impl Iterator<Item = &Row> {
        self.rows.values().filter(move |row| {
            row.is_waiting() && Some(row.due_at) >= from.due && row.is_in(route.queue)
        })
    }

    fn leased(&self, route: Route, from: Watermark) -> Vec<&Row> {
        let rows = self.rows.values().filter(|row| {
            row.unsettled > 0 && Some(row.leased_until) >= from.lease && row.is_in(route.queue)
        });
        let mut rows = Vec::from_iter(rows);
        rows.sort_by_key(|row| (row.leased_until, row.position()));
        rows
    }

    pub(super) fn probe(&self, routes: &[Route], watermarks: &[Watermark]) -> Probe {
        let mut probe = Probe {
            now: self.now,
            ..Probe::default()
        };
        for (n, (route, from)) in routes.iter().zip(watermarks).enumerate() {
            let due_at = self.waiting(*route, *from).map(|row| row.due_at).min();
            probe.add(
                n,
                due_at,
                self.leased(*route, *from)
                    .first()
                    .map(|row| row.leased_until),
            );
        }
        probe
    }

    pub(super) fn due(&self, route: Route, from: Watermark, limit: u32) -> Vec<Uuid> {
        let due = self
            .waiting(route, from)
            .filter(|row| row.due_at <= self.now && !row.is_locked);
        let mut due = Vec::from_iter(due);
        due.sort_by_key(|row| row.position());
        due.iter().take(limit as usize).map(|row| row.id).collect()
    }

    /// Whether the queue's rows have to be fanned out.
    pub(super) fn has_subscribers(&self, queue: Queue<&str>) -> bool {
        queue.is_published()
            && self
                .subscribers
                .iter()
                .any(|subscriber| subscriber.topic == queue.topic)
    }

    pub(super) fn claimable(&self, claim: &Claim) -> Vec<Uuid> {
        if self.has_subscribers(claim.route.queue) {
            Vec::new()
        } else {
            self.due(claim.route, claim.watermark, claim.limit)
        }
    }

    pub(super) fn claim(&mut self, claim: &Claim) -> Vec<Claimed> {
        let mut due = self.claimable(claim);
        let mut left = BytesLeft(claim.bytes);
        due.retain(|id| left.takes(self.rows[id].bytes()));
        due.into_iter()
            .map(|id| self.claim_row(id, claim, 1))
            .collect()
    }

    pub(super) fn newest_untried(&self, claim: &Claim) -> Vec<Uuid> {
        if self.has_subscribers(claim.route.queue) {
            return Vec::new();
        }
        let due = self.due(claim.route, Watermark::default(), u32::MAX);
        let is_untried = |id: &Uuid| self.rows[id].attempts == 0 && !self.rows[id].was_postponed;
        let untried = due.into_iter().rev().filter(is_untried);
        untried.take(claim.limit as usize).collect()
    }

    pub(super) fn claim_listed(&mut self, claim: &Claim, ids: &[Uuid]) -> Vec<Claimed> {
        let mut due = self.due(claim.route, Watermark::default(), u32::MAX);
        due.retain(|id| ids.contains(id));
        due.into_iter()
            .map(|id| self.claim_row(id, claim, 1))
            .collect()
    }

    fn claim_row(&mut self, id: Uuid, claim: &Claim, unsettled: u32) -> Claimed {
        let until = self.deadline(claim.lease);
        self.row(id).lease(claim.token, unsettled, until);
        self.rows[&id].claimed(self.now)
    }

    pub(super) fn reclaim(&mut self, claim: &Claim, retry: &Retry, alone: bool) -> Reclaimed {
        let mut left = BytesLeft(claim.bytes);
        let expired = self
            .leased(claim.route, claim.watermark)
            .into_iter()
            .filter(|row| row.leased_until <= self.now && !row.is_locked)
            .take(claim.limit as usize)
            .take_while(|row| left.takes(row.bytes()))
            .map(|row| Expired {
                id: row.id,
                attempts: row.attempts,
                unsettled: row.unsettled,
            })
            .collect();
        let reclaimed =
            reclaim::reclaim(&mut Reclaiming(self, claim), expired, retry, alone).now_or_never();
        let reclaimed = reclaimed.expect("nothing waits").expect("nothing fails");
        if reclaimed.alone {
            self.row(reclaimed.rows[0].id).isolated_by = Some(self.process);
        }
        reclaimed
    }

    pub(super) fn renew(&mut self, leases: &[LeaseId], length: Duration) -> Renewed {
        let mut renewed = Renewed::default();
        let until = self.deadline(length);
        for lease in leases {
            match self.held(*lease) {
                None => {}
                Some(row) if row.is_unwritten() => {
                    let lane = (
                        row.queue.clone(),
                        row.lane.expect("only ordered rows are unwritten"),
                    );
                    self.lanes.entry(lane).or_default().leased_until = until;
                    renewed.moved.push(*lease);
                }
                Some(row) if row.is_locked => renewed.locked.push(*lease),
                Some(row) => {
                    row.leased_until = until;
                    renewed.moved.push(*lease);
                }
            }
        }
        renewed
    }

    pub(super) fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, Locked> {
        if batch
            .iter()
            .any(|settlement| self.held(settlement.lease).is_some_and(|row| row.is_locked))
        {
            return Err(Locked);
        }
        let now = self.now;
        let mut settled = Vec::new();
        for Settlement { lease, verdict, .. } in batch {
            let Some(row) = self.held(*lease) else {
                continue;
            };
            settled.push(row.id);
            row.attempts += u32::from(row.is_unwritten());
            row.unsettled = 0;
            row.token = None;
            row.isolated_by = None;
            match verdict.clone() {
                Verdict::Delivered | Verdict::Kept | Verdict::Remembered => {
                    self.deleted.extend(self.rows.remove(&lease.message))
                }
                Verdict::Retry { delay, text } => {
                    row.fail(&text, false);
                    row.due_at = now.plus(delay);
                }
                Verdict::Dead { text } => row.fail(&text, true),
                Verdict::Postpone { delay, .. } => {
                    row.attempts -= 1;
                    row.was_postponed = true;
                    row.due_at = now.plus(delay);
                }
                Verdict::PostponedByHandler {
                    key,
                    attempts,
                    delay,
                    text,
                } => {
                    row.blocked_key = key;
                    row.was_postponed = true;
                    row.attempts = attempts;
                    row.fail(&text, false);
                    match key {
                        Some(_) => row.retry_at = now.plus(delay),
                        None => row.due_at = now.plus(delay),
                    }
                }
                Verdict::Release {
                    attempts,
                    unsettled,
                    delay,
                } => {
                    row.attempts = attempts;
                    row.unsettled = unsettled;
                    row.leased_until = now;
                    row.due_at = delay.map_or(row.due_at, |delay| now.plus(delay));
                }
                Verdict::Blocked { key, delay, text } => {
                    row.fail(&text, false);
                    row.blocked_key = Some(key);
                    row.retry_at = now.plus(delay);
                }
                Verdict::DeadOrdered { blocks, text } => {
                    row.fail(&text, true);
                    row.blocked_key = blocks;
                }
                Verdict::Behind {
                    key,
                    attempts,
                    delay,
                } => {
                    row.blocked_key = Some(key);
                    row.attempts = attempts;
                    row.retry_at = delay.map(|delay| now.plus(delay)).unwrap_or_default();
                }
            }
        }
        Ok(settled)
    }

    /// Replaces these rows by a copy for each subscriber.
    pub(super) fn fan_out(&mut self, ids: &[Uuid]) -> u64 {
        for id in ids {
            let original = self.rows.remove(id).expect("the row exists");
            self.announce(&original, true);
            for queue in self
                .subscribers
                .clone()
                .into_iter()
                .filter(|queue| queue.topic == original.queue.topic)
            {
                let id = self.new_id();
                self.rows.insert(
                    id,
                    Row {
                        id,
                        queue,
                        token: None,
                        ..original.clone()
                    },
                );
            }
        }
        ids.len() as u64
    }
}

struct Reclaiming<'a>(&'a mut Table, &'a Claim);

#[async_trait]
impl ExpiredRows for Reclaiming<'_> {
    fn executor(&mut self) -> Option<crate::store::Executor<'_>> {
        None
    }

    async fn run(&mut self, runs: &[reclaim::Run]) -> Result<Vec<Claimed>, sqlx::Error> {
        Ok(runs
            .iter()
            .map(|run| self.0.claim_row(run.id, self.1, run.unsettled))
            .collect())
    }

    async fn dead_letter(
        &mut self,
        ids: Vec<Uuid>,
        reason: &str,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        for id in &ids {
            let row = self.0.row(*id);
            row.fail(&reason.to_owned().into(), true);
            row.unsettled = 0;
            row.token = None;
        }
        Ok(ids)
    }
}
