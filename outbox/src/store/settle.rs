//! Renewals and settles: what happens to a row while it is leased, and when its claim ends.

use std::{
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use async_trait::async_trait;
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::lane::LaneKey;

/// What a relay asks for the rows that it holds.
#[async_trait]
pub(crate) trait Settles {
    /// Moves the deadline of these leases to `lease` from now.
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error>;

    /// Settles a batch, in which no row stands twice; each row only if it is still processing under its
    /// token. Returns the ids that were settled; the leases of the others are lost.
    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error>;
}

/// One claim on a message. A relay may reclaim a row that it still holds under an older token; those
/// are two leases, and the older one is over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LeaseId {
    pub(crate) message: Uuid,
    /// The fencing token.
    pub(crate) token: Uuid,
}

/// Where the table has a row until somebody writes it or moves it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Address(pub(super) [u8; 6]);

/// What became of the leases of one renewal; those in no list are lost.
#[derive(Debug, Default)]
pub(crate) struct Renewed {
    pub(crate) moved: Vec<LeaseId>,
    /// Still held, but another transaction has the row locked.
    pub(crate) locked: Vec<LeaseId>,
    /// Not moved, since another connection has the whole database locked; which keeps all others from
    /// taking them, too.
    pub(crate) kept: Vec<LeaseId>,
}

/// The end of one claim.
#[derive(Debug, Clone)]
pub(crate) struct Settlement {
    pub(crate) lease: LeaseId,
    /// Where its relay has it among the rows in flight.
    pub(crate) index: usize,
    /// Where its claim has left it.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "elsewhere rows are found by their ids")
    )]
    pub(crate) address: Option<Address>,
    pub(crate) topic: &'static str,
    /// Of an ordered topic.
    pub(crate) key: Option<LaneKey>,
    pub(crate) verdict: Verdict,
    /// The message was too late for an attempt, which says nothing about its handler.
    pub(crate) has_expired: bool,
    /// How often the database has refused it.
    pub(crate) refusals: u32,
    /// The answer to an earlier try was lost: what is not found may have been settled by that.
    pub(crate) is_resent: bool,
    pub(crate) told: Option<Told>,
}

/// Who waits to hear whether the transaction of a message's own handler has settled it before.
#[derive(Debug, Clone)]
pub(crate) struct Told(Arc<Mutex<Option<oneshot::Sender<bool>>>>);

impl Told {
    pub(crate) fn new(told: oneshot::Sender<bool>) -> Self {
        Self(Arc::new(Mutex::new(Some(told))))
    }

    pub(crate) fn tell(&self, committed: bool) {
        let told = self.0.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Who asked may have been stopped.
        let _ = told.map(|told| told.send(committed));
    }
}

/// The error of a failed attempt. Its end may be meant for the table only.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailureText {
    stored: String,
    /// How many of its bytes may be logged.
    logged: usize,
}

impl FailureText {
    /// An error, followed by text that is stored but not logged.
    pub(crate) fn new(error: String, unlogged: &str) -> Self {
        Self {
            logged: error.len(),
            stored: error + unlogged,
        }
    }

    /// The text for the message's row.
    pub(crate) fn stored(&self) -> &str {
        &self.stored
    }

    /// The text for logs, spans and the application's hooks.
    pub(crate) fn logged(&self) -> &str {
        &self.stored[..self.logged]
    }
}

impl From<String> for FailureText {
    fn from(error: String) -> Self {
        Self::new(error, "")
    }
}

/// What a settle does with a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Handled, or expired and of no use any more: the row is deleted.
    Delivered,
    /// Handled: the row is kept as delivered.
    Kept,
    /// Failed: pending again after a delay.
    Retry { delay: Duration, text: FailureText },
    /// Failed for good.
    Dead { text: FailureText },
    /// What its handler needs is unavailable: pending again after a delay, as if this attempt had not been. The reason is
    /// not stored.
    Postpone { delay: Duration, why: String },
    /// Never started: as if it had not been claimed.
    Release { attempts: u32, unsettled: u32 },
    /// Of an ordered topic, failed: it waits in its key's line, first, and all of its key behind it.
    HeldUp {
        line: String,
        delay: Duration,
        text: FailureText,
    },
    /// Of an ordered topic, failed for good: in the line of its key it holds up that key until a person decides, and in
    /// its lane, where dead letters are passed, it holds up nothing.
    DeadInLine { line: String, text: FailureText },
    /// Of an ordered topic, never started: its key is held up.
    Behind { line: String, attempts: u32 },
}
