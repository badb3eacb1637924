//! Claims a single row, for the test kit.

use sqlx::PgConnection;
use uuid::Uuid;

use super::{
    super::{Claim, Claimed, Prepared, Reclaimed, micros, reclaim::reclaim, sql::statements},
    claim::Rows,
};
use crate::lifecycle::Retry;

statements!("sql/testing.sql": claim, expired);

pub(crate) async fn take_one(
    outbox: &Prepared,
    tx: &mut PgConnection,
    claim: &Claim,
    retry: &Retry,
    id: Uuid,
) -> Result<Reclaimed, sqlx::Error> {
    let statements = &outbox.postgres().testing;
    let due = super::query(outbox, &statements.claim)
        .bind(id)
        .bind(claim.token)
        .bind(micros(claim.lease))
        .bind(claim.relay);
    let rows = Claimed::read(&due.fetch_all(&mut *tx).await?)?;
    if !rows.is_empty() {
        return Ok(rows.into());
    }
    let expired = super::query(outbox, &statements.expired).bind(id);
    reclaim(&mut Rows::new(outbox, tx, claim, expired), retry, true).await
}
