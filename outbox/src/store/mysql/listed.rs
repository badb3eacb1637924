//! Claims rows by a list of ids.

use async_trait::async_trait;
use uuid::Uuid;

use super::{
    super::{
        Claim, DbTime, ListedClaims, Listing, Reclaimed, reclaim::reclaim, retry::retry,
        row::Columns as _, sql::statements,
    },
    claim::{Rows, claim_due},
    ended,
    session::Connected,
    values::{BindRange as _, ids_json},
};
use crate::{lifecycle::Retry, row::route::Queue};

statements!("sql/listed.sql": due, expired, newest_untried, claimable, reclaim);

#[async_trait]
impl ListedClaims for Connected {
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error> {
        let statements = &self.outbox.mysql().listed;
        let Queue { topic, subscriber } = claim.route.queue;
        let of_queue = |sql| super::query(sql).bind(topic).bind(subscriber);
        let query = match listing {
            Listing::Due => of_queue(&statements.due),
            Listing::Expired => super::query(&statements.expired),
            Listing::NewestUntried => of_queue(&statements.newest_untried),
        };
        let query = query
            .bind_route(&claim.route)
            .bind(claim.cutoff.map(DbTime::micros))
            .bind(claim.limit);
        let rows = query.fetch_all(self.connection()).await?;
        rows.iter().map(|row| row.id(0)).collect()
    }

    async fn claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        retry!(
            self.patience,
            "claim",
            self.try_claim_listed(claim, ids, retry, alone)
        )
    }
}

impl Connected {
    async fn try_claim_listed(
        &mut self,
        claim: &Claim,
        ids: &[Uuid],
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let claims = &outbox.mysql().claim;
        let listed = &outbox.mysql().listed;
        let ids = ids_json(ids.iter().copied());
        let due = super::query(&listed.claimable).bind(ids.clone());
        let expired = super::query(&listed.reclaim).bind(ids);
        let mut tx = self.begin().await?;
        let taken = match claim_due(&mut tx, due, &claims.claim, claim).await {
            Ok(rows) if rows.is_empty() => {
                let mut rows = Rows::new(&outbox, &mut tx, claim, expired);
                reclaim(&mut rows, retry, alone).await
            }
            claimed => claimed.map(Reclaimed::from),
        };
        ended(tx, taken).await
    }
}
