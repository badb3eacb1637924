//! Tracks whether the tasks of a run have work. A relay with many outboxes ends an outbox's run when all its tasks are idle.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// A task that looks for work in the table.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Task {
    Claiming,
    HoldingLanes,
    FanningOut,
    Purging,
}

/// The activity of a run's tasks. All tasks start out busy.
#[derive(Debug, Default)]
pub(crate) struct Activity {
    idle: [AtomicBool; 4],
    /// The tasks that have finished at least one step, successfully or not.
    looked: [AtomicBool; 4],
    has_claimed: AtomicBool,
}

impl Activity {
    /// Records that the task found no work and is waiting for new messages.
    pub(crate) fn idle(&self, task: Task) {
        self.idle[task as usize].store(true, Relaxed);
        self.looked[task as usize].store(true, Relaxed);
    }

    /// Records that the task finished a step and is continuing, or is waiting for a handler's limits or for the database.
    pub(crate) fn busy(&self, task: Task) {
        self.idle[task as usize].store(false, Relaxed);
        self.looked[task as usize].store(true, Relaxed);
    }

    pub(crate) fn claimed(&self, task: Task) {
        self.busy(task);
        self.has_claimed.store(true, Relaxed);
    }

    pub(crate) fn has_claimed(&self) -> bool {
        self.has_claimed.load(Relaxed)
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.idle.iter().all(|idle| idle.load(Relaxed))
    }

    /// Whether every task has finished at least one step, which can take long on a slow database.
    pub(crate) fn has_looked(&self) -> bool {
        self.looked.iter().all(|looked| looked.load(Relaxed))
    }
}
