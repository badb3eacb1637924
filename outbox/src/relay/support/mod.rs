//! Small helpers that all parts of the relay use. They import none of those parts.

#[cfg(feature = "_relay")]
pub(super) mod breaks;
pub(super) mod error_text;
pub(super) mod log_limit;

use std::panic::AssertUnwindSafe;

use tokio::task::{JoinError, JoinHandle};

/// Drops a value from user code. A panic in its `Drop` must not lose the outcome of the delivery.
pub(crate) fn dropped<T>(value: T) {
    if let Err(panic) = std::panic::catch_unwind(AssertUnwindSafe(|| drop(value))) {
        tracing::error!("a value owned by a handler panicked while it was being dropped");
        // Dropping the panic's payload could panic again.
        std::mem::forget(panic);
    }
}

/// Reduces a text to one short line. A text that the database refused would keep the relay out of the register.
pub(super) fn label(text: &str) -> String {
    text.trim()
        .chars()
        .filter(|c| !c.is_control())
        .take(200)
        .collect()
}

/// Waits for one of the relay's tasks, and returns its result.
pub(super) async fn joined<T>(task: JoinHandle<T>) -> T {
    unwrapped(task.await).await
}

/// Returns a task's result, or resumes its panic. The relay never aborts a task that it joins, so there is no other error to report.
pub(super) async fn unwrapped<T>(ended: Result<T, JoinError>) -> T {
    match ended.map_err(JoinError::try_into_panic) {
        Ok(result) => result,
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        // The runtime is shutting down, and this task with it.
        Err(Err(_)) => std::future::pending().await,
    }
}

/// Spawns a task off the hot path. tokio would otherwise compile its machinery again for each type of future.
pub(super) fn spawn_boxed<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(futures_util::FutureExt::boxed(task))
}

/// The same in a tracker.
pub(super) fn spawn_tracked(
    tasks: &tokio_util::task::TaskTracker,
    task: impl Future<Output = ()> + Send + 'static,
) {
    tasks.spawn(futures_util::FutureExt::boxed(task));
}
