//! Lanes of ordered topics.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use async_trait::async_trait;
use serde_json::json;
use sqlx::sqlite::SqliteRow;
use uuid::Uuid;

use super::{
    super::{
        BlockedKey, DbTime, FirstInLane, GroupClaim, GroupRows, KeptLane, LaneId, LaneProbe, Lanes,
        OrderedClaim, OrderedRow, Recovered, Recoverer, Release,
        interface::lanes::{listed_lanes, positions},
        portable::routes::queues_json,
        row::Columns as _,
        sql::statements,
    },
    Connected, Query, in_order,
    values::{millis, of_queue},
};
use crate::row::{
    lane::LaneKey,
    route::{Queue, lane_column, lane_of_column},
};

statements!("sql/lanes.sql":
    take, keep, leave, live, free_expired, recover, lines, probe, held, group, unmerged, due, claim, claimed,
    claimed_at_once, unsorted, spread,
);

#[async_trait]
impl Lanes for Connected {
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.take)
            .bind(listed_lanes(lanes))
            .bind(relay.to_string())
            .bind(millis(hold));
        positions(lanes, &self.write(query).await?)
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let lanes = KeptLane::ids(lanes);
        let query = super::query(&self.outbox.sqlite().lanes.keep)
            .bind(listed_lanes(&lanes))
            .bind(relay.to_string())
            .bind(millis(hold));
        positions(&lanes, &self.write(query).await?)
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.leave)
            .bind(listed_lanes(lanes))
            .bind(relay.to_string())
            .bind(release.last_holder(relay).to_string());
        self.write(query).await.map(drop)
    }

    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        _: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.sqlite().lanes;
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        // One transaction, so that no lease is renewed between the two statements.
        let mut tx = self.begin().await?;
        let live = super::query(&statements.live).bind(listed_lanes(lanes));
        let mut results = Vec::new();
        let mut expired = Vec::new();
        for (row, lane) in live.fetch_all(&mut *tx).await?.iter().zip(lanes) {
            let recovered = Recovered::read(row)?;
            expired.extend(matches!(recovered, Recovered::Rows(1..)).then_some(*lane));
            results.push(recovered);
        }
        let recover = super::query(&statements.recover).bind(listed_lanes(&expired));
        recover.execute(&mut *tx).await?;
        tx.commit().await?;
        Ok(results)
    }

    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.lines).bind(queues_json(queues));
        let rows = query.fetch_all(&mut self.connection).await?;
        let lines = rows
            .iter()
            .filter_map(|row| BlockedKey::read(row).transpose());
        lines.collect()
    }

    /// Ignores the watermarks, because SQLite has no unwritten rows.
    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        cutoff: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error> {
        // This leaves `data_version` alone. The probe covers one topic, and a commit to another must still count as a change.
        let asked = lanes_json(lanes.iter().map(|(lane, _)| *lane));
        let query = of_queue(&self.outbox.sqlite().lanes.probe, queue)
            .bind(asked)
            .bind(cutoff.map(DbTime::floor_millis));
        let row = query.fetch_one(&mut self.connection).await?;
        let variants: Vec<(i16, Option<i64>)> = serde_json::from_str(&row.text(6)?)
            .map_err(|error| sqlx::Error::Decode(Box::new(error)))?;
        let first_in = |lane: usize| {
            let of_lane = variants
                .iter()
                .filter(|(column, _)| lane_of_column(*column) == Some(lane));
            let due_at = of_lane.filter_map(|(_, due_at)| *due_at).min();
            FirstInLane {
                written: due_at.map(DbTime::from_millis),
                unwritten: None,
            }
        };
        let unsorted = [row.maybe_time(4)?, row.maybe_time(5)?];
        Ok(LaneProbe {
            now: row.time(0)?,
            is_paused: row.flag(1)?,
            has_subscribers: row.flag(2)?,
            unavailable_until: row.maybe_time(3)?,
            unsorted: unsorted.into_iter().flatten().min(),
            lanes: lanes.iter().map(|(lane, _)| first_in(*lane)).collect(),
        })
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let rows = in_order::claim(&outbox, &mut tx, claim).await?;
        tx.commit().await.map(|()| rows)
    }

    async fn claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        let outbox = self.outbox.clone();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let rows = in_order::claim_group(&outbox, &mut tx, claim).await?;
        tx.commit().await.map(|()| rows)
    }

    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.sqlite().lanes;
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let expired = of_queue(&statements.free_expired, queue);
        expired.execute(&mut *tx).await?;
        let unsorted = of_queue(&statements.unsorted, queue).bind(limit);
        let mut lanes = BTreeMap::new();
        for row in unsorted.fetch_all(&mut *tx).await? {
            let key = LaneKey::of(row.maybe_text(3)?.as_deref());
            lanes.insert(row.id(0)?, lane_column(Some(key.lane())));
        }
        let spread = super::query(&statements.spread).bind(json!(lanes).to_string());
        let moved = spread.execute(&mut *tx).await?.rows_affected();
        tx.commit().await?;
        Ok(moved)
    }
}

impl Connected {
    /// Runs a statement in a write transaction.
    async fn write(&mut self, statement: Query) -> Result<Vec<SqliteRow>, sqlx::Error> {
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let rows = statement.fetch_all(&mut *tx).await?;
        tx.commit().await?;
        Ok(rows)
    }
}

/// Encodes lanes as a JSON array of values of the `lane` column.
fn lanes_json(lanes: impl Iterator<Item = usize>) -> String {
    let columns = lanes.map(|lane| lane_column(Some(lane)));
    serde_json::Value::from_iter(columns).to_string()
}

/// Reads the `lane` column of each row.
pub(super) fn read_lanes(rows: &[SqliteRow]) -> Result<Vec<usize>, sqlx::Error> {
    let lanes = rows.iter().map(|row| row.small(0).map(lane_of_column));
    lanes.filter_map(Result::transpose).collect()
}
