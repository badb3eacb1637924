// Only the feature `sqlite` is on, but these errors have nothing to do with features.

#[outbox::message(topic = "orders.placed", schema = false)]
struct OrderPlaced;

async fn on_a_connection(order: OrderPlaced, pool: sqlx::SqlitePool) -> Result<(), Box<dyn std::error::Error>> {
    let mut conn = pool.acquire().await?;
    order.publish(&mut conn).await?;
    Ok(())
}

async fn of_no_pool(mut conn: sqlx::SqliteConnection) -> Result<(), outbox::Error> {
    outbox::migrate(&mut conn).await.map(drop)
}

fn main() {}
