//! What every task of a run needs: the settings, the connections and the stop signal.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{activity::Activity, registration::RegistrationState};
use crate::{
    Error,
    relay::{
        Mode,
        connection::{Connection, SessionLender, with_short_lock_wait},
        setup::{Setup, served::Served},
        status::{counts::Counters, health::Running},
    },
    store::{Limits, Verdict},
};

/// A claim of this many rows is a sign of a backlog.
const LARGE_CLAIM: usize = 100;

pub(crate) struct RunContext {
    /// The run's id in the register of live relays.
    pub(crate) id: Uuid,
    pub(crate) setup: Arc<Setup>,
    pub(crate) mode: Mode,
    /// Cancelled to stop claiming, and to release the messages that have not started.
    pub(crate) stop: CancellationToken,
    /// `None` if each task has a connection of its own.
    pub(crate) sessions: Option<Arc<SessionLender>>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) activity: Activity,
    pub(crate) registration: RegistrationState,
    /// The first error after which a drain has continued.
    drain_error: Mutex<Option<Error>>,
    /// Marks the relay as running in its health state, until the last task and the last delivery have ended.
    _running: Running,
}

impl RunContext {
    pub(crate) fn new(
        setup: &Arc<Setup>,
        mode: Mode,
        counters: Arc<Counters>,
        stop: CancellationToken,
    ) -> Self {
        Self {
            id: Uuid::now_v7(),
            setup: Arc::clone(setup),
            mode,
            stop,
            sessions: setup.session_lender(),
            counters,
            activity: Activity::default(),
            registration: RegistrationState::default(),
            drain_error: Mutex::default(),
            _running: setup.health_state.begin(),
        }
    }

    /// A connection for one of the run's tasks.
    pub(crate) fn connection(&self, limits: impl Into<Limits>) -> Connection {
        self.setup
            .connection(limits)
            .borrowing_from(self.sessions.clone())
    }

    /// A connection on which to wait for a [locked row](crate::relay::scheduler::locked_rows). If the relay may open no further one,
    /// the wait is short, because the other tasks wait behind it.
    pub(crate) fn connection_for_waiting(&self) -> Connection {
        const LOCK_WAIT: Duration = Duration::from_secs(1);
        let timeout = self.setup.config.store_timeout;
        if self
            .sessions
            .as_ref()
            .is_some_and(|lender| !lender.has_spares())
        {
            return self.connection(with_short_lock_wait(timeout));
        }
        self.setup.connection(Limits {
            lock: LOCK_WAIT.min(timeout / 2),
            ..timeout.into()
        })
    }

    /// Records that a claim returned this many rows. After a large claim, the next one should overlap with the settle.
    pub(crate) fn note_claim_size(&self, rows: usize) {
        if rows >= LARGE_CLAIM
            && let Some(sessions) = &self.sessions
        {
            sessions.expect_backlog();
        }
    }

    /// Whether the relay hears of every new message, so that a task that has taken all due rows need not look again.
    pub(crate) fn is_notified(&self) -> bool {
        self.mode == Mode::Serve && self.setup.listeners.is_some()
    }

    /// Makes a drain fail with this error, once it has delivered the other messages.
    pub(crate) fn fail_at_the_end(&self, error: Error) {
        self.drain_error.lock().get_or_insert(error);
    }

    pub(crate) fn take_drain_error(&self) -> Option<Error> {
        self.drain_error.lock().take()
    }

    /// Whether this is a drain that waits for the next trial of an unavailable handler.
    pub(crate) fn awaits_trial(&self, served: &Served) -> bool {
        self.mode == Mode::Drain
            && !self.setup.config.is_in_test_kit
            && served.availability.is_outage_young()
    }

    /// Whether the drain has released or postponed any row, or has an outage. It may then end only after a step that began with no row
    /// in flight, because such a row can be released after the probe, or can occupy the room that a trial needs.
    pub(crate) fn has_released(&self) -> bool {
        self.counters.released.load(Ordering::Relaxed) > 0 || self.has_outage()
    }

    pub(crate) fn has_outage(&self) -> bool {
        self.setup
            .served
            .iter()
            .any(|served| served.availability.is_unavailable())
    }

    /// Notes whether a recorded outcome leaves the message for a later run. The statistics cannot tell, because a postponed message looks
    /// like one that was published with a delay.
    pub(crate) fn track_unfinished(&self, message: Uuid, verdict: &Verdict) {
        if self.mode != Mode::Drain || self.setup.config.is_in_test_kit {
            return;
        }
        let mut unfinished = self.counters.unfinished.lock();
        match verdict {
            Verdict::Retry { .. }
            | Verdict::Postpone { .. }
            | Verdict::PostponedByHandler { .. }
            | Verdict::Blocked { .. }
            | Verdict::Behind { .. }
            | Verdict::Release { .. } => unfinished.insert(message),
            Verdict::Delivered
            | Verdict::Kept
            | Verdict::Remembered
            | Verdict::Dead { .. }
            | Verdict::DeadOrdered { .. } => !unfinished.is_empty() && unfinished.remove(&message),
        };
    }
}
