//! Lanes of ordered topics. The claim itself is in [`in_order`].
//!
//! The statements do not scan a range of routes. Each route is found with its own index descent.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use serde_json::{Value, json};
use sqlx::MySqlConnection;
use uuid::Uuid;

use super::{
    super::{
        BlockedKey, DbTime, FirstInLane, GroupClaim, GroupRows, KeptLane, LaneId, LaneProbe, Lanes,
        OrderedClaim, OrderedRow, Prepared, Recovered, Recoverer, Release,
        interface::lanes::listed_lanes, micros, retry::retry, row::Columns as _, sql::statements,
    },
    ended,
    in_order::{self, position},
    key_routes::{key_routes, queue_of},
    session::Connected,
    values::{BindRange as _, hex},
    variants::{for_routes, survey, survey_queues},
};
use crate::row::{
    lane::LaneKey,
    route::{Queue, Route, lane_column},
};

statements!("sql/lanes.sql":
    holders, take, keep, leave, survey, heads, lines, key_routes, all_routes, live, recover, free_expired, group, unmerged, due,
    lock, unsorted, spread,
);

#[async_trait]
impl Lanes for Connected {
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let listed = listed_lanes(lanes);
        // Read first, because a write to a lane that another relay holds would wait for that relay's claims.
        let mut holders = self.holders(&listed).await?;
        let free = lanes.iter().zip(&holders);
        let mut free: Vec<_> = free
            .filter_map(|(lane, holder)| holder.is_none().then_some(*lane))
            .collect();
        if !free.is_empty() {
            // All relays lock lanes in the same order.
            free.sort_unstable();
            let free = listed_lanes(&free);
            retry!(self.patience, "claim", self.try_take(relay, &free, hold))?;
            holders = self.holders(&listed).await?;
        }
        Ok((0..holders.len())
            .filter(|n| holders[*n] == Some(relay))
            .collect())
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let listed = listed_lanes(&KeptLane::ids(lanes));
        retry!(self.patience, "claim", self.try_keep(relay, &listed, hold))?;
        let holders = self.holders(&listed).await?.into_iter().enumerate();
        Ok(holders
            .filter_map(|(n, holder)| (holder == Some(relay)).then_some(n))
            .collect())
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error> {
        let listed = listed_lanes(lanes);
        retry!(
            self.patience,
            "claim",
            self.try_leave(relay, &listed, release)
        )
    }

    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        _: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut queues: Vec<_> = lanes.iter().map(|(queue, _)| *queue).collect();
        queues.dedup();
        let of_keys = key_routes(&outbox, self.connection(), &queues).await?;
        let parts: Vec<_> = lanes
            .iter()
            .map(|&(queue, lane)| (queue, (Some(lane), None)))
            .collect();
        let (_, mut routes) = survey_queues(&outbox, self.connection(), &parts, None).await?;
        routes.extend(of_keys.iter().map(Route::borrowed));
        let mut tx = self.begin().await?;
        let recovered = recover(&outbox, &mut tx, lanes, routes).await;
        ended(tx, recovered).await
    }

    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let routes = key_routes(&outbox, self.connection(), queues).await?;
        let routes: Vec<_> = routes.iter().map(Route::borrowed).collect();
        let rows = for_routes(&outbox.mysql().lanes.lines, self.connection(), &routes).await?;
        let mut lines: HashMap<(usize, LaneKey), BlockedKey> = HashMap::new();
        for (route, row) in routes.iter().zip(&rows) {
            let is_dead = row.flag(0)?;
            let wait = row.maybe_age(1)?;
            let queue = queues.iter().position(|queue| *queue == queue_of(route));
            let Some((queue, key)) = queue
                .zip(route.blocked_key)
                .filter(|_| is_dead || wait.is_some())
            else {
                continue;
            };
            let wait = wait.unwrap_or_default();
            let line = lines.entry((queue, key)).or_insert(BlockedKey {
                queue,
                key,
                is_dead,
                wait,
            });
            line.is_dead = line.is_dead || is_dead;
            line.wait = line.wait.max(wait);
        }
        Ok(lines.into_values().collect())
    }

    /// Ignores the watermarks, which apply only to unwritten rows.
    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        cutoff: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut parts = vec![(None, None)];
        parts.extend(lanes.iter().map(|(lane, _)| (Some(*lane), None)));
        let (mut probe, routes) = survey(&outbox, self.connection(), queue, &parts, cutoff).await?;
        let heads = for_routes(&outbox.mysql().lanes.heads, self.connection(), &routes).await?;
        probe.lanes = vec![FirstInLane::default(); lanes.len()];
        for (route, head) in routes.iter().zip(&heads) {
            let due = head.maybe_time(0)?;
            let lease = head.maybe_time(1)?;
            match lanes.iter().position(|(lane, _)| route.lane == Some(*lane)) {
                Some(n) => {
                    let first = &mut probe.lanes[n];
                    first.written = first.written.into_iter().chain(due).min();
                }
                None => probe.unsorted = [probe.unsorted, due, lease].into_iter().flatten().min(),
            }
        }
        Ok(probe)
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        retry!(self.patience, "claim", self.try_claim_in_order(claim))
    }

    async fn claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        retry!(self.patience, "claim", self.try_claim_group(claim))
    }

    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "claim", self.try_spread(queue, limit))
    }
}

