//! How a relay is doing: told to those who ask, and logged when it changes.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::SystemTime,
};

use super::failing::FailingState;
use crate::{Unavailable, meter};

/// How a relay is doing; see [`Relay::health`](crate::Relay::health).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// It runs, and what it asked of the database last was done.
    Live,
    /// It runs, but not all of it works; it goes on trying. Ordered by what fails.
    Degraded(Vec<Trouble>),
    /// It does not run: not yet, or no more.
    Stopped,
}

/// What does not work, since when, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trouble {
    /// What the relay was doing, such as `claiming messages`.
    pub doing: String,
    /// The last error.
    pub why: String,
    /// When it began to fail, by this process's clock.
    pub since: SystemTime,
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} fails: {}", self.doing, self.why)
    }
}

/// What a relay asks of its database, or of what its handlers need, and may fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Operation {
    Claiming,
    ClaimingInOrder,
    ClaimingTopic(&'static str),
    Delivering(&'static str),
    DeliveringAllKeys(&'static str),
    HandingOut,
    HandingOutTopic(&'static str),
    Listening,
    ListingOutboxes,
    Purging,
    Recording,
    Registering,
    Renewing,
    #[cfg(feature = "schedule")]
    Scheduling,
    ServingOutbox(&'static str),
    Surveying(Option<&'static str>),
    SurveyingOutbox(&'static str),
}

impl Operation {
    /// Counts a failure for a metrics system.
    pub(super) fn count_failure(self) {
        meter::failed(match self {
            Self::Claiming | Self::ClaimingInOrder | Self::ClaimingTopic(_) => "claim",
            Self::Delivering(topic) => return meter::unavailable(topic),
            // The dead letter is counted.
            Self::DeliveringAllKeys(_) => return,
            Self::HandingOut | Self::HandingOutTopic(_) => "hand out",
            Self::Listening => "listen",
            Self::Purging => "purge",
            Self::Recording => "settle",
            Self::Registering => "register",
            Self::Renewing => "renew",
            #[cfg(feature = "schedule")]
            Self::Scheduling => "schedule",
            // What has failed there is counted.
            Self::ServingOutbox(_) => return,
            Self::ListingOutboxes | Self::Surveying(_) | Self::SurveyingOutbox(_) => "survey",
        });
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Claiming => "claiming messages",
            Self::ClaimingInOrder => "claiming messages of ordered topics",
            Self::ClaimingTopic(topic) => {
                return write!(f, "claiming messages of topic `{topic}`");
            }
            Self::Delivering(topic) => {
                return write!(f, "delivering messages of topic `{topic}`");
            }
            Self::DeliveringAllKeys(topic) => {
                return write!(f, "delivering all keys of topic `{topic}`");
            }
            Self::HandingOut => "handing messages to subscribers",
            Self::HandingOutTopic(topic) => {
                return write!(f, "handing messages of topic `{topic}` to subscribers");
            }
            Self::Listening => "listening for commits",
            Self::Purging => "purging what has settled",
            Self::Recording => "recording outcomes",
            Self::Registering => "registering the relay",
            Self::Renewing => "renewing leases",
            #[cfg(feature = "schedule")]
            Self::Scheduling => "publishing recurring messages",
            Self::ListingOutboxes => "listing outboxes",
            Self::ServingOutbox(name) => return write!(f, "serving outbox `{name}`"),
            Self::Surveying(None) => "looking for work",
            Self::Surveying(Some(name)) => {
                return write!(f, "looking for work in database `{name}`");
            }
            Self::SurveyingOutbox(name) => return write!(f, "looking for work in outbox `{name}`"),
        })
    }
}

/// What the tasks of a relay report.
#[derive(Debug, Default)]
pub(super) struct HealthState {
    /// How many runs there are.
    runs: AtomicUsize,
    troubles: Mutex<BTreeMap<Operation, Trouble>>,
    /// How many troubles there are: what works is reported often, and seldom ends one.
    open: AtomicUsize,
    /// What handlers make of their messages is no trouble of the relay's.
    pub(super) handlers: Arc<FailingState>,
}

impl HealthState {
    /// That of one of the relay's many outboxes. Its troubles outlast its turns, as if one run never ended.
    pub(super) fn of_outbox(&self) -> Self {
        Self {
            runs: AtomicUsize::new(1),
            handlers: Arc::clone(&self.handlers),
            ..Self::default()
        }
    }

    /// Notes that something works, or does not. Logs the first failure and the first success after
    /// it, however often it fails in between.
    pub(super) fn note<E: fmt::Display>(&self, operation: Operation, result: Result<(), E>) {
        if result.is_err() {
            operation.count_failure();
        } else if self.is_well() {
            return;
        }
        let mut troubles = self.troubles();
        match result {
            Ok(()) => {
                if troubles.remove(&operation).is_some() {
                    tracing::info!("{operation} recovered");
                }
            }
            Err(error) => {
                let why = error.to_string();
                match troubles.get_mut(&operation) {
                    Some(trouble) => trouble.why = why,
                    None => {
                        tracing::warn!("{operation} failed, retrying: {why}");
                        let trouble = Trouble {
                            doing: operation.to_string(),
                            why,
                            since: SystemTime::now(),
                        };
                        troubles.insert(operation, trouble);
                    }
                }
            }
        }
        self.open.store(troubles.len(), Ordering::Relaxed);
    }

    /// The topics whose handlers or sinks lack what they need.
    pub(super) fn unavailable(&self) -> Vec<Unavailable> {
        let troubles = self.troubles();
        let lacks = troubles
            .iter()
            .filter_map(|(operation, trouble)| match operation {
                Operation::Delivering(topic) => {
                    Some(Unavailable::new(topic, &trouble.why, trouble.since))
                }
                _ => None,
            });
        lacks.collect()
    }

    pub(super) fn is_well(&self) -> bool {
        self.open.load(Ordering::Relaxed) == 0
    }

    pub(super) fn health(&self) -> Health {
        if self.runs.load(Ordering::SeqCst) == 0 {
            return Health::Stopped;
        }
        let troubles: Vec<_> = self.troubles().values().cloned().collect();
        if troubles.is_empty() {
            Health::Live
        } else {
            Health::Degraded(troubles)
        }
    }

    /// A run has begun; it ends when what this returns is dropped.
    pub(super) fn begin(self: &Arc<Self>) -> Running {
        self.runs.fetch_add(1, Ordering::SeqCst);
        Running(Arc::clone(self))
    }

    fn troubles(&self) -> std::sync::MutexGuard<'_, BTreeMap<Operation, Trouble>> {
        self.troubles.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A run, for as long as it lasts.
#[derive(Debug)]
pub(super) struct Running(Arc<HealthState>);

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.runs.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.troubles().clear();
            self.0.open.store(0, Ordering::Relaxed);
            self.0.handlers.clear();
        }
    }
}
