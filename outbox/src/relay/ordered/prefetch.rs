//! How many rows of a lane a relay holds.

use std::time::{Duration, Instant};

use crate::lane::LANES;

/// How fast a lane is done with its rows. One that is slow holds few: of a key only one runs, and those that wait for it
/// stand in the way of other topics.
#[derive(Debug, Clone, Copy)]
pub(super) struct LanePrefetch {
    /// How many rows were done at that time.
    done: u64,
    at: Instant,
    rows: usize,
    /// How long it should have enough to do.
    buffer: Duration,
}

impl LanePrefetch {
    /// All lanes together hold half of the smallest relay's rows.
    const LEAST: usize = 8;
    const MOST: usize = 2 * super::CLAIM_BATCH;
    /// How long a turn takes.
    const TURN: Duration = Duration::from_millis(50);

    /// So many lanes have their turn `at_once`, and then the others.
    pub(super) fn new(now: Instant, at_once: usize) -> Self {
        Self {
            done: 0,
            at: now,
            rows: Self::LEAST,
            buffer: Self::TURN * LANES.div_ceil(at_once) as u32,
        }
    }

    /// How many rows to hold, if so many are in hand and so many done by `now`.
    pub(super) fn rows(&mut self, in_hand: usize, done: u64, now: Instant) -> usize {
        let (finished, took) = (done - self.done, now.duration_since(self.at));
        let is_over = finished >= self.rows as u64 || took >= self.buffer;
        if is_over && (finished > 0 || in_hand > 0) {
            let rows = u128::from(finished) * self.buffer.as_micros() / took.as_micros().max(1);
            let rows = usize::try_from(rows).unwrap_or(usize::MAX);
            // A few rows tell little.
            let rows = rows.clamp(self.rows / 2, self.rows * 16);
            self.rows = rows.clamp(Self::LEAST, Self::MOST);
        }
        if is_over || in_hand == 0 {
            // A lane that waits for its turn is not slow.
            (self.done, self.at) = (done, now);
        }
        self.rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fast_lane_holds_more_rows_and_a_slow_one_few() {
        let start = Instant::now();
        let after = |millis| start + Duration::from_millis(millis);
        let mut prefetch = LanePrefetch::new(start, 1);
        // 1,000 a second: 800 in the time of the buffer, but no more than 16 times as many as before.
        assert_eq!(prefetch.rows(8, 4, after(4)), LanePrefetch::LEAST);
        assert_eq!(prefetch.rows(8, 8, after(8)), 128);
        assert_eq!(prefetch.rows(128, 136, after(136)), 800);
        // It has nothing to do, which does not make it slow.
        assert_eq!(prefetch.rows(0, 136, after(5_136)), 800);
        // One in a second.
        assert_eq!(prefetch.rows(800, 137, after(6_136)), 400);
        for second in 1..=10 {
            prefetch.rows(400, 137 + second, after(6_136 + 1_000 * second));
        }
        assert_eq!(prefetch.rows(400, 147, after(16_136)), LanePrefetch::LEAST);
    }
}
