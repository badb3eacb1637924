//! How many rows of a handler a relay prefetches, unless the application sets it.
//!
//! Claims and settles of many rows cost less for each of them. But rows that wait in one relay are kept from the
//! others and stand in the way of other topics, and a process that dies takes an attempt from all that it holds. So a
//! relay holds what a handler is done with in a moment: thousands of rows where it takes microseconds, and few where
//! it takes long.

use std::time::{Duration, Instant};

/// How long a handler should have enough to do.
const TARGET_BUFFER: Duration = Duration::from_millis(50);

/// Shorter samples are too noisy.
const MIN_SAMPLE: Duration = Duration::from_millis(1);

/// More rows bring no more speed.
const MAX_ROWS: usize = 4_000;

/// Follows how fast a handler is done with its rows.
#[derive(Debug)]
pub(super) struct AdaptivePrefetch {
    least: usize,
    /// How many rows were done at that time.
    done: u64,
    at: Instant,
    rows: usize,
}

impl AdaptivePrefetch {
    /// Never lets the relay hold less than `least` rows. Earlier runs of the relay may have `done` some.
    pub(super) fn new(least: usize, done: u64, now: Instant) -> Self {
        Self {
            least,
            done,
            at: now,
            rows: least,
        }
    }

    /// How many rows to hold, if this many are done by `now`.
    pub(super) fn rows(&mut self, done: u64, now: Instant) -> usize {
        let took = now.duration_since(self.at);
        if took >= MIN_SAMPLE {
            let in_a_moment =
                u128::from(done - self.done) * TARGET_BUFFER.as_micros() / took.as_micros();
            let in_a_moment = usize::try_from(in_a_moment).unwrap_or(usize::MAX);
            let rows = match took < TARGET_BUFFER {
                // One claim of a few tells little.
                true => in_a_moment.clamp(self.rows / 2, self.rows * 2),
                false => in_a_moment,
            };
            self.rows = rows.clamp(self.least, MAX_ROWS.max(self.least));
            (self.done, self.at) = (done, now);
        }
        self.rows
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_follow_the_pace_within_their_bounds() {
        let start = Instant::now();
        let mut prefetch = AdaptivePrefetch::new(256, 0, start);
        let (mut rows, mut done, mut now) = (0, 0, start);
        let mut claims = |each: u64, after: Duration, claims: usize| {
            for _ in 0..claims {
                (done, now) = (done + each, now + after);
                rows = prefetch.rows(done, now);
            }
            rows
        };
        // 100,000 a second: 5,000 in a moment.
        assert_eq!(claims(200, Duration::from_millis(2), 1), 512);
        assert_eq!(claims(200, Duration::from_millis(2), 9), MAX_ROWS);
        // 20,000 a second, then nothing for a while.
        assert_eq!(claims(200, Duration::from_millis(10), 1), 2_000);
        assert_eq!(claims(200, Duration::from_millis(10), 9), 1_000);
        assert_eq!(claims(200, Duration::from_secs(9), 1), 256);
        assert_eq!(AdaptivePrefetch::new(9_000, 0, start).rows(1, now), 9_000);
        // What an earlier run has done says nothing of this one.
        assert_eq!(
            AdaptivePrefetch::new(256, 90_000, start).rows(90_001, now),
            256
        );
    }
}
