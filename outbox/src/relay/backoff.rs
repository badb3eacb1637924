//! The delays between the relay's own attempts to reach its database.

use std::time::Duration;

use uuid::Uuid;

/// A delay that doubles from 100 ms to 2 s. Half of it is random, so that relays do not all retry at the same moment. Where each
/// failure is logged, the cap also limits the log rate.
#[derive(Debug)]
pub(super) struct Backoff {
    failures: u32,
    base: Duration,
    cap: Duration,
}

const BASE: Duration = Duration::from_millis(100);
const CAP: Duration = Duration::from_secs(2);

impl Default for Backoff {
    fn default() -> Self {
        Self::up_to(CAP)
    }
}

impl Backoff {
    /// Creates a backoff with a different maximum delay.
    pub(super) fn up_to(cap: Duration) -> Self {
        Self {
            failures: 0,
            base: BASE,
            cap,
        }
    }

    /// Creates a backoff with a different initial delay.
    pub(super) fn starting_at(base: Duration) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    pub(super) fn next(&mut self) -> Duration {
        let full = self
            .base
            .saturating_mul(1 << self.failures.min(10))
            .min(self.cap);
        self.failures = self.failures.saturating_add(1);
        full.mul_f64(1.0 - 0.5 * random())
    }

    pub(super) fn reset(&mut self) {
        self.failures = 0;
    }
}

/// Returns a uniformly distributed number in 0..1, using the operating system's random source.
pub(super) fn random() -> f64 {
    // A version 4 UUID's last 62 bits are random; 53 of them fill a double's mantissa.
    let bits = Uuid::new_v4().as_u64_pair().1 & ((1 << 53) - 1);
    bits as f64 / (1u64 << 53) as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_two_seconds_until_it_is_reset() {
        let mut backoff = Backoff::default();
        for _ in 0..2 {
            for most in [100, 200, 400, 800, 1_600].into_iter().chain([2_000; 40]) {
                let (pause, most) = (backoff.next(), Duration::from_millis(most));
                assert!(
                    (most / 2..=most).contains(&pause),
                    "{pause:?} of at most {most:?}"
                );
            }
            backoff.reset();
        }
    }
}
