//! Asks the database whether the caller's transaction is still open.
//!
//! A driver only counts the transactions that it has begun and ended. On MySQL, DDL or a deadlock ends one without the driver noticing.
//! SQLite rolls one back if the disk is full, or if a constraint says `ON CONFLICT ROLLBACK`. The next statement then commits by itself.

use super::super::{Dialect, On, Prepared};
use crate::{Error, error::Kind};

const DOING: &str = "asking for the open transaction";

/// Whether the outbox's settings ask for the check on this database. Postgres keeps a failed transaction open, and has its own check.
pub(in crate::store) fn is_verified(outbox: &Prepared, dialect: Dialect) -> bool {
    dialect != Dialect::Postgres && outbox.settings().strict.unwrap_or(true)
}

/// Fails with [`Error::is_not_in_transaction`] if the transaction has ended.
pub(in crate::store) async fn verify(outbox: &Prepared, on: &mut On<'_>) -> Result<(), Error> {
    if on.dialect() == Dialect::Mysql && is_verified(outbox, Dialect::Mysql) {
        set_savepoint(on).await?;
        return use_savepoint(on, "RELEASE SAVEPOINT outbox_in_transaction").await;
    }
    verify_on_sqlite(outbox, on).await
}

/// For operations that normally come first in their transaction, and are not worth two more round trips to a server.
pub(crate) async fn verify_on_sqlite(outbox: &Prepared, on: &mut On<'_>) -> Result<(), Error> {
    let applies = on.dialect() == Dialect::Sqlite && is_verified(outbox, Dialect::Sqlite);
    // Inside a transaction, BEGIN fails and changes nothing. Any other error recurs with the next statement.
    if applies && on.execute(DOING, "BEGIN").await.is_ok() {
        on.execute(DOING, "ROLLBACK").await?;
        return Err(Error::new(Kind::NotInTransaction));
    }
    Ok(())
}

/// Begins MySQL's check.
pub(super) async fn set_savepoint(on: &mut On<'_>) -> Result<(), Error> {
    on.execute(DOING, "SAVEPOINT outbox_in_transaction").await
}

/// Ends MySQL's check. If the savepoint precedes the transaction's first statement, this also discards the snapshot.
pub(super) async fn roll_back_to_savepoint(on: &mut On<'_>) -> Result<(), Error> {
    use_savepoint(on, "ROLLBACK TO SAVEPOINT outbox_in_transaction").await
}

/// Outside a transaction, a savepoint ends with the statement that created it, so using it fails.
async fn use_savepoint(on: &mut On<'_>, sql: &'static str) -> Result<(), Error> {
    match on.execute(DOING, sql).await {
        Err(error) if error.is_unknown_savepoint() => Err(Error::new(Kind::NotInTransaction)),
        used => used,
    }
}
