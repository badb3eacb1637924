//! Guards against user code that panics, panics when it is dropped, or never finishes.

use std::{any::Any, panic::AssertUnwindSafe, time::Duration};

use crate::{
    handler::Failed,
    meter,
    relay::{Run, counts::add},
};

impl Run {
    /// Counts a panic in a handler or sink, and turns it into a failed attempt.
    pub(super) fn panicked(&self, topic: &'static str, panic: Box<dyn Any + Send>) -> Failed {
        add(&self.counters.panicked, 1);
        meter::panicked(topic);
        let failed = Failed::panicked(&*panic);
        dropped(panic);
        failed
    }
}

/// Waits until an attempt's timeout has elapsed, and returns the timeout. Never returns if there is none.
pub(super) async fn out_of_time(timeout: Option<Duration>) -> Duration {
    match timeout {
        Some(timeout) => tokio::time::sleep(timeout).await,
        None => std::future::pending().await,
    }
    timeout.unwrap_or_default()
}

/// Drops a value from user code. A panic in its `Drop` must not lose the outcome of the delivery.
pub(crate) fn dropped<T>(value: T) {
    if let Err(panic) = std::panic::catch_unwind(AssertUnwindSafe(|| drop(value))) {
        tracing::error!("a value owned by a handler panicked while it was being dropped");
        // Dropping the panic's payload could panic again.
        std::mem::forget(panic);
    }
}
