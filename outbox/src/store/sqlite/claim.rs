//! Probe, claim and reclaim.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::{Value, json};
use sqlx::{Row as _, SqliteConnection};
use uuid::Uuid;

use super::{
    super::{
        Claim, Claimed, Claims, DbTime, Executor, On, Prepared, Probe, Reclaimed, Watermark,
        interface::claim::BytesLeft,
        portable::reclaim::{Expired, ExpiredRows, Run, reclaim},
        row::{Columns as _, routes_json},
        sql::statements,
    },
    Connected, Query,
    packed::{Packed, unpacked},
    values::{millis, of_route},
};
use crate::{lifecycle::Retry, row::route::Route};

statements!("sql/claim.sql": now, probe, sizes, claim, claimed, claimed_at_once, expired, reclaim, dead_letter);

/// The query that reads the database's clock.
fn now(outbox: &Prepared) -> Query {
    super::query(&outbox.sqlite().claim.now)
}

/// Changes whenever another connection commits to the file, in this process or in another one.
pub(super) async fn data_version(connection: &mut SqliteConnection) -> Result<i64, sqlx::Error> {
    let row = sqlx::query("PRAGMA data_version").fetch_one(connection);
    row.await?.try_get(0)
}

#[async_trait]
impl Claims for Connected {
    async fn now(&mut self) -> Result<DbTime, sqlx::Error> {
        let now = now(&self.outbox);
        now.fetch_one(&mut self.connection).await?.time(0)
    }

    /// Ignores the watermarks. They would not help, because a deleted row leaves no dead entries in SQLite's indexes.
    async fn probe(
        &mut self,
        routes: &[Route],
        _: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error> {
        // Read this before the probe, so that any commit after the probe counts as a change.
        self.data_version = data_version(&mut self.connection).await?;
        let query = super::query(&self.outbox.sqlite().claim.probe)
            .bind(routes_json(routes))
            .bind(cutoff.map(DbTime::floor_millis));
        Probe::read(&query.fetch_all(&mut self.connection).await?)
    }

    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.sqlite().claim;
        let write_lock = Arc::clone(&self.write_lock);
        let held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let now = now(&outbox).fetch_one(&mut *tx).await?.time(0)?;
        let of_claim = |sql| {
            of_route(sql, &claim.route)
                .bind(claim.token.to_string())
                .bind(now.floor_millis() + millis(claim.lease))
        };
        let due = claim.cutoff.map_or(now, |cutoff| cutoff.min(now));
        let sizes = of_route(&statements.sizes, &claim.route)
            .bind(due.floor_millis())
            .bind(claim.limit);
        let mut sizes: Vec<usize> = unpacked(sizes.fetch_one(&mut *tx).await?.try_get(0)?)?;
        let mut left = BytesLeft(claim.bytes);
        sizes.retain(|bytes| left.takes(*bytes));
        let query = of_claim(&statements.claim)
            .bind(due.floor_millis())
            .bind(sizes.len() as u32)
            .bind(claim.relay.to_string());
        let claimed = query.execute(&mut *tx).await?.rows_affected();
        let all = of_claim(&statements.claimed_at_once)
            .fetch_one(&mut *tx)
            .await?;
        let (text, found) = match all.try_get_unchecked(0) {
            Ok(text) if all.rows(1)? == claimed => (text, Vec::new()),
            // At least one row is too large for the combined text, or is not valid UTF-8.
            _ => (
                "[]",
                of_claim(&statements.claimed).fetch_all(&mut *tx).await?,
            ),
        };
        tx.commit().await?;
        drop(held);
        let packed: Vec<Packed<'_>> = unpacked(text)?;
        let mut rows: Vec<_> = packed.into_iter().map(|row| row.claimed(now)).collect();
        for row in &found {
            rows.push(Claimed::of(row, now)?);
        }
        rows.sort_by_key(Claimed::place);
        Ok(rows)
    }

    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let expired = of_route(&outbox.sqlite().claim.expired, &claim.route)
            .bind(claim.limit)
            .bind(claim.cutoff.map(DbTime::floor_millis));
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let reclaimed = reclaim_found(&outbox, &mut tx, claim, expired, retry, alone).await?;
        tx.commit().await?;
        Ok(reclaimed)
    }
}

/// Reclaims the rows that the query `expired` finds. It needs no row locks, because the transaction has the file's write lock.
pub(super) async fn reclaim_found(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &Claim,
    expired: Query,
    retry: &Retry,
    alone: bool,
) -> Result<Reclaimed, sqlx::Error> {
    let expired = Expired::read(&expired.fetch_all(&mut *tx).await?, claim.bytes)?;
    reclaim(&mut Rows { outbox, tx, claim }, expired, retry, alone).await
}

struct Rows<'a> {
    outbox: &'a Prepared,
    tx: &'a mut SqliteConnection,
    claim: &'a Claim,
}

#[async_trait]
impl ExpiredRows for Rows<'_> {
    fn executor(&mut self) -> Option<Executor<'_>> {
        Some(Executor::borrowing(self.outbox, On::Sqlite(self.tx)))
    }

    async fn run(&mut self, runs: &[Run]) -> Result<Vec<Claimed>, sqlx::Error> {
        let unsettled = runs.iter().map(|run| (run.id.to_string(), run.unsettled));
        let query = super::query(&self.outbox.sqlite().claim.reclaim)
            .bind(Value::from_iter(unsettled).to_string())
            .bind(self.claim.token.to_string())
            .bind(millis(self.claim.lease))
            .bind(self.claim.relay.to_string());
        Claimed::read(&query.fetch_all(&mut *self.tx).await?)
    }

    async fn dead_letter(
        &mut self,
        ids: Vec<Uuid>,
        reason: &str,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().claim.dead_letter)
            .bind(json!(ids).to_string())
            .bind(reason.to_owned());
        let rows = query.fetch_all(&mut *self.tx).await?;
        rows.iter().map(|row| row.id(0)).collect()
    }
}
