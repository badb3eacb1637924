//! The bank: accounts, a ledger, and transfers that each publish a message.

use std::str::FromStr as _;

use anyhow::Context as _;
use outbox::Outbox;
use sqlx::{PgPool, postgres::PgConnectOptions};
use uuid::Uuid;

/// The opening balance of each account: 100.00.
pub(crate) const OPENING_CENTS: i64 = 10_000;

pub(crate) const ACCOUNTS: i64 = 4;

/// The message that the bank publishes. The garde rules run when it is published, so a payment of zero is rejected before
/// any SQL is sent. They run again before the handler.
#[outbox::message(topic = "payments.settled")]
#[derive(Debug, garde::Validate)]
pub(crate) struct PaymentSettled {
    /// The account that was paid.
    #[outbox(key)]
    #[garde(range(min = 1))]
    pub(crate) account_id: i64,
    #[garde(range(min = 1))]
    pub(crate) amount_cents: i64,
}

/// The outcome of a transfer, with the id of its message.
#[derive(Debug)]
pub(crate) enum Outcome {
    Settled(Uuid),
    /// The payer had insufficient funds, so the transaction was rolled back.
    Refused(Uuid),
}

/// Connects to the database. The bank's tables and its outbox are in their own schema.
pub(crate) async fn connect(url: &str) -> anyhow::Result<PgPool> {
    let options = PgConnectOptions::from_str(url)
        .context("DATABASE_URL is not the URL of a Postgres database")?
        .options([("search_path", "payments_example")]);
    PgPool::connect_with(options)
        .await
        .context("could not connect to the database in DATABASE_URL")
}

/// The same as `Outbox::default()`, except that the table is in the example's schema.
pub(crate) fn outbox() -> Result<Outbox, outbox::Error> {
    Outbox::builder().table("payments_example.outbox").build()
}

/// Recreates the tables, and opens the accounts.
pub(crate) async fn open(pool: &PgPool, outbox: &Outbox) -> anyhow::Result<()> {
    sqlx::raw_sql(
        "DROP SCHEMA IF EXISTS payments_example CASCADE;
         CREATE SCHEMA payments_example;
         CREATE TABLE accounts (id bigint PRIMARY KEY, cents bigint NOT NULL);
         CREATE TABLE ledger (account_id bigint NOT NULL REFERENCES accounts, cents bigint NOT NULL);",
    )
    .execute(pool)
    .await?;
    crate::receipts::create_tables(pool).await?;
    outbox.migrate(pool).await?;
    sqlx::query("INSERT INTO accounts (id, cents) SELECT id, $1 FROM generate_series(1, $2) AS id")
        .bind(OPENING_CENTS)
        .bind(ACCOUNTS)
        .execute(pool)
        .await?;
    Ok(())
}

/// Moves money and publishes a `PaymentSettled` message in one transaction.
pub(crate) async fn transfer(
    pool: &PgPool,
    outbox: &Outbox,
    from: i64,
    to: i64,
    cents: i64,
) -> anyhow::Result<Outcome> {
    let mut tx = pool.begin().await?;
    sqlx::query("INSERT INTO ledger (account_id, cents) VALUES ($1, -$3), ($2, $3)")
        .bind(from)
        .bind(to)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    sqlx::query("UPDATE accounts SET cents = cents + $2 WHERE id = $1")
        .bind(to)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    let payment = PaymentSettled {
        account_id: to,
        amount_cents: cents,
    };
    let message = outbox.publish(&payment, &mut tx).await?.id;

    // A real bank would check the balance first. Checking it last shows that a rollback also removes the published message.
    let debited =
        sqlx::query("UPDATE accounts SET cents = cents - $2 WHERE id = $1 AND cents >= $2")
            .bind(from)
            .bind(cents)
            .execute(&mut *tx)
            .await?;
    if debited.rows_affected() == 0 {
        tx.rollback().await?;
        return Ok(Outcome::Refused(message));
    }
    tx.commit().await?;
    Ok(Outcome::Settled(message))
}
