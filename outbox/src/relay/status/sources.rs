//! The state of each source, for health checks and metrics.

use std::fmt;

use parking_lot::Mutex;

use crate::{meter, store::Backlog};

/// The state of a source in one relay. Returned by [`Relay::sources`](crate::Relay::sources). The numbers are updated about every five seconds.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SourceStatus {
    /// The source's name.
    pub name: String,
    /// What the relay is doing with the source.
    pub state: SourceState,
    /// How many records wait in the broker. `None` if the broker does not say, and on standby.
    pub lag: Option<u64>,
    /// How many stored messages are waiting or in flight. It is 0 on standby.
    pub backlog: u64,
    /// How many stored messages are unrouted, dead or blocked. It is 0 on standby.
    pub stuck: u64,
}

/// What a relay is doing with a source.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum SourceState {
    /// The relay is not running.
    Stopped,
    /// The relay has started, and its first read has not returned yet.
    Connecting,
    /// Another relay reads this exclusive source.
    Standby,
    /// The relay reads records as they arrive.
    Reading,
    /// The stored messages have reached `max_backlog` or `max_stuck`, so the relay does not read.
    Full,
    /// The broker or the database fails. [`Relay::health`](crate::Relay::health) has the reason.
    Failing,
}

impl SourceState {
    const ALL: [Self; 6] = [
        Self::Stopped,
        Self::Connecting,
        Self::Standby,
        Self::Reading,
        Self::Full,
        Self::Failing,
    ];

    fn name(self) -> &'static str {
        match self {
            Self::Stopped => "stopped",
            Self::Connecting => "connecting",
            Self::Standby => "standby",
            Self::Reading => "reading",
            Self::Full => "full",
            Self::Failing => "failing",
        }
    }
}

impl fmt::Display for SourceState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

/// The status that a source's task shares with the application.
pub(in crate::relay) struct LiveStatus(Mutex<SourceStatus>);

impl LiveStatus {
    pub(in crate::relay) fn new(name: &str) -> Self {
        Self(Mutex::new(SourceStatus {
            name: name.to_owned(),
            state: SourceState::Stopped,
            lag: None,
            backlog: 0,
            stuck: 0,
        }))
    }

    pub(in crate::relay) fn set_state(&self, state: SourceState) {
        self.update(|status| {
            status.state = state;
            if matches!(state, SourceState::Stopped | SourceState::Standby) {
                status.lag = None;
                status.backlog = 0;
                status.stuck = 0;
            }
        });
    }

    pub(in crate::relay) fn set_lag(&self, lag: Option<u64>) {
        self.update(|status| status.lag = lag);
    }

    pub(in crate::relay) fn set_backlog(&self, backlog: Backlog) {
        self.update(|status| {
            status.backlog = backlog.waiting;
            status.stuck = backlog.stuck;
        });
    }

    pub(in crate::relay) fn get(&self) -> SourceStatus {
        self.0.lock().clone()
    }

    fn update(&self, change: impl FnOnce(&mut SourceStatus)) {
        let mut status = self.0.lock();
        change(&mut status);
        // Also without a change, because a relay that this one has replaced may have set the same gauges since.
        let states = SourceState::ALL.map(|state| (state.name(), state == status.state));
        meter::source(&status, &states);
    }
}
