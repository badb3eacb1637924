//! Lanes of ordered topics. The claim itself is in [`in_order`].
//!
//! The statements do not scan a range of routes. Each route is found with its own index descent.

use std::{
    collections::{BTreeSet, HashMap},
    time::Duration,
};

use async_trait::async_trait;
use serde_json::{Value, json};
use sqlx::MySqlConnection;
use uuid::Uuid;

use super::{
    super::{
        BlockedKey, DbTime, Executor, FirstInLane, KeptLane, LaneId, LaneProbe, Lanes, On,
        OrderedClaim, OrderedRow, Prepared, Restored, Restorer,
        lanes::{listed_lanes, positions},
        micros,
        retry::retry,
        row::Columns as _,
        sql::statements,
    },
    ended,
    in_order::{self, position},
    session::Connected,
    values::{BindRange as _, hex},
    variants::{for_routes, survey},
};
use crate::row::{
    lane::LaneKey,
    route::{Queue, Route, lane_column},
};

statements!("sql/lanes.sql":
    holders, take, keep, idle, survey, heads, lines, next_key, live, restore, due, lock, unsorted, spread,
);

/// From this many blocked keys in a lane on, a restore lists all routes instead of looking up each key.
const MANY_KEYS: usize = 4;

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
        let mut free =
            Vec::from_iter(free.filter_map(|(lane, holder)| holder.is_none().then_some(*lane)));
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
        Ok(Vec::from_iter(holders.filter_map(|(n, holder)| {
            (holder == Some(relay)).then_some(n)
        })))
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
    ) -> Result<(), sqlx::Error> {
        let listed = listed_lanes(lanes);
        retry!(
            self.patience,
            "claim",
            self.try_keep(relay, &listed, Duration::ZERO)
        )
    }

    async fn restore_idle_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
    ) -> Result<Vec<usize>, sqlx::Error> {
        let lanes = KeptLane::ids(lanes);
        let query = super::query(&self.outbox.mysql().lanes.idle)
            .bind(listed_lanes(&lanes))
            .bind(relay);
        positions(&lanes, &query.fetch_all(self.connection()).await?)
    }

    async fn restore_lane(
        &mut self,
        queue: Queue<&str>,
        lane: usize,
        _by: Restorer,
    ) -> Result<Restored, sqlx::Error> {
        self.try_restore(queue, lane)
            .await
            .or_else(Restored::if_locked)
    }

    async fn blocked_keys(&mut self, queue: Queue<&str>) -> Result<Vec<BlockedKey>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let all = self.routes_of(queue).await?;
        let mut routes: Vec<_> = all.iter().map(Route::borrowed).collect();
        routes.retain(|route| route.blocked_key.is_some());
        let rows = for_routes(&outbox.mysql().lanes.lines, self.connection(), &routes).await?;
        let mut lines: HashMap<LaneKey, BlockedKey> = HashMap::new();
        for (route, row) in routes.iter().zip(&rows) {
            let (is_dead, wait) = (row.flag(0)?, row.maybe_age(1)?);
            let Some(key) = route.blocked_key.filter(|_| is_dead || wait.is_some()) else {
                continue;
            };
            let wait = wait.unwrap_or_default();
            let line = lines
                .entry(key)
                .or_insert(BlockedKey { key, is_dead, wait });
            (line.is_dead, line.wait) = (line.is_dead || is_dead, line.wait.max(wait));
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
            let (due, lease) = (head.maybe_time(0)?, head.maybe_time(1)?);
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

    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "claim", self.try_spread(queue, limit))
    }
}

impl Connected {
    /// Returns all routes of the queue that have rows.
    async fn routes_of(&mut self, queue: Queue<&str>) -> Result<Vec<Route<String>>, sqlx::Error> {
        let outbox = self.outbox.clone();
        Executor::borrowing(&outbox, On::Mysql(self.connection()))
            .routes(Some(queue))
            .await
    }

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

    async fn try_claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin_snapshot().await?;
        let claimed = in_order::claim(&outbox, &mut tx, claim).await;
        ended(tx, claimed).await
    }

    async fn try_restore(
        &mut self,
        queue: Queue<&str>,
        lane: usize,
    ) -> Result<Restored, sqlx::Error> {
        let outbox = self.outbox.clone();
        let (mut parts, mut from) = (Vec::new(), Some(i64::MIN));
        while let Some(lowest) = from
            && parts.len() < MANY_KEYS
        {
            let next = super::query(&outbox.mysql().lanes.next_key)
                .bind_lane(queue, Some(lane))
                .bind(lowest);
            let Some(row) = next.fetch_optional(self.connection()).await? else {
                break;
            };
            let key = row.maybe_big(0)?.unwrap_or_default();
            parts.push((Some(lane), LaneKey::of_column(key)));
            from = key.checked_add(1);
        }
        if parts.is_empty() {
            return Ok(Restored::Rows(0));
        }
        let all;
        let routes = if parts.len() < MANY_KEYS {
            survey(&outbox, self.connection(), queue, &parts, None)
                .await?
                .1
        } else {
            all = Executor::borrowing(&outbox, On::Mysql(self.connection()))
                .routes_by_spans(queue.topic)
                .await?;
            all.iter()
                .map(Route::borrowed)
                .filter(|route| (route.queue, route.lane) == (queue, Some(lane)))
                .collect()
        };
        let mut tx = self.begin().await?;
        let restored = restore(&outbox, &mut tx, &routes).await;
        ended(tx, restored).await
    }

    async fn try_spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let moved = spread(&outbox, &mut tx, queue, limit).await;
        ended(tx, moved).await
    }
}

async fn restore(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    routes: &[Route<&str>],
) -> Result<Restored, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let (mut longest, mut leased) = (Duration::ZERO, BTreeSet::new());
    for row in for_routes(&statements.live, &mut *tx, routes).await? {
        longest = longest.max(row.maybe_age(0)?.unwrap_or_default());
        leased.insert(row.rows(1)? as usize);
    }
    if !longest.is_zero() {
        return Ok(Restored::Wait(longest));
    }
    let mut restored = 0;
    for route in leased {
        let restore = super::query(&statements.restore).bind_route(&routes[route]);
        restored += restore.execute(&mut *tx).await?.rows_affected();
    }
    Ok(Restored::Rows(restored))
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
            let restore = super::query(&statements.restore).bind_route(route);
            restore.execute(&mut *tx).await?;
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
