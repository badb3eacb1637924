//! The orders service. It sends each order to billing, and records the invoice number from the reply.

use outbox::{Delivery, HandlerError, State, handle::Committed};
use outbox_http::{Http, WebhookSource};
use shop_messages::{InvoiceIssued, OrderPlaced, OrderPlacedV1, protobuf};
use sqlx::{SqlitePool, SqliteTransaction};

use crate::service::{App, Service};

pub(crate) static SERVICE: Service = Service {
    name: "orders",
    tables: "CREATE TABLE orders (id INTEGER PRIMARY KEY, invoice INTEGER)",
    router: &ROUTER,
    accepts: "invoices.issued",
    secret: "whsec_ZXhhbXBsZS1zZWNyZXQtb2YtdGhlLW9yZGVycy1zZXJ2aWNl",
};

static ROUTER: outbox::Router<App> = outbox::router![
    record_invoice,
    OrderPlaced => Http;
    receives InvoiceIssued from WebhookSource(decode = protobuf::decode)
];

#[outbox::handler(concurrency = 1)]
async fn record_invoice(
    issued: InvoiceIssued,
    State(pool): State<SqlitePool>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&pool).await?;
    sqlx::query("UPDATE orders SET invoice = ?1 WHERE id = ?2")
        .bind(issued.invoice)
        .bind(issued.order)
        .execute(&mut *tx)
        .await?;
    Ok(tx.commit().await?)
}

/// Commits an order together with its message.
pub(crate) async fn place(pool: &SqlitePool, order: i64, cents: i64) -> anyhow::Result<()> {
    let mut tx = begin_order(pool, order).await?;
    OrderPlaced { order, cents }.publish(&mut tx).await?;
    Ok(tx.commit().await?)
}

/// Places an order as the previous release of this service did.
pub(crate) async fn place_v1(pool: &SqlitePool, order: i64, euros: i32) -> anyhow::Result<()> {
    let mut tx = begin_order(pool, order).await?;
    OrderPlacedV1 { order, euros }.publish(&mut tx).await?;
    Ok(tx.commit().await?)
}

async fn begin_order(pool: &SqlitePool, order: i64) -> sqlx::Result<SqliteTransaction<'static>> {
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    sqlx::query("INSERT INTO orders (id) VALUES (?1)")
        .bind(order)
        .execute(&mut *tx)
        .await?;
    Ok(tx)
}
