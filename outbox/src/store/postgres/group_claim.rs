//! Claims from several topics of an order group. `sql/group_claim.sql` explains the statements.

use std::sync::Arc;

use sqlx::{Row as _, postgres::PgRow};
use uuid::Uuid;

use super::{
    super::{
        Claimed, DbTime, GroupClaim, GroupRows, OrderedRow, Prepared, Snapshot, row::Columns as _,
        sql::statements,
    },
    Query,
    in_order::{snapshot_in, unwritten_row},
    lanes::stored,
    session::Connected,
    values::{column, interval},
};
use crate::row::{lane::LANES, route::lane_of_column};

statements!("sql/group_claim.sql": all, merge);

// The indexes of the columns of `all`.
const CELL: usize = Claimed::NOW + 9;
const RECORDED_CELLS: usize = Claimed::NOW + 10;

// Those of `merge`.
const OTHERS_FROM: usize = 6;
const HAS_MORE: usize = Claimed::NOW + 3;
const LANE: usize = Claimed::NOW + 6;
const KIND: usize = Claimed::NOW + 7;
const NUMBER: usize = Claimed::NOW + 8;
const TOPICS: usize = Claimed::NOW + 9;
const UNKNOWN: usize = Claimed::NOW + 10;
const IS_COMPLETE: usize = Claimed::NOW + 11;

impl Connected {
    /// Returns `None` if the claim needs [`merge_group`](Self::merge_group).
    pub(super) async fn claim_all_of_group(
        &mut self,
        claim: &GroupClaim,
    ) -> Result<Option<GroupRows>, sqlx::Error> {
        let members = &claim.members;
        let lanes = &claim.lanes;
        let lowest = lanes.iter().map(|(lane, _)| {
            members
                .iter()
                .map(|member| member.watermarks[*lane])
                .min()?
        });
        let Some(watermarks) = lowest.collect() else {
            return Ok(None);
        };
        let query = query(
            &self.outbox,
            &self.outbox.postgres().in_order.group.all,
            claim,
            watermarks,
        );
        let mut found = Vec::new();
        let mut recorded = None::<Vec<i32>>;
        let mut snapshot = None;
        self.run_for_each(query, |row| {
            match row.maybe_id(0)? {
                Some(_) => found.push((row.int(CELL)?, unwritten_row(row)?)),
                None => {
                    recorded = row.try_get(RECORDED_CELLS)?;
                    snapshot = snapshot_in(row)?;
                }
            }
            Ok(())
        })
        .await?;
        let Some(recorded) = recorded else {
            return Ok(None);
        };
        let mut result = GroupRows {
            merged: (0..members.len()).collect(),
            is_whole: [true; LANES],
            others_from: [DbTime::NEVER; LANES],
            has_taken_all: true,
            ..GroupRows::default()
        };
        for (cell, row) in found {
            let n = cell.unsigned_abs() as usize - 1;
            result.add(
                lanes[n / members.len()].0,
                n % members.len(),
                row,
                snapshot.filter(|_| recorded.contains(&cell)),
            );
        }
        Ok(Some(result.sorted()))
    }

