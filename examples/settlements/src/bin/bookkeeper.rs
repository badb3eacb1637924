//! Consumes settled payments from SQS and books each one exactly once, even though SQS may deliver a message more than once.
//!
//! ```text
//! cargo run -p settlements --bin bookkeeper -- books.db http://127.0.0.1:4566 http://127.0.0.1:4566/000000000000/ledger
//! ```
//!
//! The inbox record and the booking commit in one transaction, and the message is deleted from the queue afterwards. If the
//! process dies between the two steps, SQS delivers the message again, and the inbox recognizes it as a duplicate.
//!
//! Subscribe the queue to the topic with `RawMessageDelivery`, and give it a redrive policy for messages that can't be
//! booked.

use anyhow::{Context as _, Result};
use aws_sdk_sqs::types::Message;
use outbox::{Outbox, inbox::Inbox};
use serde::Deserialize;
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

static LEDGER: Inbox = Inbox::new("ledger");

/// The payload as the publisher writes it. This service does not depend on the publisher's code.
#[derive(Deserialize)]
struct PaymentSettled {
    account: i64,
    cents: i64,
}

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [file, endpoint, queue] = &arguments[..] else {
        anyhow::bail!("usage: bookkeeper DATABASE_FILE SQS_ENDPOINT QUEUE_URL");
    };
    let options = SqliteConnectOptions::new()
        .filename(file)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .busy_timeout(std::time::Duration::from_secs(5));
    let pool = SqlitePool::connect_with(options).await?;
    Outbox::default().migrate_inbox(&pool).await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS bookings (id INTEGER PRIMARY KEY, account, cents)")
        .execute(&pool)
        .await?;

    let sqs = settlements::sqs(endpoint);
    println!("ready");
    loop {
        let received = sqs
            .receive_message()
            .queue_url(queue)
            .max_number_of_messages(10)
            .wait_time_seconds(20)
            .message_attribute_names("id")
            .send()
            .await?;
        for message in received.messages.unwrap_or_default() {
            // SQS redelivers a message that fails here, and eventually moves it to the dead-letter queue.
            if let Err(error) = book(&pool, &message).await {
                eprintln!("not booked: {error}");
                continue;
            }
            let receipt = message
                .receipt_handle
                .context("the message has no receipt handle")?;
            let done = sqs.delete_message().queue_url(queue);
            done.receipt_handle(receipt).send().await?;
        }
    }
}

async fn book(pool: &SqlitePool, message: &Message) -> Result<()> {
    let attributes = message.message_attributes();
    let id = attributes.and_then(|attributes| attributes.get("id")?.string_value());
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    if !LEDGER.receive(id, &mut tx).await?.is_first() {
        println!("already booked");
        return Ok(());
    }
    let payment: PaymentSettled = serde_json::from_str(message.body().unwrap_or_default())?;
    sqlx::query("INSERT INTO bookings (account, cents) VALUES (?1, ?2)")
        .bind(payment.account)
        .bind(payment.cents)
        .execute(&mut *tx)
        .await?;
    tx.commit().await?;
    println!("booked {} for account {}", payment.cents, payment.account);
    Ok(())
}
