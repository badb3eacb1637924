//! Renews leases and settles messages.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{
        LeaseId, Prepared, Renewed, Settlement, Settles, Verdict,
        interface::settle::{RowAction, RowChange},
        is_retryable,
        row::Columns as _,
        sql::statements,
    },
    Connected, Query,
    values::millis,
};
use crate::row::{lane::LaneKey, route::lane_column};

statements!("sql/settle.sql": renew, kept, delete, delete_all, keep, remember, change);

#[async_trait]
impl Settles for Connected {
    /// While another transaction, such as a handler's, holds the file's write lock for a long time, no lease can be renewed, but
    /// none can be reclaimed either. Reads still work, so this falls back to reading which leases still belong to this relay.
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error> {
        let write_lock = Arc::clone(&self.write_lock);
        // The relay's other connections may hold the lock while they wait for the file.
        let held = tokio::time::timeout(self.patience, write_lock.acquire_priority()).await;
        let busy = match held {
            Ok(_held) => match self.move_deadlines(leases, lease).await {
                Err(error) if is_retryable(&error) => Some(error),
                renewed => return renewed,
            },
            Err(_) => None,
        };
        match (busy, self.kept(leases).await) {
            (_, Ok(kept)) => Ok(Renewed {
                kept,
                ..Renewed::default()
            }),
            (Some(error), Err(_)) | (None, Err(error)) => Err(error),
        }
    }

    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut claims: BTreeMap<Uuid, OfClaim<'_>> = BTreeMap::new();
        for Settlement { lease, verdict, .. } in batch {
            let of_claim = claims.entry(lease.token).or_default();
            of_claim.add(lease.message, verdict);
        }
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let is_delivered = |one: &Settlement| matches!(one.verdict, Verdict::Delivered);
        if batch.iter().all(is_delivered) && self.delete_all(&claims).await? {
            return Ok(batch.iter().map(|one| one.lease.message).collect());
        }
        let mut tx = self.begin().await?;
        let mut rows = Vec::with_capacity(batch.len());
        for (token, of_claim) in claims {
            for statement in of_claim.statements(&outbox, token) {
                rows.extend(statement.fetch_all(&mut *tx).await?);
            }
        }
        tx.commit().await?;
        rows.iter().map(|row| row.id(0)).collect()
    }
}

impl Connected {
    /// Deletes the delivered rows if this relay still holds all their leases. Otherwise it changes nothing and returns false.
    async fn delete_all(
        &mut self,
        claims: &BTreeMap<Uuid, OfClaim<'_>>,
    ) -> Result<bool, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        for (token, OfClaim { delivered, .. }) in claims {
            let query = super::query(&outbox.sqlite().settle.delete_all)
                .bind(serde_json::to_string(delivered).unwrap_or_default())
                .bind(token.to_string());
            if query.execute(&mut *tx).await?.rows_affected() != delivered.len() as u64 {
                return tx.rollback().await.map(|()| false);
            }
        }
        tx.commit().await.map(|()| true)
    }

    /// Returns the given leases that are still recorded in the file.
    async fn kept(&mut self, leases: &[LeaseId]) -> Result<Vec<LeaseId>, sqlx::Error> {
        let ids: Vec<_> = leases.iter().map(|lease| lease.message).collect();
        let query = super::query(&self.outbox.sqlite().settle.kept).bind(json!(ids).to_string());
        let rows = query.fetch_all(&mut self.connection).await?;
        let there = rows.iter().map(|row| {
            Ok(LeaseId {
                message: row.id(0)?,
                token: row.id(1)?,
            })
        });
        let there: HashSet<LeaseId> = there.collect::<Result<_, sqlx::Error>>()?;
        let kept = leases.iter().filter(|lease| there.contains(lease));
        Ok(kept.copied().collect())
    }

    async fn move_deadlines(
        &mut self,
        leases: &[LeaseId],
        lease: Duration,
    ) -> Result<Renewed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut claims: BTreeMap<Uuid, Vec<Uuid>> = BTreeMap::new();
        for LeaseId { message, token } in leases {
            claims.entry(*token).or_default().push(*message);
        }
        let mut tx = self.begin().await?;
        let mut moved = Vec::with_capacity(leases.len());
        for (token, ids) in claims {
            let query = super::query(&outbox.sqlite().settle.renew)
                .bind(json!(ids).to_string())
                .bind(token.to_string())
                .bind(millis(lease));
            for row in query.fetch_all(&mut *tx).await? {
                let message = row.id(0)?;
                moved.push(LeaseId { message, token });
            }
        }
        tx.commit().await?;
        Ok(Renewed {
            moved,
            ..Renewed::default()
        })
    }
}

