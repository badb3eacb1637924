use std::time::Duration;

use outbox::{Delivery, Relay};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced {
    id: i64,
}

#[outbox::handler]
async fn confirm(order: OrderPlaced, delivery: Delivery) {
    println!("order {}, message {}", order.id, delivery.id());
}

static ROUTER: outbox::Router = outbox::router![confirm; requires OrderPlaced];

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let file = SqliteConnectOptions::new()
        .filename("shop.db")
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .busy_timeout(Duration::from_secs(5));
    let pool = SqlitePool::connect_with(file).await?;
    outbox::migrate(&pool).await?;

    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    // Run your own statements in the same transaction, with `.execute(&mut *tx)`.
    OrderPlaced { id: 42 }.publish(&mut tx).await?;
    tx.commit().await?;

    // `drain` delivers the due messages and returns. A service awaits `relay.run_until(shutdown)` instead.
    let relay = Relay::builder("shop", &pool, &ROUTER).build().await?;
    println!("delivered: {}", relay.drain().await?.delivered);
    Ok(())
}
