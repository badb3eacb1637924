//! Claims rows by a list of ids.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::json;
use uuid::Uuid;

use super::{
    super::{
        Claim, Claimed, DbTime, ListedClaims, Listing, Reclaimed, row::Columns as _,
        sql::statements,
    },
    Connected,
    claim::reclaim_found,
    values::{millis, of_route},
};
use crate::lifecycle::Retry;

statements!("sql/listed.sql": due, expired, newest_untried, claim, reclaim);

#[async_trait]
impl ListedClaims for Connected {
    async fn list(&mut self, claim: &Claim, listing: Listing) -> Result<Vec<Uuid>, sqlx::Error> {
        let statements = &self.outbox.sqlite().listed;
        let sql = match listing {
            Listing::Due => &statements.due,
            Listing::Expired => &statements.expired,
            Listing::NewestUntried => &statements.newest_untried,
        };
        let query = of_route(sql, &claim.route)
            .bind(claim.limit)
            .bind(claim.cutoff.map(DbTime::floor_millis));
        let rows = query.fetch_all(&mut self.connection).await?;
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
        let statements = &outbox.sqlite().listed;
        let due = super::query(&statements.claim)
            .bind(json!(ids).to_string())
            .bind(claim.token.to_string())
            .bind(millis(claim.lease))
            .bind(claim.relay.to_string());
        let expired = super::query(&statements.reclaim).bind(json!(ids).to_string());
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let claimed = Claimed::read(&due.fetch_all(&mut *tx).await?)?;
        let taken = if claimed.is_empty() {
            reclaim_found(&outbox, &mut tx, claim, expired, retry, alone).await?
        } else {
            claimed.into()
        };
        tx.commit().await?;
        Ok(taken)
    }
}
