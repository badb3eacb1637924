//! Bounded waits for conditions, used instead of fixed sleeps.

use std::{
    fmt::Debug,
    future::Future,
    time::{Duration, Instant},
};

use tokio::sync::watch;

/// A duration in milliseconds.
#[must_use]
pub const fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

/// A duration in seconds.
#[must_use]
pub const fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

/// Longer than any working operation takes, even on a loaded machine.
pub const LONG: Duration = secs(30);

/// The lease for tests in which it must not be lost. A renewal may have only three eighths of a lease left, and waits a quarter of a
/// lease for its response. With this lease, it is on time even if the relay or its server stalls for a second.
pub const SAFE_LEASE: Duration = secs(4);

/// A timeout that a test needs to fire for an operation that hangs, but not for one that is merely slow.
pub const SAFE_TIMEOUT: Duration = secs(3);

/// Far longer than any test waits. Give it to whatever must not be the cause of an outcome, such as the next poll or the end
/// of a lease, and wait for that outcome with [`LONG`].
pub const HARDLY_EVER: Duration = secs(600);

/// Waits until `probe` returns a value that satisfies `condition`, and returns that value.
///
/// # Panics
///
/// If that takes longer than `timeout`. The panic message shows the last value.
#[track_caller]
pub fn eventually<T, P, F>(
    timeout: Duration,
    mut probe: P,
    condition: impl Fn(&T) -> bool,
) -> impl Future<Output = T>
where
    T: Debug,
    P: FnMut() -> F,
    F: Future<Output = T>,
{
    let caller = std::panic::Location::caller();
    async move {
        let start = Instant::now();
        loop {
            let asked = Instant::now();
            let found = probe().await;
            if condition(&found) {
                return found;
            }
            assert!(
                start.elapsed() < timeout,
                "still {found:?} after {timeout:?}, waited for at {caller}"
            );
            // Long waits poll less often, which leaves the processor to the work that they wait for.
            let longest = (10 * asked.elapsed()).max(millis(100));
            tokio::time::sleep((start.elapsed() / 20).clamp(millis(10), longest)).await;
        }
    }
}

/// Fails the test if `future` takes longer than `timeout`.
///
/// # Panics
///
/// If the timeout elapses.
#[track_caller]
pub fn within<T>(timeout: Duration, future: impl Future<Output = T>) -> impl Future<Output = T> {
    let caller = std::panic::Location::caller();
    async move {
        match tokio::time::timeout(timeout, future).await {
            Ok(done) => done,
            Err(_) => panic!("no end after {timeout:?}, waited for at {caller}"),
        }
    }
}

/// A gate that blocks handlers until the test opens it. It then stays open.
#[derive(Debug, Clone)]
pub struct Gate(watch::Sender<bool>);

impl Default for Gate {
    fn default() -> Self {
        Self(watch::Sender::new(false))
    }
}

impl Gate {
    /// A closed gate.
    #[must_use]
    pub fn closed() -> Self {
        Self::default()
    }

    /// Lets all current and future waiters through.
    pub fn open(&self) {
        self.0.send_replace(true);
    }

    /// Whether it is open.
    #[must_use]
    pub fn is_open(&self) -> bool {
        *self.0.borrow()
    }

    /// Waits until the gate is open.
    pub async fn pass(&self) {
        let mut opened = self.0.subscribe();
        // The sender lives as long as `self`, so this can't fail.
        let _ = opened.wait_for(|open| *open).await;
    }
}
