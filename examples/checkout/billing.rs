//! A stand-in for a billing service, with one customer. It never reads the shop's table.

use outbox::{Delivery, HandlerError, State, handle::Committed};
use sqlx::PgConnection;

use crate::{
    App,
    messages::{ChargeAnswered, ChargeRequested, RefundCompleted, RefundRequested},
};

/// The customer starts with 100.00. `charges.paid` is the amount that the shop holds for an order.
pub(crate) const TABLES: &str = "
    CREATE TABLE accounts (name text PRIMARY KEY, cents bigint NOT NULL);
    INSERT INTO accounts VALUES ('customer', 10000), ('shop', 0);
    CREATE TABLE charges (order_id bigint PRIMARY KEY, paid bigint NOT NULL DEFAULT 0)";

/// A larger charge waits for a manual review, which never happens in this example.
const REVIEW_ABOVE: i64 = 100_000;

pub(crate) static ROUTER: outbox::Router<App> =
    outbox::router![charge, refund; requires ChargeRequested, RefundRequested];

#[outbox::handler]
async fn charge(
    request: ChargeRequested,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let ChargeRequested { order_id, cents } = request;
    let mut tx = delivery.begin(&app.pool).await?;
    let inserted = sqlx::query("INSERT INTO charges (order_id) VALUES ($1) ON CONFLICT DO NOTHING")
        .bind(order_id)
        .execute(&mut *tx)
        .await?;
    if inserted.rows_affected() == 0 {
        // This request is a repeat.
        return Ok(tx.commit().await?);
    }
    if cents <= REVIEW_ABOVE {
        let approved = pay(&mut tx, order_id, cents).await?;
        let answer = ChargeAnswered { order_id, approved };
        app.outbox.publish(&answer, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

#[outbox::handler]
async fn refund(
    request: RefundRequested,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let order_id = request.order_id;
    let mut tx = delivery.begin(&app.pool).await?;
    let paid: i64 = sqlx::query_scalar("SELECT paid FROM charges WHERE order_id = $1 FOR UPDATE")
        .bind(order_id)
        .fetch_one(&mut *tx)
        .await?;
    // A repeated request finds nothing left to refund.
    if paid > 0 {
        pay(&mut tx, order_id, -paid).await?;
        let completed = RefundCompleted { order_id };
        app.outbox.publish(&completed, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

/// Moves money from the customer to the shop, or back if `cents` is negative. Returns false if the
/// customer has too little.
async fn pay(tx: &mut PgConnection, order_id: i64, cents: i64) -> sqlx::Result<bool> {
    let debit = "UPDATE accounts SET cents = cents - $1 WHERE name = 'customer' AND cents >= $1";
    let debited = sqlx::query(debit).bind(cents).execute(&mut *tx).await?;
    if debited.rows_affected() == 0 {
        return Ok(false);
    }
    sqlx::query("UPDATE accounts SET cents = cents + $1 WHERE name = 'shop'")
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    sqlx::query("UPDATE charges SET paid = paid + $2 WHERE order_id = $1")
        .bind(order_id)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    Ok(true)
}
