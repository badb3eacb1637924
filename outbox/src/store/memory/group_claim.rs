//! The claim from several topics of an order group.

use super::{Locked, table::Table};
use crate::{
    row::{lane::LANES, route::Queue},
    store::{DbTime, GroupClaim, GroupRows, interface::claim::BytesLeft},
};

impl Table {
    pub(super) fn claim_group(&mut self, claim: &GroupClaim) -> Result<GroupRows, Locked> {
        let members = &claim.members;
        let snapshot = self.snapshot();
        let until = self.deadline(claim.lease);
        let merged: Vec<_> = (0..members.len())
            .filter(|n| !self.paused.contains(members[*n].queue.topic))
            .filter(|n| !self.has_subscribers(members[*n].queue))
            .collect();
        let holds = |n: usize, lane| {
            self.holds(
                claim.relay,
                members[n].queue,
                lane,
                Some(members[n].held_by),
            )
        };
        let mut result = GroupRows::default();
        let mut taken = Vec::new();
        for &(lane, limit) in &claim.lanes {
            let mut seen = Vec::new();
            let mut ends = Vec::new();
            for &n in &merged {
                let member = &members[n];
                let mut rows = self.of(members[n].queue);
                rows.retain(|row| {
                    row.lane == Some(lane)
                        && row.is_waiting()
                        && row.blocked_key.is_none()
                        && member.watermarks[lane].is_some_and(|at| {
                            !row.is_unwritten()
                                || (at <= row.due_at && !member.in_flight[lane].contains(&row.id))
                        })
                });
                rows.truncate(member.depth as usize);
                ends.extend(
                    rows.get(member.depth as usize - 1)
                        .map(|row| row.position()),
                );
                seen.extend(rows.into_iter().map(|row| (n, lane, row)));
            }
            seen.sort_by_key(|(_, _, row)| row.position());
            seen.truncate(limit as usize);
            let unreadable = seen
                .iter()
                .filter(|(n, _, row)| !members[*n].versions.contains(&row.version.cast_signed()));
            result.unreadable.extend(unreadable.map(|(n, ..)| *n));
            result.has_more[lane] = seen.len() == limit as usize || !ends.is_empty();
            result.is_whole[lane] = merged.iter().all(|n| holds(*n, lane));
            taken.extend(
                seen.into_iter()
                    .filter(|(_, _, row)| ends.iter().all(|end| row.position() <= *end)),
            );
        }
        taken.sort_by_key(|(_, _, row)| row.position());
        let mut left = BytesLeft(claim.bytes);
        let mut cells = Vec::new();
        for (rank, (n, lane, row)) in taken.into_iter().enumerate() {
            if rank >= claim.limit as usize {
                result.has_more[lane] = true;
            } else if result.unreadable.is_empty() && left.takes(row.bytes()) && holds(n, lane) {
                if row.is_locked && !row.is_unwritten() {
                    return Err(Locked);
                }
                cells.push(((n, lane), row.id));
            }
        }
        for &((n, _), id) in &cells {
            let row = self.row(id);
            if !row.is_unwritten() {
                row.lease(claim.token, 1, until);
            }
            result
                .rows
                .push((n, row.in_order(snapshot.at, Some(snapshot))));
        }
        cells.sort();
        for cell in cells.chunk_by(|one, other| one.0 == other.0) {
            let member = &members[cell[0].0.0];
            let number = cell[0].0.1;
            let lane = self.lane(member.queue, number);
            lane.in_flight = member.in_flight[number].clone();
            lane.leased_until = until;
            lane.in_flight.extend(cell.iter().map(|(_, id)| *id));
        }
        let recorded = self.topics.iter();
        let recorded = recorded.filter(|(_, row)| row.group.as_deref() == Some(claim.group));
        let recorded: Vec<_> = recorded.map(|(topic, _)| topic.as_str()).collect();
        let mut others_from = [DbTime::NEVER; LANES];
        for &topic in &recorded {
            for subscriber in ["", claim.subscriber] {
                let queue = Queue { topic, subscriber };
                if merged.iter().any(|n| members[*n].queue == queue) {
                    continue;
                }
                for row in self.of(queue) {
                    let lanes = row.lane.map_or(0..LANES, |lane| lane..lane + 1);
                    for from in &mut others_from[lanes] {
                        *from = row.due_at.min(*from);
                    }
                }
            }
        }
        Ok(GroupRows {
            others_from,
            is_split: merged.len() != recorded.len(),
            merged,
            ..result
        })
    }
}
