//! Lanes of ordered topics.
//!
//! The statements do not search the index by a range of topics. Each lane and each key's queue is found with its own index descent.

use std::{collections::HashMap, time::Duration};

use async_trait::async_trait;
use serde_json::{Value, json};
use sqlx::MySqlConnection;
use uuid::Uuid;

use super::{
    super::{
        COUNTED, Entry, Executor, FirstInLine, KeptLane, Lanes, Line, MessageVersion, On,
        OrderedClaim, OrderedRow, Place, Prepared, Restored, Restorer, micros,
        retry::retry,
        row::{Columns as _, MAX_COUNT},
        sql::statements,
    },
    Query, ended,
    session::Connected,
    values::{hex, ids_json},
};
use crate::lane::{LaneKey, lane};

statements!("sql/lanes.sql":
    holders, take, keep, leave, live, restore, line, held, dead, unread, due, plain, spread,
    first, pass_over, gather,
);

#[async_trait]
impl Lanes for Connected {
    async fn take_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[String],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.mysql().lanes;
        let mut taken = Vec::new();
        for lane in lanes {
            // Read first, because a write to a lane that another relay holds would wait for that relay's claims.
            let mut holder = self.holder(&outbox, lane).await?;
            if holder.is_none() {
                let take = super::query(&statements.take)
                    .bind(relay)
                    .bind(micros(hold))
                    .bind(lane.clone());
                take.execute(self.connection()).await?;
                holder = self.holder(&outbox, lane).await?;
            }
            if holder == Some(relay) {
                taken.push(lane.clone());
            }
        }
        Ok(taken)
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut kept = Vec::new();
        for KeptLane { name, .. } in lanes {
            let keep = super::query(&outbox.mysql().lanes.keep)
                .bind(micros(hold))
                .bind(name.clone())
                .bind(relay);
            keep.execute(self.connection()).await?;
            if self.holder(&outbox, name).await? == Some(relay) {
                kept.push(name.clone());
            }
        }
        Ok(kept)
    }

    async fn leave_lanes(&mut self, relay: Uuid, lanes: &[String]) -> Result<(), sqlx::Error> {
        let outbox = self.outbox.clone();
        for lane in lanes {
            let leave = super::query(&outbox.mysql().lanes.leave)
                .bind(lane.clone())
                .bind(relay);
            leave.execute(self.connection()).await?;
        }
        Ok(())
    }

    async fn restore_lane(&mut self, lane: &str, _by: Restorer) -> Result<Restored, sqlx::Error> {
        retry!(self.patience, "claim", self.try_restore(lane))
    }

    async fn lines(&mut self, topic: &str) -> Result<Vec<Line>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = outbox.mysql();
        let (first, end) = (format!("{topic}/"), format!("{topic}0"));
        let routes = routes(&outbox, self.connection(), &first, &end).await?;
        let mut lines: HashMap<LaneKey, Line> = HashMap::new();
        for (place, version) in routes {
            let Some(key) = LaneKey::of_line(&place) else {
                continue;
            };
            let line = super::query(&statements.lanes.line)
                .bind(place)
                .bind(version.column());
            let row = line.fetch_one(self.connection()).await?;
            let is_dead = row.maybe_big(0)? == Some(1);
            if !is_dead && row.maybe_big(2)? != Some(1) {
                continue;
            }
            let wait = row.maybe_age(1)?.unwrap_or_default();
            let line = lines.entry(key).or_insert(Line { key, is_dead, wait });
            (line.is_dead, line.wait) = (line.is_dead || is_dead, line.wait.max(wait));
        }
        Ok(lines.into_values().collect())
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        retry!(self.patience, "claim", self.try_claim_in_order(claim))
    }

    async fn spread(&mut self, topic: &'static str, limit: u32) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "claim", self.try_spread(topic, limit))
    }

    async fn first_in_line(&mut self, line: &str) -> Result<Option<FirstInLine>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let versions = self.versions(&outbox, line).await?;
        for phase in ["dead", "pending"] {
            for version in &versions {
                let first = super::query(&outbox.mysql().lanes.first)
                    .bind(line.to_owned())
                    .bind(version.column())
                    .bind(COUNTED)
                    .bind(line.to_owned())
                    .bind(version.column())
                    .bind(phase);
                if let Some(row) = first.fetch_optional(self.connection()).await? {
                    return FirstInLine::read(&row).map(Some);
                }
            }
        }
        Ok(None)
    }

    async fn pass_over(
        &mut self,
        line: &str,
        lane: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let versions = self.versions(&outbox, line).await?;
        let changes = versions.into_iter().map(|version| {
            super::query(&outbox.mysql().lanes.pass_over)
                .bind(lane.to_owned())
                .bind(line.to_owned())
                .bind(version.column())
        });
        self.change(changes.collect(), entry).await
    }

    async fn gather(&mut self, topic: &str, limit: u32, entry: &Entry) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = outbox.mysql();
        let (first, end) = (format!("{topic}/"), format!("{topic}0"));
        let routes = routes(&outbox, self.connection(), &first, &end).await?;
        let changes = routes.into_iter().map(|(place, version)| {
            super::query(&statements.lanes.gather)
                .bind(topic.to_owned())
                .bind(place)
                .bind(version.column())
                .bind(limit)
        });
        self.change(changes.collect(), entry).await
    }
}

