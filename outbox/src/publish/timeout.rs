//! A time limit that is hardly ever reached, and so should cost next to nothing.

use std::{
    cell::Cell,
    pin::Pin,
    task::{Context, Waker},
    time::Duration,
};

use tokio::time::{Sleep, sleep};

thread_local! {
    /// The last timer that this thread had no more use for. tokio wakes one of its threads for a timer that ends before all others, as
    /// that of each publish would in a program that has no others.
    static EARLIER: Cell<Option<Pin<Box<Sleep>>>> = const { Cell::new(None) };
}

/// The answer, unless it takes longer.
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
    // From now on it neither wakes the caller's task nor keeps it.
    let _ = timer.as_mut().poll(&mut Context::from_waker(Waker::noop()));
    // A thread that ends needs none.
    let _ = EARLIER.try_with(|earlier| earlier.set(Some(timer)));
    Some(answer)
}