/// The ids of one claim's settlements, grouped by statement.
#[derive(Default)]
struct OfClaim<'a> {
    delivered: Vec<Value>,
    kept: Vec<Value>,
    remembered: Vec<Value>,
    changed: Vec<(RowChange<'a>, Value)>,
}

impl<'a> OfClaim<'a> {
    fn add(&mut self, id: Uuid, verdict: &'a Verdict) {
        let id = json!(id);
        match RowAction::of(verdict) {
            RowAction::Delete => self.delivered.push(id),
            RowAction::Keep => self.kept.push(id),
            RowAction::Remember => self.remembered.push(id),
            RowAction::Change(change) => self.changed.push((change, id)),
        }
    }

    fn statements(self, outbox: &Prepared, token: Uuid) -> Vec<Query> {
        let sql = &outbox.sqlite().settle;
        let of_rows = |sql: &Arc<str>, ids: Vec<Value>| {
            super::query(sql)
                .bind(Value::from(ids).to_string())
                .bind(token.to_string())
        };
        let mut statements = Vec::new();
        for (sql, ids) in [
            (&sql.delete, self.delivered),
            (&sql.keep, self.kept),
            (&sql.remember, self.remembered),
        ] {
            if !ids.is_empty() {
                statements.push(of_rows(sql, ids));
            }
        }
        for (change, ids) in grouped(self.changed) {
            let key = change.blocked_key.and_then(LaneKey::of_column);
            let update = of_rows(&sql.change, ids)
                .bind(change.is_dead)
                .bind(change.is_postponed)
                .bind(change.attempts)
                .bind(change.unsettled)
                .bind(change.text())
                .bind(change.due_in.map(millis))
                .bind(change.blocked_key)
                .bind(change.retry_in.map(millis))
                .bind(key.map(|key| lane_column(Some(key.lane()))))
                .bind(change.without_detail())
                .bind(change.has_hung());
            statements.push(update);
        }
        statements
    }
}

/// Groups the rows that can share one execution of the statement. Jitter gives nearly every retry its own delay, so a retry takes that of
/// another one if it is at most an eighth longer.
fn grouped(mut rows: Vec<(RowChange<'_>, Value)>) -> Vec<(RowChange<'_>, Vec<Value>)> {
    rows.sort_by_key(|(change, _)| (change.text(), Reverse(change.due_in)));
    let mut groups = Vec::<(RowChange<'_>, Vec<Value>)>::new();
    for (change, id) in rows {
        let joins = |group: &RowChange<'_>| {
            let is_near = |(own, longer): (Duration, Duration)| {
                longer.saturating_sub(own) <= own / 8 && own <= longer
            };
            let due_in =
                if !change.is_postponed && change.due_in.zip(group.due_in).is_some_and(is_near) {
                    group.due_in
                } else {
                    change.due_in
                };
            *group == RowChange { due_in, ..change }
        };
        match groups.last_mut() {
            Some((group, ids)) if joins(group) => ids.push(id),
            _ => groups.push((change, vec![id])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_share_a_statement_but_none_becomes_due_earlier() {
        let delays = |is_postponed| {
            let rows = (500..1_000).map(|millis| {
                let due_in = Some(Duration::from_millis(millis));
                (
                    RowChange {
                        due_in,
                        is_postponed,
                        ..RowChange::default()
                    },
                    json!(millis),
                )
            });
            grouped(rows.collect())
        };
        assert_eq!(delays(true).len(), 500);
        let retries = delays(false);
        assert_eq!(retries.len(), 6);
        for (change, rows) in retries {
            let given = change.due_in.expect("a delay").as_millis() as u64;
            let mut asked = rows.iter().map(|number| number.as_u64().expect("a number"));
            assert!(asked.all(|asked| (asked..=asked + asked / 8 + 1).contains(&given)));
        }
    }
}
