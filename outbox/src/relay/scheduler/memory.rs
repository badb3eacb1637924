//! The budget for the payloads and headers that a relay holds.
//!
//! A queue may claim while it holds no more bytes than remain free in the budget. One queue therefore gets half of the budget, and however
//! many queues hang, there is room for the next. A queue that holds nothing may always claim one message.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The budget that all outboxes of a relay share.
#[derive(Debug)]
pub(crate) struct Budget {
    size: usize,
    /// The bytes of the rows in flight, and those reserved for running claims.
    used: AtomicUsize,
}

/// One queue's part of the budget.
#[derive(Debug)]
pub(crate) struct QueueBudget {
    budget: Arc<Budget>,
    held: AtomicUsize,
    /// The expected size of the next rows, or 0 before the first claim.
    row_size: AtomicUsize,
}

/// The bytes that a claim may take. Keep it until the claimed rows are in flight.
#[derive(Debug)]
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    pub(crate) bytes: u32,
    /// How many rows are expected to fit. The database would have to read further rows only to leave them out.
    pub(crate) rows: usize,
}

/// Counts the bytes of a row until it is dropped.
#[derive(Debug)]
pub(crate) struct HeldBytes(Arc<QueueBudget>, usize);

impl Budget {
    pub(crate) fn new(size: usize) -> Arc<Self> {
        Arc::new(Self {
            size,
            used: AtomicUsize::new(0),
        })
    }

    pub(crate) fn for_queue(self: &Arc<Self>) -> Arc<QueueBudget> {
        Arc::new(QueueBudget {
            budget: Arc::clone(self),
            held: AtomicUsize::new(0),
            row_size: AtomicUsize::new(0),
        })
    }

    pub(crate) fn is_in_use(&self) -> bool {
        self.used.load(Relaxed) > 0
    }

    fn free(&self) -> usize {
        self.size.saturating_sub(self.used.load(Relaxed))
    }
}

impl QueueBudget {
    /// The part of another queue.
    pub(crate) fn sibling(&self) -> Arc<Self> {
        self.budget.for_queue()
    }

    pub(crate) fn has_room(&self) -> bool {
        self.held.load(Relaxed) <= self.budget.free()
    }

    /// Whether the relay can afford a message beyond the queue's part, for a lane that the other lanes would crowd out.
    pub(crate) fn has_reserve(&self) -> bool {
        self.budget.free() > self.budget.size / 4
    }

    /// Reserves room for one of `claims` claims that begin together. It is always enough for one message.
    pub(crate) fn reserve(&self, claims: usize) -> Reservation {
        let budget = &self.budget;
        let held = self.held.load(Relaxed);
        let mut bytes = 0;
        budget.used.update(Relaxed, Relaxed, |used| {
            let room = budget.size.saturating_sub(used + held) / 2;
            // The driver has its own copy of a claim's rows for a moment.
            bytes = (room.min(budget.size / 4) / claims).clamp(1, u32::MAX as usize);
            used + bytes
        });
        let rows = bytes.checked_div(self.row_size.load(Relaxed));
        Reservation {
            budget: Arc::clone(budget),
            bytes: bytes as u32,
            rows: rows.unwrap_or(usize::MAX).max(1),
        }
    }

    /// Records the sizes of the rows that a claim of `limit` bytes has returned. Returns whether they have reached that limit.
    pub(crate) fn claimed(&self, sizes: impl Iterator<Item = usize>, limit: u32) -> bool {
        let (rows, total, last) = sizes.fold((0, 0, 0), |(rows, total, _), size| {
            (rows + 1, total + size, size)
        });
        let is_cut = total >= limit as usize;
        if let Some(average) = total.checked_div(rows) {
            // The last row may be the first of many large ones.
            let size = if is_cut { average.max(last) } else { average };
            self.row_size.store(size, Relaxed);
        }
        is_cut
    }

    pub(crate) fn hold(self: &Arc<Self>, bytes: usize) -> HeldBytes {
        self.held.fetch_add(bytes, Relaxed);
        self.budget.used.fetch_add(bytes, Relaxed);
        HeldBytes(Arc::clone(self), bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.used.fetch_sub(self.bytes as usize, Relaxed);
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.0.held.fetch_sub(self.1, Relaxed);
        self.0.budget.used.fetch_sub(self.1, Relaxed);
    }
}
