//! The process: the state of an order, and one handler for each event that can change it.

use std::time::Duration;

use outbox::{Delivery, HandlerError, State, handle::Committed, operator::MessageRef};
use sqlx::PgConnection;

use crate::{
    App,
    messages::{
        ChargeAnswered, ChargeRequested, OrderPaid, PaymentTimedOut, RefundCompleted,
        RefundRequested,
    },
};

pub(crate) const TABLES: &str = "
    CREATE TABLE orders (id bigint PRIMARY KEY, cents bigint NOT NULL, state text NOT NULL)";

const PAYMENT_TIMEOUT: Duration = Duration::from_mins(15);

pub(crate) static ROUTER: outbox::Router<App> = outbox::router![
    on_answer, on_timeout, on_paid, on_refund;
    requires ChargeAnswered, PaymentTimedOut, OrderPaid, RefundCompleted
];

/// Starts the process. The order, the request to billing and the timeout commit together.
pub(crate) async fn place_order(app: &App, order_id: i64, cents: i64) -> anyhow::Result<()> {
    let mut tx = app.pool.begin().await?;
    sqlx::query("INSERT INTO orders (id, cents, state) VALUES ($1, $2, 'awaiting_payment')")
        .bind(order_id)
        .bind(cents)
        .execute(&mut *tx)
        .await?;
    let charge = ChargeRequested { order_id, cents };
    app.outbox.publish(&charge, &mut tx).await?;
    PaymentTimedOut { order_id }
        .publication()
        .to(&app.outbox)
        .delay(PAYMENT_TIMEOUT)
        .replace(order_id.to_string(), &mut tx)
        .await?;
    tx.commit().await?;
    Ok(())
}

/// Refers to an order's timeout by its dedup key.
pub(crate) fn timeout_of(order_id: i64) -> MessageRef {
    MessageRef::dedup_key::<PaymentTimedOut>(order_id.to_string())
}

#[outbox::handler]
async fn on_answer(
    answer: ChargeAnswered,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let order_id = answer.order_id;
    let mut tx = delivery.begin(&app.pool).await?;
    // Cancel before updating the order. `on_timeout` locks the timeout's row and then the order's,
    // so the opposite sequence could deadlock with it.
    app.outbox.cancel(timeout_of(order_id), &mut tx).await?;

    if !answer.approved {
        transition(&mut tx, order_id, "awaiting_payment", "declined").await?;
    } else if transition(&mut tx, order_id, "awaiting_payment", "paid").await? {
        let paid = OrderPaid { order_id };
        app.outbox.publish(&paid, &mut tx).await?;
    } else if transition(&mut tx, order_id, "timed_out", "refunding").await? {
        // The customer was charged for an order that has already timed out.
        let refund = RefundRequested { order_id };
        app.outbox.publish(&refund, &mut tx).await?;
    }
    Ok(tx.commit().await?)
}

#[outbox::handler]
async fn on_timeout(
    timeout: PaymentTimedOut,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&app.pool).await?;
    transition(&mut tx, timeout.order_id, "awaiting_payment", "timed_out").await?;
    Ok(tx.commit().await?)
}

#[outbox::handler]
async fn on_paid(
    paid: OrderPaid,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&app.pool).await?;
    transition(&mut tx, paid.order_id, "paid", "shipped").await?;
    Ok(tx.commit().await?)
}

#[outbox::handler]
async fn on_refund(
    refund: RefundCompleted,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&app.pool).await?;
    transition(&mut tx, refund.order_id, "refunding", "refunded").await?;
    Ok(tx.commit().await?)
}

/// Changes the order's state only if it is `from`, and returns whether it did.
async fn transition(tx: &mut PgConnection, id: i64, from: &str, to: &str) -> sqlx::Result<bool> {
    let updated = sqlx::query("UPDATE orders SET state = $3 WHERE id = $1 AND state = $2")
        .bind(id)
        .bind(from)
        .bind(to)
        .execute(tx)
        .await?;
    Ok(updated.rows_affected() == 1)
}
