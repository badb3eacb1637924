//! Renews leases and settles messages.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::postgres::PgRow;
use uuid::Uuid;

use super::{
    super::{
        Address, LeaseId, Prepared, Renewed, Settlement, Settles,
        interface::settle::{RowAction, RowChange},
        micros,
        row::{Columns as _, stored},
        sql::statements,
    },
    Query,
    session::Connected,
    values::column,
};

statements!("sql/settle.sql": renew, renew_lanes, delete, delete_one, keep, remember, change);

#[async_trait]
impl Settles for Connected {
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error> {
        let mut renewed = Renewed::default();
        if leases.is_empty() {
            return Ok(renewed);
        }
        let mut unwritten = Vec::new();
        let query = of_leases(&self.outbox, &self.outbox.postgres().settle.renew, leases);
        for row in &self.run(query.bind(micros(lease))).await? {
            match (row.flag(2)?, row.flag(3)?) {
                (_, true) => unwritten.push(lease_of(row)?),
                (true, _) => renewed.moved.push(lease_of(row)?),
                (false, _) => renewed.locked.push(lease_of(row)?),
            }
        }
        // A relay without ordered topics never gets here, and needs no privilege to update lanes.
        if !unwritten.is_empty() {
            let query = of_leases(
                &self.outbox,
                &self.outbox.postgres().settle.renew_lanes,
                &unwritten,
            );
            for row in &self.run(query.bind(micros(lease))).await? {
                renewed.moved.push(lease_of(row)?);
            }
        }
        Ok(renewed)
    }

    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error> {
        if let [Settlement { lease, verdict, .. }] = batch
            && matches!(RowAction::of(verdict), RowAction::Delete)
        {
            let delete = super::query(&self.outbox, &self.outbox.postgres().settle.delete_one);
            let deleted = self
                .run(delete.bind(lease.message).bind(lease.token))
                .await?;
            return deleted.iter().map(|row| row.id(0)).collect();
        }
        let mut sorted = Sorted::default();
        for settlement in batch {
            sorted.add(settlement);
        }
        let mut settled = sorted.delivered.0.clone();
        let rows = self.run_all(sorted.statements(&self.outbox)).await?;
        if !rows.is_empty() {
            // `delete` returns the ids that it missed. The other statements return the ids that they settled.
            let mut named = rows
                .iter()
                .map(|row| row.id(0))
                .collect::<Result<HashSet<_>, _>>()?;
            settled.retain(|id| !named.remove(id));
            settled.extend(named);
        }
        Ok(settled)
    }
}

/// Binds two arrays: the ids and the tokens of the leases.
fn of_leases(outbox: &Prepared, sql: &Arc<str>, leases: &[LeaseId]) -> Query {
    super::query(outbox, sql)
        .bind(column(leases, |lease| lease.message))
        .bind(column(leases, |lease| lease.token))
}

/// Reads an id and a token.
fn lease_of(row: &PgRow) -> Result<LeaseId, sqlx::Error> {
    Ok(LeaseId {
        message: row.id(0)?,
        token: row.id(1)?,
    })
}

/// A batch grouped by statement. Each pair of vectors holds ids and tokens.
#[derive(Default)]
struct Sorted<'a> {
    delivered: (Vec<Uuid>, Vec<Uuid>),
    /// The `ctid`s of the delivered rows, where known.
    addresses: Vec<Address>,
    kept: (Vec<Uuid>, Vec<Uuid>),
    remembered: (Vec<Uuid>, Vec<Uuid>),
    changed: (Vec<Uuid>, Vec<Uuid>),
    /// One entry for each row of `changed`.
    changes: Vec<RowChange<'a>>,
}

impl<'a> Sorted<'a> {
    fn add(&mut self, settlement: &'a Settlement) {
        let LeaseId { message, token } = settlement.lease;
        match RowAction::of(&settlement.verdict) {
            RowAction::Delete => {
                self.delivered.extend([(message, token)]);
                self.addresses.extend(settlement.address);
            }
            RowAction::Keep => self.kept.extend([(message, token)]),
            RowAction::Remember => self.remembered.extend([(message, token)]),
            RowAction::Change(change) => {
                self.changed.extend([(message, token)]);
                self.changes.push(change);
            }
        }
    }

    fn statements(self, outbox: &Prepared) -> Vec<Query> {
        let sql = &outbox.postgres().settle;
        let mut statements = Vec::new();
        let (ids, tokens) = self.delivered;
        if !ids.is_empty() {
            let delete = super::query(outbox, &sql.delete);
            statements.push(delete.bind(ids).bind(tokens).bind(self.addresses));
        }
        for (sql, (ids, tokens)) in [(&sql.keep, self.kept), (&sql.remember, self.remembered)] {
            if let Some(first) = tokens.first() {
                let shared = tokens.iter().all(|token| token == first).then_some(*first);
                let keep = super::query(outbox, sql);
                statements.push(keep.bind(ids).bind(tokens).bind(shared));
            }
        }
        let (ids, tokens) = self.changed;
        let changes = self.changes;
        if !ids.is_empty() {
            let update = super::query(outbox, &sql.change)
                .bind(ids)
                .bind(tokens)
                .bind(column(&changes, |change| change.is_dead))
                .bind(column(&changes, |change| change.is_postponed))
                .bind(column(&changes, |change| change.attempts.map(stored)))
                .bind(column(&changes, |change| stored(change.unsettled)))
                .bind(column(&changes, RowChange::text))
                .bind(column(&changes, |change| change.due_in.map(micros)))
                .bind(column(&changes, |change| change.blocked_key))
                .bind(column(&changes, |change| change.retry_in.map(micros)))
                .bind(column(&changes, RowChange::without_detail))
                .bind(column(&changes, RowChange::has_hung));
            statements.push(update);
        }
        statements
    }
}
