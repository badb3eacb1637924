//! Chooses how many rows of a lane a relay prefetches.

use std::time::Duration;

use tokio::time::Instant;

/// A prefetch that adapts to the rate at which a lane finishes its rows. A slow lane prefetches few rows, because only one row per key
/// runs at a time and the waiting rows take capacity from other topics.
#[derive(Debug, Clone, Copy)]
pub(crate) struct LanePrefetch {
    /// How many rows had been finished at the time `at`.
    done: u64,
    at: Instant,
    rows: usize,
    /// The number of finished rows, and since when it is unchanged.
    progress: (u64, Instant),
    /// The rows that were in flight when the lane stalled. They may all be waiting for one call, so the lane reads past them.
    pub(crate) stalled: usize,
}

impl LanePrefetch {
    /// At this minimum, all lanes together use half of a relay's smallest automatic prefetch.
    const LEAST: usize = 8;
    const MOST: usize = 2 * crate::relay::scheduler::claim_size::CLAIM_BATCH;
    /// How long the prefetched rows should keep the lane busy. A claim has a fixed cost for each lane, so with a shorter time, claims
    /// from a backlog stay too small to outweigh it.
    const BUFFER: Duration = Duration::from_millis(200);

    /// A lane that finishes no row for this long has stalled.
    const STALL: Duration = Duration::from_millis(500);

    pub(crate) fn new(now: Instant) -> Self {
        Self {
            done: 0,
            at: now,
            rows: Self::LEAST,
            progress: (0, now),
            stalled: 0,
        }
    }

    /// Returns the prefetch, and its unused part. If the lane has stalled, at most `spare` more of its rows stop counting.
    pub(crate) fn update(
        &mut self,
        in_flight: usize,
        done: u64,
        spare: usize,
        now: Instant,
    ) -> (usize, usize) {
        if in_flight == 0 || done != self.progress.0 {
            self.progress = (done, now);
        } else if now - self.progress.1 >= Self::STALL {
            self.progress.1 = now;
            self.stalled += spare;
        }
        self.stalled = self.stalled.min(in_flight);
        let rows = self.rows(in_flight, done, now);
        (rows, (rows + self.stalled).saturating_sub(in_flight))
    }

    /// Returns how many rows to prefetch, given that `in_flight` rows are in flight and `done` rows have been finished by `now`.
    fn rows(&mut self, in_flight: usize, done: u64, now: Instant) -> usize {
        let finished = done - self.done;
        let took = now.duration_since(self.at);
        let is_over = finished >= self.rows as u64 || took >= Self::BUFFER;
        if is_over && (finished > 0 || in_flight > 0) {
            let rows = u128::from(finished) * Self::BUFFER.as_micros() / took.as_micros().max(1);
            let rows = usize::try_from(rows).unwrap_or(usize::MAX);
            // A sample of a few rows is unreliable, so limit the change.
            let rows = rows.clamp(self.rows / 2, self.rows * 16);
            self.rows = rows.clamp(Self::LEAST, Self::MOST);
        }
        if is_over || in_flight == 0 {
            // Start a new sample. Time that a lane spends waiting for a claim must not make it look slow.
            self.done = done;
            self.at = now;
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
        let mut prefetch = LanePrefetch::new(start);
        // 1,000 rows per second is 200 rows per buffer period, but the prefetch grows by at most a factor of 16 per step.
        assert_eq!(prefetch.rows(8, 4, after(4)), LanePrefetch::LEAST);
        assert_eq!(prefetch.rows(8, 8, after(8)), 128);
        assert_eq!(prefetch.rows(128, 136, after(136)), 200);
        // An idle lane does not count as slow.
        assert_eq!(prefetch.rows(0, 136, after(5_136)), 200);
        // One row per second.
        assert_eq!(prefetch.rows(200, 137, after(6_136)), 100);
        for second in 1..=10 {
            prefetch.rows(100, 137 + second, after(6_136 + 1_000 * second));
        }
        assert_eq!(prefetch.rows(100, 147, after(16_136)), LanePrefetch::LEAST);
    }
}
