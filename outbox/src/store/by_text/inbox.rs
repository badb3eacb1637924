//! The inbox's records of handled messages. A record is inserted before the message is handled, in the consumer's own transaction.

use serde_json::json;
use uuid::Uuid;

use super::{
    super::{Dialect, On, Prepared, fault::LostRace},
    Worded, read,
};
use crate::{Error, error::Kind};

/// The existing record of a message that was already handled.
#[derive(Debug)]
pub(crate) struct Handled {
    pub(crate) fingerprint: Option<String>,
    pub(crate) result: Option<String>,
}

/// The answer of the statement `received`: whether the token matches, the fingerprint, the result and the mark.
type Stored = (u8, Option<String>, Option<String>, Option<String>);

/// Begins a key's mark that is a version. Any other mark is a position. The statement `advance` has the same text.
pub(crate) const VERSION_MARK: &str = "~v";

/// The name of the operation in the inbox's errors.
pub(crate) const ASKING_THE_INBOX: &str = "querying the inbox";

/// Upper limit on tries to record a message. A purge does not interfere this many times in a row.
const ATTEMPTS: u32 = 3;

/// Returns the spellings that have a row, in no particular order.
pub(crate) async fn stored_spellings(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    spellings: &[String],
) -> Result<Vec<String>, Error> {
    let sql = outbox.by_text().stored_spellings.of(on.dialect());
    let asked = json!([consumer, spellings]).to_string();
    if on.dialect() != Dialect::Mysql {
        return on.ask(ASKING_THE_INBOX, sql, &asked).await;
    }
    // At REPEATABLE READ, the first plain read fixes the transaction's snapshot, so the consumer's own reads would miss what
    // commits while it waits for a lock. Rolling back to a savepoint that precedes the first statement discards the snapshot.
    on.execute(ASKING_THE_INBOX, "SAVEPOINT outbox_spellings")
        .await?;
    let stored = on.ask(ASKING_THE_INBOX, sql, &asked).await?;
    on.execute(ASKING_THE_INBOX, "ROLLBACK TO SAVEPOINT outbox_spellings")
        .await?;
    Ok(stored)
}

/// Records that the consumer is handling this message. Returns the existing record if the consumer has already handled it.
pub(crate) async fn receive(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    message: &str,
    fingerprint: Option<&str>,
) -> Result<Option<Handled>, Error> {
    let statements = outbox.by_text();
    let token = Uuid::new_v4();
    let asked = json!([consumer, message, fingerprint, token.simple().to_string()]).to_string();
    // A conflicting row may be purged before it is read.
    for _ in 0..ATTEMPTS {
        if ask(on, &statements.receive, &asked).await?.is_some() {
            return Ok(None);
        }
        if let Some(found) = ask(on, &statements.received, &asked).await? {
            let (is_mine, fingerprint, result, _): Stored = read(&found)?;
            return Ok((is_mine == 0).then_some(Handled {
                fingerprint,
                result,
            }));
        }
    }
    Err(Error::config(
        "the message was not recorded in the inbox, although it has no row there; check whether a trigger on the inbox table skips it",
    ))
}

/// Reads a message's row, if one is committed.
pub(crate) async fn handled(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    message: &str,
) -> Result<Option<Handled>, Error> {
    let asked = json!([consumer, message]).to_string();
    let Some(found) = ask(on, &outbox.by_text().received, &asked).await? else {
        return Ok(None);
    };
    let (_, fingerprint, result, _): Stored = read(&found)?;
    Ok(Some(Handled {
        fingerprint,
        result,
    }))
}

/// Sets the savepoint between a request's row in the inbox and the work of its handler.
#[cfg(feature = "axum-0_8")]
pub(crate) async fn start_request(on: &mut On<'_>) -> Result<(), Error> {
    on.execute("starting a request", "SAVEPOINT outbox_request")
        .await
}

/// Undoes everything since [`start_request`]. On Postgres this also recovers from a failed statement.
#[cfg(feature = "axum-0_8")]
pub(crate) async fn roll_back_request(on: &mut On<'_>) -> Result<(), Error> {
    on.execute(
        "rolling back a request",
        "ROLLBACK TO SAVEPOINT outbox_request",
    )
    .await
}

/// Fails if the transaction of [`start_request`] has ended.
#[cfg(feature = "axum-0_8")]
pub(crate) async fn end_request(on: &mut On<'_>) -> Result<(), Error> {
    on.execute("ending a request", "RELEASE SAVEPOINT outbox_request")
        .await
}

/// Whether no other transaction is handling the message. Returns true if the database can't tell without waiting.
///
/// MySQL can tell only if this `is_first` in its transaction. A rollback to a savepoint releases locks only if nothing precedes it.
pub(crate) async fn is_free(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    message: &str,
    is_first: bool,
) -> Result<bool, Error> {
    let sql = &outbox.by_text().is_free;
    let asked = json!([consumer, message]).to_string();
    if on.dialect() != Dialect::Mysql {
        return Ok(ask(on, sql, &asked).await?.as_deref() == Some("true"));
    }
    if is_first {
        on.execute(ASKING_THE_INBOX, "SAVEPOINT outbox_free")
            .await?;
        match ask(on, sql, &asked).await {
            Err(error) if is_locked(&error) => return Ok(false),
            answer => answer?,
        };
        on.execute(ASKING_THE_INBOX, "ROLLBACK TO SAVEPOINT outbox_free")
            .await?;
    }
    Ok(true)
}

fn is_locked(error: &Error) -> bool {
    matches!(error.kind(), Kind::Database { source, .. } if LostRace::of(source) == Some(LostRace::Lock))
}

/// Stores the consumer's result. Returns false if the consumer has not received the message.
pub(crate) async fn keep_result(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    message: &str,
    result: Option<&str>,
) -> Result<bool, Error> {
    let statements = outbox.by_text();
    let asked = json!([consumer, message, result]).to_string();
    let kept = ask(on, &statements.keep_result, &asked).await?.is_some();
    Ok(match on.dialect() {
        Dialect::Mysql => ask(on, &statements.received, &asked).await?.is_some(),
        _ => kept,
    })
}

/// Advances a key to this mark. Returns false if the key is already at or beyond it, and fails if it has a mark of the other kind.
pub(crate) async fn advance(
    outbox: &Prepared,
    on: &mut On<'_>,
    consumer: &str,
    key: &str,
    mark: &str,
) -> Result<bool, Error> {
    let statements = outbox.by_text();
    let token = Uuid::new_v4();
    let asked = json!([consumer, key, mark, token.simple().to_string()]).to_string();
    let is_newer = ask(on, &statements.advance, &asked).await?.is_some();
    if is_newer && on.dialect() != Dialect::Mysql {
        return Ok(true);
    }
    let Some(found) = ask(on, &statements.received, &asked).await? else {
        return Ok(false);
    };
    let (is_mine, _, _, stored): Stored = read(&found)?;
    let is_version = |mark: &str| mark.starts_with(VERSION_MARK);
    if stored.is_some_and(|stored| is_version(&stored) != is_version(mark)) {
        return Err(Error::config(
            "this inbox cannot compare a version with a position, and has the other kind for this key; use one of `receive_newer` and \
             `receive_newer_by_publisher_clock` for all its keys, and give the inbox a new name when you switch",
        ));
    }
    Ok(is_mine == 1)
}

async fn ask(on: &mut On<'_>, sql: &Worded, asked: &str) -> Result<Option<String>, Error> {
    let sql = sql.of(on.dialect());
    let mut rows = on.ask(ASKING_THE_INBOX, sql, asked).await?;
    Ok(rows.pop())
}
