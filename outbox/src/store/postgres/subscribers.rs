//! Fans out messages to subscribers.

use std::sync::Arc;

use async_trait::async_trait;
use sqlx::PgConnection;

use super::{
    super::{
        DbTime, HandOut, HandOutInOrder, HandsOut, On, Prepared,
        by_text::{copy_of, drop_repeated, end_replacing, move_to, subscribers_of},
        row::Columns as _,
        sql::block,
        subscribers::{ByPlace, InOrder},
    },
    lanes,
    session::Connected,
    signals::{Notifying, Signals},
};
use crate::subscriber::place;

#[derive(Debug)]
pub(super) struct Statements {
    fresh: Arc<str>,
    copy: Arc<str>,
    move_to: Notifying,
}

impl Statements {
    pub(super) fn new(render: impl Fn(&str) -> Arc<str>, signals: Signals) -> Self {
        let move_to = render(block!("sql/subscribers.sql", move_to));
        Self {
            fresh: render(block!("sql/subscribers.sql", fresh)),
            copy: render(block!("sql/subscribers.sql", copy)),
            move_to: Notifying::returning_ids(move_to, signals),
        }
    }
}

#[async_trait]
impl HandsOut for Connected {
    async fn hand_out(&mut self, hand_out: &mut HandOut) -> Result<u64, sqlx::Error> {
        let topic = hand_out.route.topic;
        let outbox = self.outbox.clone();
        let statements = outbox.postgres();
        let mut tx = self.begin().await?;
        let fresh = super::query(&outbox, &statements.subscribers.fresh)
            .bind(topic)
            .bind(hand_out.route.version.column())
            .bind(i64::from(hand_out.asked()))
            .bind(hand_out.watermark.due.map(DbTime::micros));
        let fresh = hand_out.begins(&fresh.fetch_all(&mut *tx).await?)?;
        let fresh = ByPlace::from([(topic.to_owned(), fresh)]);
        let Some(mut messages) = give(&outbox, &mut tx, topic, &fresh).await? else {
            // Roll back explicitly. Otherwise the rows stay locked until the session is next used.
            return tx.rollback().await.map(|()| 0);
        };
        if hand_out.expired {
            let settled = super::query(&outbox, &statements.lanes.settled).bind(topic);
            messages += settled.execute(&mut *tx).await?.rows_affected();
        }
        tx.commit().await.map(|()| messages)
    }

    async fn hand_out_in_order(&mut self, hand_out: &HandOutInOrder) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let rows = lanes::next(&outbox, &outbox.postgres().lanes.lock, &hand_out.next);
        let rows = rows.fetch_all(&mut *tx).await?;
        let rows = rows.iter().map(|row| Ok((row.id(0)?, row.maybe_text(1)?)));
        let rows: Vec<_> = rows.collect::<Result<_, sqlx::Error>>()?;
        let next = InOrder::of(hand_out, rows);
        let mut messages = 0;
        for (line, ids) in next.held_up {
            move_to(&outbox, &mut On::Postgres(&mut tx), &line, &ids).await?;
            messages += ids.len() as u64;
        }
        let handed_out = give(&outbox, &mut tx, hand_out.topic, &next.fresh).await?;
        messages += handed_out.unwrap_or_default();
        tx.commit().await.map(|()| messages)
    }
}

/// Does the same as [`by_text::hand_out`](super::super::by_text::hand_out), but binds arrays, which are cheaper for the server.
async fn give(
    outbox: &Prepared,
    tx: &mut PgConnection,
    topic: &str,
    messages: &ByPlace,
) -> Result<Option<u64>, sqlx::Error> {
    let statements = &outbox.postgres().subscribers;
    let names = subscribers_of(outbox, &mut On::Postgres(&mut *tx), topic).await?;
    let Some((first, others)) = names.split_first() else {
        return Ok(None);
    };
    let (mut places, mut ids, mut copies) = (Vec::new(), Vec::new(), Vec::new());
    for (from, messages) in messages {
        end_replacing(outbox, &mut On::Postgres(&mut *tx), messages).await?;
        for name in others {
            places.extend(messages.iter().map(|_| place(from, name)));
            ids.extend(messages.iter().map(|(id, _)| *id));
            copies.extend(messages.iter().map(|(id, _)| copy_of(*id)));
        }
    }
    if !ids.is_empty() {
        let copy = super::query(outbox, &statements.copy);
        let copy = copy.bind(places).bind(ids).bind(copies);
        copy.execute(&mut *tx).await?;
    }
    let mut given = 0;
    for (from, messages) in messages.iter().filter(|(_, messages)| !messages.is_empty()) {
        let (to, ids) = (place(from, first), messages.iter().map(|(id, _)| *id));
        let ids: Vec<_> = ids.collect();
        given += ids.len() as u64;
        if messages.iter().any(|(_, has_dedup_key)| *has_dedup_key) {
            drop_repeated(outbox, &mut On::Postgres(&mut *tx), &to, &ids).await?;
        }
        let move_to = super::query(outbox, statements.move_to.of(outbox));
        move_to.bind(to).bind(ids).execute(&mut *tx).await?;
    }
    Ok(Some(given))
}
