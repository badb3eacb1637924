//! In-process publish notifications, for databases without LISTEN/NOTIFY.
//!
//! The library sees a publish but not its commit, because the caller owns the transaction. After each publish, the relay
//! therefore polls a few times at increasing intervals. If the transaction commits later than that, its message waits for the
//! next regular poll.

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;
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

/// Triggers the extra polls after each publish, until `done` is cancelled. However many messages are published, these polls are
/// at least the first interval of `POLL_SCHEDULE` apart.
pub(crate) async fn run(
    run: Arc<Run>,
    mut published: watch::Receiver<()>,
    done: CancellationToken,
) {
    let looking = async {
        while published.changed().await.is_ok() {
            let mut looks = POLL_SCHEDULE.iter();
            while let Some(interval) = looks.next() {
                tokio::time::sleep(*interval).await;
                run.wake.look();
                if published.has_changed().unwrap_or(false) {
                    published.mark_unchanged();
                    looks = POLL_SCHEDULE.iter();
                }
            }
        }
    };
    let _ = done.run_until_cancelled(looking).await;
}
