//! Selects and locks the messages of a fan-out.

use async_trait::async_trait;

use super::{
    super::{
        DbTime, Executor, HandOut, HandOutInOrder, HandsOut, On, row::Columns as _, sql::statements,
    },
    claim::of_route,
    in_order,
    lanes::of_queue,
    session::Connected,
};

statements!("sql/fan_out.sql": due);

#[async_trait]
impl HandsOut for Connected {
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error> {
        let queue = hand_out.route.queue;
        let outbox = self.outbox.clone();
        let statements = outbox.postgres();
        let mut tx = self.begin().await?;
        let due = of_route(&outbox, &statements.subscribers.due, hand_out.route)
            .bind(i64::from(hand_out.asked()))
            .bind(hand_out.watermark.due.map(DbTime::micros));
        let fresh = hand_out.begins(&due.fetch_all(&mut *tx).await?)?;
        let fanned_out = Executor::borrowing(&outbox, On::Postgres(&mut tx))
            .fan_out(queue.topic, &fresh)
            .await?;
        let Some(mut messages) = fanned_out else {
            // Roll back explicitly. Otherwise the rows stay locked until the session is next used.
            return tx.rollback().await.map(|()| 0);
        };
        if hand_out.expired {
            let expired = of_queue(&outbox, &statements.lanes.free_expired, queue);
            messages += expired.execute(&mut *tx).await?.rows_affected();
        }
        tx.commit().await.map(|()| messages)
    }

    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let next = in_order::next(&outbox, &outbox.postgres().in_order.lock, &hand_out.next);
        let mut rows = Vec::new();
        for row in next.fetch_all(&mut *tx).await? {
            rows.push(((row.id(0)?, row.flag(1)?), row.maybe_text(2)?));
        }
        let messages = Executor::borrowing(&outbox, On::Postgres(&mut tx))
            .fan_out_in_order(hand_out, rows)
            .await?;
        tx.commit().await.map(|()| messages)
    }
}
