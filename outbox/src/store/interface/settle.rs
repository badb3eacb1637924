//! Renewing the lease of a claimed row, and settling the row when its claim ends.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use uuid::Uuid;

use crate::row::lane::LaneKey;

/// The operations on the rows that a relay has in flight.
#[async_trait]
pub(crate) trait Settles {
    /// Moves the deadline of these leases to `lease` from now.
    async fn renew(&mut self, leases: &[LeaseId], lease: Duration) -> Result<Renewed, sqlx::Error>;

    /// Settles a batch, in which no row may occur twice. A row is only settled if it still has the claim's fencing token. Returns
    /// the ids that were settled. The leases of the other rows are lost.
    async fn settle(&mut self, batch: &[Settlement]) -> Result<Vec<Uuid>, sqlx::Error>;
}

/// Identifies one claim of a message. If a relay reclaims a row that it still holds under an older token, there are two leases, and
/// the older one has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LeaseId {
    pub(crate) message: Uuid,
    /// The fencing token.
    pub(crate) token: Uuid,
}

/// The physical address of a row (`ctid` on Postgres). It is valid until the row is updated or moved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Address(pub(in crate::store) [u8; 6]);

/// The result of a renewal. A lease that is in none of the lists is lost.
#[derive(Debug, Default)]
pub(crate) struct Renewed {
    pub(crate) moved: Vec<LeaseId>,
    /// Still held, but another transaction has the row locked.
    pub(crate) locked: Vec<LeaseId>,
    /// Not extended, because another connection has the whole database locked. That lock also keeps other relays from reclaiming the
    /// rows.
    pub(crate) kept: Vec<LeaseId>,
}

/// The outcome of one claim.
#[derive(Debug, Clone)]
pub(crate) struct Settlement {
    pub(crate) lease: LeaseId,
    /// The row's index among its relay's in-flight rows.
    pub(crate) index: usize,
    /// The row's physical address after the claim.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "other databases find rows by id")
    )]
    pub(crate) address: Option<Address>,
    pub(crate) topic: &'static str,
    /// The key, if the topic is ordered.
    pub(crate) key: Option<LaneKey>,
    pub(crate) verdict: Verdict,
    /// The index of the row's route in its relay.
    pub(crate) route: usize,
    pub(crate) attempt_end: AttemptEnd,
    /// Whether the message expired before the attempt, in which case the outcome says nothing about its handler.
    pub(crate) has_expired: bool,
    /// Whether the message was not attempted because it waits for another topic of its order group.
    pub(crate) waits_in_group: bool,
    /// How many times the database has rejected this settlement.
    pub(crate) refusals: u32,
    /// Whether the response to an earlier try was lost. If the row is not found, that try may have settled it.
    pub(crate) is_resent: bool,
    pub(crate) commit_report: Option<CommitReport>,
}

/// What an attempt says about its handler. The verdict can't tell: a delay, for example, can follow an outage or no call at all.
#[derive(Debug, Clone, Default)]
pub(crate) enum AttemptEnd {
    /// Nothing: the handler was not called, was interrupted, or has postponed the message.
    #[default]
    Neutral,
    Succeeded,
    Failed(AttemptFailure),
    /// The handler has settled the message in a transaction of its own, and only the table shows whether that has committed. The
    /// attempt has succeeded if the settle finds the row gone. Otherwise the verdict and this failure apply.
    Undecided(AttemptFailure),
}

/// How a failure counts.
#[derive(Debug, Clone)]
pub(crate) enum AttemptFailure {
    /// It uses one of the message's attempts.
    Counted,
    /// It uses none, because the relay has stepped back. This is its error.
    Excused(Box<str>),
    /// It uses none, because the handler is unavailable. The next call is after this time.
    Outage(Duration),
}

/// Reports to a waiting task whether the handler's own transaction had already settled the message.
#[derive(Debug, Clone)]
pub(crate) struct CommitReport(Arc<Mutex<Option<oneshot::Sender<bool>>>>);

