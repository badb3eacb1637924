//! A module that handles the whole enum, in the order of each aggregate's events.

use outbox::{Delivery, Router, State, handle::Committed};
use sqlx::SqlitePool;

use crate::{USER, order::OrderEvent};

pub(crate) const TABLE: &str = "CREATE TABLE ledger (line TEXT NOT NULL)";

#[derive(Clone)]
pub(crate) struct Ledger {
    pub(crate) pool: SqlitePool,
}

impl Ledger {
    pub(crate) async fn lines(&self) -> sqlx::Result<Vec<String>> {
        sqlx::query_scalar("SELECT line FROM ledger ORDER BY rowid")
            .fetch_all(&self.pool)
            .await
    }
}

#[outbox::handler(subscriber = "ledger")]
async fn book(
    event: OrderEvent,
    ledger: State<Ledger>,
    delivery: Delivery,
) -> anyhow::Result<Committed> {
    let entry = match event {
        OrderEvent::Placed { order, .. } => format!("opened order {}", order.0),
        OrderEvent::Paid(payment) => format!("paid {}", payment.cents),
        OrderEvent::Refunded(payment) => format!("refunded {}", payment.cents),
    };
    let mut tx = delivery.begin(&ledger.pool).await?;
    sqlx::query("INSERT INTO ledger VALUES (?)")
        .bind(format!("{} {entry}", USER.get()))
        .execute(&mut *tx)
        .await?;
    Ok(tx.commit().await?)
}

pub(crate) static ROUTES: Router<Ledger> = outbox::router![book];
