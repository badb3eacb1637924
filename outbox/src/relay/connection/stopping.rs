//! Stops a task between two of its statements.
//!
//! Dropping a future closes its connection, but the server may still commit the statement. A task that then released a lock or a lease on
//! a new connection could be overtaken by its own acquisition. So a stop signal cancels waits, and never a statement that has been sent.
//! The statement's timeout and the shutdown's deadline still apply.

use std::{
    future::{pending, poll_fn},
    pin::pin,
    sync::Arc,
    task::Poll,
};

use tokio_util::sync::CancellationToken;

tokio::task_local! {
    /// The signal of the enclosing [`until_stopped`]. Each statement in progress holds a further reference.
    static STOP: Arc<CancellationToken>;
}

/// Runs `work` until `stop` is cancelled and none of its statements is in progress. Returns `None` if it did not complete.
pub(in crate::relay) async fn until_stopped<T>(
    stop: &CancellationToken,
    work: impl Future<Output = T>,
) -> Option<T> {
    let signal = Arc::new(stop.clone());
    let mut work = Box::pin(STOP.scope(Arc::clone(&signal), work));
    let mut stopped = pin!(stop.cancelled());
    let without_statements = Arc::strong_count(&signal);
    let may_end = || stop.is_cancelled() && Arc::strong_count(&signal) == without_statements;
    poll_fn(|context| {
        if !may_end()
            && let Poll::Ready(done) = work.as_mut().poll(context)
        {
            return Poll::Ready(Some(done));
        }
        if stopped.as_mut().poll(context).is_ready() && may_end() {
            Poll::Ready(None)
        } else {
            Poll::Pending
        }
    })
    .await
}

/// Never completes if the task has been stopped, so that it begins no further operation.
pub(super) async fn before_operation() {
    if STOP.try_with(|stop| stop.is_cancelled()) == Ok(true) {
        pending().await
    }
}

/// Keeps the task running until the returned guard is dropped.
pub(super) fn during_statement() -> impl Sized {
    STOP.try_with(Arc::clone)
}
