//! Claims rows by a list of ids.

use async_trait::async_trait;
use sqlx::MySqlConnection;
use uuid::Uuid;

use super::{
    super::{
        Awaited, Claim, DbTime, Executor, ListedClaims, Listing, On, Prepared, Reclaimed,
        retry::retry, row::Columns as _, sql::statements,
    },
    claim::{claim_due, reclaim_found},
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
        let outbox = self.outbox.clone();
        retry!(self.patience, "claim", async {
            let mut tx = self.begin().await?;
            let taken = take(&outbox, &mut tx, claim, ids, retry, alone).await;
            ended(tx, taken).await
        })
    }

    async fn claim_locked(
        &mut self,
        claim: &Claim,
        awaited: Awaited,
        retry: &Retry,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let taken = async {
            let db = Executor::borrowing(&outbox, On::Mysql(&mut tx));
            let id = db.lock_oldest(claim.route, awaited).await?;
            take(&outbox, &mut tx, claim, id.as_slice(), retry, false).await
        }
        .await;
        ended(tx, taken).await
    }
}

async fn take(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &Claim,
    ids: &[Uuid],
    retry: &Retry,
    alone: bool,
) -> Result<Reclaimed, sqlx::Error> {
    let statements = outbox.mysql();
    let ids = ids_json(ids.iter().copied());
    let due = super::query(&statements.listed.claimable).bind(ids.clone());
    let claimed = claim_due(outbox, tx, due, claim).await?;
    if !claimed.is_empty() {
        return Ok(claimed.into());
    }
    let expired = super::query(&statements.listed.reclaim).bind(ids);
    reclaim_found(outbox, tx, claim, expired, retry, alone).await
}