impl CommitReport {
    pub(crate) fn new(commit_report: oneshot::Sender<bool>) -> Self {
        Self(Arc::new(Mutex::new(Some(commit_report))))
    }

    pub(crate) fn send(&self, committed: bool) {
        let commit_report = self.0.lock().take();
        // The waiting task may have been stopped.
        let _ = commit_report.map(|commit_report| commit_report.send(committed));
    }
}

/// The error of a failed attempt. It can end with text that is stored in the table but must not be logged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FailureText {
    stored: String,
    /// The length in bytes of the prefix that may be logged.
    logged: usize,
    has_hung: bool,
}

impl FailureText {
    /// An error, followed by text that is stored but not logged.
    pub(crate) fn new(error: String, unlogged: &str) -> Self {
        Self {
            logged: error.len(),
            stored: error + unlogged,
            has_hung: false,
        }
    }

    /// Puts a fixed text in front.
    pub(crate) fn after(self, start: &str) -> Self {
        Self {
            stored: format!("{start}{}", self.stored),
            logged: start.len() + self.logged,
            ..self
        }
    }

    /// Sets the entry's flag `hung`, which the next claim returns in [`LastFailure`](super::claim::LastFailure).
    pub(crate) fn hung(self, has_hung: bool) -> Self {
        Self { has_hung, ..self }
    }

    pub(in crate::store) fn has_hung(&self) -> bool {
        self.has_hung
    }

    /// The text for the message's row.
    pub(crate) fn stored(&self) -> &str {
        &self.stored
    }

    /// The text for logs, spans and the application's hooks.
    pub(crate) fn logged(&self) -> &str {
        &self.stored[..self.logged]
    }

    /// The text for readers who may not see payloads, if it differs from the stored one.
    pub(in crate::store) fn without_detail(&self) -> Option<&str> {
        (self.logged < self.stored.len()).then(|| self.logged())
    }
}

impl From<String> for FailureText {
    fn from(error: String) -> Self {
        Self::new(error, "")
    }
}

/// How a settle changes a row.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The message was handled, or has expired and is not needed any more. The row is deleted.
    Delivered,
    /// The message was handled. The row is kept in the `delivered` state.
    Kept,
    /// The message was handled. The row loses its contents, and is kept in the `delivered` state until its dedup window ends.
    Remembered,
    /// The attempt failed. The row is pending again, and due after the delay.
    Retry { delay: Duration, text: FailureText },
    /// The message failed permanently, and is dead-lettered.
    Dead { text: FailureText },
    /// The handler is unavailable. The row is pending again and due after the delay, and the attempt is not counted. The reason is not
    /// stored.
    Postpone { delay: Duration, why: String },
    /// The handler has postponed the message, which uses no attempt. An ordered message blocks its `key` meanwhile.
    PostponedByHandler {
        key: Option<LaneKey>,
        attempts: u32,
        delay: Duration,
        text: FailureText,
    },
    /// The attempt never started. The row is restored to its state before the claim, and keeps its due time unless there is a `delay`.
    Release {
        attempts: u32,
        unsettled: u32,
        delay: Option<Duration>,
    },
    /// A message of an ordered topic failed. It becomes the first message in its key's queue, and blocks the key.
    Blocked {
        key: LaneKey,
        delay: Duration,
        text: FailureText,
    },
    /// A message of an ordered topic failed permanently. It blocks the key in `blocks` until an operator acts. If dead letters are
    /// skipped, `blocks` is `None`, and the row leaves its key's queue if it was in it.
    DeadOrdered {
        blocks: Option<LaneKey>,
        text: FailureText,
    },
    /// A message of an ordered topic moves to its key's queue, and no attempt is counted. Either the key is already blocked, or the
    /// message itself is postponed by `delay`, and blocks the key until then.
    Behind {
        key: LaneKey,
        attempts: u32,
        delay: Option<Duration>,
    },
}

