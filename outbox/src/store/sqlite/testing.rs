//! Claims a single row, for the test kit.

use sqlx::SqliteConnection;
use uuid::Uuid;

use super::{
    super::{Claim, Claimed, Prepared, Reclaimed, sql::statements},
    claim::reclaim_found,
    values::millis,
};
use crate::lifecycle::Retry;

statements!("sql/testing.sql": claim, expired);

pub(crate) async fn take_one(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &Claim,
    retry: &Retry,
    id: Uuid,
) -> Result<Reclaimed, sqlx::Error> {
    let statements = &outbox.sqlite().testing;
    let due = super::query(&statements.claim)
        .bind(id.to_string())
        .bind(claim.token.to_string())
        .bind(millis(claim.lease))
        .bind(claim.relay.to_string());
    let rows = Claimed::read(&due.fetch_all(&mut *tx).await?)?;
    if !rows.is_empty() {
        return Ok(rows.into());
    }
    let expired = super::query(&statements.expired).bind(id.to_string());
    reclaim_found(outbox, tx, claim, expired, retry, true).await
}
