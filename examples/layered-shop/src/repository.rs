//! Stores an aggregate together with its events.

use sqlx::SqliteConnection;

use crate::order::{Order, OrderEvent};

pub(crate) const TABLE: &str =
    "CREATE TABLE orders (id INTEGER PRIMARY KEY, paid_cents INTEGER NOT NULL)";

/// Fails unless the caller has begun a transaction on the connection.
pub(crate) async fn save(connection: &mut SqliteConnection, order: Order) -> anyhow::Result<()> {
    OrderEvent::publish_all(&order.events, connection).await?;
    sqlx::query("INSERT OR REPLACE INTO orders VALUES (?, ?)")
        .bind(order.id.0)
        .bind(order.paid_cents)
        .execute(connection)
        .await?;
    Ok(())
}
