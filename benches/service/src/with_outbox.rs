use sqlx::{PgConnection, PgPool};

use crate::{Order, Result, confirm};

#[outbox::handler]
async fn handle(order: Order) {
    confirm(&order);
}

static ROUTER: outbox::Router = outbox::router![handle];

pub async fn publish(order: Order, tx: &mut PgConnection) -> Result {
    order.publish(tx).await?;
    Ok(())
}

pub async fn deliver(pool: PgPool) -> Result {
    outbox::migrate(&pool).await?;
    let relay = outbox::Relay::builder("bench", &pool, &ROUTER)
        .build()
        .await?;
    relay.run_until(std::future::pending()).await?;
    Ok(())
}
