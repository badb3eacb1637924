//! Selects and locks the messages of a fan-out.

use async_trait::async_trait;

use super::{
    super::{
        Awaited, DbTime, Executor, FanOut, FansOut, On, OrderedFanOut, row::Columns as _,
        sql::statements,
    },
    claim::of_route,
    in_order,
    lanes::of_queue,
    session::Connected,
};

statements!("sql/fan_out.sql": due);

#[async_trait]
impl FansOut for Connected {
    async fn fan_out(&mut self, fan_out: &mut FanOut) -> Result<u64, sqlx::Error> {
        let queue = fan_out.route.queue;
        let outbox = self.outbox.clone();
        let statements = outbox.postgres();
        let mut tx = self.begin().await?;
        if fan_out.waits {
            let db = Executor::borrowing(&outbox, On::Postgres(&mut tx));
            db.lock_oldest(fan_out.route, Awaited::Published).await?;
        }
        let due = of_route(&outbox, &statements.subscribers.due, fan_out.route)
            .bind(i64::from(fan_out.asked()))
            .bind(fan_out.watermark.due.map(DbTime::micros));
        let fresh = fan_out.begins(&due.fetch_all(&mut *tx).await?)?;
        let fanned_out = Executor::borrowing(&outbox, On::Postgres(&mut tx))
            .fan_out(fan_out.route, &fan_out.own, &fresh)
            .await?;
        let Some(mut messages) = fanned_out else {
            // Roll back explicitly. Otherwise the rows stay locked until the session is next used.
            return tx.rollback().await.map(|()| 0);
        };
        if fan_out.expired {
            let expired = of_queue(&outbox, &statements.lanes.free_expired, queue);
            messages += expired.execute(&mut *tx).await?.rows_affected();
        }
        tx.commit().await.map(|()| messages)
    }

    async fn fan_out_in_order(&mut self, fan_out: &OrderedFanOut) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let next = in_order::next(&outbox, &outbox.postgres().in_order.lock, &fan_out.next);
        let mut rows = Vec::new();
        for row in next.fetch_all(&mut *tx).await? {
            rows.push(((row.id(0)?, row.flag(1)?), row.maybe_text(2)?));
        }
        let messages = Executor::borrowing(&outbox, On::Postgres(&mut tx))
            .fan_out_in_order(fan_out, rows)
            .await?;
        tx.commit().await.map(|()| messages)
    }
}
