//! Fans out messages to subscribers.

use async_trait::async_trait;
use sqlx::MySqlConnection;

use super::{
    super::{
        Awaited, DbTime, Executor, FanOut, FansOut, On, OrderedFanOut, Prepared, retry::retry,
        row::Columns as _, sql::statements,
    },
    ended,
    in_order::{self, Purpose},
    session::Connected,
    values::BindRange as _,
};

statements!("sql/fan_out.sql": fresh, lock);

#[async_trait]
impl FansOut for Connected {
    async fn fan_out(&mut self, fan_out: &mut FanOut) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "hand out", gives_way => self.try_fan_out(fan_out, gives_way))
    }

    async fn fan_out_in_order(&mut self, fan_out: &OrderedFanOut) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "hand out", gives_way => self.try_fan_out_in_order(fan_out, gives_way))
    }
}

impl Connected {
    async fn try_fan_out(
        &mut self,
        fan_out: &mut FanOut,
        gives_way: bool,
    ) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let Some(messages) = next(&outbox, &mut tx, fan_out, gives_way).await.transpose() else {
            return tx.rollback().await.map(|()| 0);
        };
        ended(tx, messages).await
    }

    async fn try_fan_out_in_order(
        &mut self,
        fan_out: &OrderedFanOut,
        gives_way: bool,
    ) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin_snapshot().await?;
        let messages = next_in_order(&outbox, &mut tx, fan_out, gives_way).await;
        ended(tx, messages).await
    }
}

async fn next_in_order(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    fan_out: &OrderedFanOut,
    gives_way: bool,
) -> Result<u64, sqlx::Error> {
    let mut rows = Vec::new();
    let (locked, _) = in_order::lock_next(outbox, &mut *tx, &fan_out.next, Purpose::FanOut).await?;
    for row in locked {
        rows.push(((row.id(0)?, row.flag(1)?), row.maybe_text(2)?));
    }
    if rows.is_empty() {
        return Ok(0);
    }
    Executor::borrowing(outbox, On::Mysql(tx))
        .giving_way(gives_way)
        .fan_out_in_order(fan_out, rows)
        .await
}

/// Returns `None` if the topic has no subscribers.
async fn next(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    fan_out: &mut FanOut,
    gives_way: bool,
) -> Result<Option<u64>, sqlx::Error> {
    let statements = outbox.mysql();
    let route = fan_out.route;
    if fan_out.waits {
        let db = Executor::borrowing(outbox, On::Mysql(&mut *tx));
        db.lock_oldest(route, Awaited::Published).await?;
    }
    let fresh = super::query(&statements.subscribers.fresh)
        .bind_route(&route)
        .bind(fan_out.watermark.due.map(DbTime::micros))
        .bind(fan_out.asked());
    let fresh = fan_out.begins(&fresh.fetch_all(&mut *tx).await?)?;
    let messages = Executor::borrowing(outbox, On::Mysql(&mut *tx))
        .giving_way(gives_way)
        .fan_out(route.borrowed(), &fan_out.own, &fresh)
        .await?;
    let Some(mut messages) = messages else {
        return Ok(None);
    };
    if fan_out.expired {
        let recover = super::query(&statements.lanes.free_expired).bind_route(&route);
        messages += recover.execute(tx).await?.rows_affected();
    }
    Ok(Some(messages))
}
