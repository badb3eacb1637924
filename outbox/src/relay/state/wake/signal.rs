//! The signal that wakes one task, and the reasons that have accumulated for it.

use std::{collections::BTreeSet, mem};

use parking_lot::Mutex;
use tokio::sync::Notify;

/// Wakes a task. `T` identifies a place for which rows can be announced.
#[derive(Debug, Default)]
pub(crate) struct Signal<T> {
    notify: Notify,
    reasons: Mutex<Reasons<T>>,
}

/// Why a task was woken.
#[derive(Debug, Default)]
pub(crate) struct Reasons<T> {
    /// The places for which publishers have announced due rows.
    pub(crate) announced: BTreeSet<T>,
    /// There may be rows anywhere, so the task has to probe.
    pub(crate) look: bool,
    /// A publisher sent a notification, with or without an announcement.
    pub(crate) is_notified: bool,
}

impl<T: Ord + Default> Signal<T> {
    pub(crate) fn announce(&self, places: impl IntoIterator<Item = T>) {
        let mut places = places.into_iter().peekable();
        if places.peek().is_some() {
            self.add(|reasons| {
                reasons.announced.extend(places);
                reasons.is_notified = true;
            });
        }
    }

    /// Signals a notification that does not say where its rows are.
    pub(crate) fn published(&self) {
        self.add(|reasons| {
            reasons.look = true;
            reasons.is_notified = true;
        });
    }

    pub(crate) fn look(&self) {
        self.add(|reasons| reasons.look = true);
    }

    fn add(&self, reason: impl FnOnce(&mut Reasons<T>)) {
        reason(&mut self.reasons.lock());
        self.notify.notify_one();
    }

    /// Waits until there is a reason, and takes all reasons. Safe to cancel.
    pub(crate) async fn next(&self) -> Reasons<T> {
        loop {
            self.notify.notified().await;
            let reasons = mem::take(&mut *self.reasons.lock());
            if reasons.look || reasons.is_notified {
                return reasons;
            }
        }
    }

    /// Returns whether a publisher has sent a notification since the last call, for a task that found work without waiting.
    ///
    /// The task has probably claimed the announced rows already. It still probes when it next becomes idle, because they may have been
    /// behind its watermarks.
    pub(crate) fn take_notified(&self) -> bool {
        let mut reasons = self.reasons.lock();
        reasons.look |= !mem::take(&mut reasons.announced).is_empty();
        mem::take(&mut reasons.is_notified)
    }

    pub(crate) fn is_notified(&self) -> bool {
        self.reasons.lock().is_notified
    }
}
