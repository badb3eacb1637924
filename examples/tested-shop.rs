//! The test kit finds two faults in a shop on Postgres: a forgotten publish, and a handler that is not idempotent.
//!
//! Run it with `DATABASE_URL=postgres://… cargo run --example tested-shop`, or on a private server with
//! `./scripts/test --serve cargo run --example tested-shop`. It writes only to the schema `shop_example`, which it recreates.

use anyhow::Context as _;
use outbox::{
    Delivery, HandlerError, Outbox, Relay, Router, State,
    handle::Committed,
    testing::{self, Kit},
};
use sqlx::{PgPool, postgres::PgConnectOptions};

#[outbox::message(topic = "orders.paid", announces(table = "orders", columns = ["is_paid"], on = ["update"]))]
struct OrderPaid {
    #[outbox(key)]
    id: i64,
    cents: i64,
}

const MARK_PAID: &str = "UPDATE orders SET is_paid = true WHERE id = $1 RETURNING cents";
const ADD_REVENUE: &str = "UPDATE revenue SET cents = cents + $1";

async fn pay(pool: &PgPool, outbox: &Outbox, id: i64) -> anyhow::Result<()> {
    let mut tx = pool.begin().await?;
    let cents = sqlx::query_scalar(MARK_PAID)
        .bind(id)
        .fetch_one(&mut *tx)
        .await?;
    outbox.publish(&OrderPaid { id, cents }, &mut tx).await?;
    Ok(tx.commit().await?)
}

/// The first fault: this path forgets the message.
async fn pay_by_voucher(pool: &PgPool, id: i64) -> sqlx::Result<()> {
    sqlx::query(MARK_PAID)
        .bind(id)
        .execute(pool)
        .await
        .map(drop)
}

/// The second fault: a repeated message is counted twice.
#[outbox::handler]
async fn book(order: OrderPaid, State(pool): State<PgPool>) -> Result<(), HandlerError> {
    sqlx::query(ADD_REVENUE)
        .bind(order.cents)
        .execute(&pool)
        .await?;
    Ok(())
}

#[outbox::handler]
async fn book_once(
    order: OrderPaid,
    State(pool): State<PgPool>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&pool).await?;
    sqlx::query(ADD_REVENUE)
        .bind(order.cents)
        .execute(&mut *tx)
        .await?;
    Ok(tx.commit().await?)
}

static FAULTY: Router<PgPool> = outbox::router![book];
static CORRECTED: Router<PgPool> = outbox::router![book_once];

/// What each test of the shop begins with.
async fn set_up(pool: &PgPool, outbox: &Outbox) -> anyhow::Result<()> {
    let tables = "DROP SCHEMA IF EXISTS shop_example CASCADE; CREATE SCHEMA shop_example;
        CREATE TABLE orders (id bigint PRIMARY KEY, cents bigint, is_paid boolean DEFAULT false);
        CREATE TABLE revenue (cents bigint);
        INSERT INTO orders VALUES (1, 500), (2, 70); INSERT INTO revenue VALUES (0)";
    sqlx::raw_sql(tables).execute(pool).await?;
    outbox.migrate(pool).await?;
    Ok(testing::enforce_in::<OrderPaid>(outbox, pool).await?)
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let url = std::env::var("DATABASE_URL")
        .or_else(|_| std::env::var("OUTBOX_TEST_POSTGRES"))
        .ok()
        .context(
            "DATABASE_URL is not set; set it to a Postgres database, or use a private server: \
         ./scripts/test --serve cargo run --example tested-shop",
        )?;
    let options = url
        .parse::<PgConnectOptions>()?
        .options([("search_path", "shop_example")]);
    let pool = PgPool::connect_with(options).await?;
    let outbox = Outbox::builder().table("shop_example.outbox").build()?;

    println!("1. A path that forgets to publish");
    set_up(&pool, &outbox).await?;
    match pay_by_voucher(&pool, 1).await {
        Err(sqlx::Error::Database(error)) => println!("{}", error.message()),
        other => anyhow::bail!("the commit was not refused: {other:?}"),
    }

    for (title, router) in [
        ("2. A handler that is not idempotent", &FAULTY),
        ("3. Its correction", &CORRECTED),
    ] {
        println!("{title}");
        let scenario = async || {
            set_up(&pool, &outbox).await.expect("sets up");
            pay(&pool, &outbox, 1).await.expect("pays");
            pay(&pool, &outbox, 2).await.expect("pays");
            let relay = Relay::builder("shop", &pool, router)
                .outbox(&outbox)
                .state(pool.clone());
            (Kit::new(relay.build().await.expect("builds")), &pool)
        };
        match testing::explore(scenario, revenue).await {
            Ok(explored) => println!(
                "{} schedules agree, and {} are left",
                explored.tried, explored.untried
            ),
            Err(error) => println!("{error}"),
        }
    }
    pool.close().await;
    Ok(())
}

async fn revenue(pool: &PgPool) -> i64 {
    sqlx::query_scalar("SELECT cents FROM revenue")
        .fetch_one(pool)
        .await
        .expect("reads")
}
