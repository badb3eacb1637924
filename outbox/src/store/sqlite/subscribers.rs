//! Fans out messages to subscribers.

use std::sync::Arc;

use async_trait::async_trait;

use super::{
    super::{
        HandOut, HandOutInOrder, HandsOut, On, by_text, sql::statements, subscribers::InOrder,
    },
    Connected, lanes,
};

statements!("sql/subscribers.sql": fresh);

#[async_trait]
impl HandsOut for Connected {
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error> {
        let topic = hand_out.route.topic;
        let outbox = self.outbox.clone();
        let statements = outbox.sqlite();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let fresh = super::query(&statements.subscribers.fresh)
            .bind(topic)
            .bind(hand_out.route.version.column())
            .bind(hand_out.asked());
        let fresh = hand_out.begins(&fresh.fetch_all(&mut *tx).await?)?;
        let on = &mut On::Sqlite(&mut tx);
        let Some(mut messages) = by_text::hand_out(&outbox, on, topic, &fresh).await? else {
            return Ok(0);
        };
        if hand_out.expired {
            let settled = super::query(&statements.lanes.settled).bind(topic);
            messages += settled.execute(&mut *tx).await?.rows_affected();
        }
        tx.commit().await.map(|()| messages)
    }

    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let rows = lanes::next(&outbox, &mut tx, &hand_out.next).await?;
        let rows = rows.iter().map(|found| Ok((found.id, found.key()?)));
        let rows: Vec<_> = rows.collect::<Result<_, sqlx::Error>>()?;
        let next = InOrder::of(hand_out, rows);
        let messages = by_text::hand_out_in_order(&outbox, &mut On::Sqlite(&mut tx), next).await?;
        tx.commit().await.map(|()| messages)
    }
}
