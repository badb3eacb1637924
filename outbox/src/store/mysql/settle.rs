//! Renews leases and settles messages.
//!
//! An UPDATE cannot return the rows that it changed, so the rows are locked and read first. The statements that then change them
//! still repeat their conditions. No statement waits for another transaction's row, because the server measures lock timeouts in
//! whole seconds.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use async_trait::async_trait;
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor as _, MySqlConnection, mysql::MySqlRow};
use uuid::Uuid;

use super::{
    super::{
        LeaseId, Prepared, Renewed, Settlement, Settles,
        interface::settle::RowAction,
        micros,
        retry::{GIVE_WAY, retry},
        row::{Columns as _, stored},
        sql::{fill, statements},
    },
    Query, ended,
    session::Connected,
    values::{hex, literals},
    version::Server,
};

statements!("sql/settle.sql": free, held, renew, lock, delete, delete_all, of_claim, keep, remember, change);

#[async_trait]
impl Settles for Connected {
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error> {
        retry!(self.patience, "renew", self.try_renew(leases, lease))
    }

    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error> {
        retry!(self.patience, "settle", gives_way => self.try_settle(batch, gives_way))
    }
}

impl Connected {
    async fn try_renew(
        &mut self,
        leases: &[LeaseId],
        lease: Duration,
    ) -> Result<Renewed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let renewed = move_deadlines(&outbox, &mut tx, leases, lease).await;
        ended(tx, renewed).await
    }

    async fn try_settle(
        &mut self,
        batch: &[Settlement],
        gives_way: bool,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let is_deleted = |settlement: &Settlement| {
            matches!(RowAction::of(&settlement.verdict), RowAction::Delete)
        };
        if self.server == Server::MariaDb
            && gives_way
            && !batch.is_empty()
            && batch.iter().all(is_deleted)
            && self.delete_all(batch).await?
        {
            return Ok(batch
                .iter()
                .map(|settlement| settlement.lease.message)
                .collect());
        }
        let outbox = self.outbox.clone();
        let mut sorted = Sorted::default();
        for settlement in batch {
            sorted.add(settlement);
        }
        let leases = batch.iter().map(|settlement| settlement.lease);
        let lock = super::query(&outbox.mysql().settle.lock).bind(leases_json(leases));
        let mut tx = self.begin().await?;
        let settled = sorted.settle(&outbox, &mut tx, lock, gives_way).await;
        ended(tx, settled).await
    }

    /// Deletes the rows if this relay still holds all their leases. Otherwise it changes nothing and returns false.
    async fn delete_all(&mut self, batch: &[Settlement]) -> Result<bool, sqlx::Error> {
        let mut claims = BTreeMap::<Uuid, Vec<Uuid>>::new();
        for Settlement { lease, .. } in batch {
            claims.entry(lease.token).or_default().push(lease.message);
        }
        let statements = &self.outbox.mysql().settle;
        let claims = claims.into_iter().map(|(token, ids)| {
            let of_claim = fill(&statements.of_claim, "token", &literals([token]));
            fill(&of_claim, "ids", &literals(ids))
        });
        let claims = Vec::from_iter(claims).join(" OR ");
        let sql = [GIVE_WAY, &fill(&statements.delete_all, "claims", &claims)].concat();
        if batch.len() == 1 {
            // A miss leaves nothing to roll back.
            let done = self.connection().execute(AssertSqlSafe(sql)).await?;
            return Ok(done.rows_affected() == 1);
        }
        let mut tx = self.begin().await?;
        match tx.execute(AssertSqlSafe(sql)).await {
            Ok(done) if done.rows_affected() != batch.len() as u64 => {
                tx.rollback().await.map(|()| false)
            }
            done => ended(tx, done.map(|_| true)).await,
        }
    }
}

fn leases_json(leases: impl IntoIterator<Item = LeaseId>) -> String {
    let leases = leases
        .into_iter()
        .map(|lease| json!([hex(lease.message), hex(lease.token)]));
    Value::from_iter(leases).to_string()
}

fn read(rows: &[MySqlRow]) -> Result<Vec<LeaseId>, sqlx::Error> {
    let leases = rows.iter().map(|row| {
        Ok(LeaseId {
            message: row.id(0)?,
            token: row.id(1)?,
        })
    });
    leases.collect()
}

async fn move_deadlines(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    leases: &[LeaseId],
    lease: Duration,
) -> Result<Renewed, sqlx::Error> {
    let statements = &outbox.mysql().settle;
    let free = super::query(&statements.free).bind(leases_json(leases.iter().copied()));
    let moved = read(&free.fetch_all(&mut *tx).await?)?;
    if !moved.is_empty() {
        super::query(&statements.renew)
            .bind(leases_json(moved.iter().copied()))
            .bind(micros(lease))
            .execute(&mut *tx)
            .await?;
    }
    let seen: HashSet<LeaseId> = moved.iter().copied().collect();
    let others: Vec<_> = leases
        .iter()
        .copied()
        .filter(|lease| !seen.contains(lease))
        .collect();
    let mut locked = Vec::new();
    if !others.is_empty() {
        let held = super::query(&statements.held).bind(leases_json(others));
        locked = read(&held.fetch_all(tx).await?)?;
    }
    Ok(Renewed {
        moved,
        locked,
        ..Renewed::default()
    })
}

/// A batch grouped by statement, as the JSON arrays that the statements bind.
#[derive(Default)]
struct Sorted {
    delivered: Vec<Value>,
    kept: Vec<Value>,
    remembered: Vec<Value>,
    changed: Vec<Value>,
}

impl Sorted {
    fn add(&mut self, settlement: &Settlement) {
        let LeaseId { message, token } = settlement.lease;
        let id = hex(message);
        let token = hex(token);
        match RowAction::of(&settlement.verdict) {
            RowAction::Delete => self.delivered.push(json!([id, token])),
            RowAction::Keep => self.kept.push(json!([id, token])),
            RowAction::Remember => self.remembered.push(json!([id, token])),
            RowAction::Change(change) => self.changed.push(json!([
                id,
                token,
                u8::from(change.is_dead),
                u8::from(change.is_postponed),
                change.attempts.map(stored),
                stored(change.unsettled),
                change.text(),
                change.due_in.map(micros),
                change.blocked_key,
                change.retry_in.map(micros),
                change.without_detail(),
                u8::from(change.has_hung())
            ])),
        }
    }

    async fn settle(
        self,
        outbox: &Prepared,
        tx: &mut MySqlConnection,
        lock: Query,
        gives_way: bool,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let held = read(&lock.fetch_all(&mut *tx).await?)?;
        let statements = &outbox.mysql().settle;
        for (sql, settled) in [
            (&statements.delete, self.delivered),
            (&statements.keep, self.kept),
            (&statements.remember, self.remembered),
            (&statements.change, self.changed),
        ] {
            if !settled.is_empty() {
                let prefix = if gives_way { GIVE_WAY } else { "" };
                super::query(&[prefix, sql].concat().into())
                    .bind(Value::from(settled).to_string())
                    .execute(&mut *tx)
                    .await?;
            }
        }
        Ok(held.into_iter().map(|lease| lease.message).collect())
    }
}
