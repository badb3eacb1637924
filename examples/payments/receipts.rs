//! An idempotent handler, which writes one receipt even if it runs twice for a message, and the relay that calls it.

use std::time::Duration;

use outbox::{Delivery, FromRef, HandlerError, Relay, State};
use sqlx::PgPool;

use crate::bank::{self, PaymentSettled};

/// The simulated time that it takes to print a receipt after it is stored.
const PRINTING: Duration = Duration::from_millis(500);

/// The state that handlers can extract from.
#[derive(Clone, FromRef)]
struct App {
    pool: PgPool,
}

/// The compiler checks that `PaymentSettled` has a handler, and that no topic has two.
static ROUTER: outbox::Router<App> = outbox::router![write_receipt; requires PaymentSettled];

/// Writes the receipt in its own transaction, with the message's id as the primary key. The id is the same on every attempt,
/// so a repeated attempt finds the existing receipt and succeeds without writing another.
#[outbox::handler]
async fn write_receipt(
    payment: PaymentSettled,
    State(pool): State<PgPool>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    let mut tx = pool.begin().await?;
    sqlx::query(
        "INSERT INTO receipts (message_id, account_id, cents) VALUES ($1, $2, $3)
         ON CONFLICT (message_id) DO NOTHING",
    )
    .bind(delivery.id())
    .bind(payment.account_id)
    .bind(payment.amount_cents)
    .execute(&mut *tx)
    .await?;
    // Only for the example's output: records each attempt that got this far.
    sqlx::query("INSERT INTO handled (message_id, attempt) VALUES ($1, $2)")
        .bind(delivery.id())
        .bind(i64::from(delivery.attempt()))
        .execute(&mut *tx)
        .await?;
    tx.commit().await?;

    // The receipt is committed, but the message is not settled yet. If the process is killed between here and the settle,
    // the message is delivered again.
    tokio::time::sleep(PRINTING).await;
    Ok(())
}

/// Runs the relay until the process that started it closes its standard input.
pub(crate) async fn serve(url: &str) -> anyhow::Result<()> {
    let pool = bank::connect(url).await?;
    let relay = Relay::builder("shop", &pool, &ROUTER)
        .outbox(&bank::outbox()?)
        .state(App { pool: pool.clone() })
        // The messages of a killed relay wait until their leases expire. The default of 30 s is too long for a demo.
        .lease(Duration::from_secs(2))
        .build()
        .await?;
    // A service would wait for a signal: `tokio::signal::ctrl_c()`.
    let counts = relay.run_until(input_closed()).await?;
    println!(
        "   this relay delivered {} messages and stopped",
        counts.delivered
    );
    Ok(())
}

async fn input_closed() {
    let read = || std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
    // Treat a read error like the end of the input.
    let _ = tokio::task::spawn_blocking(read).await;
}

pub(crate) async fn create_tables(pool: &PgPool) -> Result<(), sqlx::Error> {
    sqlx::raw_sql(
        "CREATE TABLE receipts (message_id uuid PRIMARY KEY, account_id bigint NOT NULL, cents bigint NOT NULL);
         CREATE TABLE handled (message_id uuid NOT NULL, attempt bigint NOT NULL);",
    )
    .execute(pool)
    .await?;
    Ok(())
}

pub(crate) async fn written(pool: &PgPool) -> Result<i64, sqlx::Error> {
    sqlx::query_scalar("SELECT count(*) FROM receipts")
        .fetch_one(pool)
        .await
}

/// Counts the messages that the handler received more than once.
pub(crate) async fn handled_again(pool: &PgPool) -> Result<i64, sqlx::Error> {
    let again = "SELECT message_id FROM handled GROUP BY message_id HAVING count(*) > 1";
    sqlx::query_scalar(sqlx::AssertSqlSafe(format!(
        "SELECT count(*) FROM ({again}) AS again"
    )))
    .fetch_one(pool)
    .await
}
