//! Lanes of ordered topics.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use uuid::Uuid;

use super::{
    super::{
        BlockedKey, DbTime, FirstInLane, GroupClaim, GroupRows, KeptLane, LaneId, LaneProbe, Lanes,
        OrderedClaim, OrderedRow, Prepared, Recovered, Recoverer, Release,
        interface::lanes::positions, micros, row::Columns as _, sql::statements,
    },
    Query,
    session::Connected,
    signals,
    values::column,
};
use crate::row::{
    lane::LaneKey,
    route::{Queue, lane_column},
};

statements!("sql/lanes.sql": take, keep, leave, recover, lines, free_expired);

/// Binds two parameters: `topic` and `subscriber`.
pub(super) fn of_queue(outbox: &Prepared, sql: &Arc<str>, queue: Queue<&str>) -> Query {
    super::query(outbox, sql)
        .bind(queue.topic)
        .bind(queue.subscriber)
}

/// Binds three arrays: `topic`, `subscriber` and `lane`.
fn of_lanes(outbox: &Prepared, sql: &Arc<str>, lanes: &[LaneId<'_>]) -> Query {
    super::query(outbox, sql)
        .bind(column(lanes, |(queue, _)| queue.topic))
        .bind(column(lanes, |(queue, _)| queue.subscriber))
        .bind(column(lanes, |(_, lane)| stored(*lane)))
}

/// The value of the `lane` column for the lane with this index.
pub(super) fn stored(lane: usize) -> i16 {
    lane_column(Some(lane))
}

#[async_trait]
impl Lanes for Connected {
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let query = of_lanes(&self.outbox, &self.outbox.postgres().lanes.take, lanes)
            .bind(relay)
            .bind(micros(hold));
        positions(lanes, &self.run(query).await?)
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let query = of_lanes(
            &self.outbox,
            &self.outbox.postgres().lanes.keep,
            &KeptLane::ids(lanes),
        )
        .bind(column(lanes, |kept| kept.token))
        .bind(relay)
        .bind(micros(hold));
        let rows = self.run(query).await?;
        let position = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        rows.iter().map(|row| row.rows(0).map(position)).collect()
    }

    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error> {
        let leave = of_lanes(&self.outbox, &self.outbox.postgres().lanes.leave, lanes)
            .bind(relay)
            .bind(release.last_holder(relay));
        let mut statements = vec![leave];
        if self.outbox.settings().wake {
            // Notify listening relays, so that they take the lanes immediately.
            statements.push(signals::notify(&self.outbox, signals::LOOK.to_owned()));
        }
        self.run_all(statements).await.map(drop)
    }

    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        by: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error> {
        let query = of_lanes(&self.outbox, &self.outbox.postgres().lanes.recover, lanes)
            .bind(column(by, |by| by.token))
            .bind(column(by, |by| by.before));
        self.run(query).await?.iter().map(Recovered::read).collect()
    }

    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.lines)
            .bind(column(queues, |queue| queue.topic))
            .bind(column(queues, |queue| queue.subscriber));
        let rows = self.run(query).await?;
        rows.iter()
            .filter_map(|row| BlockedKey::read(row).transpose())
            .collect()
    }

    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        cutoff: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error> {
        let query = of_queue(&self.outbox, &self.outbox.postgres().in_order.probe, queue)
            .bind(column(lanes, |(lane, _)| stored(*lane)))
            .bind(column(lanes, |(_, watermark)| {
                watermark.unwrap_or_default()
            }))
            .bind(cutoff);
        let rows = self.run(query).await?;
        let (header, of_lanes) = rows.split_first().ok_or(sqlx::Error::RowNotFound)?;
        let lanes = of_lanes.iter().map(|row| {
            Ok::<_, sqlx::Error>(FirstInLane {
                written: row.maybe_time(0)?,
                unwritten: row.maybe_time(1)?,
            })
        });
        let unsorted = [header.maybe_time(0)?, header.maybe_time(1)?];
        Ok(LaneProbe {
            now: header.time(2)?,
            is_paused: header.flag(3)?,
            has_subscribers: header.flag(4)?,
            unavailable_until: header.maybe_time(5)?,
            unsorted: unsorted.into_iter().flatten().min(),
            lanes: lanes.collect::<Result<Vec<_>, _>>()?,
        })
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        if claim.is_simple()
            && let Some(rows) = self.claim_unwritten(claim).await?
        {
            return Ok(rows);
        }
        self.claim_merged(claim).await
    }

    async fn claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        if claim.expects_few
            && let Some(rows) = self.claim_all_of_group(claim).await?
        {
            return Ok(rows);
        }
        self.merge_group(claim).await
    }

    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = outbox.postgres();
        let mut tx = self.begin().await?;
        let free_expired = of_queue(&outbox, &statements.lanes.free_expired, queue);
        free_expired.execute(&mut *tx).await?;
        let unsorted =
            of_queue(&outbox, &statements.in_order.unsorted, queue).bind(i64::from(limit));
        let mut ids = Vec::new();
        let mut lanes = Vec::new();
        for row in unsorted.fetch_all(&mut *tx).await? {
            ids.push(row.id(0)?);
            lanes.push(stored(LaneKey::of(row.maybe_text(1)?.as_deref()).lane()));
        }
        let spread = of_queue(&outbox, statements.in_order.spread.of(&outbox), queue)
            .bind(ids)
            .bind(lanes);
        let moved = spread.fetch_all(&mut *tx).await?.len();
        tx.commit().await?;
        Ok(moved as u64)
    }
}