/// The statement that applies a verdict.
pub(in crate::store) enum RowAction<'a> {
    Delete,
    Keep,
    Remember,
    Change(RowChange<'a>),
}

/// The parameters of the statement `change`, which ends a claim that did not deliver its message.
#[derive(Default, PartialEq, Eq)]
pub(in crate::store) struct RowChange<'a> {
    /// Whether the row becomes `dead` rather than `pending`.
    pub(in crate::store) is_dead: bool,
    /// Undoes the attempt that the claim counted, and sets `settled_at`. That time is then the only sign, for `replace`, that the
    /// message has been tried.
    pub(in crate::store) is_postponed: bool,
    /// Replaces `attempts`.
    pub(in crate::store) attempts: Option<u32>,
    /// Replaces `unsettled`. Above 0, the row gets an expired lease, so that it is reclaimed.
    pub(in crate::store) unsettled: u32,
    /// The text to append to `errors`. With `is_postponed`, it replaces a last entry that is a postponement, and needs `attempts`: the
    /// entry records the row's attempts, and MySQL assigns the columns in no guaranteed order.
    pub(in crate::store) error: Option<&'a FailureText>,
    /// Moves `available_at` to this long from now.
    pub(in crate::store) due_in: Option<Duration>,
    /// Replaces `blocked_key`, which moves the row to a key's queue, or out of it if the value is 0.
    pub(in crate::store) blocked_key: Option<i64>,
    /// The time until `retry_at`, for a pending row that gets a `blocked_key`. For such a row, `None` clears the column.
    pub(in crate::store) retry_in: Option<Duration>,
}

impl<'a> RowChange<'a> {
    /// The field `text` of the new entry in `errors`.
    pub(in crate::store) fn text(&self) -> Option<&'a str> {
        self.error.map(FailureText::stored)
    }

    /// The entry's field `without_detail`.
    pub(in crate::store) fn without_detail(&self) -> Option<&'a str> {
        self.error?.without_detail()
    }

    /// Whether the entry gets the flag `hung`.
    pub(in crate::store) fn has_hung(&self) -> bool {
        self.error.is_some_and(FailureText::has_hung)
    }
}

impl<'a> RowAction<'a> {
    pub(in crate::store) fn of(verdict: &'a Verdict) -> Self {
        let mut change = RowChange::default();
        match verdict {
            Verdict::Delivered => return Self::Delete,
            Verdict::Kept => return Self::Keep,
            Verdict::Remembered => return Self::Remember,
            Verdict::Retry { delay, text } => {
                change.error = Some(text);
                change.due_in = Some(*delay);
            }
            Verdict::Dead { text } => {
                change.is_dead = true;
                change.error = Some(text);
            }
            Verdict::Postpone { delay, .. } => {
                change.is_postponed = true;
                change.due_in = Some(*delay);
            }
            Verdict::PostponedByHandler {
                key,
                attempts,
                delay,
                text,
            } => {
                change.is_postponed = true;
                change.attempts = Some(*attempts);
                change.error = Some(text);
                change.blocked_key = key.map(LaneKey::column);
                match key {
                    Some(_) => change.retry_in = Some(*delay),
                    None => change.due_in = Some(*delay),
                }
            }
            Verdict::Release {
                attempts,
                unsettled,
                delay,
            } => {
                change.due_in = *delay;
                change.attempts = Some(*attempts);
                change.unsettled = *unsettled;
            }
            Verdict::Blocked { key, delay, text } => {
                change.error = Some(text);
                change.blocked_key = Some(key.column());
                change.retry_in = Some(*delay);
            }
            Verdict::DeadOrdered { blocks, text } => {
                change.is_dead = true;
                change.error = Some(text);
                change.blocked_key = Some(blocks.map_or(0, LaneKey::column));
            }
            Verdict::Behind {
                key,
                attempts,
                delay,
            } => {
                change.attempts = Some(*attempts);
                change.blocked_key = Some(key.column());
                change.retry_in = *delay;
            }
        }
        Self::Change(change)
    }
}
