//! Decides when tasks have waited so long for their shared connection that the relay should use further ones.

use std::time::Duration;

use tokio::time::Instant;

/// The longest wait for the shared connection. Shorter waits add up to this limit. A new connection costs the server as much as
/// hundreds of statements, so a briefly overloaded server must not cause one.
const PATIENCE: Duration = Duration::from_millis(200);

/// Waits are forgiven while they take less than one part in this many of the time.
const FORGIVEN: u32 = 2;

/// After this time, the relay tries again whether one connection is enough.
const LASTS: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Congestion {
    /// When the waits so far will have been forgiven.
    forgiven_at: Instant,
    ends_at: Instant,
}

impl Congestion {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            forgiven_at: now,
            ends_at: now,
        }
    }

    pub(crate) fn begin(&mut self, now: Instant) {
        self.ends_at = now + LASTS;
    }

    pub(crate) fn waited(&mut self, from: Instant, now: Instant) {
        self.forgiven_at =
            (self.forgiven_at.max(from) + (now - from) * FORGIVEN).min(now + PATIENCE * FORGIVEN);
    }

    /// How long a task waits before it calls [`begin`](Self::begin). `None` during a congestion.
    pub(crate) fn patience(&self, now: Instant) -> Option<Duration> {
        (now >= self.ends_at).then(|| PATIENCE.saturating_sub((self.forgiven_at - now) / FORGIVEN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The patience after a second in which a task waited this long every 10 ms.
    fn patience_after(wait: u64) -> Option<u128> {
        let start = Instant::now();
        let mut congestion = Congestion::new(start);
        let at = |millis| start + Duration::from_millis(millis);
        (0..100).for_each(|n| congestion.waited(at(10 * n), at(10 * n + wait)));
        congestion.patience(at(1_000)).map(|left| left.as_millis())
    }

    #[test]
    fn only_frequent_waits_use_up_the_patience() {
        assert_eq!(patience_after(4), Some(200));
        assert_eq!(patience_after(8), Some(1));
    }
}