    pub(super) async fn merge_group(
        &mut self,
        claim: &GroupClaim,
    ) -> Result<GroupRows, sqlx::Error> {
        let mut result = GroupRows::default();
        let mut found = Vec::new();
        let mut snapshot = None;
        let mut recorded = [const { Vec::new() }; LANES];
        let mut are_others_known = false;
        let mut others_from = [DbTime::NEVER; LANES];
        // A NULL for a cell that must not be read would make every subscript scan the array.
        let cells = claim.lanes.iter().flat_map(|(lane, _)| {
            claim
                .members
                .iter()
                .map(|member| member.watermarks[*lane].unwrap_or(DbTime::NEVER))
        });
        let query = query(
            &self.outbox,
            &self.outbox.postgres().in_order.group.merge,
            claim,
            cells.collect::<Vec<_>>(),
        )
        .bind(claim.token)
        .bind(DbTime::NEVER)
        .bind(column(&claim.members, |member| member.queue.subscriber))
        .bind(claim.subscriber);
        self.run_for_each(query, |row| {
            let lane = || lane_of_column(row.small(LANE)?).ok_or(sqlx::Error::RowNotFound);
            match row.try_get_unchecked(KIND)? {
                "row" => found.push((
                    lane()?,
                    row.count(NUMBER)? as usize - 1,
                    unwritten_row(row)?,
                )),
                "lane" => {
                    let lane = lane()?;
                    recorded[lane] = positions(row, TOPICS)?;
                    others_from[lane] = row.maybe_time(OTHERS_FROM)?.unwrap_or(DbTime::NEVER);
                    result.has_more[lane] = row.flag(HAS_MORE)?;
                    result.is_whole[lane] = row.flag(IS_COMPLETE)?;
                }
                _ => {
                    result.merged = positions(row, TOPICS)?;
                    result.unreadable = positions(row, UNKNOWN)?;
                    result.is_split = row.count(NUMBER)? as usize != result.merged.len();
                    are_others_known = row.flag(IS_COMPLETE)?;
                    snapshot = snapshot_in(row)?;
                }
            }
            Ok(())
        })
        .await?;
        if are_others_known {
            result.others_from = others_from;
        }
        for (lane, member, row) in found {
            result.add(
                lane,
                member,
                row,
                snapshot.filter(|_| recorded[lane].contains(&member)),
            );
        }
        Ok(result.sorted())
    }
}

impl GroupRows {
    /// Adds a row if its cell was recorded. Otherwise the relay has lost that cell, and the lane's later rows have skipped this one.
    fn add(&mut self, lane: usize, member: usize, mut row: OrderedRow, recorded: Option<Snapshot>) {
        match recorded {
            Some(snapshot) => {
                row.row.claimed_at = snapshot.at;
                row.snapshot = recorded;
                self.rows.push((member, row));
            }
            None => self.is_whole[lane] = false,
        }
    }

    fn sorted(mut self) -> Self {
        self.rows.sort_by_key(|(_, row)| row.position());
        self
    }
}

fn query(outbox: &Prepared, sql: &Arc<str>, claim: &GroupClaim, watermarks: Vec<DbTime>) -> Query {
    let members = &claim.members;
    let lanes = &claim.lanes;
    let mut in_flight = Vec::<Uuid>::new();
    let mut offsets = vec![0];
    for &(lane, _) in lanes {
        for member in members {
            in_flight.extend_from_slice(&member.in_flight[lane]);
            offsets.push(i32::try_from(in_flight.len()).unwrap_or(i32::MAX));
        }
    }
    super::query(outbox, sql)
        .bind(claim.group)
        .bind(column(members, |member| member.queue.topic))
        .bind(column(members, |member| member.held_by))
        .bind(column(members, |member| i64::from(member.depth)))
        .bind(column(members, |member| *member.versions.start()))
        .bind(column(members, |member| *member.versions.end()))
        .bind(column(lanes, |(lane, _)| stored(*lane)))
        .bind(column(lanes, |(_, limit)| i64::from(*limit)))
        .bind(watermarks)
        .bind(in_flight)
        .bind(offsets)
        .bind(claim.cutoff)
        .bind(i64::from(claim.limit))
        .bind(i64::from(claim.bytes))
        .bind(interval(claim.lease))
        .bind(claim.relay)
}

/// Reads an array of subscripts, which start at 1.
fn positions(row: &PgRow, column: usize) -> Result<Vec<usize>, sqlx::Error> {
    let subscripts: Vec<i32> = row.try_get(column)?;
    Ok(subscripts
        .iter()
        .map(|n| n.unsigned_abs() as usize - 1)
        .collect())
}
