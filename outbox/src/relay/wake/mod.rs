//! Signals to the claiming task that there may be messages. Correctness relies on polling; signals only reduce latency.

pub(super) mod in_process;
pub(super) mod listener;
mod notify_gate;
pub(super) mod poll;

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

use tokio::sync::{Notify, watch};

#[derive(Debug, Default)]
pub(super) struct Wake {
    told: Notify,
    /// Like `told`, but wakes the task that claims from lanes.
    lanes: Notify,
    /// Like `told`, but wakes the fan-out task.
    subscribers: Notify,
    /// Whether another relay may have released lanes.
    lanes_left: AtomicBool,
    published: AtomicBool,
    /// When the earliest retry that this relay scheduled is due.
    retry: watch::Sender<Option<Instant>>,
}

/// Why the claiming task was woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Woken {
    /// A message was published, and all listening relays were notified.
    Published,
    /// Messages may have been published without a notification.
    Look,
}

impl Wake {
    pub(super) fn published(&self) {
        self.published.store(true, Ordering::Release);
        self.look();
    }

    pub(super) fn look(&self) {
        self.told.notify_one();
        self.lanes.notify_one();
        self.subscribers.notify_one();
    }

    /// Signals that a fan-out has created copies for subscribers.
    pub(super) fn handed_out(&self) {
        self.told.notify_one();
    }

    /// Waits until there may be messages to fan out. Safe to cancel.
    pub(super) async fn published_anew(&self) {
        self.subscribers.notified().await;
    }

    /// Signals that a relay has asked all others to poll.
    pub(super) fn asked(&self) {
        self.lanes_left.store(true, Ordering::Release);
        self.look();
    }

    /// Waits until there may be messages in lanes. Returns whether another relay may have released lanes. Safe to cancel.
    pub(super) async fn lanes(&self) -> bool {
        self.lanes.notified().await;
        self.lanes_left.swap(false, Ordering::AcqRel)
    }

    /// Waits for a signal to the claiming task, and returns its reason. Safe to cancel.
    pub(super) async fn woken(&self) -> Woken {
        self.told.notified().await;
        match self.published.swap(false, Ordering::AcqRel) {
            true => Woken::Published,
            false => Woken::Look,
        }
    }

    /// Notes that a retry which this relay has just recorded is due after `delay`.
    pub(super) fn retry_in(&self, delay: Duration) {
        let Some(at) = Instant::now().checked_add(delay) else {
            return;
        };
        self.retry.send_if_modified(|first| {
            let sooner = first.is_none_or(|first| at < first);
            if sooner {
                *first = Some(at);
            }
            sooner
        });
    }

    /// Waits until the earliest retry noted by `retry_in` is due. Safe to cancel.
    pub(super) async fn retry(&self) {
        let mut first = self.retry.subscribe();
        loop {
            let at = *first.borrow_and_update();
            let due = async {
                match at {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = due => break,
                _ = first.changed() => {}
            }
        }
        // The probe that follows finds out when the next retry is due.
        self.retry.send_replace(None);
    }
}
