//! Rate limiter for log messages: a fault that hits every row must not fill the log.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// At most `LINES` lines of one kind are logged in each period of `WHILE`.
const LINES: u32 = 10;
const WHILE: Duration = Duration::from_secs(10);

/// Counts the lines of one kind.
#[derive(Debug, Default)]
pub(in crate::relay) struct LogLimiter(Mutex<Option<(Instant, u32)>>);

impl LogLimiter {
    /// Whether to log one more line. Logs once that further lines are suppressed.
    pub(in crate::relay) fn allow(&self, kind: &'static str) -> bool {
        let said = {
            let mut spoken = self.0.lock();
            let now = Instant::now();
            let (since, said) = spoken.get_or_insert((now, 0));
            if now.duration_since(*since) >= WHILE {
                *since = now;
                *said = 0;
            }
            *said = said.saturating_add(1);
            *said
        };
        if said == LINES + 1 {
            tracing::warn!("suppressing further log lines about {kind} for up to {WHILE:?}");
        }
        said <= LINES
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn ten_lines_are_allowed_in_ten_seconds() {
        let limiter = LogLimiter::default();
        let allowed = || (0..100).filter(|_| limiter.allow("tests")).count();
        assert_eq!(allowed(), 10);
        advance(Duration::from_millis(9_999)).await;
        assert_eq!(allowed(), 0);
        advance(Duration::from_millis(1)).await;
        assert_eq!(allowed(), 10);
    }
}
