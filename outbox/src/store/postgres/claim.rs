//! Probe, claim and reclaim.

use std::sync::Arc;

use async_trait::async_trait;
use sqlx::{PgConnection, Row as _};
use uuid::Uuid;

use super::{
    super::{
        Claim, Claimed, Claims, DbTime, Executor, On, Prepared, Probe, Reclaimed, Watermark,
        micros,
        portable::reclaim::{Expired, ExpiredRows, Run, reclaim},
        row::{Columns as _, stored},
        sql::{block, statements},
    },
    Query,
    session::Connected,
    signals::Signals,
    values::{column, interval},
};
use crate::{lifecycle::Retry, row::route::Route};

statements!("sql/claim.sql": now, probe, together, expired, reclaim, dead_letter);

/// From this limit on, a drain uses the statement for a backlog.
const MANY: u32 = 100;

/// The forms of the claim, indexed by whether its rows are published ones, and by [`Claim::is_unprobed`].
#[derive(Debug)]
pub(super) struct Forms {
    few: [[Arc<str>; 2]; 2],
    many: [[Arc<str>; 2]; 2],
    giving_way: [[Arc<str>; 2]; 2],
}

impl Forms {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>) -> Self {
        let many = block!("sql/claim.sql", claim_many);
        let claimed = block!("sql/claim.sql", claimed);
        let forms = |claim, crowded| {
            ["", block!("sql/claim.sql", unless_has_subscribers)].map(|subscribers| {
                ["", block!("sql/claim.sql", unless_withheld)].map(|withheld| {
                    render(&[claim, subscribers, withheld, crowded, claimed].join("\n"))
                })
            })
        };
        Self {
            few: forms(block!("sql/claim.sql", claim), ""),
            many: forms(many, ""),
            giving_way: forms(many, block!("sql/claim.sql", unless_crowded)),
        }
    }

    fn of(&self, claim: &Claim) -> &Arc<str> {
        let forms = if claim.gives_way {
            &self.giving_way
        } else if claim.cutoff.is_some() && claim.limit >= MANY {
            &self.many
        } else {
            &self.few
        };
        &forms[usize::from(claim.route.queue.is_published())][usize::from(claim.is_unprobed)]
    }
}

/// The query that reads the database's clock.
fn now(outbox: &Prepared) -> Query {
    super::query(outbox, &outbox.postgres().claim.now)
}

/// Binds five parameters for a route outside the lanes: `topic`, `subscriber`, `version`, `sealed` and `share`.
pub(super) fn of_route(outbox: &Prepared, sql: &Arc<str>, route: Route) -> Query {
    super::query(outbox, sql)
        .bind(route.queue.topic)
        .bind(route.queue.subscriber)
        .bind(route.variant.version)
        .bind(route.variant.sealed)
        .bind(route.variant.share)
}

/// Binds the same five parameters as arrays.
fn of_routes(outbox: &Prepared, sql: &Arc<str>, routes: &[Route]) -> Query {
    super::query(outbox, sql)
        .bind(column(routes, |route| route.queue.topic))
        .bind(column(routes, |route| route.queue.subscriber))
        .bind(column(routes, |route| route.variant.version))
        .bind(column(routes, |route| route.variant.sealed))
        .bind(column(routes, |route| route.variant.share))
}

/// Binds seven parameters: the claim's route, its limit and its cutoff.
pub(super) fn of_claim(outbox: &Prepared, sql: &Arc<str>, claim: &Claim) -> Query {
    of_route(outbox, sql, claim.route)
        .bind(i64::from(claim.limit))
        .bind(claim.cutoff)
}

#[async_trait]
impl Claims for Connected {
    async fn now(&mut self) -> Result<DbTime, sqlx::Error> {
        self.run_for_one(now(&self.outbox)).await?.time(0)
    }

    async fn probe(
        &mut self,
        routes: &[Route],
        watermarks: &[Watermark],
        cutoff: Option<DbTime>,
    ) -> Result<Probe, sqlx::Error> {
        let query = of_routes(&self.outbox, &self.outbox.postgres().claim.probe, routes)
            .bind(column(watermarks, |mark| mark.due.map(DbTime::micros)))
            .bind(column(watermarks, |mark| mark.lease.map(DbTime::micros)))
            .bind(cutoff.map(DbTime::micros));
        Probe::read(&self.run(query).await?)
    }

