//! Records how a handler's calls end, to tell a handler that hangs from one that is slow.

use std::{sync::Mutex, time::Duration};

use crate::relay::support::locked;

#[derive(Debug, Default)]
pub(crate) struct ProgressMeter(Mutex<Progress>);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Progress {
    /// The number of messages whose calls have ended without hanging.
    pub(crate) finished: u64,
    pub(crate) longest_success: Option<Duration>,
    pub(crate) has_hung: bool,
}

impl ProgressMeter {
    /// Records a call that has not hung, with its length if it has succeeded.
    pub(crate) fn finished(&self, success: Option<Duration>) {
        let mut progress = locked(&self.0);
        progress.finished += 1;
        progress.longest_success = progress.longest_success.max(success);
    }

    pub(crate) fn hung(&self) {
        locked(&self.0).has_hung = true;
    }

    pub(crate) fn read(&self) -> Progress {
        *locked(&self.0)
    }
}
