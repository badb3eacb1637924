//! A timeout that is optimized for the case in which it does not fire.

use std::{
    cell::Cell,
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};

use tokio::time::{Sleep, sleep};

thread_local! {
    /// The last timer that this thread finished with, kept registered on purpose. tokio wakes one of its threads whenever a new timer
    /// has the earliest deadline. In a program with no other timers, that would happen on every publish.
    static EARLIER: Cell<Option<Pin<Box<Sleep>>>> = const { Cell::new(None) };
}

/// Awaits `answer`, or returns `None` if it takes longer than `limit`.
pub(super) async fn within<T>(
    limit: Duration,
    answer: Pin<&mut impl Future<Output = T>>,
) -> Option<T> {
    let mut timer = Box::pin(sleep(limit));
    let answer = tokio::select! {
        biased;
        answer = answer => answer,
        () = &mut timer => return None,
    };
    // Replace the waker, so that the timer neither wakes the caller's task nor keeps it alive.
    let _ = timer.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    // This fails only if the thread is exiting, and then the timer is not needed.
    let _ = EARLIER.try_with(|earlier| earlier.set(Some(timer)));
    Some(answer)
}
