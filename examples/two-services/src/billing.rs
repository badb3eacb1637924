//! The billing service. It issues an invoice for each order, and replies with the invoice's number.

use outbox::{Delivery, HandlerError, State, handle::Committed};
use outbox_http::{Http, WebhookSource};
use shop_messages::{InvoiceIssued, OrderPlaced, protobuf};
use sqlx::SqlitePool;

use crate::service::{App, Service};

pub(crate) static SERVICE: Service = Service {
    name: "billing",
    // `order_id` is deliberately not unique, so a message that was handled twice would show as a second invoice.
    tables: "CREATE TABLE invoices (number INTEGER PRIMARY KEY, order_id INTEGER NOT NULL, cents INTEGER NOT NULL)",
    router: &ROUTER,
    accepts: "orders.placed",
    secret: "whsec_ZXhhbXBsZS1zZWNyZXQtZm9yLWJpbGxpbmctc2VydmljZXMh",
};

/// The compiler checks that the received message has a handler, and that `App` holds the source and the sink.
static ROUTER: outbox::Router<App> = outbox::router![
    bill,
    InvoiceIssued => Http(encode = protobuf::encode, content_type = "application/x-protobuf");
    receives OrderPlaced from WebhookSource
];

/// The handler has no code for old versions or duplicates. The invoice, the reply, and the record that the order was handled commit
/// together.
#[outbox::handler(concurrency = 1)]
async fn bill(
    placed: OrderPlaced,
    State(pool): State<SqlitePool>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let OrderPlaced { order, cents } = placed;
    let mut tx = delivery.begin(&pool).await?;
    let invoice = sqlx::query("INSERT INTO invoices (order_id, cents) VALUES (?1, ?2)")
        .bind(order)
        .bind(cents)
        .execute(&mut *tx)
        .await?
        .last_insert_rowid();
    InvoiceIssued { order, invoice }.publish(&mut tx).await?;
    Ok(tx.commit().await?)
}
