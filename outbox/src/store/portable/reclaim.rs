//! Reclaiming rows whose lease expired: one algorithm on every database.
//!
//! The column `unsettled` counts the claims in a row that were not settled. It is normally 1 between a claim and its settle, and 0
//! afterwards. Relays find the rows with `unsettled > 0` and an expired lease through an index of their own. `Retry::reclaim` decides whether
//! such a row runs normally, runs alone in case it has crashed the process (an isolated run), or becomes a dead letter. A release restores
//! `attempts` and `unsettled` to their values before the claim.
//!
//! The reclaim also starts the followers of `portable/followers.rs`, which are the only such rows without an attempt.

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    lifecycle::{Reclaim, Retry},
    store::{Claimed, Executor, Reclaimed, interface::claim::BytesLeft, row::Columns},
};

/// A database's statements for expired rows, inside one transaction.
#[async_trait]
pub(in crate::store) trait ExpiredRows: Send {
    /// The transaction, if the store has followers.
    fn executor(&mut self) -> Option<Executor<'_>>;

    /// Claims these rows. Leaves `unsettled_before` at zero.
    async fn run(&mut self, runs: &[Run]) -> Result<Vec<Claimed>, sqlx::Error>;

    /// Dead-letters each of these rows whose lease is still expired, and returns their ids.
    async fn dead_letter(&mut self, ids: Vec<Uuid>, reason: &str)
    -> Result<Vec<Uuid>, sqlx::Error>;
}

/// A row whose lease expired.
#[derive(Debug)]
pub(in crate::store) struct Expired {
    pub(in crate::store) id: Uuid,
    pub(in crate::store) attempts: u32,
    pub(in crate::store) unsettled: u32,
}

impl Expired {
    /// Reads id, attempts, `unsettled` and the size. Leaves out the rows beyond [`Claim::bytes`](crate::store::Claim::bytes).
    pub(in crate::store) fn read(
        rows: &[impl Columns],
        bytes: u32,
    ) -> Result<Vec<Self>, sqlx::Error> {
        let mut left = BytesLeft(bytes);
        let mut expired = Vec::new();
        for row in rows {
            if !left.takes(row.rows(3)? as usize) {
                break;
            }
            expired.push(Self {
                id: row.id(0)?,
                attempts: row.count(1)?,
                unsettled: row.count(2)?,
            });
        }
        Ok(expired)
    }
}

/// An expired row that is run again.
#[derive(Debug)]
pub(in crate::store) struct Run {
    pub(in crate::store) id: Uuid,
    unsettled_before: u32,
    /// The row's `unsettled` after the claim.
    pub(in crate::store) unsettled: u32,
}

/// Claims or dead-letters expired rows, as [`Retry::reclaim`] decides. They must be locked, and in the order in which their leases expired.
pub(in crate::store) async fn reclaim(
    rows: &mut dyn ExpiredRows,
    mut expired: Vec<Expired>,
    retry: &Retry,
    alone: bool,
) -> Result<Reclaimed, sqlx::Error> {
    let untried = expired.iter().filter(|row| row.attempts == 0);
    let untried: Vec<_> = untried.map(|row| row.id).collect();
    let mut put_off = 0;
    if !untried.is_empty()
        && let Some(mut tx) = rows.executor()
    {
        let followers = tx.sort_followers(&untried).await?;
        expired.retain(|row| !followers.put_off.contains(&row.id));
        put_off = followers.put_off.len();
        for row in &mut expired {
            if followers.ready.contains(&row.id) {
                // No claim of the row has crashed.
                row.unsettled = 0;
            }
        }
    }
    let plan = Plan::of(&expired, retry, alone);
    let mut reclaimed = Reclaimed {
        put_off,
        alone: plan.alone,
        waiting: plan.waiting,
        ..Reclaimed::default()
    };
    if !plan.run.is_empty() {
        reclaimed.rows = rows.run(&plan.run).await?;
        for row in &mut reclaimed.rows {
            let run = plan.run.iter().find(|run| run.id == row.id);
            row.unsettled_before = run.map_or(0, |run| run.unsettled_before);
        }
    }
    for (reason, ids) in plan.dead {
        let dead = rows.dead_letter(ids, &reason).await?;
        let dead = dead.into_iter().map(|id| (id, reason.clone()));
        reclaimed.dead.extend(dead);
    }
    Ok(reclaimed)
}

#[derive(Debug, Default)]
struct Plan {
    run: Vec<Run>,
    alone: bool,
    waiting: bool,
    /// The rows to dead-letter, grouped by the reason to record.
    dead: Vec<(String, Vec<Uuid>)>,
}

impl Plan {
    fn of(expired: &[Expired], retry: &Retry, alone: bool) -> Self {
        let mut plan = Self::default();
        for row in expired {
            let run = |unsettled| Run {
                id: row.id,
                unsettled_before: row.unsettled,
                unsettled,
            };
            match retry.reclaim(row.attempts, row.unsettled) {
                Reclaim::Run => plan.run.push(run(row.unsettled + 1)),
                Reclaim::Dead => plan.dead_letter(row, retry.gave_up(row.attempts, row.unsettled)),
                Reclaim::Alone if alone && !plan.alone => {
                    // Claim no other row in this round. The other rows stay expired, so a later reclaim finds them.
                    plan.alone = true;
                    plan.run = vec![run(retry.unsettled_alone(row.unsettled))];
                }
                Reclaim::Alone => plan.waiting = true,
            }
            if plan.alone {
                break;
            }
        }
        plan
    }

    fn dead_letter(&mut self, row: &Expired, reason: String) {
        match self.dead.iter_mut().find(|(known, _)| *known == reason) {
            Some((_, ids)) => ids.push(row.id),
            None => self.dead.push((reason, vec![row.id])),
        }
    }
}
