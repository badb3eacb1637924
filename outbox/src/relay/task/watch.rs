//! Watches a database that is a file for commits. That finds the messages of other processes before the next poll.

use std::time::Duration;

use tokio::{
    sync::watch::Receiver,
    time::{Instant, timeout_at},
};

use crate::relay::{
    connection::{Connection, with_session},
    setup::Setup,
    state::wake::{Reasons, Wake},
};

/// The watch rests once the relay has found only the messages of its own process for this long.
const QUIET: Duration = Duration::from_secs(3);

const RESTING_INTERVAL: Duration = Duration::from_millis(250);

/// One task's watch.
pub(crate) struct Watch<'r> {
    wake: &'r Wake,
    /// `None` if the store does not watch for commits.
    interval: Option<Duration>,
    /// Signals that a publish in this process may have committed.
    requests: Receiver<()>,
    checked_at: Instant,
}

impl<'r> Watch<'r> {
    pub(crate) fn new(setup: &Setup, wake: &'r Wake) -> Self {
        Self {
            wake,
            interval: setup.store.watch_interval(),
            requests: wake.check_file.subscribe(),
            checked_at: Instant::now(),
        }
    }

    /// Waits until the store detects a commit. Never completes if the store does not watch for commits.
    pub(crate) async fn committed(&mut self, connection: &mut Connection) {
        loop {
            self.check_is_due().await;
            if self.has_changed(connection).await {
                return;
            }
        }
    }

    /// Waits until the store detects a commit, the claiming task is woken, or it is time `until`. Returns `None` in the last case.
    pub(crate) async fn committed_or_woken(
        &mut self,
        connection: &mut Connection,
        until: Instant,
    ) -> Option<Reasons<usize>> {
        let wake = self.wake;
        // Under a load from another process, more rows have arrived during the last claim.
        let mut is_due = self.interval.is_some() && !self.is_resting();
        while !(is_due && self.has_changed(connection).await) {
            // A signal must not cancel the statement.
            tokio::select! {
                biased;
                woken = timeout_at(until, wake.claims.next()) => return woken.ok(),
                () = self.check_is_due() => is_due = true,
            }
        }
        Some(Reasons {
            look: true,
            ..Reasons::default()
        })
    }

    async fn check_is_due(&mut self) {
        let interval = match self.interval {
            None => return std::future::pending().await,
            Some(_) if self.is_resting() => RESTING_INTERVAL,
            Some(interval) => interval,
        };
        let _ = timeout_at(self.checked_at + interval, self.requests.changed()).await;
    }

    async fn has_changed(&mut self, connection: &mut Connection) -> bool {
        self.checked_at = Instant::now();
        let changed = with_session!(connection, "watching for messages", |session| session
            .changed());
        // If this is an error, the next probe reports it.
        !matches!(changed, Ok(false))
    }

    fn is_resting(&self) -> bool {
        let awaited = self.wake.awaited.as_ref();
        awaited.is_some_and(|awaited| awaited.lock().surprised_at.elapsed() >= QUIET)
    }
}
