//! Renews leases and settles messages.

use std::{
    collections::{BTreeMap, HashSet},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use serde_json::{Map, Value, json};
use sqlx::{SqliteConnection, sqlite::SqliteRow};
use uuid::Uuid;

use super::{
    super::{
        LeaseId, Prepared, Renewed, Settlement, Settles, Verdict, is_retryable, row::Columns as _,
        sql::statements,
    },
    Connected,
    values::millis,
};
use crate::{lane::LaneKey, route::lane_column};

statements!("sql/settle.sql":
    renew, kept, delete, delete_all, keep, remember, retry, dead, postpone, release, held_up, dead_in_line, behind,
);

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
        let mut claims: BTreeMap<Uuid, OfClaim> = BTreeMap::new();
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
            rows.extend(of_claim.settle(&outbox, &mut tx, token).await?);
        }
        tx.commit().await?;
        rows.iter().map(|row| row.id(0)).collect()
    }
}

impl Connected {
    /// Deletes the delivered rows if this relay still holds all their leases. Otherwise it changes nothing and returns false.
    async fn delete_all(&mut self, claims: &BTreeMap<Uuid, OfClaim>) -> Result<bool, sqlx::Error> {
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

/// The settlements of one claim, grouped by verdict, as the JSON that the statements bind.
#[derive(Default)]
struct OfClaim {
    delivered: Vec<Value>,
    kept: Vec<Value>,
    remembered: Vec<Value>,
    retry: [Map<String, Value>; 2],
    dead: Map<String, Value>,
    postpone: Map<String, Value>,
    release: [Map<String, Value>; 2],
    /// Messages of ordered topics that move from their lane to their key's queue. There are few of them.
    aside: Vec<(Uuid, Verdict)>,
}

impl OfClaim {
    fn add(&mut self, id: Uuid, verdict: &Verdict) {
        let key = || id.to_string();
        match verdict {
            Verdict::Delivered => self.delivered.push(json!(id)),
            Verdict::Kept => self.kept.push(json!(id)),
            Verdict::Remembered => self.remembered.push(json!(id)),
            Verdict::Retry { delay, text } => {
                let [texts, delays] = &mut self.retry;
                texts.insert(key(), json!(text.stored()));
                delays.insert(key(), json!(millis(*delay)));
            }
            Verdict::Dead { text } => {
                self.dead.insert(key(), json!(text.stored()));
            }
            Verdict::Postpone { delay, .. } => {
                self.postpone.insert(key(), json!(millis(*delay)));
            }
            Verdict::Release {
                attempts,
                unsettled,
            } => {
                let [all_attempts, all_unsettled] = &mut self.release;
                all_attempts.insert(key(), json!(attempts));
                all_unsettled.insert(key(), json!(unsettled));
            }
            Verdict::HeldUp { .. } | Verdict::DeadInLine { .. } | Verdict::Behind { .. } => {
                self.aside.push((id, verdict.clone()));
            }
        }
    }

    async fn settle(
        self,
        outbox: &Prepared,
        tx: &mut SqliteConnection,
        token: Uuid,
    ) -> Result<Vec<SqliteRow>, sqlx::Error> {
        let statements = &outbox.sqlite().settle;
        let [texts, delays] = self.retry;
        let [attempts, unsettled] = self.release;
        let mut rows = Vec::new();
        for (sql, settled, more) in [
            (&statements.delete, Value::from(self.delivered), None),
            (&statements.keep, Value::from(self.kept), None),
            (&statements.remember, Value::from(self.remembered), None),
            (&statements.retry, Value::from(texts), Some(delays)),
            (&statements.dead, Value::from(self.dead), None),
            (&statements.postpone, Value::from(self.postpone), None),
            (&statements.release, Value::from(attempts), Some(unsettled)),
        ] {
            let none = match &settled {
                Value::Array(ids) => ids.is_empty(),
                Value::Object(by_id) => by_id.is_empty(),
                _ => true,
            };
            if none {
                continue;
            }
            let mut query = super::query(sql)
                .bind(settled.to_string())
                .bind(token.to_string());
            if let Some(more) = more {
                query = query.bind(Value::from(more).to_string());
            }
            rows.extend(query.fetch_all(&mut *tx).await?);
        }
        for (id, verdict) in self.aside {
            let bound = |sql| {
                super::query(sql)
                    .bind(id.to_string())
                    .bind(token.to_string())
            };
            let lane = |key: LaneKey| lane_column(Some(key.lane()));
            let query = match verdict {
                Verdict::HeldUp { key, delay, text } => bound(&statements.held_up)
                    .bind(text.stored())
                    .bind(lane(key))
                    .bind(key.column())
                    .bind(millis(delay)),
                Verdict::DeadInLine { blocks, text } => bound(&statements.dead_in_line)
                    .bind(text.stored())
                    .bind(blocks.map(lane))
                    .bind(blocks.map(LaneKey::column)),
                Verdict::Behind {
                    key,
                    attempts,
                    delay,
                } => bound(&statements.behind)
                    .bind(attempts)
                    .bind(lane(key))
                    .bind(key.column())
                    .bind(delay.map(millis)),
                _ => continue,
            };
            rows.extend(query.fetch_all(&mut *tx).await?);
        }
        Ok(rows)
    }
}
