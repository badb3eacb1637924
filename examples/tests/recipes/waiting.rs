//! Waits in a request until a message has had its effect.

use std::time::Duration;

use outbox::{Delivery, HandlerError, State, handle::Committed};
use sqlx::PgPool;

#[outbox::message(topic = "orders.placed")]
struct OrderPlaced {
    id: i64,
}

#[outbox::handler]
async fn bill(
    order: OrderPlaced,
    State(pool): State<PgPool>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&pool).await?;
    let insert = sqlx::query("INSERT INTO invoices (order_id) VALUES ($1)");
    insert.bind(order.id).execute(&mut *tx).await?;
    Ok(tx.commit().await?)
}

/// Returns the number of the order's invoice, or `None` if there is none within the limit.
async fn wait_for_invoice(pool: &PgPool, order: i64, limit: Duration) -> sqlx::Result<Option<i64>> {
    let poll = async {
        loop {
            let query = sqlx::query_scalar("SELECT number FROM invoices WHERE order_id = $1");
            if let Some(number) = query.bind(order).fetch_optional(pool).await? {
                return Ok(number);
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(limit, poll).await.ok().transpose()
}

mod postgres {
    use super::*;
    use crate::{LONG, service};

    static ROUTER: outbox::Router<PgPool> = outbox::router![bill];
    const SHORT: Duration = Duration::from_millis(200);

    #[tokio::test]
    #[ignore = "needs a server; run scripts/test"]
    async fn only_the_effect_ends_the_wait_before_its_limit() -> anyhow::Result<()> {
        let (pool, outbox, relay) = service("waiting_recipe", &ROUTER).await?;
        let table = "CREATE TABLE invoices (number bigserial, order_id bigint PRIMARY KEY)";
        sqlx::query(table).execute(&pool).await?;
        let mut tx = pool.begin().await?;
        outbox.publish(&OrderPlaced { id: 7 }, &mut tx).await?;
        let cancelled = outbox.publish(&OrderPlaced { id: 8 }, &mut tx).await?;
        let _ = outbox.cancel(cancelled.id, &mut tx).await?;
        tx.commit().await?;

        // One request gives up before the delivery, and the other is still waiting then.
        let (invoice, drained) = tokio::join!(wait_for_invoice(&pool, 7, LONG), async {
            assert_eq!(wait_for_invoice(&pool, 7, SHORT).await?, None);
            anyhow::Ok(relay.drain().await?)
        });
        assert_eq!((invoice?, drained?.delivered), (Some(1), 1));
        assert_eq!(wait_for_invoice(&pool, 8, SHORT).await?, None);
        Ok(())
    }
}
