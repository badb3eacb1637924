//! The write lock that a relay's connections share, with priority for renewals.
//!
//! SQLite allows one writer. With only its busy handler, a renewal could lose to claims and settles repeatedly until its leases
//! expire. So the relay's connections queue for this lock, and renewals go first.

use tokio::sync::{Mutex, MutexGuard, watch};

#[derive(Debug)]
pub(super) struct WriteLock {
    writer: Mutex<()>,
    /// The number of renewals that are waiting for the lock.
    renewals: watch::Sender<usize>,
}

impl Default for WriteLock {
    fn default() -> Self {
        Self {
            writer: Mutex::default(),
            renewals: watch::Sender::new(0),
        }
    }
}

impl WriteLock {
    /// Acquires the lock for a claim or settle, after all waiting renewals.
    pub(super) async fn acquire(&self) -> MutexGuard<'_, ()> {
        let mut renewals = self.renewals.subscribe();
        loop {
            // The sender lives as long as `self`, so the wait can't fail.
            let _ = renewals.wait_for(|waiting| *waiting == 0).await;
            let guard = self.writer.lock().await;
            if *self.renewals.borrow() == 0 {
                return guard;
            }
        }
    }

    /// Acquires the lock for a renewal. Waits for the current holder, but not for waiting claims and settles.
    pub(super) async fn acquire_priority(&self) -> MutexGuard<'_, ()> {
        let _waiting = Waiting::new(&self.renewals);
        self.writer.lock().await
    }
}

/// Counts a renewal as waiting, until it has the lock or gives up.
struct Waiting<'a>(&'a watch::Sender<usize>);

impl<'a> Waiting<'a> {
    fn new(renewals: &'a watch::Sender<usize>) -> Self {
        renewals.send_modify(|waiting| *waiting += 1);
        Self(renewals)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|waiting| *waiting -= 1);
    }
}
