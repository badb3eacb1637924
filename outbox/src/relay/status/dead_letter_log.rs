//! Keeps a flood of dead letters from flooding the log, as when a bad deploy meets a backlog.

use std::{collections::BTreeMap, time::Duration};

use parking_lot::Mutex;
use tokio::time::Instant;

/// This many dead letters of each topic are warnings in each `PERIOD`.
const WARNINGS: u64 = 100;
const PERIOD: Duration = Duration::from_mins(1);

/// For each topic with recent dead letters, when its period began, and how many it has had since.
#[derive(Debug, Default)]
pub(in crate::relay) struct DeadLetterLog(Mutex<BTreeMap<&'static str, (Instant, u64)>>);

impl DeadLetterLog {
    /// Counts a dead letter, and returns whether to log it as a warning.
    pub(in crate::relay) fn warns(&self, topic: &'static str) -> bool {
        self.end_periods();
        let mut topics = self.0.lock();
        let (_, count) = topics.entry(topic).or_insert((Instant::now(), 0));
        *count += 1;
        *count <= WARNINGS
    }

    /// Logs the count of each period that is over, if some of its dead letters had no warning.
    pub(in crate::relay) fn end_periods(&self) {
        self.end(|began| began.elapsed() >= PERIOD);
    }

    pub(in crate::relay) fn end_all_periods(&self) {
        self.end(|_| true);
    }

    fn end(&self, is_over: impl Fn(Instant) -> bool) {
        let ended: Vec<_> = self
            .0
            .lock()
            .extract_if(.., |_, (began, _)| is_over(*began))
            .collect();
        for (topic, (_, count)) in ended {
            if count > WARNINGS {
                let further = count - WARNINGS;
                tracing::warn!(
                    topic,
                    "{further} further dead letters within a minute were logged only at DEBUG"
                );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_topic_has_a_hundred_warnings_a_minute() {
        let log = DeadLetterLog::default();
        let warnings = |topic| (0..150).filter(|_| log.warns(topic)).count();
        assert_eq!(["a", "a", "b"].map(warnings), [100, 0, 100]);
        tokio::time::advance(PERIOD).await;
        assert_eq!(warnings("a"), 100);
    }
}
