//! Claims rows by a list of ids.

use async_trait::async_trait;
use sqlx::PgConnection;
use uuid::Uuid;

use super::{
    super::{
        Awaited, Claim, Claimed, Executor, ListedClaims, Listing, On, Prepared, Reclaimed, micros,
        row::Columns as _, sql::statements,
    },
    claim::{of_claim, reclaim_found},
    session::Connected,
};
use crate::lifecycle::Retry;

statements!("sql/listed.sql": due, expired, newest_untried, claim, reclaim);

#[async_trait]
impl ListedClaims for Connected {
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error> {
        let statements = &self.outbox.postgres().listed;
        let sql = match listing {
            Listing::Due => &statements.due,
            Listing::Expired => &statements.expired,
            Listing::NewestUntried => &statements.newest_untried,
        };
        let query = of_claim(&self.outbox, sql, claim);
        let rows = self.run(query).await?;
        rows.iter().map(|row| row.id(0)).collect()
    }

    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let taken = take(&outbox, &mut tx, claim, ids, retry, alone).await?;
        tx.commit().await.map(|()| taken)
    }

    async fn claim_locked(
        &mut self,
        claim: &Claim,
        awaited: Awaited,
        retry: &Retry,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let db = Executor::borrowing(&outbox, On::Postgres(&mut tx));
        let id = db.lock_oldest(claim.route, awaited).await?;
        let taken = take(&outbox, &mut tx, claim, id.as_slice(), retry, false).await?;
        tx.commit().await.map(|()| taken)
    }
}

async fn take(
    outbox: &Prepared,
    tx: &mut PgConnection,
    claim: &Claim,
    ids: &[Uuid],
    retry: &Retry,
    alone: bool,
) -> Result<Reclaimed, sqlx::Error> {
    let statements = &outbox.postgres().listed;
    let due = super::query(outbox, &statements.claim)
        .bind(ids.to_vec())
        .bind(claim.token)
        .bind(claim.relay)
        .bind(micros(claim.lease));
    let claimed = Claimed::read(&due.fetch_all(&mut *tx).await?)?;
    if !claimed.is_empty() {
        return Ok(claimed.into());
    }
    let expired = super::query(outbox, &statements.reclaim).bind(ids.to_vec());
    reclaim_found(outbox, tx, claim, expired, retry, alone).await
}
