//! Tracks a relay's health, and logs changes to it.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::SystemTime,
};

use parking_lot::Mutex;

use super::{dead_letter_log::DeadLetterLog, failing::FailingState};
use crate::{meter, store::Unavailable};

/// The health of a relay. See [`Relay::health`](crate::Relay::health).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Health {
    /// The relay is running, and its latest database operations succeeded.
    Live,
    /// The relay is running, but some operations are failing and it keeps retrying them. The list is sorted by operation.
    ///
    /// A relay is also degraded if its type for a topic lacks `ordered`, and no running relay serves the topic's
    /// [ordered](crate::docs::order) messages; if one of its lanes waits for a version that it does not read; while it has stepped
    /// back from a topic that other relays deliver better; and while all slots of a handler are taken by calls that hang.
    Degraded(Vec<Degradation>),
    /// The relay has not been started, or has stopped.
    Stopped,
}

/// A failing operation of a degraded relay.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Degradation {
    /// The operation, such as `claiming messages`.
    pub doing: String,
    /// The last error.
    pub why: String,
    /// When the operation began to fail, according to this process's clock.
    pub since: SystemTime,
}

impl fmt::Display for Degradation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} fails: {}", self.doing, self.why)
    }
}

/// An operation that can fail, on the database or on a handler's dependency.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::relay) enum Operation {
    CheckingGroups,
    Claiming,
    ClaimingInOrder,
    ClaimingTopic(&'static str),
    Delivering(&'static str),
    DeliveringAllKeys(&'static str),
    /// Fails while a lane waits for a version that the relay does not read.
    DeliveringAllVersions(&'static str),
    DeliveringInOrder(&'static str),
    FanningOut,
    FanningOutTopic(&'static str),
    /// Fails while all slots of the topic's handler are taken by calls that hang.
    FinishingCalls(&'static str),
    Listening,
    ListingOutboxes,
    Purging,
    /// Reading and storing the records of this source.
    Receiving(&'static str),
    /// Fails for an hour after a gap in this source.
    ReceivingAll(&'static str),
    Recording,
    Registering,
    Renewing,
    #[cfg(feature = "schedule")]
    Scheduling,
    ServingOutbox(&'static str),
    /// Fails while the relay has stepped back from the route with this name and index.
    SharingWork(&'static str, usize),
    StartingFanOut(&'static str),
    Surveying(Option<&'static str>),
    SurveyingOutbox(&'static str),
    /// Fails while the relay claims nothing after a restore.
    WaitingForServices,
}

impl Operation {
    /// Records a failure of this operation in the metrics.
    pub(in crate::relay) fn count_failure(self) {
        meter::failed(match self {
            Self::CheckingGroups
            | Self::Claiming
            | Self::ClaimingInOrder
            | Self::ClaimingTopic(_) => "claim",
            Self::Delivering(topic) => return meter::unavailable(topic),
            // The dead letter that blocks the key is counted already.
            Self::DeliveringAllKeys(_) => return,
            // No statement has failed.
            Self::DeliveringAllVersions(_)
            | Self::FinishingCalls(_)
            | Self::SharingWork(..)
            | Self::WaitingForServices
            | Self::DeliveringInOrder(_)
            | Self::ReceivingAll(_) => return,
            Self::FanningOut | Self::FanningOutTopic(_) | Self::StartingFanOut(_) => "hand out",
            Self::Listening => "listen",
            Self::Purging => "purge",
            Self::Receiving(source) => return meter::source_failed(source),
            Self::Recording => "settle",
            Self::Registering => "register",
            Self::Renewing => "renew",
            #[cfg(feature = "schedule")]
            Self::Scheduling => "schedule",
            // The operation that failed in that outbox is counted already.
            Self::ServingOutbox(_) => return,
            Self::ListingOutboxes | Self::Surveying(_) | Self::SurveyingOutbox(_) => "survey",
        });
    }
}

/// These texts are the values of `Degradation::doing`, which programs compare and the `/health` route returns. They must not change.
impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::CheckingGroups => "checking the order of groups",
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
            Self::DeliveringAllVersions(topic) => {
                return write!(f, "delivering all versions of topic `{topic}`");
            }
            Self::SharingWork(topic, _) => return write!(f, "sharing the work of topic `{topic}`"),
            Self::DeliveringInOrder(topic) => {
                return write!(f, "delivering ordered messages of topic `{topic}`");
            }
            Self::FanningOut => "handing messages to subscribers",
            Self::FanningOutTopic(topic) | Self::StartingFanOut(topic) => {
                return write!(f, "handing messages of topic `{topic}` to subscribers");
            }
            Self::FinishingCalls(topic) => return write!(f, "finishing calls of topic `{topic}`"),
            Self::Listening => "listening for commits",
            Self::Purging => "purging what has settled",
            Self::Receiving(source) => return write!(f, "receiving from source `{source}`"),
            Self::ReceivingAll(source) => {
                return write!(f, "receiving all records of source `{source}`");
            }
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
            Self::WaitingForServices => "resuming after a restore",
        })
    }
}

/// The health that a relay's tasks report.
#[derive(Debug, Default)]
pub(in crate::relay) struct HealthState {
    /// The number of active runs.
    runs: AtomicUsize,
    /// Whether a heartbeat or a survey has succeeded since the relay was started.
    has_connected: AtomicBool,
    troubles: Mutex<BTreeMap<Operation, Degradation>>,
    /// The number of entries in `troubles`. Successes are frequent and rarely remove one, so they check this before taking the lock.
    open: AtomicUsize,
    /// Handler failures are tracked separately, because they do not degrade the relay.
    pub(in crate::relay) handlers: Arc<FailingState>,
    pub(in crate::relay) dead_letters: DeadLetterLog,
}

impl HealthState {
    /// Creates the health state for one of the relay's many outboxes. It counts one permanent run, so that failures are
    /// remembered between the outbox's turns.
    pub(in crate::relay) fn of_outbox(&self) -> Self {
        Self {
            runs: AtomicUsize::new(1),
            handlers: Arc::clone(&self.handlers),
            ..Self::default()
        }
    }

    /// Records the result of an operation. Logs only the first failure and the first success after it, however many failures lie
    /// between them.
    pub(in crate::relay) fn note<E: fmt::Display>(
        &self,
        operation: Operation,
        result: Result<(), E>,
    ) {
        if result.is_ok() && matches!(operation, Operation::Registering | Operation::Surveying(_)) {
            self.has_connected.store(true, Ordering::Relaxed);
        }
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
                        let trouble = Degradation {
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

    /// The topics whose handlers or sinks are unavailable, or hang.
    pub(in crate::relay) fn unavailable(&self) -> Vec<Unavailable> {
        let troubles = self.troubles();
        let lacks = troubles
            .iter()
            .filter_map(|(operation, trouble)| match operation {
                Operation::Delivering(topic) | Operation::FinishingCalls(topic) => {
                    Some(Unavailable::new(topic, &trouble.why, trouble.since))
                }
                _ => None,
            });
        lacks.collect()
    }

    /// The error of an operation that is currently failing.
    pub(in crate::relay) fn why(&self, operation: Operation) -> Option<String> {
        Some(self.troubles().get(&operation)?.why.clone())
    }

    pub(in crate::relay) fn is_well(&self) -> bool {
        self.open.load(Ordering::Relaxed) == 0
    }

    pub(in crate::relay) fn is_ready(&self) -> bool {
        use Operation::{Claiming, ClaimingInOrder, Recording, Registering, Surveying};
        let troubles = self.troubles();
        let essential = [
            Claiming,
            ClaimingInOrder,
            Recording,
            Registering,
            Surveying(None),
        ];
        self.has_connected.load(Ordering::Relaxed)
            && !essential
                .iter()
                .any(|operation| troubles.contains_key(operation))
    }

    pub(in crate::relay) fn health(&self) -> Health {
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

    /// Records the start of a run. The run ends when the returned guard is dropped.
    pub(in crate::relay) fn begin(self: &Arc<Self>) -> Running {
        self.runs.fetch_add(1, Ordering::SeqCst);
        Running(Arc::clone(self))
    }

    fn troubles(&self) -> parking_lot::MutexGuard<'_, BTreeMap<Operation, Degradation>> {
        self.troubles.lock()
    }
}

/// A guard that marks a run as active until it is dropped.
#[derive(Debug)]
pub(in crate::relay) struct Running(Arc<HealthState>);

impl Drop for Running {
    fn drop(&mut self) {
        if self.0.runs.fetch_sub(1, Ordering::SeqCst) == 1 {
            self.0.has_connected.store(false, Ordering::Relaxed);
            self.0.troubles().clear();
            self.0.open.store(0, Ordering::Relaxed);
            self.0.handlers.clear();
            self.0.dead_letters.end_all_periods();
        }
    }
}
