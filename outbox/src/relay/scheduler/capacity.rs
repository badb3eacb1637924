//! Decides how many rows a claim asks for.
//!
//! Rows have weights. A row with a fast handler weighs less, so more such rows fit. The weight is given as `filling`, the number of
//! such rows that would fill the relay.

/// The most rows in one claim. In benchmarks, larger claims were not faster.
pub(crate) const CLAIM_BATCH: usize = 1_000;

/// The smallest part of the free capacity that a route gets when several routes are due. A smaller claim would not be worth its round
/// trip.
pub(crate) const MIN_SHARE: usize = 16;

/// Extra rows to read from each lane. Keys are hashed to lanes, so the oldest rows are spread about evenly across them. Reading more
/// rows than needed costs time. A quarter more than the even split, plus this many rows, is enough for nearly every claim.
pub(crate) const SPARE: usize = 16;

/// Upper limit on prefetched rows of ordered topics, however fast they are handled.
const MOST_ORDERED: usize = 4 * CLAIM_BATCH;

/// The weight of a full row.
const FULL_ROW: u64 = 10_000;

/// A relay's capacity, and its use at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    /// In rows of full weight.
    pub(crate) size: usize,
    /// The weight of the rows in flight.
    pub(crate) used: u64,
}

/// The limits of one claim.
#[derive(Debug)]
pub(crate) struct Room {
    pub(crate) rows: usize,
    /// The limit for each lane of an ordered topic.
    pub(crate) per_lane: Vec<usize>,
    pub(crate) filling: usize,
    /// The bytes that are reserved for a claim from lanes.
    pub(crate) bytes: u32,
}

/// What the lanes of one claim could take.
#[derive(Debug)]
pub(crate) struct LaneDemand {
    /// For each lane, its prefetch and the unused part of it.
    pub(crate) lanes: Vec<(usize, usize)>,
    /// The topic's rows in flight.
    pub(crate) in_flight: usize,
    /// How many rows the handler's limits allow.
    pub(crate) allowance: usize,
    /// Whether to wait for more room rather than send a small claim, which costs more per row.
    pub(crate) may_wait: bool,
    pub(crate) updates_rows: bool,
}

impl Capacity {
    pub(crate) fn weight(self, filling: usize) -> u64 {
        (self.size as u64 * FULL_ROW / filling as u64).max(1)
    }

    /// Whether half of the capacity is free, which makes a claim worth its round trip.
    pub(crate) fn is_half_free(self) -> bool {
        self.free(self.size) * 2 >= self.size
    }

    /// Whether to claim from unordered topics, which have `in_flight` rows. Claims are kept large, unless no handler is running.
    pub(crate) fn has_room(self, in_flight: usize, is_idle: bool) -> bool {
        self.is_half_free()
            || (is_idle && self.free(self.size) > 0)
            || self.reserve(self.size, in_flight) > 0
    }

    /// The limits for one of `routes` unordered routes, which divide the free capacity among themselves.
    pub(crate) fn for_route(
        self,
        filling: usize,
        in_flight: usize,
        routes: usize,
        allowance: usize,
    ) -> Room {
        let free = self.free(filling).max(self.reserve(filling, in_flight));
        let rows = (free / routes).max(MIN_SHARE).min(free).min(allowance);
        Room {
            rows,
            per_lane: Vec::new(),
            filling,
            bytes: u32::MAX,
        }
    }

    pub(crate) fn for_lanes(self, demand: &LaneDemand) -> Room {
        let is_small =
            |room: usize, rows: usize| demand.may_wait && room < rows.min(CLAIM_BATCH) / 2;
        let lanes = demand.lanes.iter().map(|&(prefetch, room)| {
            if is_small(room, prefetch) {
                (0, 0)
            } else {
                (prefetch, room)
            }
        });
        let wanted = lanes.clone().map(|(prefetch, _)| prefetch).sum::<usize>();
        let filling = wanted.min(MOST_ORDERED).max(self.size);
        let free = Some(self.free(filling)).filter(|free| !is_small(*free, wanted));
        let free = free
            .unwrap_or(0)
            .max(self.reserve(filling, demand.in_flight));
        let rows = free.min(CLAIM_BATCH).min(demand.allowance);
        // With equal shares, the lanes drift apart over a backlog, and each claim then touches more table pages. That is cheap only if
        // the claim does not update its rows.
        let share = match rows >= SPARE * lanes.len() && !demand.updates_rows {
            true => rows / lanes.len(),
            false => (rows + rows / 4).div_ceil(lanes.len()) + SPARE,
        };
        let per_lane = lanes.map(|(_, room)| room.min(share).min(rows)).collect();
        Room {
            rows,
            per_lane,
            filling,
            bytes: u32::MAX,
        }
    }

    /// The size of the reserve, and the limit on an ordered topic's rows that wait for stalled calls.
    pub(crate) fn quarter(self) -> usize {
        self.size / 4
    }

    pub(crate) fn free(self, filling: usize) -> usize {
        self.rows_up_to(self.size, filling)
    }

    /// An ordered topic with few rows in flight may exceed the capacity by a quarter, and so may the unordered topics together.
    /// Otherwise the rows behind one hanging call, or one slow backlog, could keep everything else from being claimed.
    fn reserve(self, filling: usize, in_flight: usize) -> usize {
        match in_flight <= self.quarter() / 2 {
            true => self
                .rows_up_to(self.size + self.quarter(), filling)
                .min(self.quarter() - in_flight),
            false => 0,
        }
    }

    fn rows_up_to(self, size: usize, filling: usize) -> usize {
        let free = (size as u64 * FULL_ROW).saturating_sub(self.used);
        usize::try_from(free / self.weight(filling)).unwrap_or(usize::MAX)
    }
}
