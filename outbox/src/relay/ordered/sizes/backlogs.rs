//! Rotates large claims among the lanes of a group that have a backlog.
//!
//! A group's claim reads and updates each of its lanes once for every topic. Many rows from a few lanes therefore cost much less than a
//! few rows from each.

use super::claim_size::{LaneLimits, LaneLoad, SPARE};
use crate::{relay::scheduler::claim_size::CLAIM_BATCH, row::lane::LANES};

/// The most rows from one such lane. The relay's prefetch must cover several lanes, because each may have only one key.
const MOST_PER_LANE: usize = CLAIM_BATCH / 2;

#[derive(Debug, Default)]
pub(crate) struct LaneBacklogs {
    /// Whether each lane still had rows after its last claim.
    pub(crate) has_more: [bool; LANES],
    /// The lane that comes first in the next claim.
    next: usize,
}

impl LaneBacklogs {
    /// Gives the rows to the next lanes that have a backlog, up to their unused prefetches. If those are small, as with a
    /// slow handler, every lane gets rows in each claim.
    pub(crate) fn rotate(&mut self, lanes: &[usize], loads: &[LaneLoad], claim: &mut LaneLimits) {
        let limits = &mut claim.per_lane;
        // With less room, the claim chooses the earliest rows of all lanes.
        let Some(mut unused) = claim.rows.checked_sub(limits.iter().sum()) else {
            return;
        };
        let first = lanes.partition_point(|lane| *lane < self.next);
        let mut backlogs: Vec<_> = (first..lanes.len()).chain(0..first).collect();
        backlogs.retain(|n| self.has_more[lanes[*n]] && limits[*n] > 0);
        if backlogs.is_empty() {
            return;
        }
        // A lane that fills this lower limit joins the rotation.
        for n in (0..lanes.len()).filter(|n| !self.has_more[lanes[*n]]) {
            unused += limits[n].saturating_sub(SPARE);
            limits[n] = limits[n].min(SPARE);
        }
        let all = unused + backlogs.iter().map(|n| limits[*n]).sum::<usize>();
        let mut left = all;
        for n in backlogs {
            let limit = loads[n].unused.min(MOST_PER_LANE).max(limits[n]).min(all);
            // A lane gets its whole limit or nothing. If it got the few rows that are left, that would count as its turn, and the next
            // claim would begin after it. With a steady load, the same lane could come last each time, and fall behind the others.
            limits[n] = if limit <= left { limit } else { 0 };
            left = left.saturating_sub(limit);
            if limits[n] > 0 {
                self.next = lanes[n] + 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The limits of one claim from all lanes.
    fn limits(backlogs: &mut LaneBacklogs, rows: usize, unused: usize) -> Vec<usize> {
        let mut claim = LaneLimits {
            rows,
            per_lane: vec![unused.min(rows / LANES); LANES],
            prefetch: rows,
        };
        let load = LaneLoad {
            prefetch: unused,
            unused,
            in_flight: 0,
            has_bytes: true,
        };
        backlogs.rotate(&(0..LANES).collect::<Vec<_>>(), &[load; LANES], &mut claim);
        assert!(claim.per_lane.iter().sum::<usize>() <= rows);
        claim.per_lane
    }

    #[test]
    fn a_lone_backlog_gets_the_room_of_the_quiet_lanes() {
        let mut backlogs = LaneBacklogs::default();
        assert_eq!(limits(&mut backlogs, 960, 2_000), [60; LANES]);
        backlogs.has_more[3] = true;
        assert_eq!(limits(&mut backlogs, 960, 2_000)[3], MOST_PER_LANE);
    }

    #[test]
    fn lanes_with_a_backlog_get_equal_parts_and_the_others_keep_a_few_rows() {
        for (rows, quiet) in [(256, 0), (768, 0), (1_000, 0), (1_000, 10)] {
            let mut backlogs = LaneBacklogs::default();
            let mut sums = [0; LANES];
            backlogs.has_more[quiet..].fill(true);
            for _ in 0..3 * LANES {
                let limits = limits(&mut backlogs, rows, 2_000);
                assert!(limits.contains(&0));
                assert_eq!(limits[..quiet], vec![SPARE; quiet]);
                sums.iter_mut()
                    .zip(limits)
                    .for_each(|(sum, limit)| *sum += limit);
            }
            assert!(
                sums[quiet..]
                    .iter()
                    .all(|sum| *sum > 0 && *sum == sums[quiet]),
                "{sums:?}"
            );
            assert_eq!(limits(&mut backlogs, rows, 8), [8; LANES]);
        }
    }
}
