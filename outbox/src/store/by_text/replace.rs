//! The statements that replace a message, in the publisher's transaction.

use std::time::Duration;

use serde_json::json;
use uuid::Uuid;

use super::{
    super::{Dialect, Envelope, On, Prepared},
    publish::{OVERHEAD, SMALL},
    read, unreadable,
};
use crate::{Error, error::Kind};

const REPLACING: &str = "replacing a message";

/// The existing message with the same dedup key as a new one.
#[derive(Debug)]
pub(crate) struct Predecessor {
    pub(crate) id: Uuid,
    /// Whether the message was never attempted, so that no handler or broker can have seen it.
    pub(crate) is_untried: bool,
    pub(crate) late_replacements: u32,
    /// How long the message has been due, or zero if it is not due yet.
    pub(crate) overdue: Duration,
    pub(crate) is_sealed: bool,
}

/// Finds the published message that has the envelope's dedup key, and locks it until the transaction ends. `id` is the message that
/// the INSERT has found.
pub(crate) async fn predecessor(
    outbox: &Prepared,
    on: &mut On<'_>,
    envelope: &Envelope,
    id: Uuid,
) -> Result<Option<Predecessor>, Error> {
    let sql = outbox.by_text().predecessor.of(on.dialect());
    let asked = json!([envelope.topic, envelope.dedup_key, on.id(id)]).to_string();
    let Some(row) = on.ask(REPLACING, sql, &asked).await?.pop() else {
        return Ok(None);
    };
    let (id, untried, late_replacements, overdue, sealed): (_, u8, _, i64, u8) = read(&row)?;
    Ok(Some(Predecessor {
        id,
        is_untried: untried == 1,
        is_sealed: sealed == 1,
        late_replacements,
        overdue: Duration::from_micros(overdue.max(0).unsigned_abs()),
    }))
}

/// Gives a locked message the variant, key, payload, headers and expiry of the envelope.
pub(crate) async fn replace(
    outbox: &Prepared,
    on: &mut On<'_>,
    id: Uuid,
    new: &Envelope,
    late_replacements: u32,
) -> Result<(), Error> {
    let statements = outbox.by_text();
    let dialect = on.dialect();
    let variant = new.variant;
    let (expires_after, on_expiry, _) = new.options();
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
        late_replacements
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
    match changed.await?.is_empty() && dialect != Dialect::Mysql {
        true => Err(Error::new(Kind::Skipped)),
        false => Ok(()),
    }
}

/// Clears the dedup key of a locked message, and changes nothing else.
pub(crate) async fn free_dedup_key(
    outbox: &Prepared,
    on: &mut On<'_>,
    id: Uuid,
) -> Result<(), Error> {
    let sql = outbox.by_text().free_dedup_key.of(on.dialect());
    let asked = json!([on.id(id)]).to_string();
    on.ask(REPLACING, sql, &asked).await.map(drop)
}
