use sqlx::{PgConnection, PgPool, types::Json};

use crate::{Order, Result, confirm};

pub async fn publish(order: Order, tx: &mut PgConnection) -> Result {
    sqlx::query("INSERT INTO queue (payload) VALUES ($1)")
        .bind(Json(order))
        .execute(tx)
        .await?;
    Ok(())
}

pub async fn deliver(pool: PgPool) -> Result {
    const TAKE: &str = "DELETE FROM queue WHERE id IN (SELECT id FROM queue LIMIT 100 FOR UPDATE SKIP LOCKED) RETURNING payload";
    loop {
        let mut tx = pool.begin().await?;
        for Json(order) in sqlx::query_scalar::<_, Json<Order>>(TAKE)
            .fetch_all(&mut *tx)
            .await?
        {
            confirm(&order);
        }
        tx.commit().await?;
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    }
}
