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

#[derive(Clone)]
struct Mailer {
    from: &'static str,
}

#[outbox::handler]
async fn confirm(
    order: OrderPlaced,
    mailer: outbox::State<Mailer>,
    delivery: Delivery,
) -> Result<(), String> {
    if delivery.attempt() == 1 {
        return Err("the mail server is busy".to_owned());
    }
    println!("mail from {}: order {}", mailer.from, order.id);
    Ok(())
}

static ROUTER: outbox::Router<Mailer> = outbox::router![confirm; requires OrderPlaced];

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

    let mailer = Mailer { from: "the shop" };
    let relay = Relay::builder("shop", &pool, &ROUTER)
        .state(mailer)
        .build()
        .await?;
    let running = relay.spawn();
    while running.counts().delivered == 0 {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let counts = running.shutdown().await?;
    println!("failed: {}, delivered: {}", counts.failed, counts.delivered);
    Ok(())
}
