//! Signals to the tasks of a relay that there may be messages. Correctness relies on polling; signals only reduce latency.

pub(crate) mod awaited;
mod signal;

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio::{sync::watch::Sender, time::Instant};

pub(crate) use self::signal::Reasons;
use self::{awaited::Awaited, signal::Signal};
use crate::{
    relay::{Mode, setup::Setup},
    store::Claimed,
};

#[derive(Debug, Default)]
pub(crate) struct Wake {
    /// Wakes the claiming task. Rows are announced by the index of their route.
    pub(crate) claims: Signal<usize>,
    /// Wakes the task that claims from lanes. Rows are announced by the indexes of their ordered topic and their lane.
    pub(crate) lanes: Signal<(usize, usize)>,
    /// Wakes the fan-out task. Rows are announced by the index of a subscriber's route for their copies.
    pub(crate) fan_out: Signal<usize>,
    /// When the claiming task last probed on behalf of the fan-out task.
    fan_out_probed_at: Mutex<Option<Instant>>,
    /// Whether another relay may have released lanes.
    lanes_left: AtomicBool,
    /// When the earliest retry that this relay scheduled is due.
    retry: Sender<Option<Instant>>,
    /// `None` unless the relay hears of the publishes in its own process.
    pub(crate) awaited: Option<Mutex<Awaited>>,
    /// The relay serves many outboxes.
    is_one_of_many: bool,
    /// Asks the tasks that watch the database's file to check it now.
    pub(crate) check_file: Sender<()>,
}

impl Wake {
    pub(crate) fn new(setup: &Setup, mode: Mode) -> Self {
        let hears = mode == Mode::Serve && setup.store.published().is_some();
        let awaited = || Awaited::new(setup.store.watch_interval(), Instant::now());
        Self {
            awaited: hears.then(awaited).map(Mutex::new),
            is_one_of_many: setup.one_of_many.is_some(),
            ..Self::default()
        }
    }

    /// Whether a task that was woken and has taken all due rows need not look again, because publishers in this process wake it.
    pub(crate) fn skips_second_probe(&self) -> bool {
        let awaited = self.awaited.as_ref().filter(|_| !self.is_one_of_many);
        awaited.is_some_and(|awaited| !awaited.lock().may_have_delayed(Instant::now()))
    }

    /// Ends the extra polls for these messages.
    pub(crate) fn claimed<'a>(&self, rows: impl IntoIterator<Item = &'a Claimed>) {
        if let Some(awaited) = &self.awaited {
            let mut awaited = awaited.lock();
            let now = Instant::now();
            for row in rows {
                let waited = row.claimed_at.since(row.due_at);
                awaited.claimed(row.message_id.unwrap_or(row.id), waited, now);
            }
        }
    }

    pub(crate) fn fanned_out(&self) {
        if let Some(awaited) = &self.awaited {
            awaited.lock().fanned_out(Instant::now());
        }
    }

    /// Signals that messages may have been published without a notification.
    pub(crate) fn look(&self) {
        self.lanes.look();
        self.look_unordered();
    }

    pub(crate) fn look_unordered(&self) {
        self.claims.look();
        self.fan_out.look();
    }

    pub(crate) fn probed_for_fan_out(&self, has_work: bool) {
        *self.fan_out_probed_at.lock() = Some(Instant::now());
        if has_work {
            self.fan_out.look();
        }
    }

    /// Waits until the fan-out task, whose last probe was at `probed_at`, has to poll by itself, because the claiming task is not polling.
    pub(crate) async fn fan_out_poll(&self, probed_at: Instant, interval: Duration) {
        let mut due_at = probed_at + interval;
        loop {
            tokio::time::sleep_until(due_at).await;
            due_at = self
                .fan_out_probed_at
                .lock()
                .map_or(due_at, |at| at + interval * 3 / 2);
            if due_at <= Instant::now() {
                return;
            }
        }
    }

    /// Like `look`, and lanes may have to be acquired or released.
    pub(crate) fn asked(&self) {
        self.lanes_left.store(true, Ordering::Release);
        self.look();
    }

    /// Returns whether another relay may have released lanes since the last call.
    pub(crate) fn take_lanes_left(&self) -> bool {
        self.lanes_left.swap(false, Ordering::AcqRel)
    }

    /// Notes that a retry which this relay has just recorded is due after `delay`.
    pub(crate) fn retry_in(&self, delay: Duration) {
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
    pub(crate) async fn retry(&self) {
        let mut first = self.retry.subscribe();
        loop {
            let at = *first.borrow_and_update();
            let due = async {
                match at {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = due => break,
                _ = first.changed() => {}
            }
        }
        // The probe that follows finds out when the next retry is due.
        self.retry.send_replace(None);
    }
}
