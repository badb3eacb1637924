//! Finds out when a source has caught up with its broker.

use std::time::Duration;

use tokio::time::Instant;

/// How long a reader must work before it counts as caught up without a lag of 0. This gives senders of webhooks time to retry, and
/// a slow partition time to reach its redelivered records.
const SETTLING: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct CaughtUp {
    /// All records that the broker held at this time have been stored.
    pub(super) at: Option<Instant>,
    /// A busy source may never have a lag of 0. It has caught up with this time once it has read this many records in all.
    target: Option<(Instant, u64)>,
    has_lag: bool,
}

impl CaughtUp {
    /// Notes that the reader is not reading. Without a lag, only uninterrupted reading shows that it has caught up.
    pub(super) fn interrupt(&mut self) {
        self.target.take_if(|_| !self.has_lag);
    }

    /// Takes the broker's lag, and the number of records that all relays have read.
    pub(super) fn observe(&mut self, lag: Option<u64>, records: u64) {
        let now = Instant::now();
        self.has_lag = lag.is_some();
        match self.target {
            _ if lag == Some(0) => {
                self.at = Some(now);
                self.target = None;
            }
            Some((since, target)) if records >= target && now >= since + SETTLING => {
                self.at = Some(since);
                self.target = None;
            }
            Some(_) => {}
            None => self.target = Some((now, records.saturating_add(lag.unwrap_or(0)))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_busy_source_catches_up_with_the_time_whose_lag_it_has_read() {
        let mut source = CaughtUp::default();
        let began = Instant::now();
        source.observe(Some(100), 1_000);
        tokio::time::advance(SETTLING).await;
        source.observe(Some(50), 1_099);
        assert_eq!(source.at, None);
        source.observe(Some(50), 1_100);
        assert_eq!(source.at, Some(began));
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_without_a_lag_catches_up_after_an_hour_of_reading() {
        let mut source = CaughtUp::default();
        source.observe(None, 0);
        tokio::time::advance(SETTLING).await;
        source.interrupt();
        let began = Instant::now();
        source.observe(None, 5);
        assert_eq!(source.at, None);
        tokio::time::advance(SETTLING).await;
        source.observe(None, 5);
        assert_eq!(source.at, Some(began));
    }
}
