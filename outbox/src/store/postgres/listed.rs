//! Claims rows by a list of ids.

use async_trait::async_trait;
use uuid::Uuid;

use super::{
    super::{
        Claim, Claimed, ListedClaims, Listing, Reclaimed, micros, reclaim::reclaim,
        row::Columns as _, sql::statements,
    },
    claim::{Rows, of_claim},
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
        let statements = &outbox.postgres().listed;
        let due = super::query(&outbox, &statements.claim)
            .bind(ids.to_vec())
            .bind(claim.token)
            .bind(claim.relay)
            .bind(micros(claim.lease));
        let expired = super::query(&outbox, &statements.reclaim).bind(ids.to_vec());
        let mut tx = self.begin().await?;
        let claimed = Claimed::read(&due.fetch_all(&mut *tx).await?)?;
        let taken = if claimed.is_empty() {
            reclaim(
                &mut Rows::new(&outbox, &mut tx, claim, expired),
                retry,
                alone,
            )
            .await?
        } else {
            claimed.into()
        };
        tx.commit().await?;
        Ok(taken)
    }
}
