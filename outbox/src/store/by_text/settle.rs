//! Settles a message in its handler's own transaction.

use serde_json::json;

use super::super::{Dialect, LeaseId, On, Prepared};
use crate::Error;

/// Returns whether the message was found under this lease. If `keep` is true, the row is marked as delivered instead of deleted.
pub(crate) async fn settle(
    outbox: &Prepared,
    on: &mut On<'_>,
    lease: LeaseId,
    keep: bool,
) -> Result<bool, Error> {
    const DOING: &str = "settling the message in its handler's transaction (call `settle_in` before any other statement)";
    let (statements, dialect) = (outbox.by_text(), on.dialect());
    let asked = json!([on.id(lease.message), on.id(lease.token)]).to_string();
    let is_mysql = dialect == Dialect::Mysql;
    if is_mysql && on.ask(DOING, &statements.leased, &asked).await?.is_empty() {
        return Ok(false);
    }
    let settle = match keep {
        true => &statements.settle_and_keep,
        false => &statements.settle,
    };
    let settled = on.ask(DOING, settle.of(dialect), &asked).await?;
    Ok(is_mysql || !settled.is_empty())
}
