//! The statements that replace a message, in the publisher's transaction.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use uuid::Uuid;

use super::{
    super::{Dialect, Due, Envelope, On, Prepared},
    copies::{Evidence, lock_copies},
    due_of,
    publish::{OVERHEAD, SMALL},
    read, unreadable,
};
use crate::{Error, error::Kind};

const REPLACING: &str = "replacing a message";

/// The existing message with the same dedup key as a new one.
#[derive(Debug)]
pub(crate) struct Predecessor {
    pub(crate) id: Uuid,
    pub(crate) stage: Stage,
    /// How long the message has been due, or zero if it is not due yet.
    pub(crate) overdue: Duration,
    pub(crate) is_sealed: bool,
    /// The message whose copies subscribers may still have: this one, or the one that it has replaced.
    pub(crate) copied: Option<Uuid>,
}

/// How far a predecessor has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Stage {
    /// It was never attempted, so no handler or broker can have seen it.
    Untried,
    /// It waits for a further attempt.
    Waiting,
    Running,
    /// It is dead. Or it is in a lane, where a row can be in flight although it is `pending`.
    Other,
    /// It came from `replace`, and subscribers have got their copies.
    Stub,
    Delivered,
}

/// Finds the published message that has the envelope's dedup key, and locks it until the transaction ends. `id` is the message that
/// the INSERT has found, and `handled` are those of the handler that is calling.
pub(crate) async fn predecessor(
    outbox: &Prepared,
    on: &mut On<'_>,
    envelope: &Envelope,
    id: Uuid,
    handled: &[Uuid],
) -> Result<Option<Predecessor>, Error> {
    if on.dialect() == Dialect::Postgres && matches!(envelope.due, Due::At(_)) {
        let asked = json!([null, envelope.topic, envelope.dedup_key, handled]).to_string();
        on.ask(REPLACING, &outbox.by_text().copies_first, &asked)
            .await?;
    }
    let sql = outbox.by_text().predecessor.of(on.dialect());
    let asked = json!([envelope.topic, envelope.dedup_key, on.id(id)]).to_string();
    let Some(row) = on.ask(REPLACING, sql, &asked).await?.pop() else {
        return Ok(None);
    };
    let (id, stage, overdue, sealed, copied): (_, _, i64, u8, _) = read(&row)?;
    Ok(Some(Predecessor {
        id,
        stage,
        copied,
        is_sealed: sealed == 1,
        overdue: Duration::from_micros(overdue.max(0).unsigned_abs()),
    }))
}

/// Gives a locked message the variant, key, payload, headers and expiry of the envelope, and its due time if that is a point in time.
pub(crate) async fn replace(
    outbox: &Prepared,
    on: &mut On<'_>,
    id: Uuid,
    new: &Envelope,
) -> Result<(), Error> {
    let statements = outbox.by_text();
    let dialect = on.dialect();
    let variant = new.variant;
    let (expires_after, on_expiry, _) = new.options();
    let (_, at) = due_of(dialect, new.due);
    let asked = json!([
        on.id(id),
        variant.version,
        new.key,
        new.payload,
        new.headers,
        u8::from(variant.sealed),
        variant.share,
        expires_after,
        on_expiry,
        at
    ]);
    let asked = asked.to_string();
    if dialect == Dialect::Mysql && asked.len() >= SMALL {
        // The server would close the connection if the packet were too large.
        let limit = on.ask(REPLACING, &statements.packet, "").await?.pop();
        let limit = read(&limit.ok_or_else(unreadable)?)?;
        let topic = new.topic;
        let bytes = asked.len();
        if bytes + OVERHEAD > limit {
            return Err(Error::new(Kind::TooLargeForServer {
                topic,
                bytes,
                limit,
            }));
        }
    }
    let changed = on.ask(REPLACING, statements.replace.of(dialect), &asked);
    // MySQL returns no rows, and its triggers cannot skip a row.
    if changed.await?.is_empty() && dialect != Dialect::Mysql {
        Err(Error::new(Kind::Skipped))
    } else {
        Ok(())
    }
}

/// Frees the dedup key of a locked message, and prevents any further attempt of it.
pub(crate) async fn supersede(
    outbox: &Prepared,
    on: &mut On<'_>,
    earlier: &Predecessor,
) -> Result<(), Error> {
    let statements = outbox.by_text();
    let sql = match earlier.stage {
        Stage::Untried | Stage::Waiting => &statements.cancel,
        Stage::Running | Stage::Other => &statements.supersede,
        Stage::Stub => &statements.drop_stub,
        Stage::Delivered => &statements.free_dedup_key,
    };
    let asked = json!([on.id(earlier.id)]).to_string();
    let sql = sql.of(on.dialect());
    on.ask(REPLACING, sql, &asked).await.map(drop)
}

/// Records the message that a new one has replaced. If that message `is_running`, the new one waits for its call.
pub(crate) async fn follow(
    outbox: &Prepared,
    on: &mut On<'_>,
    id: Uuid,
    earlier: Option<Uuid>,
    is_running: bool,
) -> Result<(), Error> {
    let earlier = earlier.map(|earlier| on.id(earlier));
    let asked = json!([on.id(id), earlier, u8::from(is_running)]).to_string();
    let sql = outbox.by_text().follow.of(on.dialect());
    on.ask(REPLACING, sql, &asked).await.map(drop)
}

/// Prevents any further attempt of the copies of a message, which the predecessor stands for or has replaced. Returns whether a call
/// may still be running for one of their subscribers.
pub(crate) async fn cancel_copies(
    outbox: &Prepared,
    on: &mut On<'_>,
    earlier: &Predecessor,
    message: Uuid,
) -> Result<bool, Error> {
    let statements = outbox.by_text();
    let evidence = if message == earlier.id {
        Evidence::Stub
    } else {
        Evidence::Row
    };
    let mut is_running = false;
    for copy in lock_copies(outbox, on, REPLACING, message, evidence, true).await? {
        // A follower stays until its call could start, because it records which call is running.
        let has_call = copy.state == "processing" || copy.is_follower();
        is_running |= has_call;
        let sql = match &*copy.state {
            "delivered" => continue,
            "pending" if !has_call && copy.lane == 0 => &statements.cancel,
            _ => &statements.supersede,
        };
        let asked = json!([on.id(copy.id)]).to_string();
        on.ask(REPLACING, sql.of(on.dialect()), &asked).await?;
    }
    Ok(is_running)
}
