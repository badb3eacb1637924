//! The delays between the relay's own attempts to reach its database.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;
use uuid::Uuid;

/// A delay that doubles from 100 ms to 2 s. Half of it is random, so that relays do not all retry at the same moment. Where each
/// failure is logged, the cap also limits the log rate.
#[derive(Debug)]
pub(crate) struct Backoff {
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
    pub(crate) fn up_to(cap: Duration) -> Self {
        Self {
            failures: 0,
            base: BASE,
            cap,
        }
    }

    /// Creates a backoff with a different initial delay.
    pub(crate) fn starting_at(base: Duration) -> Self {
        Self {
            base,
            ..Self::default()
        }
    }

    pub(crate) fn next(&mut self) -> Duration {
        let full = self
            .base
            .saturating_mul(1 << self.failures.min(10))
            .min(self.cap);
        self.failures = self.failures.saturating_add(1);
        full.mul_f64(1.0 - 0.5 * random())
    }

    pub(crate) fn reset(&mut self) {
        self.failures = 0;
    }
}

/// The longest backoff after a statement that took long to fail.
const LONGEST_BACKOFF: Duration = Duration::from_secs(5);

/// The routes, topics, lanes or keys whose last statement failed, each with the time of its next try. The others continue meanwhile.
#[derive(Debug)]
pub(crate) struct Backoffs<K>(BTreeMap<K, (Instant, Backoff)>);

impl<K> Default for Backoffs<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Ord + Copy> Backoffs<K> {
    /// Records that a statement for these keys failed after `took`. If there are several, each is tried alone at once, to find the cause.
    pub(crate) fn failed(&mut self, keys: &[K], took: Duration, now: Instant) {
        for key in keys {
            let (until, backoff) = self
                .0
                .entry(*key)
                .or_insert_with(|| (now, Backoff::default()));
            if keys.len() == 1 {
                // Waiting for a lock takes time from all other keys.
                *until = now + backoff.next().max((4 * took).min(LONGEST_BACKOFF));
            }
        }
    }

    /// Backs off from a key. The delay starts at `first`, and doubles with each call.
    pub(crate) fn postpone(&mut self, key: K, first: Duration, now: Instant) {
        let (until, backoff) = self
            .0
            .entry(key)
            .or_insert_with(|| (now, Backoff::starting_at(first)));
        *until = now + backoff.next();
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&K) -> bool) {
        self.0.retain(|key, _| keep(key));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn has_failed(&self, key: K) -> bool {
        self.0.contains_key(&key)
    }

    pub(crate) fn is_due(&self, key: K, now: Instant) -> bool {
        self.0.get(&key).is_none_or(|(until, _)| *until <= now)
    }

    /// The end of the first backoff that lasts beyond `time`.
    pub(crate) fn next_after(&self, time: Instant) -> Option<Instant> {
        self.0
            .values()
            .map(|(until, _)| *until)
            .filter(|until| *until > time)
            .min()
    }

    /// Divides items among statements of at most `size`. An item that has failed gets its own statement, once it is due.
    pub(crate) fn batches<T: Copy>(
        &self,
        items: &[T],
        key: impl Fn(T) -> K,
        size: usize,
        now: Instant,
    ) -> Vec<Vec<T>> {
        let due: Vec<_> = items
            .iter()
            .copied()
            .filter(|item| self.is_due(key(*item), now))
            .collect();
        let runs =
            due.chunk_by(|one, next| !self.has_failed(key(*one)) && !self.has_failed(key(*next)));
        runs.flat_map(|run| run.chunks(size))
            .map(<[T]>::to_vec)
            .collect()
    }
}

/// Returns a uniformly distributed number in 0..1, using the operating system's random source.
pub(crate) fn random() -> f64 {
    #[cfg(test)]
    if let Some(seeded) = crate::relay::simulation::seeded_random() {
        return seeded;
    }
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
                let pause = backoff.next();
                let most = Duration::from_millis(most);
                assert!(
                    (most / 2..=most).contains(&pause),
                    "{pause:?} of at most {most:?}"
                );
            }
            backoff.reset();
        }
    }
}
