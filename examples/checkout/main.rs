//! A checkout on Postgres: a process with several steps, a timeout and a refund. The manual's page
//! "Multi-step processes" explains it. Start reading at `shop.rs`.
//!
//! Run it with `DATABASE_URL=postgres://… cargo run --example checkout`, or on a private server with
//! `./scripts/test --serve cargo run --example checkout`. It writes only to the schema
//! `checkout_example`, which it recreates on each run.

mod billing;
mod messages;
mod script;
mod shop;

use anyhow::Context as _;
use outbox::Outbox;
use sqlx::{PgPool, postgres::PgConnectOptions};

use crate::{
    messages::{ChargeAnswered, ChargeRequested, PaymentTimedOut, RefundRequested},
    script::{First, Script},
};

/// The state of the handlers.
#[derive(Clone)]
pub(crate) struct App {
    pool: PgPool,
    outbox: Outbox,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let app = set_up().await?;
    let mut script = Script::new(&app).await?;

    println!("1. Billing approves the charge in time.");
    shop::place_order(&app, 1, 2_500).await?;
    script.run_both().await?;
    print_order(&app, 1).await?;

    println!("2. Billing declines the charge.");
    shop::place_order(&app, 2, 20_000).await?;
    script.run_both().await?;
    print_order(&app, 2).await?;

    println!("3. Billing never answers.");
    shop::place_order(&app, 3, 500_000).await?;
    script.run_both().await?;
    print_order(&app, 3).await?;
    script.make_timeout_due(3).await?;
    script.run_both().await?;
    print_order(&app, 3).await?;

    println!("4. Billing approves the charge after the timeout.");
    shop::place_order(&app, 4, 1_500).await?;
    script.make_timeout_due(4).await?;
    script.run_shop().await?;
    print_order(&app, 4).await?;
    script.run_both().await?;
    print_order(&app, 4).await?;

    println!("5. The answer races the timeout, and the answer is first.");
    shop::place_order(&app, 5, 3_000).await?;
    script.race(5, First::Answer).await?;
    script.run_both().await?;
    print_order(&app, 5).await?;

    println!("6. The answer races the timeout, and the timeout is first.");
    shop::place_order(&app, 6, 4_000).await?;
    script.race(6, First::Timeout).await?;
    script.run_both().await?;
    print_order(&app, 6).await?;

    println!("7. Messages of orders 1 and 4 arrive a second time.");
    publish_repeats(&app).await?;
    script.run_both().await?;
    print_order(&app, 1).await?;
    print_order(&app, 4).await?;

    println!("8. The totals.");
    print_totals(&app).await?;
    println!("   failed attempts: {}", script.failed_attempts);
    app.pool.close().await;
    Ok(())
}

/// Connects to the database and recreates the example's schema.
async fn set_up() -> anyhow::Result<App> {
    let url = std::env::var("DATABASE_URL")
        .or_else(|_| std::env::var("OUTBOX_TEST_POSTGRES"))
        .ok()
        .context(
            "DATABASE_URL is not set; set it to a Postgres database, or use a private server: \
             ./scripts/test --serve cargo run --example checkout",
        )?;
    let options = url
        .parse::<PgConnectOptions>()
        .context("DATABASE_URL is not the URL of a Postgres database")?
        .application_name("checkout_example")
        .options([("search_path", "checkout_example")]);
    let pool = PgPool::connect_with(options)
        .await
        .context("cannot connect to the database in DATABASE_URL")?;
    let schema = "DROP SCHEMA IF EXISTS checkout_example CASCADE; CREATE SCHEMA checkout_example";
    for sql in [schema, shop::TABLES, billing::TABLES] {
        sqlx::raw_sql(sql).execute(&pool).await?;
    }
    let outbox = Outbox::builder().table("checkout_example.outbox").build()?;
    outbox.migrate(&pool).await?;
    Ok(App { pool, outbox })
}

/// Publishes messages that were already handled, as a broker or a retried request might.
async fn publish_repeats(app: &App) -> anyhow::Result<()> {
    let mut tx = app.pool.begin().await?;
    for (order_id, cents) in [(1, 2_500), (4, 1_500)] {
        let charge = ChargeRequested { order_id, cents };
        app.outbox.publish(&charge, &mut tx).await?;
        let answer = ChargeAnswered {
            order_id,
            approved: true,
        };
        app.outbox.publish(&answer, &mut tx).await?;
        let timeout = PaymentTimedOut { order_id };
        app.outbox.publish(&timeout, &mut tx).await?;
    }
    let refund = RefundRequested { order_id: 4 };
    app.outbox.publish(&refund, &mut tx).await?;
    tx.commit().await?;
    Ok(())
}

async fn print_order(app: &App, order_id: i64) -> anyhow::Result<()> {
    let query = "
        SELECT state, coalesce(paid, 0) FROM orders LEFT JOIN charges ON order_id = id
        WHERE id = $1";
    let (state, paid): (String, i64) = sqlx::query_as(query)
        .bind(order_id)
        .fetch_one(&app.pool)
        .await?;
    println!("   order {order_id}: {state}, {paid} cents paid");
    Ok(())
}

async fn print_totals(app: &App) -> anyhow::Result<()> {
    let query = "
        SELECT (SELECT cents FROM accounts WHERE name = 'customer'),
            (SELECT cents FROM accounts WHERE name = 'shop'),
            (SELECT coalesce(sum(cents), 0)::bigint FROM orders WHERE state = 'shipped'),
            (SELECT count(*) FROM outbox)";
    let (customer, shop, shipped, messages): (i64, i64, i64, i64) =
        sqlx::query_as(query).fetch_one(&app.pool).await?;
    let total = customer + shop;
    println!("   the customer has {customer} cents and the shop has {shop}, {total} in total");
    println!("   the shipped orders are worth {shipped} cents");
    println!("   messages left in the outbox: {messages}");
    Ok(())
}
