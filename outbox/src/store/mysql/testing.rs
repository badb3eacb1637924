//! Claims a single row, for the test kit.

use sqlx::MySqlConnection;
use uuid::Uuid;

use super::{
    super::{Claim, Prepared, Reclaimed, sql::statements},
    claim::{claim_due, reclaim_found},
};
use crate::lifecycle::Retry;

statements!("sql/testing.sql": due, expired);

pub(crate) async fn take_one(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &Claim,
    retry: &Retry,
    id: Uuid,
) -> Result<Reclaimed, sqlx::Error> {
    let statements = outbox.mysql();
    let due = super::query(&statements.testing.due).bind(id);
    let rows = claim_due(outbox, tx, due, claim).await?;
    if !rows.is_empty() {
        return Ok(rows.into());
    }
    let expired = super::query(&statements.testing.expired).bind(id);
    reclaim_found(outbox, tx, claim, expired, retry, true).await
}
