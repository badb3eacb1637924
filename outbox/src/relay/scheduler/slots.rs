//! The relay's slots for calls, and how many rows can start in them soon.
//!
//! A claimed row is hidden from other relays. Unless the application sets a prefetch, a claim therefore takes rows for the free slots, and
//! beyond those only as many as the handler has just finished quickly.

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
use crate::{relay::support::locked, row::lane::LANES};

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
    /// If a claim had to wait, the value of `Slots::ended` at which it is the handler's turn. Otherwise 0.
    turn_at: AtomicU64,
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

    pub(crate) fn are_idle(&self) -> bool {
        self.permits.available_permits() == self.size
    }

    /// How many more rows of an unordered topic can start soon. Each call of its handler takes `batch` rows.
    pub(crate) fn startable(&self, handler: &Limiter, batch: usize) -> usize {
        let waiting = handler.waiting();
        let usable = self.permits.available_permits().min(handler.free_slots());
        let free = usable
            .saturating_sub(waiting.div_ceil(batch))
            .min(self.free());
        let ahead = match handler.demand.ahead(free > 0) {
            // Topping up after every call would take many small claims.
            ahead if waiting <= ahead / 2 => (ahead - waiting) / batch,
            _ => 0,
        };
        (free + ahead)
            .max(usize::from(waiting == 0 && self.has_turn(handler)))
            .saturating_mul(batch)
    }

    /// The same for an ordered topic. Its claims also return rows that have to wait for their key, and its lanes limit those.
    pub(crate) fn startable_in_lanes(&self, handler: &Limiter, batch: usize) -> usize {
        let has_free = self.free() > 0;
        if handler.demand.ahead(has_free) > 0 {
            usize::MAX
        } else if has_free || (handler.queued() == 0 && self.has_turn(handler)) {
            (2 * self.size).max(LANES).saturating_mul(batch)
        } else {
            0
        }
    }

    /// Records that the handler has due rows, but may claim none. After the end of any call, it may claim without a free slot. Otherwise
    /// another handler could keep all slots forever, by always having rows that wait for them.
    pub(crate) fn wait_for_turn(&self, handler: &Limiter) {
        let next = self.ended.load(Relaxed) + 1;
        let _ = handler
            .demand
            .turn_at
            .compare_exchange(0, next, Relaxed, Relaxed);
    }

    fn has_turn(&self, handler: &Limiter) -> bool {
        (1..=self.ended.load(Relaxed)).contains(&handler.demand.turn_at.load(Relaxed))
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

    /// How many rows may wait for a slot. If one is free, the claims are too small for the handler, so the number doubles.
    pub(crate) fn ahead(&self, has_free_slot: bool) -> usize {
        let recent = locked(&self.recent);
        let rows = recent.current.max(recent.previous) as usize;
        match recent.began.map_or(SLOW, |began| began.elapsed()) {
            age if age < SLOW && has_free_slot => 2 * rows,
            age if age < 2 * TARGET_BUFFER => rows,
            _ => 0,
        }
    }

    /// Records that the handler has had its claim, or needs none any more.
    pub(crate) fn end_wait(&self) {
        self.turn_at.store(0, Relaxed);
    }
}
