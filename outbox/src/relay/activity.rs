//! Whether the tasks of a run have anything to do. A relay with many outboxes ends the run of one that has not.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A task that looks for work in the table.
#[derive(Debug, Clone, Copy)]
pub(super) enum Task {
    Claiming,
    HoldingLanes,
    HandingOut,
    Purging,
}

/// All tasks begin as busy.
#[derive(Debug, Default)]
pub(super) struct Activity {
    idle: [AtomicBool; 4],
    /// Those that have come to the end of a step, or have failed.
    looked: [AtomicBool; 4],
    has_claimed: AtomicBool,
}

impl Activity {
    /// The task has found nothing, and waits for new messages.
    pub(super) fn idle(&self, task: Task) {
        self.idle[task as usize].store(true, Relaxed);
        self.looked[task as usize].store(true, Relaxed);
    }

    /// The task has made a step and goes on, or waits for a handler's limits or for the database.
    pub(super) fn busy(&self, task: Task) {
        self.idle[task as usize].store(false, Relaxed);
        self.looked[task as usize].store(true, Relaxed);
    }

    pub(super) fn claimed(&self, task: Task) {
        self.busy(task);
        self.has_claimed.store(true, Relaxed);
    }

    pub(super) fn has_claimed(&self) -> bool {
        self.has_claimed.load(Relaxed)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.idle.iter().all(|idle| idle.load(Relaxed))
    }

    /// Whether each task has made a step, however slow the database is.
    pub(super) fn has_looked(&self) -> bool {
        self.looked.iter().all(|looked| looked.load(Relaxed))
    }
}
