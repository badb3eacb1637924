//! The relay's slots for calls.
//!
//! Until it ends, a first attempt that hangs looks like a slow one, so a burst of them would take every slot until its timeout. A relay
//! with several handlers therefore keeps a tenth of its slots from any single one. Each handler has a few permits of its own, and all
//! share the common ones. A call needs one of these permits, and then a slot.
//!
//! With 64 slots, there are 56 common permits, and two for each handler. A busy handler gets 58 slots, and three handlers can hang at
//! once before a fourth has to wait. A lower default for each handler's `concurrency` would also limit the prefetch of the fast ones.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};

use tokio::sync::{Notify, Semaphore, SemaphorePermit, futures::Notified};

use super::{
    breaker::{Breaker, Room},
    capacity::Capacity,
    limits::Limiter,
};
use crate::relay::status::counts::Counted;

/// The slots that all outboxes of a relay share.
#[derive(Debug)]
pub(crate) struct Slots {
    permits: Semaphore,
    size: usize,
    /// `None` if the relay has a single handler, or fewer than ten slots.
    reserve: Option<Reserve>,
    /// The running calls of [marked](super::allowance) messages.
    marked_calls: AtomicUsize,
    /// The free slots that claimed rows are about to take.
    promised: AtomicUsize,
    /// The number of calls that have ended.
    ended: AtomicU64,
    has_ended: Notify,
    pub(crate) breaker: Breaker,
}

#[derive(Debug)]
struct Reserve {
    common: Semaphore,
    /// By the number of the handler.
    own: Box<[Semaphore]>,
}

/// A slot, and the permit that its call needed in order to take it.
pub(super) type Slot<'a> = [Option<SemaphorePermit<'a>>; 2];

/// One handler's wait for a slot.
#[derive(Debug, Default)]
pub(crate) struct Demand {
    /// If a claim had to wait, the value of `Slots::ended` from which the handler is owed a call. Otherwise 0.
    owed_from: AtomicU64,
}

impl Slots {
    pub(crate) fn new(size: usize, handlers: usize) -> Self {
        let kept = kept_of(size);
        let reserve = (handlers > 1 && kept > 0).then(|| {
            let own = (kept / 3).max(1);
            Reserve {
                common: Semaphore::new(size - kept - own),
                own: (0..handlers).map(|_| Semaphore::new(own)).collect(),
            }
        });
        Self {
            permits: Semaphore::new(size),
            size,
            reserve,
            marked_calls: AtomicUsize::new(0),
            promised: AtomicUsize::new(0),
            ended: AtomicU64::new(0),
            has_ended: Notify::new(),
            breaker: Breaker::default(),
        }
    }

    pub(crate) fn free(&self) -> usize {
        self.permits
            .available_permits()
            .saturating_sub(self.promised.load(Relaxed))
    }

    /// The free slots that this handler may take. A promise to another handler never covers its own permits.
    pub(crate) fn free_for(&self, handler: &Limiter) -> usize {
        let [own, common] = self.available_to(handler);
        let own = own.min(self.permits.available_permits());
        self.free().min(own.saturating_add(common)).max(own)
    }

    /// How many more calls of this handler the relay's concurrency and its own allow.
    pub(crate) fn idle_for(&self, handler: &Limiter) -> usize {
        let [own, common] = self.available_to(handler);
        let idle = self.permits.available_permits();
        idle.min(own + common).min(handler.free_slots())
    }

    /// The handler's own permits that are available, and the common ones.
    fn available_to(&self, handler: &Limiter) -> [usize; 2] {
        self.reserve.as_ref().map_or([0, usize::MAX], |reserve| {
            [&reserve.own[handler.number], &reserve.common].map(Semaphore::available_permits)
        })
    }

    /// The most calls of this handler that can run at once.
    pub(crate) fn size_for(&self, handler: &Limiter) -> usize {
        let kept = self.reserve.as_ref().map_or(0, |_| kept_of(self.size));
        (self.size - kept).min(handler.concurrency().unwrap_or(usize::MAX))
    }

    /// Takes a slot if one is free that no other task is waiting for.
    pub(super) fn try_take(&self, handler: &Limiter) -> Option<Slot<'_>> {
        let permit = match &self.reserve {
            Some(Reserve { common, own }) => {
                let own = own[handler.number].try_acquire();
                Some(own.or_else(|_| common.try_acquire()).ok()?)
            }
            None => None,
        };
        Some([permit, Some(self.permits.try_acquire().ok()?)])
    }

    pub(super) async fn take(&self, handler: &Limiter) -> Slot<'_> {
        // No semaphore is ever closed.
        let permit = match &self.reserve {
            Some(Reserve { common, own }) => tokio::select! {
                biased;
                permit = own[handler.number].acquire() => permit.ok(),
                permit = common.acquire() => permit.ok(),
            },
            None => None,
        };
        [permit, self.permits.acquire().await.ok()]
    }

    /// Whether marked messages have half of the slots.
    pub(super) fn has_many_marked_calls(&self) -> bool {
        self.marked_calls.load(Relaxed) >= self.size / 2
    }

    pub(super) fn count_marked_call(&self) -> Counted<'_> {
        Counted::new(&self.marked_calls)
    }

    /// How much of the relay is unused: its free slots, or its capacity for rows if that is scarcer.
    pub(crate) fn room(&self, rows: Capacity) -> Room {
        Room {
            size: self.size,
            free: self.permits.available_permits().min(rows.free(self.size)),
        }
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
        let calls = calls.min(self.free_for(handler)).min(handler.free_slots());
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

/// The slots that no single handler may take, if there are several.
fn kept_of(size: usize) -> usize {
    size / 10
}

impl Demand {
    /// Records that the handler has had its claim, or needs none any more.
    pub(crate) fn end_wait(&self) {
        self.owed_from.store(0, Relaxed);
    }
}