impl Connected {
    async fn holders(&mut self, lanes: &str) -> Result<Vec<Option<Uuid>>, sqlx::Error> {
        let holders = super::query(&self.outbox.mysql().lanes.holders).bind(lanes);
        let holders = holders.fetch_all(self.connection()).await?;
        holders.iter().map(|row| row.maybe_id(0)).collect()
    }

    async fn try_take(
        &mut self,
        relay: Uuid,
        lanes: &str,
        hold: Duration,
    ) -> Result<(), sqlx::Error> {
        let take = super::query(&self.outbox.mysql().lanes.take);
        let take = take.bind(relay).bind(micros(hold)).bind(lanes);
        take.execute(self.connection()).await.map(drop)
    }

    async fn try_keep(
        &mut self,
        relay: Uuid,
        lanes: &str,
        hold: Duration,
    ) -> Result<(), sqlx::Error> {
        let keep = super::query(&self.outbox.mysql().lanes.keep);
        let keep = keep.bind(lanes).bind(micros(hold)).bind(relay);
        keep.execute(self.connection()).await.map(drop)
    }

    async fn try_leave(
        &mut self,
        relay: Uuid,
        lanes: &str,
        release: Release,
    ) -> Result<(), sqlx::Error> {
        let leave = super::query(&self.outbox.mysql().lanes.leave).bind(lanes);
        let leave = leave.bind(release.last_holder(relay)).bind(relay);
        leave.execute(self.connection()).await.map(drop)
    }

    async fn try_claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin_snapshot().await?;
        let claimed = in_order::claim(&outbox, &mut tx, claim).await;
        ended(tx, claimed).await
    }

    async fn try_claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin_snapshot().await?;
        let claimed = in_order::claim_group(&outbox, &mut tx, claim).await;
        ended(tx, claimed).await
    }

    async fn try_spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let moved = spread(&outbox, &mut tx, queue, limit).await;
        ended(tx, moved).await
    }
}

/// `routes` must cover all rows of the lanes, and may include those of other lanes.
async fn recover(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    lanes: &[LaneId<'_>],
    mut routes: Vec<Route<&str>>,
) -> Result<Vec<Recovered>, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let mut lane_of = Vec::new();
    routes.retain(|route| {
        let found = lanes
            .iter()
            .position(|&(queue, lane)| route.lane == Some(lane) && queue == queue_of(route));
        lane_of.extend(found);
        found.is_some()
    });
    let mut claimed = vec![(Duration::ZERO, Vec::new()); lanes.len()];
    for row in for_routes(&statements.live, &mut *tx, &routes).await? {
        let (longest, rows) = &mut claimed[lane_of[row.rows(1)? as usize]];
        *longest = row.maybe_age(0)?.unwrap_or_default().max(*longest);
        rows.push(json!([hex(row.id(2)?), u8::from(row.flag(3)?)]));
    }
    let mut results = Vec::new();
    let mut expired = Vec::new();
    for (longest, rows) in claimed {
        if longest.is_zero() {
            results.push(Recovered::Rows(rows.len() as u64));
            expired.extend(rows);
        } else {
            results.push(Recovered::Wait(longest));
        }
    }
    if !expired.is_empty() {
        let recover = super::query(&statements.recover).bind(Value::from(expired).to_string());
        recover.execute(tx).await?;
    }
    Ok(results)
}

async fn spread(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    queue: Queue<&str>,
    limit: u32,
) -> Result<u64, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let (probe, routes) = survey(outbox, &mut *tx, queue, &[(None, None)], None).await?;
    let heads = for_routes(&statements.heads, &mut *tx, &routes).await?;
    let mut rows = Vec::new();
    for (route, head) in routes.iter().zip(&heads) {
        // A relay that delivers the topic without an order may have left rows unsettled.
        let has_expired = head.maybe_time(1)?.is_some_and(|at| at <= probe.now);
        if has_expired {
            let recover = super::query(&statements.free_expired).bind_route(route);
            recover.execute(&mut *tx).await?;
        } else if head.maybe_time(0)?.is_none() {
            continue;
        }
        let unsorted = super::query(&statements.unsorted)
            .bind_route(route)
            .bind(limit);
        for row in unsorted.fetch_all(&mut *tx).await? {
            let key = LaneKey::of(row.maybe_text(3)?.as_deref());
            rows.push((position(&row, 0)?, lane_column(Some(key.lane()))));
        }
    }
    rows.sort_unstable();
    rows.truncate(limit as usize);
    if !rows.is_empty() {
        let lanes = rows
            .iter()
            .map(|((_, _, id), lane)| json!([hex(*id), lane]));
        let lanes = Value::from_iter(lanes).to_string();
        let spread = super::query(&statements.spread).bind(lanes);
        spread.execute(tx).await?;
    }
    Ok(rows.len() as u64)
}