impl Connected {
    /// Applies an operator's change and writes its journal entry. Returns the number of changed rows.
    async fn change(&mut self, changes: Vec<Query>, entry: &Entry) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let changed = async {
            let mut changed = 0;
            for change in changes {
                changed += change.execute(&mut *tx).await?.rows_affected();
            }
            Executor::borrowing(&outbox, On::Mysql(&mut tx))
                .note_change(Some(entry), changed)
                .await?;
            Ok(changed)
        };
        let changed = changed.await;
        ended(tx, changed).await
    }

    /// Returns the versions that have rows in this lane, key's queue or topic.
    async fn versions(
        &mut self,
        outbox: &Prepared,
        place: &str,
    ) -> Result<Vec<MessageVersion>, sqlx::Error> {
        versions(outbox, self.connection(), place).await
    }

    async fn holder(&mut self, outbox: &Prepared, lane: &str) -> Result<Option<Uuid>, sqlx::Error> {
        let holder = super::query(&outbox.mysql().lanes.holders).bind(lane.to_owned());
        let holder = holder.fetch_optional(self.connection()).await?;
        holder.map(|row| row.id(0)).transpose()
    }

    async fn try_claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let claimed = claim_in_order(&outbox, &mut tx, claim).await;
        ended(tx, claimed).await
    }

    async fn try_restore(&mut self, lane: &str) -> Result<Restored, sqlx::Error> {
        let outbox = self.outbox.clone();
        // For lane `07`, the range covers `07` and its keys' queues `07k...`, and nothing from `07l` on.
        let end = format!("{lane}l");
        let routes = routes(&outbox, self.connection(), lane, &end).await?;
        let mut tx = self.begin().await?;
        let restored = restore(&outbox, &mut tx, &routes).await;
        ended(tx, restored).await
    }

    async fn try_spread(&mut self, topic: &'static str, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let versions = self.versions(&outbox, topic).await?;
        let mut tx = self.begin().await?;
        let moved = spread(&outbox, &mut tx, topic, &versions, limit).await;
        ended(tx, moved).await
    }
}

async fn versions(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    place: &str,
) -> Result<Vec<MessageVersion>, sqlx::Error> {
    let end = format!("{place}\0");
    let routes = routes(outbox, connection, place, &end).await?;
    Ok(routes.into_iter().map(|(_, version)| version).collect())
}

async fn claim_in_order(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let mut rows = next(outbox, &mut *tx, claim).await?;
    for found in &mut rows {
        found.row.attempts = (found.row.attempts + 1).min(MAX_COUNT.unsigned_abs());
    }
    if !rows.is_empty() {
        super::query(&outbox.mysql().claim.claim)
            .bind(ids_json(rows.iter().map(|found| found.row.id)))
            .bind(claim.token)
            .bind(micros(claim.lease))
            .execute(tx)
            .await?;
    }
    Ok(rows)
}

/// Locks and returns the next rows across all places of the claim.
pub(super) async fn next(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let mut rows = Vec::new();
    for place in &claim.places {
        rows.append(&mut due(outbox, &mut *tx, claim, place).await?);
    }
    rows.sort_by_key(|found| (found.row.due_at, found.row.id));
    rows.truncate(claim.limit as usize);
    Ok(rows)
}

