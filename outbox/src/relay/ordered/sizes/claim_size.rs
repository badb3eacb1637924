//! Decides how many rows a claim from lanes asks for, in all and from each lane. See also [`claim_size`](crate::relay::scheduler::claim_size).

use crate::relay::scheduler::{capacity::Capacity, claim_size::CLAIM_BATCH};

/// Extra rows to read from each lane. Keys are hashed to lanes, so the oldest rows are spread about evenly across them. Reading more
/// rows than needed costs time. A quarter more than the even split, plus this many rows, is enough for nearly every claim.
pub(crate) const SPARE: usize = 16;

/// Upper limit on prefetched rows of ordered topics, however fast they are handled.
const MOST_ORDERED: usize = 4 * CLAIM_BATCH;

/// Everything that the size of a claim from lanes depends on.
#[derive(Debug)]
pub(crate) struct LaneClaim {
    pub(crate) lanes: Vec<LaneLoad>,
    /// See [`HandlerLoad::wanted`](crate::relay::scheduler::claim_size::HandlerLoad::wanted).
    pub(crate) wanted: usize,
    pub(crate) capacity: Capacity,
    /// The rows in flight in all lanes of the topic or group.
    pub(crate) in_flight: usize,
    /// Whether to wait for more room rather than send a small claim, which costs more per row.
    pub(crate) may_wait: bool,
    pub(crate) updates_rows: bool,
    /// Messages of the order group wait for one that is not claimed, and may be using all of the room.
    pub(crate) is_group_stalled: bool,
    /// How many rows are expected to fit the bytes that are reserved for the claim.
    pub(crate) rows_in_budget: usize,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct LaneLoad {
    /// How many rows the lane may have in flight.
    pub(crate) prefetch: usize,
    /// The part of that which it does not use.
    pub(crate) unused: usize,
    pub(crate) in_flight: usize,
    /// False if the budget in bytes has no room for a message of this lane.
    pub(crate) has_bytes: bool,
}

/// The limits of one claim from lanes.
#[derive(Debug)]
pub(crate) struct LaneLimits {
    pub(crate) rows: usize,
    pub(crate) per_lane: Vec<usize>,
    /// How many of the claimed rows would fill the relay.
    pub(crate) prefetch: usize,
}

pub(crate) fn lane_claim_size(claim: &LaneClaim) -> LaneLimits {
    let capacity = claim.capacity;
    let is_small = |rows: usize, whole: usize| claim.may_wait && rows < whole.min(CLAIM_BATCH) / 2;
    let is_skipped = |lane: &LaneLoad| is_small(lane.unused, lane.prefetch);
    let lanes = claim.lanes.iter().filter(|lane| !is_skipped(lane));
    let of_lanes: usize = lanes.map(|lane| lane.prefetch).sum();
    let prefetch = of_lanes.min(MOST_ORDERED).max(capacity.size);
    let free = match capacity.free(prefetch) {
        free if is_small(free, of_lanes) => 0,
        free => free,
    };
    let free = free.max(capacity.reserve(prefetch, claim.in_flight));
    let rows = free.min(CLAIM_BATCH).min(claim.wanted);

    // With equal parts, the lanes drift apart over a backlog, and each claim then touches more table pages. That is cheap only if the
    // claim does not update its rows.
    let part = if rows >= SPARE * claim.lanes.len() && !claim.updates_rows {
        rows / claim.lanes.len()
    } else {
        (rows + rows / 4).div_ceil(claim.lanes.len()) + SPARE
    };
    let mut limits = LaneLimits {
        rows,
        per_lane: Vec::with_capacity(claim.lanes.len()),
        prefetch,
    };
    for lane in &claim.lanes {
        let mut limit = if is_skipped(lane) {
            0
        } else {
            lane.unused.min(part).min(rows)
        };
        if limit == 0 && lane.in_flight == 0 && claim.is_group_stalled {
            limit = SPARE;
            limits.rows += SPARE;
        }
        limits.per_lane.push(if lane.has_bytes {
            limit.min(claim.rows_in_budget)
        } else {
            0
        });
    }
    limits.rows = limits.rows.min(claim.rows_in_budget);
    limits
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An idle relay with default settings, and four lanes with rows.
    fn idle(prefetch: usize) -> LaneClaim {
        let lane = LaneLoad {
            prefetch,
            unused: prefetch,
            in_flight: 0,
            has_bytes: true,
        };
        LaneClaim {
            lanes: vec![lane; 4],
            wanted: usize::MAX,
            capacity: Capacity { size: 256, used: 0 },
            in_flight: 0,
            may_wait: false,
            updates_rows: false,
            is_group_stalled: false,
            rows_in_budget: usize::MAX,
        }
    }

    /// The prefetch of each lane, what else differs from `idle`, and the limit of each lane.
    type Example = (&'static str, usize, fn(&mut LaneClaim), [usize; 4]);

    #[rustfmt::skip]
    const EXAMPLES: &[Example] = &[
        ("slow lanes take their prefetch",         8,     |_| {},                                             [8; 4]),
        ("fast lanes divide one statement",        2_000, |_| {},                                             [250; 4]),
        ("a claim that updates rows reads more",   2_000, |c| c.updates_rows = true,                          [329; 4]),
        ("the handler's limit holds in each lane", 8,     |c| c.wanted = 2,                                   [2; 4]),
        ("a lane tops up its prefetch",            8,     |c| c.lanes[0].unused = 3,                          [3, 8, 8, 8]),
        ("or waits until half of it is unused",    8,     |c| { c.lanes[0].unused = 3; c.may_wait = true },   [0, 8, 8, 8]),
        ("a stalled group gets a few more rows",   8,     |c| { c.wanted = 0; c.is_group_stalled = true },    [SPARE; 4]),
        ("a lane without bytes",                   8,     |c| c.lanes[3].has_bytes = false,                   [8, 8, 8, 0]),
    ];

    #[test]
    fn each_example_gets_its_limits() {
        for (name, prefetch, change, expected) in EXAMPLES {
            let mut claim = idle(*prefetch);
            change(&mut claim);
            assert_eq!(lane_claim_size(&claim).per_lane, expected, "{name}");
        }
    }
}
