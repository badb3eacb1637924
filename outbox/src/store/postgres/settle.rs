//! Renews leases and settles messages.

use std::{collections::HashSet, sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::postgres::PgRow;
use uuid::Uuid;

use super::{
    super::{
        Address, LeaseId, Prepared, Renewed, Settlement, Settles, Verdict, micros,
        row::{Columns as _, stored},
        sql::statements,
    },
    Query,
    session::Connected,
    values::column,
};
use crate::lane::LaneKey;

statements!("sql/settle.sql": renew, renew_lanes, delete, keep, remember, retry, dead, postpone, release,
    held_up, dead_in_line, behind);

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

/// A batch grouped by verdict, with one vector for each array parameter of the statements.
#[derive(Default)]
struct Sorted<'a> {
    delivered: (Vec<Uuid>, Vec<Uuid>),
    /// The `ctid`s of the delivered rows, where known.
    addresses: Vec<Address>,
    kept: (Vec<Uuid>, Vec<Uuid>),
    remembered: (Vec<Uuid>, Vec<Uuid>),
    retry: (Vec<Uuid>, Vec<Uuid>, Vec<&'a str>, Vec<i64>),
    dead: (Vec<Uuid>, Vec<Uuid>, Vec<&'a str>),
    postpone: (Vec<Uuid>, Vec<Uuid>, Vec<i64>),
    release: (Vec<Uuid>, Vec<Uuid>, Vec<i32>, Vec<i32>),
    held_up: HeldUp<'a>,
    dead_in_line: (Vec<Uuid>, Vec<Uuid>, Vec<&'a str>, Vec<i64>),
    behind: Behind,
}

/// Ids, tokens, error texts, delays, and blocked keys.
type HeldUp<'a> = (Vec<Uuid>, Vec<Uuid>, Vec<&'a str>, Vec<i64>, Vec<i64>);

/// Ids, tokens, attempts, blocked keys, and delays.
type Behind = (Vec<Uuid>, Vec<Uuid>, Vec<i32>, Vec<i64>, Vec<Option<i64>>);

impl<'a> Sorted<'a> {
    fn add(&mut self, settlement: &'a Settlement) {
        let LeaseId { message, token } = settlement.lease;
        match &settlement.verdict {
            Verdict::Delivered => {
                self.delivered.extend([(message, token)]);
                self.addresses.extend(settlement.address);
            }
            Verdict::Kept => self.kept.extend([(message, token)]),
            Verdict::Remembered => self.remembered.extend([(message, token)]),
            Verdict::Retry { delay, text } => {
                let row = (message, token, text.stored(), micros(*delay));
                self.retry.extend([row]);
            }
            Verdict::Dead { text } => self.dead.extend([(message, token, text.stored())]),
            Verdict::Postpone { delay, .. } => {
                self.postpone.extend([(message, token, micros(*delay))])
            }
            Verdict::Release {
                attempts,
                unsettled,
            } => {
                let row = (message, token, stored(*attempts), stored(*unsettled));
                self.release.extend([row]);
            }
            Verdict::HeldUp { key, delay, text } => {
                let row = (message, token, text.stored(), micros(*delay), key.column());
                self.held_up.extend([row]);
            }
            Verdict::DeadInLine { blocks, text } => {
                let row = (
                    message,
                    token,
                    text.stored(),
                    blocks.map_or(0, LaneKey::column),
                );
                self.dead_in_line.extend([row]);
            }
            Verdict::Behind {
                key,
                attempts,
                delay,
            } => {
                let row = (
                    message,
                    token,
                    stored(*attempts),
                    key.column(),
                    delay.map(micros),
                );
                self.behind.extend([row]);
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
        let (ids, tokens, texts, delays) = self.retry;
        if !ids.is_empty() {
            let retry = super::query(outbox, &sql.retry);
            statements.push(retry.bind(ids).bind(tokens).bind(texts).bind(delays));
        }
        let (ids, tokens, texts) = self.dead;
        if !ids.is_empty() {
            let dead = super::query(outbox, &sql.dead);
            statements.push(dead.bind(ids).bind(tokens).bind(texts));
        }
        let (ids, tokens, delays) = self.postpone;
        if !ids.is_empty() {
            let postpone = super::query(outbox, &sql.postpone);
            statements.push(postpone.bind(ids).bind(tokens).bind(delays));
        }
        let (ids, tokens, attempts, unsettled) = self.release;
        if !ids.is_empty() {
            let release = super::query(outbox, &sql.release).bind(ids).bind(tokens);
            statements.push(release.bind(attempts).bind(unsettled));
        }
        let (ids, tokens, texts, delays, keys) = self.held_up;
        if !ids.is_empty() {
            let held_up = super::query(outbox, &sql.held_up).bind(ids).bind(tokens);
            statements.push(held_up.bind(texts).bind(delays).bind(keys));
        }
        let (ids, tokens, texts, keys) = self.dead_in_line;
        if !ids.is_empty() {
            let dead = super::query(outbox, &sql.dead_in_line);
            statements.push(dead.bind(ids).bind(tokens).bind(texts).bind(keys));
        }
        let (ids, tokens, attempts, keys, delays) = self.behind;
        if !ids.is_empty() {
            let behind = super::query(outbox, &sql.behind).bind(ids).bind(tokens);
            statements.push(behind.bind(attempts).bind(keys).bind(delays));
        }
        statements
    }
}