/// Returns the rows to claim from one lane or key's queue, in order.
async fn due(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
    place: &Place,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let held = super::query(&statements.held)
        .bind(place.lane.clone())
        .bind(claim.relay);
    let Some(held) = held.fetch_optional(&mut *tx).await? else {
        return Ok(Vec::new());
    };
    // Claim only up to this time. A later row could follow a row of the same key that one of the statements below ran too early to
    // see.
    let now = held.time(0)?;
    let until = claim.cutoff.map_or(now, |cutoff| cutoff.min(now));
    let versions = versions(outbox, &mut *tx, &place.name).await?;
    let at = |sql, version: &MessageVersion| {
        super::query(sql)
            .bind(place.name.clone())
            .bind(version.column())
    };
    let mut unread = None::<i64>;
    for version in &versions {
        if place.is_line() {
            let dead = at(&statements.dead, version).fetch_optional(&mut *tx);
            if dead.await?.is_some() {
                return Ok(Vec::new());
            }
        }
        if !claim.versions.contains(&version.column()) {
            let first = at(&statements.unread, version).fetch_optional(&mut *tx);
            let first = first
                .await?
                .map(|row| row.maybe_big(0))
                .transpose()?
                .flatten();
            unread = unread.into_iter().chain(first).min();
        }
    }
    let (mut rows, mut waits) = (Vec::new(), Vec::new());
    for version in &versions {
        if !claim.versions.contains(&version.column()) {
            continue;
        }
        let due = at(&statements.due, version)
            .bind(until.micros())
            .bind(unread)
            .bind(place.limit)
            .bind(place.name.clone());
        let due = due.fetch_all(&mut *tx).await?;
        for row in &due {
            if row.maybe_big(10)? == Some(1) {
                waits.push(row.id(0)?);
            }
        }
        rows.extend(OrderedRow::read(&due, |_| Ok(claim.token))?);
    }
    rows.sort_by_key(|found| (found.row.due_at, found.row.id));
    rows.truncate(place.limit as usize);
    if rows.iter().any(|found| waits.contains(&found.row.id)) {
        return Ok(Vec::new());
    }
    Ok(rows)
}

async fn restore(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    routes: &[(String, MessageVersion)],
) -> Result<Restored, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let of = |sql, (topic, version): &(String, MessageVersion)| {
        super::query(sql).bind(topic.clone()).bind(version.column())
    };
    let mut longest = Duration::ZERO;
    for route in routes {
        let live = of(&statements.live, route).fetch_one(&mut *tx).await?;
        longest = longest.max(live.maybe_age(0)?.unwrap_or_default());
    }
    if !longest.is_zero() {
        return Ok(Restored::Wait(longest));
    }
    let mut restored = 0;
    for route in routes {
        let restore = of(&statements.restore, route).execute(&mut *tx);
        restored += restore.await?.rows_affected();
    }
    Ok(Restored::Rows(restored))
}

async fn spread(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    topic: &'static str,
    versions: &[MessageVersion],
    limit: u32,
) -> Result<u64, sqlx::Error> {
    let statements = &outbox.mysql().lanes;
    let mut lanes = Vec::new();
    for version in versions {
        // Restore rows that older relays, which do not support lanes, left unsettled under the plain topic.
        let restore = super::query(&statements.restore)
            .bind(topic)
            .bind(version.column());
        restore.execute(&mut *tx).await?;
        let plain = super::query(&statements.plain)
            .bind(topic)
            .bind(version.column())
            .bind(limit);
        for row in plain.fetch_all(&mut *tx).await? {
            let key = LaneKey::of(row.maybe_text(1)?.as_deref());
            lanes.push(json!([hex(row.id(0)?), lane(topic, key.lane())]));
        }
    }
    let moved = lanes.len() as u64;
    if moved > 0 {
        let spread = super::query(&statements.spread).bind(Value::from(lanes).to_string());
        spread.execute(tx).await?;
    }
    Ok(moved)
}

/// The routes whose topic is at least `first` and less than `end`.
async fn routes(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    first: &str,
    end: &str,
) -> Result<Vec<(String, MessageVersion)>, sqlx::Error> {
    Executor::borrowing(outbox, On::Mysql(connection))
        .routes(first, Some(end))
        .await
}
