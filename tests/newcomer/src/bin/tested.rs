use std::time::Duration;

use outbox::{Delivery, Relay};
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

#[outbox::message(topic = "orders.placed", validate = has_id)]
struct OrderPlaced {
    id: i64,
}

fn has_id(order: &OrderPlaced) -> Result<(), &'static str> {
    (order.id > 0).then_some(()).ok_or("the id is not positive")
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
    if let Err(error) = (OrderPlaced { id: 0 }).publish(&mut tx).await {
        println!("refused: {error}");
    }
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

#[tokio::test]
async fn a_busy_mail_server_is_tried_again() -> Result<(), Box<dyn std::error::Error>> {
    let folder = tempfile::tempdir()?;
    let file = SqliteConnectOptions::new()
        .filename(folder.path().join("test.db"))
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal);
    let pool = SqlitePool::connect_with(file).await?;
    outbox::migrate(&pool).await?;
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    OrderPlaced { id: 7 }.publish(&mut tx).await?;
    tx.commit().await?;

    let mailer = Mailer { from: "a test" };
    let relay = Relay::builder("shop", &pool, &ROUTER)
        .state(mailer)
        .build()
        .await?;
    let counts = outbox::testing::Kit::new(relay).settle().await?;
    assert_eq!((counts.failed, counts.delivered), (1, 1));
    Ok(())
}
