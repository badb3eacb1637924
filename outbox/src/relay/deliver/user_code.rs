//! The timeout of a call of user code.

use std::time::Duration;

/// Waits until an attempt's timeout has elapsed, and returns the timeout. Never returns if there is none.
pub(super) async fn out_of_time(timeout: Option<Duration>) -> Duration {
    match timeout {
        Some(timeout) => tokio::time::sleep(timeout).await,
        None => std::future::pending().await,
    }
    timeout.unwrap_or_default()
}
