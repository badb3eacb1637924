//! Keeps handlers that block their thread from starving the relay's statements.
//!
//! Tokio runs dozens of ready tasks before it looks at timers and sockets. If each of them blocks, the times add up, for every round trip
//! of a renewal. So if deliveries block while a renewal is late, they all take a *break*, which ends when the renewal has returned.
//! Any other statement is late after a third of its timeout. As long as nothing is late, handlers run as fast as they can.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    task::{Poll, Waker},
    time::Duration,
};

use parking_lot::Mutex;
use slab::Slab;
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};

use super::spawn_boxed;

/// A poll of this length counts as blocking.
const BLOCKING: Duration = Duration::from_millis(1);

/// Upper limit on the blocked time before a break. The hold on a lane does not grow with the lease.
const MOST_BLOCKED: Duration = Duration::from_millis(300);

/// The breaks of all deliveries of a relay.
#[derive(Debug)]
pub(crate) struct Breaks {
    /// The blocked time after which a break begins.
    after: Duration,
    /// Changes only while `state` is locked.
    is_on: AtomicBool,
    state: Mutex<State>,
    /// Signals that a late statement has returned.
    has_returned: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// For each expected statement, the time from which it is late.
    late_at: Slab<Instant>,
    /// How long deliveries have blocked since a statement became late, or since the last break.
    blocked: Duration,
    waiting: Vec<Waker>,
}

/// A statement that has to return in time. Drop this value when it has.
#[derive(Debug)]
pub(crate) struct Expected<'b> {
    breaks: &'b Breaks,
    key: usize,
}

impl Breaks {
    pub(crate) fn new(lease: Duration) -> Arc<Self> {
        Arc::new(Self {
            after: MOST_BLOCKED.min(lease / 20),
            is_on: AtomicBool::new(false),
            state: Mutex::default(),
            has_returned: Notify::new(),
        })
    }

    /// Expects a statement, which is late if it has not returned by this time.
    pub(crate) fn expect(&self, late_at: Instant) -> Expected<'_> {
        Expected {
            breaks: self,
            key: self.state.lock().late_at.insert(late_at),
        }
    }

    /// Runs a delivery, but does not poll it during a break.
    pub(crate) fn between_polls<F: Future>(
        self: &Arc<Self>,
        mut delivery: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        poll_fn(move |context| {
            if self.is_on.load(Ordering::Relaxed) {
                let mut state = self.state.lock();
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
        let mut state = self.state.lock();
        if !state.is_late() {
            state.blocked = Duration::ZERO;
            return;
        }
        state.blocked += took;
        if state.blocked >= self.after && !self.is_on.swap(true, Ordering::Relaxed) {
            let longest = state.blocked;
            drop(state);
            spawn_boxed(Break(Arc::clone(self)).take(longest));
        }
    }
}

impl State {
    fn is_late(&self) -> bool {
        let now = Instant::now();
        self.late_at.iter().any(|(_, at)| *at <= now)
    }
}

impl Drop for Expected<'_> {
    fn drop(&mut self) {
        let mut state = self.breaks.state.lock();
        state.late_at.remove(self.key);
        if self.breaks.is_on.load(Ordering::Relaxed) {
            self.breaks.has_returned.notify_one();
        }
    }
}

/// Ends the break when it is dropped, also with its runtime.
struct Break(Arc<Breaks>);

impl Break {
    /// The length is limited, because a statement can be waiting for the transaction of a handler.
    async fn take(self, longest: Duration) {
        let returned = async {
            while self.0.state.lock().is_late() {
                self.0.has_returned.notified().await;
            }
        };
        let _ = timeout(longest, returned).await;
    }
}

impl Drop for Break {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        self.0.is_on.store(false, Ordering::Relaxed);
        state.blocked = Duration::ZERO;
        let waiting = std::mem::take(&mut state.waiting);
        drop(state);
        waiting.into_iter().for_each(Waker::wake);
    }
}
