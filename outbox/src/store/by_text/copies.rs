//! Locks the subscribers' copies of a message, in the caller's transaction.

use std::sync::Arc;

use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{Dialect, On, Prepared},
    read,
};
use crate::Error;

/// A locked row of a message.
#[derive(Debug, Clone, Deserialize)]
pub(super) struct Locked {
    pub(super) id: Uuid,
    pub(super) state: String,
    pub(super) lane: i16,
    /// Set on a subscriber's copy.
    pub(super) message_id: Option<Uuid>,
    /// For how many subscribers the message was fanned out, if that is known.
    pub(super) copies: Option<usize>,
    pub(super) attempts: u32,
    unsettled: u32,
    follows: Option<Uuid>,
    /// Set if the row's dedup key has no period.
    pub(super) late_replacements: Option<i64>,
}

impl Locked {
    /// Whether this is a published row that stays behind for its dedup key. See `portable/copy_keys.rs`.
    pub(super) fn is_stub(&self) -> bool {
        self.message_id.is_none() && self.copies.is_some()
    }

    /// Whether the row waits for the call of the one that it has superseded. See `portable/followers.rs`.
    pub(super) fn is_follower(&self) -> bool {
        self.attempts == 0 && self.unsettled > 0
    }

    /// The message whose copies this one supersedes when it is fanned out.
    pub(super) fn replaced(&self) -> Option<Uuid> {
        let is_untouched = self.copies.is_none() && self.attempts == 0 && self.unsettled == 0;
        self.follows.filter(|_| is_untouched)
    }
}

/// What shows that a message has been fanned out. On MySQL, the transaction's snapshot may be older than that.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// One of its copies exists, or a successor names the message.
    Row,
    Stub,
    /// The published row is gone, which may also mean that it was delivered.
    Absence,
}

/// Locks the copies of a message. `is_by_key` says whether the caller has named it by its dedup key.
pub(super) async fn lock_copies(
    outbox: &Prepared,
    on: &mut On<'_>,
    doing: &'static str,
    message: Uuid,
    evidence: Evidence,
    is_by_key: bool,
) -> Result<Vec<Locked>, Error> {
    let statements = outbox.by_text();
    let dialect = on.dialect();
    let asked = json!([on.id(message), u8::from(is_by_key)]);
    let copies = rows(on, doing, statements.find_copies.of(dialect), &asked).await?;
    if !copies.is_empty() || dialect != Dialect::Mysql {
        return Ok(copies);
    }
    // That statement finds only the copies in the snapshot. The one that finds newer copies can block other publishers.
    let text = asked.to_string();
    let may_be_newer = match evidence {
        Evidence::Row => true,
        Evidence::Stub => on
            .ask(doing, &statements.stub_in_snapshot, &text)
            .await?
            .is_empty(),
        Evidence::Absence => !on
            .ask(doing, &statements.in_snapshot, &text)
            .await?
            .is_empty(),
    };
    if !may_be_newer {
        return Ok(copies);
    }
    rows(on, doing, &statements.find_new_copies, &asked).await
}

/// Runs a statement that returns locked rows.
pub(super) async fn rows(
    on: &mut On<'_>,
    doing: &'static str,
    sql: &Arc<str>,
    asked: &Value,
) -> Result<Vec<Locked>, Error> {
    let rows = on.ask(doing, sql, &asked.to_string()).await?;
    rows.iter().map(|row| read(row)).collect()
}
