//! Claims a single row and installs triggers, for the test kit.

use sqlx::{AssertSqlSafe, Executor as _, PgConnection};
use uuid::Uuid;

use super::{
    super::{Claim, Claimed, Prepared, Reclaimed, micros, sql::statements},
    claim::reclaim_found,
};
use crate::lifecycle::Retry;

statements!("sql/testing.sql": claim, expired, install_rules);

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
    reclaim_found(outbox, tx, claim, expired, retry, true).await
}

pub(crate) async fn enforce(
    outbox: &Prepared,
    tx: &mut PgConnection,
    rules: &str,
) -> Result<(), sqlx::Error> {
    let script = outbox
        .settings()
        .table
        .render(include_str!("sql/enforce.sql"), "public");
    tx.execute(AssertSqlSafe(script)).await?;
    let install = super::query(outbox, &outbox.postgres().testing.install_rules);
    install.bind(rules.to_owned()).execute(tx).await.map(drop)
}