    async fn claim(&mut self, claim: &Claim) -> Result<Vec<Claimed>, sqlx::Error> {
        let sql = self.outbox.postgres().claim_forms.of(claim);
        let mut query = of_claim(&self.outbox, sql, claim)
            .bind(claim.watermark.due.unwrap_or_default())
            .bind(claim.token)
            .bind(claim.relay)
            .bind(interval(claim.lease))
            .bind(i64::from(claim.bytes));
        if claim.gives_way {
            query = query.bind(Signals::of(&self.outbox.settings().table).claiming(claim.route));
        }
        let mut rows = Vec::<Claimed>::with_capacity(claim.limit as usize);
        self.run_for_each(query, |row| {
            let claimed_at = rows
                .first()
                .map_or_else(|| row.time(Claimed::NOW), |first| Ok(first.claimed_at))?;
            rows.push(Claimed {
                address: Some(row.try_get_unchecked(Claimed::NOW + 1)?),
                ..Claimed::of(row, claimed_at)?
            });
            Ok(())
        })
        .await?;
        if !rows.is_sorted_by_key(Claimed::place) {
            rows.sort_by_cached_key(Claimed::place);
        }
        Ok(rows)
    }

    async fn claim_together(&mut self, claims: &[Claim]) -> Result<Vec<Vec<Claimed>>, sqlx::Error> {
        let Some(first) = claims.first() else {
            return Ok(Vec::new());
        };
        let routes = column(claims, |claim| claim.route);
        let query = of_routes(
            &self.outbox,
            &self.outbox.postgres().claim.together,
            &routes,
        )
        .bind(column(claims, |claim| i64::from(claim.limit)))
        .bind(column(claims, |claim| {
            claim.watermark.due.unwrap_or_default()
        }))
        .bind(first.token)
        .bind(first.relay)
        .bind(interval(first.lease))
        .bind(column(claims, |claim| i64::from(claim.bytes)));
        let mut of_claims = column(claims, |_| Vec::new());
        self.run_for_each(query, |row| {
            of_claims[row.count(Claimed::NOW + 2)? as usize].push(Claimed {
                address: Some(row.try_get_unchecked(Claimed::NOW + 1)?),
                ..Claimed::of(row, row.time(Claimed::NOW)?)?
            });
            Ok(())
        })
        .await?;
        for rows in &mut of_claims {
            rows.sort_by_cached_key(Claimed::place);
        }
        Ok(of_claims)
    }

    async fn reclaim(
        &mut self,
        claim: &Claim,
        retry: &Retry,
        alone: bool,
    ) -> Result<Reclaimed, sqlx::Error> {
        let outbox = self.outbox.clone();
        let expired = of_claim(&outbox, &outbox.postgres().claim.expired, claim)
            .bind(claim.watermark.lease.unwrap_or_default());
        let mut tx = self.begin().await?;
        let reclaimed = reclaim_found(&outbox, &mut tx, claim, expired, retry, alone).await?;
        tx.commit().await?;
        Ok(reclaimed)
    }
}

/// Reclaims the rows that the query `expired` finds and locks.
pub(super) async fn reclaim_found(
    outbox: &Prepared,
    tx: &mut PgConnection,
    claim: &Claim,
    expired: Query,
    retry: &Retry,
    alone: bool,
) -> Result<Reclaimed, sqlx::Error> {
    let expired = Expired::read(&expired.fetch_all(&mut *tx).await?, claim.bytes)?;
    reclaim(&mut Rows { outbox, tx, claim }, expired, retry, alone).await
}

struct Rows<'a> {
    outbox: &'a Prepared,
    tx: &'a mut PgConnection,
    claim: &'a Claim,
}

#[async_trait]
impl ExpiredRows for Rows<'_> {
    fn executor(&mut self) -> Option<Executor<'_>> {
        Some(Executor::borrowing(self.outbox, On::Postgres(self.tx)))
    }

    async fn run(&mut self, runs: &[Run]) -> Result<Vec<Claimed>, sqlx::Error> {
        let runs = runs.iter().map(|run| (run.id, stored(run.unsettled)));
        let (ids, unsettled): (Vec<_>, Vec<_>) = runs.unzip();
        let query = super::query(self.outbox, &self.outbox.postgres().claim.reclaim)
            .bind(ids)
            .bind(unsettled)
            .bind(self.claim.token)
            .bind(self.claim.relay)
            .bind(micros(self.claim.lease));
        Claimed::read(&query.fetch_all(&mut *self.tx).await?)
    }

    async fn dead_letter(
        &mut self,
        ids: Vec<Uuid>,
        reason: &str,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let query = super::query(self.outbox, &self.outbox.postgres().claim.dead_letter)
            .bind(ids)
            .bind(reason.to_owned());
        let rows = query.fetch_all(&mut *self.tx).await?;
        rows.iter().map(|row| row.id(0)).collect()
    }
}
