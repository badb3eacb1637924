//! In-process publish notifications, for databases without LISTEN/NOTIFY.
//!
//! The library sees a publish but not its commit, because the caller owns the transaction. After each publish, the relay
//! therefore polls a few times at increasing intervals. If the transaction commits later than that, its message waits for the
//! next regular poll.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep_until, timeout_at},
};
use tokio_util::sync::CancellationToken;

use crate::relay::Run;

/// The intervals between the extra polls that follow a publish. They add up to about a second, the default poll interval.
const POLL_SCHEDULE: [Duration; 8] = [
    Duration::from_millis(4),
    Duration::from_millis(4),
    Duration::from_millis(8),
    Duration::from_millis(16),
    Duration::from_millis(64),
    Duration::from_millis(128),
    Duration::from_millis(256),
    Duration::from_millis(512),
];

/// Triggers the extra polls after each publish, until `done` is cancelled.
pub(crate) async fn run(run: Arc<Run>, published: watch::Receiver<()>, done: CancellationToken) {
    let polling = poll_after_publishes(published, || run.wake.look());
    let _ = done.run_until_cancelled(polling).await;
}

/// Each publish restarts the schedule. However many messages are published, the polls are at least its first interval apart.
async fn poll_after_publishes(mut published: watch::Receiver<()>, mut poll: impl FnMut()) {
    let [shortest, ..] = POLL_SCHEDULE;
    while published.changed().await.is_ok() {
        let mut intervals = POLL_SCHEDULE.iter();
        while let Some(interval) = intervals.next() {
            let due = Instant::now() + *interval;
            if let Ok(Ok(())) = timeout_at(due, published.changed()).await {
                sleep_until(due.min(Instant::now() + shortest)).await;
                published.mark_unchanged();
                intervals = POLL_SCHEDULE.iter();
            }
            poll();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the times of the polls that follow publishes at these times, all in milliseconds.
    async fn polls_after(publishes: impl IntoIterator<Item = u64>) -> Vec<u128> {
        let (sender, published) = watch::channel(());
        let (start, mut polls) = (Instant::now(), Vec::new());
        let publishing = async move {
            for at in publishes {
                sleep_until(start + Duration::from_millis(at)).await;
                sender.send_replace(());
            }
            tokio::time::sleep(Duration::from_secs(5)).await;
        };
        let polling = poll_after_publishes(published, || polls.push(start.elapsed().as_millis()));
        tokio::join!(publishing, polling);
        polls
    }

    #[tokio::test(start_paused = true)]
    async fn a_publish_ends_a_long_interval() {
        let polls = polls_after([0, 500]).await;
        assert_eq!(polls[..9], [4, 8, 16, 32, 96, 224, 480, 504, 508]);
    }

    #[tokio::test(start_paused = true)]
    async fn frequent_publishes_neither_add_polls_nor_postpone_them() {
        let polls = polls_after(0..20).await;
        assert_eq!(polls[..5], [4, 8, 12, 16, 20]);
    }
}
