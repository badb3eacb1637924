//! The relay's slots for calls, and the speed at which each handler frees them.

use std::{
    sync::{
        Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use tokio::{
    sync::{Notify, Semaphore, futures::Notified},
    time::Instant,
};

use super::{limits::Limiter, prefetch::TARGET_BUFFER};
use crate::relay::support::locked;

/// Calls of this length gain nothing from rows that are claimed ahead. Quick calls are also forgotten after this time.
const SLOW: Duration = Duration::from_secs(1);

/// The slots that all outboxes of a relay share.
#[derive(Debug)]
pub(crate) struct Slots {
    pub(super) permits: Semaphore,
    size: usize,
    /// The free slots that claimed rows are about to take.
    promised: AtomicUsize,
    /// The number of calls that have ended.
    ended: AtomicU64,
    has_ended: Notify,
}

/// What one handler needs beyond the free slots.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    recent: Mutex<Recent>,
    /// If a claim had to wait, the value of `Slots::ended` from which the handler is owed a call. Otherwise 0.
    owed_from: AtomicU64,
}

/// How many rows a handler has recently finished within [`TARGET_BUFFER`].
#[derive(Debug, Clone, Copy)]
pub(crate) struct Speed {
    pub(crate) rows: usize,
    /// False if no quick call has ended for a moment. The handler may be hanging, or may only have run out of rows.
    pub(crate) is_current: bool,
}

/// The rows that were finished quickly, in periods of [`TARGET_BUFFER`].
#[derive(Debug, Default)]
struct Recent {
    began: Option<Instant>,
    current: f32,
    previous: f32,
}

impl Slots {
    pub(crate) fn new(size: usize) -> Self {
        Self {
            permits: Semaphore::new(size),
            size,
            promised: AtomicUsize::new(0),
            ended: AtomicU64::new(0),
            has_ended: Notify::new(),
        }
    }

    pub(crate) fn free(&self) -> usize {
        self.permits
            .available_permits()
            .saturating_sub(self.promised.load(Relaxed))
    }

    /// How many more calls of this handler the relay's concurrency and its own allow.
    pub(crate) fn idle_for(&self, handler: &Limiter) -> usize {
        self.permits.available_permits().min(handler.free_slots())
    }

    pub(crate) fn are_idle(&self) -> bool {
        self.permits.available_permits() == self.size
    }

    /// Records that the handler has due rows, but may claim none. After the end of any call, it may claim without a free slot. Otherwise
    /// another handler could keep all slots forever, by always having rows that wait for them.
    pub(crate) fn wait_for_slot(&self, handler: &Limiter) {
        let next = self.ended.load(Relaxed) + 1;
        let _ = handler
            .demand
            .owed_from
            .compare_exchange(0, next, Relaxed, Relaxed);
    }

    pub(crate) fn owes_a_call(&self, handler: &Limiter) -> bool {
        (1..=self.ended.load(Relaxed)).contains(&handler.demand.owed_from.load(Relaxed))
    }

    /// Keeps the next claim from counting on the slots that these new calls will take. Returns how many of them must call
    /// [`end_promise`](Self::end_promise).
    pub(crate) fn promise(&self, handler: &Limiter, calls: usize) -> usize {
        let calls = calls.min(self.free()).min(handler.free_slots());
        self.promised.fetch_add(calls, Relaxed);
        calls
    }

    pub(crate) fn end_promise(&self) {
        self.promised.fetch_sub(1, Relaxed);
    }

    pub(super) fn call_ended(&self) {
        self.ended.fetch_add(1, Relaxed);
        self.has_ended.notify_waiters();
    }

    /// Completes at the first end of a call after this one, even if it is polled later.
    pub(crate) fn next_end(&self) -> Notified<'_> {
        self.has_ended.notified()
    }
}

impl Demand {
    /// Records that rows have been finished by a call that began at this time.
    pub(crate) fn finished(&self, rows: u32, began: Instant) {
        let now = Instant::now();
        // Slow calls that began together also end together, which must not look like a high rate.
        let weight = match now - began {
            took if took <= TARGET_BUFFER => 1.0,
            took if took < SLOW => TARGET_BUFFER.div_duration_f32(took),
            _ => return,
        };
        let mut recent = locked(&self.recent);
        let age = recent.began.map_or(SLOW, |began| now - began);
        if age >= TARGET_BUFFER {
            *recent = Recent {
                began: Some(now),
                current: 0.0,
                previous: if age < SLOW { recent.current } else { 0.0 },
            };
        }
        recent.current += rows as f32 * weight;
    }

    pub(crate) fn speed(&self) -> Speed {
        let recent = locked(&self.recent);
        let age = recent.began.map_or(SLOW, |began| began.elapsed());
        let rows = recent.current.max(recent.previous) as usize;
        Speed {
            rows: if age < SLOW { rows } else { 0 },
            is_current: age < 2 * TARGET_BUFFER,
        }
    }

    /// Records that the handler has had its claim, or needs none any more.
    pub(crate) fn end_wait(&self) {
        self.owed_from.store(0, Relaxed);
    }
}
