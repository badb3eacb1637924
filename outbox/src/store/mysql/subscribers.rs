//! Fans out messages to subscribers.

use async_trait::async_trait;
use sqlx::MySqlConnection;

use super::{
    super::{
        DbTime, HandOut, HandOutInOrder, HandsOut, On, Prepared, by_text, retry::retry,
        sql::statements, subscribers::InOrder,
    },
    ended, lanes,
    session::Connected,
};

statements!("sql/subscribers.sql": fresh);

#[async_trait]
impl HandsOut for Connected {
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error> {
        retry!(self.patience, "hand out", self.try_hand_out(hand_out))
    }

    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error> {
        retry!(
            self.patience,
            "hand out",
            self.try_hand_out_in_order(hand_out)
        )
    }
}

impl Connected {
    async fn try_hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let messages = next(&outbox, &mut tx, hand_out).await;
        let handed_out = ended(tx, messages).await;
        handed_out.inspect(|messages| tell(&outbox, *messages))
    }

    async fn try_hand_out_in_order(
        &mut self,
        hand_out: &HandOutInOrder,
    ) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let messages = next_in_order(&outbox, &mut tx, hand_out).await;
        let handed_out = ended(tx, messages).await;
        handed_out.inspect(|messages| tell(&outbox, *messages))
    }
}

/// Notifies the relays in this process. MySQL has no notifications of its own.
fn tell(outbox: &Prepared, messages: u64) {
    if messages > 0 {
        outbox.published().send_replace(());
    }
}

async fn next_in_order(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    hand_out: &HandOutInOrder,
) -> Result<u64, sqlx::Error> {
    let rows = lanes::next(outbox, &mut *tx, &hand_out.next)
        .await?
        .into_iter();
    let rows = rows.map(|found| (found.row.id, found.row.key));
    let next = InOrder::of(hand_out, rows);
    by_text::hand_out_in_order(outbox, &mut On::Mysql(tx), next).await
}

async fn next(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    hand_out: &mut HandOut,
) -> Result<u64, sqlx::Error> {
    let (statements, route) = (outbox.mysql(), hand_out.route);
    let fresh = super::query(&statements.subscribers.fresh)
        .bind(route.topic)
        .bind(route.version.column())
        .bind(hand_out.watermark.due.map(DbTime::micros))
        .bind(hand_out.asked());
    let fresh = hand_out.begins(&fresh.fetch_all(&mut *tx).await?)?;
    let on = &mut On::Mysql(&mut *tx);
    let Some(mut messages) = by_text::hand_out(outbox, on, route.topic, &fresh).await? else {
        return Ok(0);
    };
    if hand_out.expired {
        let restore = super::query(&statements.lanes.restore)
            .bind(route.topic)
            .bind(route.version.column());
        messages += restore.execute(tx).await?.rows_affected();
    }
    Ok(messages)
}
