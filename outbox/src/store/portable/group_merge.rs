//! Chooses the rows of a [`GroupClaim`] on MySQL and SQLite, which cannot merge several topics within a statement.
//!
//! The store reads the state of the group, and then the first rows of each *cell*, which is one lane of one topic. If a queue that is not
//! merged has rows in its lanes, the store reads their due times too. All reads must see the same snapshot.

use serde_json::{Value, json};

use crate::{
    row::{
        lane::LANES,
        route::{lane_column, lane_of_column},
    },
    store::{DbTime, GroupClaim, GroupRows, Position, row::Columns},
};

/// Upper limit on the rows that a claim reads in the queues that it does not merge. If they have more, it proves no order.
pub(in crate::store) const MOST_UNMERGED: u32 = 1_000;

/// What a claim has to read.
pub(in crate::store) struct Reads {
    pub(in crate::store) cells: Vec<Cell>,
    /// The lanes for the statement `unmerged`, as a JSON array of `[topic, subscriber, lane]`.
    pub(in crate::store) unmerged: Option<String>,
}

/// A due row of a cell.
#[derive(Debug, Clone, Copy)]
pub(in crate::store) struct Head {
    pub(in crate::store) cell: Cell,
    pub(in crate::store) position: Position,
    /// False if the relay does not read the row's version, or if the row waits for a retry.
    pub(in crate::store) is_ready: bool,
}

#[derive(Debug, Clone, Copy)]
pub(in crate::store) struct Cell {
    /// The position of the topic in the claim's `members`.
    pub(in crate::store) member: usize,
    pub(in crate::store) lane: usize,
    /// How many of its rows the claim can use.
    pub(in crate::store) depth: u32,
}

impl GroupClaim {
    /// Returns what to read, and a result without rows. `recorded` has a row for each of the reader's queues in the recorded group:
    /// its topic and subscriber, whether it is withheld, a bit for each lane that the relay holds, and whether it may have undelivered
    /// rows without a lane, and in lanes.
    pub(in crate::store) fn reads(
        &self,
        recorded: &[impl Columns],
    ) -> Result<(Reads, GroupRows), sqlx::Error> {
        let mut cells = Vec::new();
        let mut unmerged = Vec::new();
        let mut topics = 0;
        let mut are_others_known = true;
        let mut result = GroupRows {
            is_whole: [true; LANES],
            ..GroupRows::default()
        };
        for row in recorded {
            let queue = row.queue(0)?;
            let has_unsorted = row.flag(4)?;
            let is_withheld = row.flag(2)? || has_unsorted;
            topics += usize::from(queue.is_published());
            let mut members = self.members.iter();
            let listed = members.position(|member| member.queue == queue.borrowed());
            let Some(member) = listed.filter(|_| !is_withheld) else {
                are_others_known &= !has_unsorted;
                if row.flag(5)? {
                    unmerged.extend(self.lanes.iter().map(|(lane, _)| {
                        json!([queue.topic, queue.subscriber, lane_column(Some(*lane))])
                    }));
                }
                continue;
            };
            result.merged.push(member);
            let held = row.maybe_big(3)?.unwrap_or_default();
            for &(lane, limit) in &self.lanes {
                let is_held = held & (1 << lane) != 0;
                result.is_whole[lane] &= is_held;
                if is_held && self.members[member].watermarks[lane].is_some() {
                    let depth = self.members[member].depth.min(limit);
                    cells.push(Cell {
                        member,
                        lane,
                        depth,
                    });
                }
            }
        }
        result.is_split = result.merged.len() != topics;
        if are_others_known {
            result.others_from = [DbTime::NEVER; LANES];
        }
        let unmerged =
            (are_others_known && !unmerged.is_empty()).then(|| Value::from(unmerged).to_string());
        Ok((Reads { cells, unmerged }, result))
    }

    /// Keeps the rows to claim, in due order, each with the store's own data. A lane ends at its limit, or at the last row that was read
    /// from one of its cells, because the next row of that cell could be earlier than any later one.
    pub(in crate::store) fn choose<T>(&self, heads: &mut Vec<(Head, T)>, result: &mut GroupRows) {
        let mut room = [0; LANES];
        for &(lane, limit) in &self.lanes {
            room[lane] = limit;
        }
        let mut taken = vec![[0; LANES]; self.members.len()];
        let mut left = self.limit;
        heads.sort_unstable_by_key(|(head, _)| head.position);
        heads.retain(|(Head { cell, is_ready, .. }, _)| {
            let has_more = &mut result.has_more[cell.lane];
            *has_more |= left == 0;
            if *has_more {
                return false;
            }
            left -= 1;
            room[cell.lane] -= 1;
            taken[cell.member][cell.lane] += 1;
            *has_more = room[cell.lane] == 0 || taken[cell.member][cell.lane] == cell.depth;
            if !is_ready {
                result.unreadable.push(cell.member);
            }
            true
        });
        if !result.unreadable.is_empty() {
            heads.clear();
        }
    }
}

impl GroupRows {
    /// Reads the result of the statement `unmerged`: a lane, the first due time of its undelivered rows, and how many rows were read.
    pub(in crate::store) fn add_unmerged(
        &mut self,
        lanes: &[impl Columns],
    ) -> Result<(), sqlx::Error> {
        let mut rows = 0;
        for row in lanes {
            let lane = lane_of_column(row.small(0)?).ok_or(sqlx::Error::RowNotFound)?;
            self.others_from[lane] = row.maybe_time(1)?.unwrap_or(DbTime::NEVER);
            rows += row.rows(2)?;
        }
        if rows >= u64::from(MOST_UNMERGED) {
            self.others_from = Default::default();
        }
        Ok(())
    }
}
