//! Chooses how many of a handler's rows fill the relay, unless the application sets the prefetch.
//!
//! Large claims and settles cost less per row. But prefetched rows are not available to other relays, they take capacity from other
//! topics, and each of them loses an attempt if the process crashes. A relay therefore prefetches only as many rows as the handler
//! finishes in a short time: thousands if it takes microseconds. For a slow handler, [`slots`](super::slots) sets a lower limit.

use std::time::Duration;

use tokio::time::Instant;

/// How long the prefetched rows should keep a handler or a sink busy. The time has to cover a large claim and its settle.
pub(crate) const TARGET_BUFFER: Duration = Duration::from_millis(200);

/// Shorter samples are too noisy.
const MIN_SAMPLE: Duration = Duration::from_millis(1);

/// A larger prefetch does not increase throughput.
const MAX_ROWS: usize = 4_000;

/// A prefetch that adapts to the rate at which a handler finishes its rows.
#[derive(Debug)]
pub(crate) struct AdaptivePrefetch {
    least: usize,
    /// How many rows had been finished at the time `at`.
    done: u64,
    at: Instant,
    rows: usize,
    /// Like `rows`, but not limited by `least`.
    pace: usize,
}

impl AdaptivePrefetch {
    /// Creates a prefetch that never drops below `least`. `done` is the number of rows that earlier runs of the relay finished.
    pub(crate) fn new(least: usize, done: u64, now: Instant) -> Self {
        Self {
            least,
            done,
            at: now,
            rows: least,
            pace: 0,
        }
    }

    /// How many rows the handler finishes in a short time, as of the last call of [`rows`](Self::rows).
    pub(crate) fn pace(&self) -> usize {
        self.pace
    }

    /// Returns how many rows to prefetch, given that `done` rows have been finished by `now`.
    pub(crate) fn rows(&mut self, done: u64, now: Instant) -> usize {
        let took = now.duration_since(self.at);
        if took >= MIN_SAMPLE {
            let in_a_moment =
                u128::from(done - self.done) * TARGET_BUFFER.as_micros() / took.as_micros();
            let in_a_moment = usize::try_from(in_a_moment).unwrap_or(usize::MAX);
            let rows = match took < TARGET_BUFFER {
                // A short sample is unreliable, so change the prefetch by at most a factor of two.
                true => in_a_moment.clamp(self.rows / 2, self.rows * 2),
                false => in_a_moment,
            };
            self.rows = rows.clamp(self.least, MAX_ROWS.max(self.least));
            self.pace = in_a_moment
                .clamp(self.pace / 2, self.pace * 2 + 1)
                .min(self.rows);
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
    fn prefetch_follows_the_handler_rate_within_its_bounds() {
        let start = Instant::now();
        let mut prefetch = AdaptivePrefetch::new(256, 0, start);
        let mut rows = 0;
        let mut done = 0;
        let mut now = start;
        let mut claims = |each: u64, after: Duration, claims: usize| {
            for _ in 0..claims {
                done = done + each;
                now = now + after;
                rows = prefetch.rows(done, now);
            }
            rows
        };
        // 100,000 rows per second is 20,000 rows per `TARGET_BUFFER`.
        assert_eq!(claims(200, Duration::from_millis(2), 1), 512);
        assert_eq!(claims(200, Duration::from_millis(2), 9), MAX_ROWS);
        // 5,000 rows per second, followed by a long pause.
        assert_eq!(claims(200, Duration::from_millis(40), 1), 2_000);
        assert_eq!(claims(200, Duration::from_millis(40), 9), 1_000);
        assert_eq!(claims(200, Duration::from_secs(9), 1), 256);
        assert_eq!(AdaptivePrefetch::new(9_000, 0, start).rows(1, now), 9_000);
        // Rows that an earlier run finished do not count towards this run's rate.
        assert_eq!(
            AdaptivePrefetch::new(256, 90_000, start).rows(90_001, now),
            256
        );
    }
}
