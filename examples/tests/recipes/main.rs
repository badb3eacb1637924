//! The code of the manual's recipes, and its tests.

mod live_clients;
#[path = "../quotes/mod.rs"]
mod quotes;
mod waiting;

use std::time::Duration;

use outbox::{Outbox, Relay, Router};
use sqlx::{AssertSqlSafe, PgPool, postgres::PgConnectOptions};

/// Only a failing test waits this long.
const LONG: Duration = Duration::from_mins(1);

#[test]
fn the_pages_quote_the_tested_code() {
    let page = include_str!("../../../outbox/docs/handle/live-clients.md");
    assert_eq!(quotes::check(page, &[include_str!("live_clients.rs")]), 2);
    let page = include_str!("../../../outbox/docs/handle/waiting.md");
    assert_eq!(quotes::check(page, &[include_str!("waiting.rs")]), 1);
}

/// Recreates the schema, and returns a service whose connections are named after it.
async fn service(
    schema: &str,
    router: &Router<PgPool>,
) -> anyhow::Result<(PgPool, Outbox, Relay<PgPool>)> {
    let url = std::env::var("OUTBOX_TEST_POSTGRES").expect("run this by scripts/test");
    let options = url.parse::<PgConnectOptions>()?.application_name(schema);
    let pool = PgPool::connect_with(options.options([("search_path", schema)])).await?;
    let drop = format!("DROP SCHEMA IF EXISTS {schema} CASCADE");
    sqlx::raw_sql(AssertSqlSafe(drop)).execute(&pool).await?;
    let outbox = Outbox::builder()
        .table(format!("{schema}.outbox"))
        .build()?;
    outbox.migrate(&pool).await?;
    let relay = Relay::builder("shop", &pool, router).outbox(&outbox);
    let relay = relay.state(pool.clone()).build().await?;
    Ok((pool, outbox, relay))
}
