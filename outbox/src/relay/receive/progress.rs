//! Decides whether a reader makes progress. An empty batch proves nothing, because a consumer that is stuck returns those too.

use std::time::Duration;

use tokio::time::Instant;

use crate::source::Gap;

/// What a source's task remembers from one reader to the next.
#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The gaps that are not recorded yet.
    pub(super) gaps: Vec<Gap>,
    /// When a reader last failed, unless the source has recovered since.
    failed_at: Option<Instant>,
    /// The last lag that the broker reported.
    lag: Option<u64>,
    was_lag_unknown: bool,
    /// Since when, and why, a broker that used to report its lag has failed to.
    lag_error: Option<(Instant, String)>,
    /// Since when the broker has had records while no relay stored any, and how many had been read by then.
    waiting: Option<(Instant, u64)>,
    /// When a stalled reader was last replaced, and how long the new one may take to get a record.
    replaced: Option<(Instant, Duration)>,
}

/// What an empty batch means.
pub(super) enum Idle {
    Healthy,
    /// The last failure still stands.
    Unproven,
    Stalled(String),
}

impl Progress {
    pub(super) fn failed(&mut self) {
        self.failed_at = Some(Instant::now());
        self.waiting = None;
        // Only a lag of 0 from after the failure ends it.
        self.lag = self.lag.map(|lag| lag.max(1));
    }

    pub(super) fn stored(&mut self) {
        self.failed_at = None;
        self.waiting = None;
        self.replaced = None;
    }

    /// Decides whether a stalled reader is replaced now. Each new one gets twice as long, because joining a group can be slow, and
    /// disturbs its other members.
    pub(super) fn replaces_reader(&mut self, patience: Duration) -> bool {
        let wait = match self.replaced {
            Some((at, wait)) if at.elapsed() < wait => return false,
            Some((_, wait)) => wait,
            None => patience,
        };
        self.replaced = Some((Instant::now(), (2 * wait).min(16 * patience)));
        true
    }

    /// Notes that the relay does not read, so that records wait for a known reason.
    pub(super) fn paused(&mut self) {
        self.waiting = None;
    }

    /// Takes the broker's lag, and the number of records that all relays have read.
    pub(super) fn observe(&mut self, lag: Option<u64>, records: u64) {
        self.lag = lag.or(self.lag);
        self.lag_error.take_if(|_| lag.is_some());
        // A slow broker misses every second measurement.
        let is_unknown =
            std::mem::replace(&mut self.was_lag_unknown, lag.is_none()) && lag.is_none();
        self.waiting
            .take_if(|(_, before)| is_unknown || lag == Some(0) || *before != records);
        if lag.is_some_and(|lag| lag > 0) {
            self.waiting.get_or_insert((Instant::now(), records));
        }
    }

    pub(super) fn unmeasured(&mut self, error: String) {
        if self.lag.is_some() {
            self.lag_error.get_or_insert((Instant::now(), error));
        }
    }

    /// A member of a group may never get a record, so a failure also ends once it has not recurred for `patience`.
    pub(super) fn idle(&mut self, patience: Duration) -> Idle {
        let lag = self.lag.unwrap_or(0);
        self.failed_at
            .take_if(|at| lag == 0 || at.elapsed() >= patience);
        if let Some((since, error)) = &self.lag_error
            && since.elapsed() >= patience
        {
            return Idle::Stalled(format!(
                "the broker delivers nothing, and cannot report the lag: {error}"
            ));
        }
        match self.waiting {
            Some((since, _)) if since.elapsed() >= patience => Idle::Stalled(format!(
                "{lag} records wait in the broker, but it has delivered none for {patience:?}; check the consumer in the broker"
            )),
            _ if self.failed_at.is_some() => Idle::Unproven,
            _ => Idle::Healthy,
        }
    }
}
