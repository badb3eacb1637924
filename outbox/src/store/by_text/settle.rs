//! Settles a message in its handler's own transaction.

use serde_json::json;

use super::super::{Dialect, LeaseId, On, Prepared, Verdict};
use crate::Error;

/// Returns whether the message was found under this lease. `success` is the verdict for a delivery of this message.
pub(crate) async fn settle(
    outbox: &Prepared,
    on: &mut On<'_>,
    lease: LeaseId,
    success: &Verdict,
) -> Result<bool, Error> {
    const DOING: &str = "settling the message in its handler's transaction (call `settle_in` before any other statement)";
    let statements = outbox.by_text();
    let dialect = on.dialect();
    super::verify_on_sqlite(outbox, on).await?;
    let asked = json!([on.id(lease.message), on.id(lease.token)]).to_string();
    let is_mysql = dialect == Dialect::Mysql;
    if is_mysql && on.ask(DOING, &statements.leased, &asked).await?.is_empty() {
        return Ok(false);
    }
    let settle = match success {
        Verdict::Kept => &statements.settle_and_keep,
        Verdict::Remembered => &statements.settle_and_remember,
        _ => &statements.settle,
    };
    let settled = on.ask(DOING, settle.of(dialect), &asked).await?;
    Ok(is_mysql || !settled.is_empty())
}
