//! The token bucket that enforces a handler's rate.

use std::time::Duration;

use tokio::time::Instant;

use crate::handler::Rate;

/// A token bucket that refills at a constant rate. It holds the tokens for a tenth of a second, and at least one. The starts in any
/// period therefore never exceed what the rate allows for that period, plus one full bucket.
#[derive(Debug)]
pub(super) struct Tokens {
    /// The time between two tokens.
    pub(super) interval: Duration,
    size: u32,
    /// When the bucket will be full.
    full_at: Instant,
}

const BURST: Duration = Duration::from_millis(100);

impl Tokens {
    pub(super) fn new(rate: Rate, now: Instant) -> Self {
        let interval = (rate.per / rate.starts.max(1)).max(Duration::from_nanos(1));
        let size = u32::try_from(BURST.as_nanos() / interval.as_nanos()).unwrap_or(u32::MAX);
        Self {
            interval,
            size: size.max(1),
            full_at: now,
        }
    }

    /// The number of available tokens.
    pub(super) fn available(&self, now: Instant) -> usize {
        let missing = self
            .full_at
            .saturating_duration_since(now)
            .as_nanos()
            .div_ceil(self.interval.as_nanos());
        (self.size as usize).saturating_sub(usize::try_from(missing).unwrap_or(usize::MAX))
    }

    /// The time until `tokens` tokens are available, or `None` if they already are.
    pub(super) fn until(&self, tokens: u32, now: Instant) -> Option<Duration> {
        let missing = self.full_at.saturating_duration_since(now);
        let wait = missing
            .saturating_add(self.interval.saturating_mul(tokens))
            .saturating_sub(self.interval.saturating_mul(self.size));
        (!wait.is_zero()).then_some(wait)
    }

    /// Takes `tokens` tokens, or returns the time until they are available. A request that is larger than the bucket succeeds when the
    /// bucket is full, and later requests wait correspondingly longer.
    pub(super) fn take(&mut self, tokens: u32, now: Instant) -> Option<Duration> {
        let wait = self.until(tokens.min(self.size), now);
        if wait.is_none() {
            self.full_at = self.full_at.max(now) + self.interval.saturating_mul(tokens);
        }
        wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tokens(starts: u32, per: Duration) -> (Tokens, Instant) {
        let now = Instant::now();
        (Tokens::new(Rate { starts, per }, now), now)
    }

    #[test]
    fn a_bucket_holds_a_tenth_of_a_second_and_fills_evenly() {
        let (mut bucket, now) = tokens(100, Duration::from_secs(1));
        assert_eq!(bucket.available(now), 10);
        for left in (0..10).rev() {
            assert_eq!(bucket.take(1, now), None);
            assert_eq!(bucket.available(now), left);
        }
        assert_eq!(bucket.take(1, now), Some(Duration::from_millis(10)));
        let later = now + Duration::from_millis(25);
        assert_eq!(bucket.available(later), 2);
        assert_eq!((bucket.take(1, later), bucket.take(1, later)), (None, None));
        assert_eq!(bucket.take(1, later), Some(Duration::from_millis(5)));
        // The bucket does not grow beyond its size, however long it is unused.
        assert_eq!(bucket.available(now + Duration::from_hours(1)), 10);
    }

    #[test]
    fn a_slow_rate_lets_one_through_at_a_time() {
        let (mut bucket, now) = tokens(10, Duration::from_mins(1));
        assert_eq!((bucket.available(now), bucket.take(1, now)), (1, None));
        assert_eq!(bucket.take(1, now), Some(Duration::from_secs(6)));
        assert_eq!(bucket.take(1, now + Duration::from_secs(6)), None);
    }

    #[test]
    fn a_batch_that_is_larger_than_the_bucket_is_paid_for_afterwards() {
        let (mut bucket, now) = tokens(100, Duration::from_secs(1));
        assert_eq!(bucket.take(30, now), None, "the bucket is full at 10");
        assert_eq!(bucket.take(1, now), Some(Duration::from_millis(210)));
        assert_eq!(bucket.take(1, now + Duration::from_millis(210)), None);
    }

    #[test]
    fn starts_never_exceed_the_rate_plus_one_burst() {
        for (starts, per) in [(7, 1), (100, 1), (3, 60), (1_000_000_000, 1), (u32::MAX, 1)] {
            let (mut bucket, now) = tokens(starts, Duration::from_secs(per));
            let burst = bucket.size as usize;
            let mut at = now;
            let mut started = 0_usize;
            while at < now + Duration::from_secs(2) && started < 10_000 {
                match bucket.take(1, at) {
                    None => started += 1,
                    Some(wait) => at += wait,
                }
            }
            let due = (at - now).as_nanos() / bucket.interval.as_nanos();
            assert!(
                started <= burst + usize::try_from(due).expect("fits in usize"),
                "{starts} in {per} s"
            );
        }
    }
}
