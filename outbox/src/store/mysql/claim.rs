//! Probe, claim and reclaim.

use std::time::Duration;

use async_trait::async_trait;
use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor as _, MySqlConnection, Row as _, mysql::MySqlRow};
use uuid::Uuid;

use super::{
    super::{
        Claim, Claimed, Claims, DbTime, Executor, On, Prepared, Probe, Reclaimed, Watermark,
        interface::claim::BytesLeft,
        micros,
        portable::reclaim::{Expired, ExpiredRows, Run, reclaim},
        retry::retry,
        row::{Columns as _, MAX_COUNT, routes_json, stored},
        sql::{fill, statements},
    },
    Query, ended,
    session::Connected,
    values::{BindRange as _, hex, ids_json, literals},
};
use crate::{
    lifecycle::Retry,
    row::route::{Queue, Route},
};

statements!("sql/claim.sql":
    now, probe, due, unprobed, claim, expired, reclaim, rows, held, dead_letter,
);

/// The query that reads the database's clock.
fn now(outbox: &Prepared) -> Query {
    super::query(&outbox.mysql().claim.now)
}

#[async_trait]
impl Claims for Connected {
    async fn now(&mut self) -> Result<DbTime, sqlx::Error> {
        let now = now(&self.outbox);
        now.fetch_one(self.connection()).await?.time(0)
    }

    /// Ignores the watermarks, because the server cannot use a bound that differs per route in an index search.
    async fn probe(
        &mut self,
        routes: &[Route],
        _: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error> {
        let query = super::query(&self.outbox.mysql().claim.probe)
            .bind(cutoff.map(DbTime::micros))
            .bind(routes_json(routes));
        let rows = query.fetch_all(self.connection()).await?;
        Probe::read(&rows)
    }

    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        retry!(self.patience, "claim", self.try_claim(claim))
    }

    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        retry!(
            self.patience,
            "claim",
            self.try_reclaim(claim, retry, alone)
        )
    }
}

impl Connected {
    async fn try_claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.mysql().claim;
        let Queue { topic, subscriber } = claim.route.queue;
        let due = if claim.is_unprobed {
            (0..4).fold(super::query(&statements.unprobed), |query, _| {
                query.bind(topic).bind(subscriber)
            })
        } else {
            super::query(&statements.due).bind(topic).bind(subscriber)
        };
        let due = due
            .bind_route(&claim.route)
            .bind(claim.cutoff.map(DbTime::micros))
            .bind(claim.watermark.due.map(DbTime::micros))
            .bind(claim.limit);
        let mut tx = self.begin().await?;
        let claimed = claim_due(&outbox, &mut tx, due, claim).await;
        ended(tx, claimed).await
    }

    async fn try_reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let expired = super::query(&outbox.mysql().claim.expired)
            .bind_route(&claim.route)
            .bind(claim.cutoff.map(DbTime::micros))
            .bind(claim.limit);
        let mut tx = self.begin().await?;
        let reclaimed = reclaim_found(&outbox, &mut tx, claim, expired, retry, alone).await;
        ended(tx, reclaimed).await
    }
}

/// Claims the rows that the query `due` selects. The query locks them, so they cannot change before the update.
///
/// The server reads a payload even to measure it, so the rows beyond the limit in bytes are simply dropped as they arrive.
pub(super) async fn claim_due(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    due: Query,
    claim: &Claim,
) -> Result<Vec<Claimed>, sqlx::Error> {
    let mut left = BytesLeft(claim.bytes);
    let mut rows = Vec::new();
    let mut found = due.fetch(&mut *tx);
    while let Some(row) = found.try_next().await? {
        if left.takes(bytes_of(&row)) {
            rows.push(row);
        }
    }
    drop(found);
    let mut rows = Claimed::read(&rows)?;
    let lease = (claim.relay, claim.token, claim.lease);
    lease_locked(outbox, tx, rows.iter_mut().collect(), lease).await?;
    Ok(rows)
}

/// Leases rows that this transaction has locked and read, and counts the attempt in each.
pub(super) async fn lease_locked(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    mut rows: Vec<&mut Claimed>,
    (relay, token, lease): (Uuid, Uuid, Duration),
) -> Result<(), sqlx::Error> {
    if rows.is_empty() {
        return Ok(());
    }
    for row in &mut rows {
        row.attempts = (row.attempts + 1).min(MAX_COUNT.unsigned_abs());
    }
    let sql = fill(&outbox.mysql().claim.claim, "token", &literals([token]));
    let sql = fill(&sql, "relay", &literals([relay]));
    let sql = fill(&sql, "lease", &micros(lease).to_string());
    let sql = fill(&sql, "ids", &literals(rows.iter().map(|row| row.id)));
    tx.execute(AssertSqlSafe(sql)).await.map(drop)
}

/// The [size](Claimed::bytes) of a row that has the columns of `Claimed`.
pub(super) fn bytes_of(row: &MySqlRow) -> usize {
    let length = |column: usize| row.try_get_unchecked(column).map_or(0, <[u8]>::len);
    length(2) + length(3)
}

/// Reclaims the rows that the query `expired` finds and locks.
pub(super) async fn reclaim_found(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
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
    tx: &'a mut MySqlConnection,
    claim: &'a Claim,
}

#[async_trait]
impl ExpiredRows for Rows<'_> {
    fn executor(&mut self) -> Option<Executor<'_>> {
        Some(Executor::borrowing(self.outbox, On::Mysql(self.tx)))
    }

    async fn run(&mut self, runs: &[Run]) -> Result<Vec<Claimed>, sqlx::Error> {
        let statements = &self.outbox.mysql().claim;
        let unsettled = runs
            .iter()
            .map(|run| json!([hex(run.id), stored(run.unsettled)]));
        super::query(&statements.reclaim)
            .bind(Value::from_iter(unsettled).to_string())
            .bind(self.claim.token)
            .bind(self.claim.relay)
            .bind(micros(self.claim.lease))
            .execute(&mut *self.tx)
            .await?;
        let rows = super::query(&statements.rows)
            .bind(ids_json(runs.iter().map(|run| run.id)))
            .bind(self.claim.token)
            .fetch_all(&mut *self.tx)
            .await?;
        Claimed::read(&rows)
    }

    async fn dead_letter(
        &mut self,
        ids: Vec<Uuid>,
        reason: &str,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let statements = &self.outbox.mysql().claim;
        let held = super::query(&statements.held).bind(ids_json(ids));
        let held = held.fetch_all(&mut *self.tx).await?;
        let held: Vec<_> = held.iter().map(|row| row.id(0)).collect::<Result<_, _>>()?;
        super::query(&statements.dead_letter)
            .bind(ids_json(held.iter().copied()))
            .bind(reason.to_owned())
            .execute(&mut *self.tx)
            .await?;
        Ok(held)
    }
}
