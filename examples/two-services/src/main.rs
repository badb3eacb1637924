//! Two services, orders and billing, that have a SQLite database each and exchange messages as signed webhooks.
//!
//! Run it with `cargo run -p two-services`, and start reading at `billing.rs`. Both services run in this process, but they communicate
//! only over HTTP. The indented lines of the output come from the requests and the databases.

mod billing;
mod network;
mod orders;
mod service;

use std::time::Duration;

use anyhow::Context as _;
use tokio::{
    net::TcpListener,
    time::{sleep, timeout},
};

use self::service::Running;

#[tokio::main(flavor = "current_thread")]
async fn main() -> anyhow::Result<()> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    let orders_port = TcpListener::bind("127.0.0.1:0").await?;
    let billing_port = TcpListener::bind("127.0.0.1:0").await?;
    let orders_address = orders_port.local_addr()?;
    let billing_address = billing_port.local_addr()?;
    let orders = orders::SERVICE
        .start(folder, orders_port, &billing::SERVICE, billing_address)
        .await?;
    let billing = billing::SERVICE
        .start(folder, billing_port, &orders::SERVICE, orders_address)
        .await?;

    println!("1. A customer places an order. Billing commits an invoice together with its reply.");
    orders::place(&orders.pool, 101, 2_499).await?;
    report(101, &orders, &billing).await?;

    println!("2. An older release sends version 1, with 11 euros. Billing's handler gets cents.");
    orders::place_v1(&orders.pool, 102, 11).await?;
    report(102, &orders, &billing).await?;

    println!("3. A response is lost, so an order is sent twice. Billing issues one invoice.");
    billing.network.lose_next_response();
    orders::place(&orders.pool, 103, 750).await?;
    report(103, &orders, &billing).await?;

    orders.stop().await?;
    billing.stop().await
}

/// Waits until an order has reached billing and the reply has come back, and prints what happened.
async fn report(order: i64, orders: &Running, billing: &Running) -> anyhow::Result<()> {
    // A message leaves the sender's table only after the receiver has stored it, so this follows the order on its way.
    for service in [orders, billing, orders] {
        let emptied = timeout(Duration::from_mins(1), outbox_emptied(service)).await;
        emptied.context("a message was not delivered within a minute")??;
    }

    for request in billing.network.take_accepted() {
        println!("   orders -> billing: {request}");
    }
    let invoices =
        sqlx::query_as::<_, (i64, i64)>("SELECT number, cents FROM invoices WHERE order_id = ?1");
    for (number, cents) in invoices.bind(order).fetch_all(&billing.pool).await? {
        println!("   billing.db:        invoice {number} for {cents} cents");
    }
    for request in orders.network.take_accepted() {
        println!("   billing -> orders: {request}");
    }
    let invoice: i64 = sqlx::query_scalar("SELECT invoice FROM orders WHERE id = ?1")
        .bind(order)
        .fetch_one(&orders.pool)
        .await?;
    println!("   orders.db:         order {order} has invoice {invoice}");
    Ok(())
}

async fn outbox_emptied(service: &Running) -> sqlx::Result<()> {
    let has_rows = || sqlx::query_scalar::<_, bool>("SELECT EXISTS (SELECT 1 FROM outbox)");
    while has_rows().fetch_one(&service.pool).await? {
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}
