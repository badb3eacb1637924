//! Keeps handlers that block their thread from starving the relay's statements.
//!
//! Tokio runs dozens of ready tasks before it looks at timers and sockets. If each of them blocks, the times add up, for every round trip
//! of a renewal. So once deliveries have blocked for a while, they all take a *break*, in which the relay finishes its statements.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    task::{Poll, Waker},
    time::Duration,
};

use tokio::time::{Instant, sleep, timeout};

use crate::relay::{
    status::counts::Counted,
    support::{locked, spawn_boxed},
};

/// A poll of this length counts as blocking.
const BLOCKING: Duration = Duration::from_millis(1);

/// How often a break checks for statements. It ends after two checks without one, because a task can be between two statements.
const CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Upper limit on the blocked time between two breaks. The limits of statements and lanes do not grow with the lease.
const MOST_BLOCKED: Duration = Duration::from_millis(300);

/// The breaks of all deliveries of a relay.
#[derive(Debug)]
pub(in crate::relay) struct Breaks {
    /// The blocked time after which a break begins.
    after: Duration,
    /// Changes only while `state` is locked.
    is_on: AtomicBool,
    state: Mutex<State>,
    operations: AtomicUsize,
}

#[derive(Debug, Default)]
struct State {
    blocked: Duration,
    waiting: Vec<Waker>,
}

impl Breaks {
    pub(in crate::relay) fn new(lease: Duration) -> Arc<Self> {
        Arc::new(Self {
            after: MOST_BLOCKED.min(lease / 20),
            is_on: AtomicBool::new(false),
            state: Mutex::default(),
            operations: AtomicUsize::new(0),
        })
    }

    /// Makes breaks wait for a database operation, until the result is dropped.
    pub(in crate::relay) fn operation(&self) -> Counted<'_> {
        Counted::new(&self.operations)
    }

    /// Runs a delivery, but does not poll it during a break.
    pub(super) fn between_polls<F: Future>(
        self: &Arc<Self>,
        mut delivery: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |context| {
            if self.is_on.load(Ordering::Relaxed) {
                let mut state = locked(&self.state);
                if self.is_on.load(Ordering::Relaxed) {
                    state.waiting.push(context.waker().clone());
                    return Poll::Pending;
                }
            }
            let began = Instant::now();
            let poll = delivery.as_mut().poll(context);
            let took = began.elapsed();
            if took >= BLOCKING {
                self.blocked_for(took);
            }
            poll
        })
    }

    fn blocked_for(self: &Arc<Self>, took: Duration) {
        let mut state = locked(&self.state);
        state.blocked += took;
        if state.blocked >= self.after && !self.is_on.swap(true, Ordering::Relaxed) {
            let longest = state.blocked;
            drop(state);
            spawn_boxed(Break(Arc::clone(self)).take(longest));
        }
    }
}

/// Ends the break when it is dropped, also with its runtime.
struct Break(Arc<Breaks>);

impl Break {
    /// The length is limited, because a statement can be waiting for the transaction of a handler.
    async fn take(self, longest: Duration) {
        let quiet = async {
            let mut checks = 0;
            while checks < 2 {
                sleep(CHECK_INTERVAL).await;
                checks = match self.0.operations.load(Ordering::Relaxed) {
                    0 => checks + 1,
                    _ => 0,
                };
            }
        };
        let _ = timeout(longest, quiet).await;
    }
}

impl Drop for Break {
    fn drop(&mut self) {
        let mut state = locked(&self.0.state);
        self.0.is_on.store(false, Ordering::Relaxed);
        let State { waiting, .. } = std::mem::take(&mut *state);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }
}
