//! What one step of the task has learned about when the next one should begin.

use tokio::time::Instant;

use crate::relay::scheduler::cooldown::Cooldown;

/// After a step that claimed this many rows, more have probably arrived.
const MANY_ROWS: usize = 5;

#[derive(Debug, Default)]
pub(in crate::relay::ordered) struct Pacing {
    pub(in crate::relay::ordered) cooldown: Cooldown,
    /// The current step began with a cooldown.
    pub(in crate::relay::ordered) has_cooled_down: bool,
    /// The rows that the current step has claimed from lanes.
    pub(in crate::relay::ordered) claimed_in_step: usize,
    /// A publisher sent a notification before this step.
    pub(in crate::relay::ordered) is_notified: bool,
    /// The current step interrupted an idle wait for new rows, which would have ended at this time.
    pub(in crate::relay::ordered) woken_before: Option<Instant>,
    /// Some work can continue only after in-flight rows have been settled.
    pub(in crate::relay::ordered) waits: bool,
    /// A handler's limits currently prevent more rows from starting.
    pub(in crate::relay::ordered) is_held_back: bool,
}

impl Pacing {
    pub(super) fn new(cooldown: Cooldown) -> Self {
        Self {
            cooldown,
            ..Self::default()
        }
    }

    /// Returns the end of the cooldown that the step has to wait for, if there is one.
    pub(in crate::relay::ordered) fn step_begins(&mut self) -> Option<Instant> {
        let until = self.cooldown.take();
        self.has_cooled_down = until.is_some();
        self.claimed_in_step = 0;
        until
    }

    pub(in crate::relay::ordered) fn step_ended(&mut self) {
        self.is_notified = false;
        self.woken_before = None;
        if self.waits || self.is_held_back {
            self.cooldown.left_behind();
        }
    }

    /// Whether the step has claimed only a few rows.
    pub(in crate::relay::ordered) fn is_trickle(&self) -> bool {
        self.claimed_in_step < MANY_ROWS
    }

    /// Records a claim that has returned rows. `is_notified` is true if a notification has arrived since the step began.
    pub(super) fn claimed(&mut self, sent: Instant, is_first: bool, is_notified: bool) {
        // A few rows do not make the task busy just because they belong to several topics.
        if is_first || !self.is_trickle() {
            self.cooldown
                .claimed(Instant::now(), self.is_notified || is_notified);
        }
        self.cooldown.emptied(sent, Instant::now());
    }
}
