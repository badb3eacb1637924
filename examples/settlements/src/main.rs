//! Records payments and announces them through Amazon SNS. Each payment commits together with its message, and every
//! committed message is sent, even if the process crashes first.
//!
//! ```text
//! cargo run -p settlements -- settlements.db http://127.0.0.1:4566 arn:aws:sns:eu-central-1:000000000000:payments
//! ```
//!
//! The program reads one payment per line from standard input: an account and an amount in cents. It works with any server
//! that implements the SNS API. The `bookkeeper` binary is a service that consumes the messages.

use anyhow::{Context as _, Result};
use outbox::{FromRef, Relay};
use outbox_sns::Sns;
use sqlx::{
    SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};
use tokio::io::{AsyncBufReadExt as _, BufReader};

#[outbox::message(topic = "payments.settled")]
struct PaymentSettled {
    #[outbox(key)]
    account: i64,
    cents: i64,
}

#[derive(Clone, FromRef)]
struct App {
    sns: Sns,
}

static ROUTER: outbox::Router<App> =
    outbox::router![PaymentSettled => Sns; requires PaymentSettled];

#[tokio::main]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let [file, endpoint, arn] = &arguments[..] else {
        anyhow::bail!("usage: settlements DATABASE_FILE SNS_ENDPOINT TOPIC_ARN");
    };
    let options = SqliteConnectOptions::new()
        .filename(file)
        .create_if_missing(true)
        .journal_mode(SqliteJournalMode::Wal)
        .busy_timeout(std::time::Duration::from_secs(5));
    let pool = SqlitePool::connect_with(options).await?;
    outbox::migrate(&pool).await?;
    sqlx::query("CREATE TABLE IF NOT EXISTS payments (id INTEGER PRIMARY KEY, account, cents)")
        .execute(&pool)
        .await?;

    let arn = arn.clone();
    let sns = Sns::new(settlements::sns(endpoint), &[], move |_| arn.clone());
    let relay = Relay::builder("shop", &pool, &ROUTER)
        .state(App { sns })
        .build()
        .await?
        .spawn();
    println!("ready");
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    while let Some(line) = lines.next_line().await? {
        let (account, cents) = line.split_once(' ').context("expected `ACCOUNT CENTS`")?;
        settle(&pool, account.parse()?, cents.parse()?).await?;
    }
    relay.shutdown().await?;
    Ok(())
}

/// Records a payment and publishes its message in one transaction.
async fn settle(pool: &SqlitePool, account: i64, cents: i64) -> Result<()> {
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    sqlx::query("INSERT INTO payments (account, cents) VALUES (?1, ?2)")
        .bind(account)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    let published = PaymentSettled { account, cents }.publish(&mut tx).await?;
    tx.commit().await?;
    println!("settled, as message {}", published.id);
    Ok(())
}
