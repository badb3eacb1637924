//! Reads the rows of an ordered topic in order. `sql/in_order.sql` and `sql/unwritten.sql` explain the statements.

use std::sync::Arc;

use sqlx::{Row as _, postgres::PgRow};

use super::{
    super::{
        Claimed, DbTime, OrderedClaim, OrderedRow, Prepared, Snapshot, row::Columns as _,
        sql::block,
    },
    Query,
    lanes::{of_queue, stored},
    session::Connected,
    signals::{Notifying, Signals},
    values::{column, interval},
};
use crate::row::lane::LaneKey;

#[derive(Debug)]
pub(super) struct Statements {
    pub(super) probe: Arc<str>,
    unwritten: Arc<str>,
    claim: Arc<str>,
    pub(super) group: super::group_claim::Statements,
    /// Locks the next rows for a fan-out.
    pub(super) lock: Arc<str>,
    pub(super) unsorted: Arc<str>,
    /// It notifies, because other relays may hold the rows' lanes, and their claims have stopped at these rows.
    pub(super) spread: Notifying,
}

impl Statements {
    /// Assembles the statements from their blocks.
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, signals: Signals) -> Self {
        let scans = block!("sql/in_order.sql", places);
        let merged = block!("sql/in_order.sql", merged);
        let in_flight = block!("sql/in_order.sql", in_flight);
        let whole = |blocks: &[&str]| render(&blocks.join("\n"));
        Self {
            probe: render(block!("sql/in_order.sql", probe)),
            unwritten: render(block!("sql/unwritten.sql", claim)),
            group: super::group_claim::Statements::new(&render),
            claim: whole(&[
                scans,
                merged,
                block!("sql/in_order.sql", fitting),
                in_flight,
                block!("sql/in_order.sql", claim),
            ]),
            lock: whole(&[scans, merged, block!("sql/fan_out.sql", next)]),
            unsorted: render(block!("sql/in_order.sql", unsorted)),
            spread: Notifying::returning_ids(render(block!("sql/lanes.sql", spread)), signals),
        }
    }
}

/// Binds the first sixteen parameters of a statement that takes the next rows from lanes.
pub(super) fn next(outbox: &Prepared, sql: &Arc<str>, claim: &OrderedClaim) -> Query {
    let scans = &claim.scans;
    let query = of_queue(outbox, sql, claim.queue)
        .bind(column(scans, |scan| stored(scan.number)))
        .bind(column(scans, |scan| {
            scan.blocked_key.map_or(0, LaneKey::column)
        }))
        .bind(column(scans, |scan| i64::from(scan.limit)))
        .bind(claim.is_unprobed)
        .bind(claim.relay)
        .bind(claim.held_by)
        .bind(claim.cutoff)
        .bind(*claim.versions.start())
        .bind(*claim.versions.end())
        .bind(i64::from(claim.limit));
    in_flight(query, claim)
}

/// Binds four parameters: the in-flight rows, the bounds of each place's slice of them, and their lease.
fn in_flight(query: Query, claim: &OrderedClaim) -> Query {
    let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    query
        .bind(&claim.in_flight.rows)
        // Postgres arrays start at 1, and a slice includes its upper bound.
        .bind(column(&claim.in_flight.of_scans, |rows| {
            number(rows.start + 1)
        }))
        .bind(column(&claim.in_flight.of_scans, |rows| number(rows.end)))
        .bind(interval(claim.lease))
}

/// The index of the column with a claimed row's fencing token.
const TOKEN: usize = Claimed::NOW + 5;

impl Connected {
    /// Claims rows of both kinds, from lanes or from keys' queues.
    pub(super) async fn claim_merged(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let query = next(&self.outbox, &self.outbox.postgres().in_order.claim, claim);
        let found = self
            .run(query.bind(claim.token).bind(i64::from(claim.bytes)))
            .await?;
        OrderedRow::read(&found, |row| found[row].id(TOKEN))
    }

    /// Claims rows without updating them. Only the lanes' rows in `outbox_lanes` record the claim. Returns `None` if there are rows
    /// that only `claim_merged` can decide about.
    ///
    /// The columns are those of `claim_merged`, with the row's address in place of the current time, and then the lane.
    pub(super) async fn claim_unwritten(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Option<Vec<OrderedRow>>, sqlx::Error> {
        let sql = &self.outbox.postgres().in_order.unwritten;
        let scans = &claim.scans;
        let query = of_queue(&self.outbox, sql, claim.queue)
            .bind(column(scans, |scan| stored(scan.number)))
            .bind(column(scans, |scan| i64::from(scan.limit)))
            .bind(column(scans, |scan| scan.watermark.unwrap_or_default()))
            .bind(claim.cutoff)
            .bind(&claim.in_flight.from_watermarks)
            .bind(claim.relay)
            .bind(claim.held_by)
            .bind(*claim.versions.start())
            .bind(*claim.versions.end());
        let query = in_flight(query, claim)
            .bind(claim.is_unprobed)
            .bind(i64::from(claim.bytes))
            .bind(i64::from(claim.bytes / claim.limit));
        let mut found = Vec::with_capacity(claim.limit as usize);
        let mut recorded = Vec::new();
        let mut snapshot = None;
        self.run_for_each(query, |row| {
            let lane = row.small(TOKEN + 1)?;
            if row.maybe_id(0)?.is_none() {
                snapshot = snapshot_in(row)?;
                recorded.push(lane);
                return Ok(());
            }
            found.push((lane, unwritten_row(row)?));
            Ok(())
        })
        .await?;
        let Some(snapshot) = snapshot else {
            return Ok(found.is_empty().then(Vec::new));
        };
        let claimed = found
            .into_iter()
            .filter(|(lane, _)| recorded.contains(lane));
        let mut rows: Vec<_> = claimed.map(|(_, row)| row).collect();
        for row in &mut rows {
            row.row.claimed_at = snapshot.at;
            row.snapshot = Some(snapshot);
        }
        rows.sort_by_cached_key(OrderedRow::position);
        Ok(Some(rows))
    }
}

/// Reads an unwritten row. It lacks the time and the snapshot of its claim.
pub(super) fn unwritten_row(row: &PgRow) -> Result<OrderedRow, sqlx::Error> {
    Ok(OrderedRow {
        ends_early: false,
        version: row.count(Claimed::NOW + 1)?,
        failed: row.count(Claimed::NOW + 2)?,
        sealed: row.flag(Claimed::NOW + 3)?,
        seq: row.try_get_unchecked(Claimed::NOW + 4)?,
        token: row.id(TOKEN)?,
        snapshot: None,
        row: Claimed {
            address: Some(row.try_get_unchecked(Claimed::NOW)?),
            ..Claimed::of(row, DbTime::default())?
        },
    })
}

/// Reads the snapshot of a claim, which has a transaction id only if it has recorded something.
pub(super) fn snapshot_in(row: &PgRow) -> Result<Option<Snapshot>, sqlx::Error> {
    let at = row.time(6)?;
    let oldest = row.try_get(9)?;
    let own = row.maybe_big(Claimed::NOW + 4)?;
    Ok(own.map(|own| Snapshot { at, oldest, own }))
}
