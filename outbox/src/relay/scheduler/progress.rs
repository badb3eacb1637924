//! Records how a handler's calls end, to tell a handler that hangs from one that is slow.

use std::time::Duration;

use parking_lot::Mutex;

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
        let mut progress = self.0.lock();
        progress.finished += 1;
        progress.longest_success = progress.longest_success.max(success);
    }

    pub(crate) fn hung(&self) {
        self.0.lock().has_hung = true;
    }

    pub(crate) fn read(&self) -> Progress {
        *self.0.lock()
    }
}
