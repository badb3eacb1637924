//! Signals to the tasks of a relay that there may be messages. Correctness relies on polling; signals only reduce latency.

mod audience;
mod awaited;
pub(super) mod in_process;
pub(super) mod listener;
mod notify_gate;
pub(super) mod poll;
mod signal;
pub(super) mod watch;

use std::{
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{sync::watch::Sender, time::Instant};

pub(super) use self::signal::Reasons;
use self::{awaited::Awaited, signal::Signal};
use super::{Mode, Run, Setup, support::locked};
use crate::store::Claimed;

#[derive(Debug, Default)]
pub(super) struct Wake {
    /// Wakes the claiming task. Rows are announced by the index of their route.
    pub(super) claims: Signal<usize>,
    /// Wakes the task that claims from lanes. Rows are announced by the indexes of their ordered topic and their lane.
    pub(super) lanes: Signal<(usize, usize)>,
    /// Wakes the fan-out task. Rows are announced by the index of a subscriber's route for their copies.
    pub(super) fan_out: Signal<usize>,
    /// When the claiming task last probed on behalf of the fan-out task.
    fan_out_probed_at: Mutex<Option<Instant>>,
    /// Whether another relay may have released lanes.
    lanes_left: AtomicBool,
    /// When the earliest retry that this relay scheduled is due.
    retry: Sender<Option<Instant>>,
    /// `None` unless the relay hears of the publishes in its own process.
    awaited: Option<Mutex<Awaited>>,
    /// Asks the tasks that watch the database's file to check it now.
    check_file: Sender<()>,
}

impl Run {
    /// Whether the relay hears of every new message, so that a task that has taken all due rows need not look again.
    pub(super) fn is_notified(&self) -> bool {
        self.mode == Mode::Serve && self.setup.listeners.is_some()
    }

    /// Whether a task that was woken and has taken all due rows need not look again, because publishers in this process wake it.
    pub(super) fn skips_second_probe(&self) -> bool {
        let awaited = self
            .wake
            .awaited
            .as_ref()
            .filter(|_| self.setup.one_of_many.is_none());
        awaited.is_some_and(|awaited| !locked(awaited).may_have_delayed(Instant::now()))
    }

    /// Like [`Wake::look`], for a signal that all relays receive. Unordered messages are left to the relay whose turn it is.
    fn look_in_turn(&self) {
        self.wake.lanes.look();
        if self.peers.turns().answers(None) {
            self.wake.look_unordered();
        }
    }
}

impl Wake {
    pub(super) fn new(setup: &Setup, mode: Mode) -> Self {
        let hears = mode == Mode::Serve && setup.store.published().is_some();
        let awaited = || Awaited::new(setup.store.watch_interval(), Instant::now());
        Self {
            awaited: hears.then(awaited).map(Mutex::new),
            ..Self::default()
        }
    }

    /// Ends the extra polls for these messages.
    pub(super) fn claimed<'a>(&self, rows: impl IntoIterator<Item = &'a Claimed>) {
        if let Some(awaited) = &self.awaited {
            let (mut awaited, now) = (locked(awaited), Instant::now());
            for row in rows {
                awaited.claimed(row.message_id.unwrap_or(row.id), now);
            }
        }
    }

    pub(super) fn fanned_out(&self) {
        if let Some(awaited) = &self.awaited {
            locked(awaited).fanned_out(Instant::now());
        }
    }

    /// Signals that messages may have been published without a notification.
    pub(super) fn look(&self) {
        self.lanes.look();
        self.look_unordered();
    }

    fn look_unordered(&self) {
        self.claims.look();
        self.fan_out.look();
    }

    pub(super) fn probed_for_fan_out(&self, has_work: bool) {
        *locked(&self.fan_out_probed_at) = Some(Instant::now());
        if has_work {
            self.fan_out.look();
        }
    }

    /// Waits until the fan-out task, whose last probe was at `probed_at`, has to poll by itself, because the claiming task is not polling.
    pub(super) async fn fan_out_poll(&self, probed_at: Instant, interval: Duration) {
        let mut due_at = probed_at + interval;
        loop {
            tokio::time::sleep_until(due_at).await;
            due_at = locked(&self.fan_out_probed_at).map_or(due_at, |at| at + interval * 3 / 2);
            if due_at <= Instant::now() {
                return;
            }
        }
    }

    /// Like `look`, and lanes may have to be acquired or released.
    pub(super) fn asked(&self) {
        self.lanes_left.store(true, Ordering::Release);
        self.look();
    }

    /// Returns whether another relay may have released lanes since the last call.
    pub(super) fn take_lanes_left(&self) -> bool {
        self.lanes_left.swap(false, Ordering::AcqRel)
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
