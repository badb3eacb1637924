//! How full a relay is.
//!
//! Each handler has a *prefetch*, and one of its rows uses 1/prefetch of the capacity. That fraction is the row's *weight*. A fast handler
//! has a larger prefetch, so more of its rows fit.

/// The weight of a full row.
const FULL_ROW: u64 = 10_000;

/// A topic without rows in flight may claim this many, even if hanging calls of other topics have used up the reserve.
const LEAST_RESERVE: usize = 4;

/// A relay's capacity, and its use at one moment.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    /// In rows of full weight.
    pub(crate) size: usize,
    /// The weight of the rows in flight.
    pub(crate) used: u64,
}

impl Capacity {
    pub(crate) fn weight(self, prefetch: usize) -> u64 {
        (self.size as u64 * FULL_ROW / prefetch as u64).max(1)
    }

    /// Whether half of the capacity is free, which makes a claim worth its round trip.
    pub(crate) fn is_half_free(self) -> bool {
        self.free(self.size) * 2 >= self.size
    }

    /// Whether to claim for unordered topics that have `in_flight` rows. Claims are kept large, unless no handler is running.
    pub(crate) fn has_room(self, in_flight: usize, is_idle: bool) -> bool {
        self.is_half_free()
            || (is_idle && self.free(self.size) > 0)
            || self.reserve(self.size, in_flight) > 0
    }

    /// The size of the reserve, and the limit on an ordered topic's rows that wait for stalled calls.
    pub(crate) fn quarter(self) -> usize {
        self.size / 4
    }

    pub(crate) fn free(self, prefetch: usize) -> usize {
        self.rows_up_to(self.size, prefetch)
    }

    /// A topic with few rows in flight may exceed the capacity by a quarter.
    /// Otherwise the rows behind one hanging call, or one slow backlog, could keep everything else from being claimed.
    pub(crate) fn reserve(self, prefetch: usize, in_flight: usize) -> usize {
        if in_flight > self.quarter() / 2 {
            return 0;
        }
        let least = if in_flight == 0 { LEAST_RESERVE } else { 0 };
        let rows = self.rows_up_to(self.size + self.quarter(), prefetch);
        rows.max(least).min(self.quarter() - in_flight)
    }

    fn rows_up_to(self, size: usize, prefetch: usize) -> usize {
        let free = (size as u64 * FULL_ROW).saturating_sub(self.used);
        usize::try_from(free / self.weight(prefetch)).unwrap_or(usize::MAX)
    }
}
