//! Guards against user code that panics, panics when it is dropped, or never finishes.

use std::{any::Any, time::Duration};

use crate::{
    handler::Failed,
    meter,
    relay::{Run, status::counts::add, support::dropped},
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
