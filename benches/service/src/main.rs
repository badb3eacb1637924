//! A service that takes orders, and confirms them in the background.

#[cfg_attr(feature = "alone", path = "by_hand.rs")]
#[cfg_attr(feature = "graphile_worker", path = "with_graphile.rs")]
#[cfg_attr(feature = "outbox", path = "with_outbox.rs")]
mod queue;

use axum::{Json, Router, extract::State, routing::post};
use sqlx::PgPool;

type Result = std::result::Result<(), Box<dyn std::error::Error + Send + Sync>>;

#[cfg_attr(feature = "outbox", outbox::message(topic = "orders.placed"))]
#[derive(serde::Serialize, serde::Deserialize)]
struct Order {
    id: i64,
}

fn confirm(order: &Order) {
    println!("confirmed {}", order.id);
}

async fn place(pool: &PgPool, order: Order) -> Result {
    let mut tx = pool.begin().await?;
    sqlx::query("INSERT INTO orders VALUES ($1)")
        .bind(order.id)
        .execute(&mut *tx)
        .await?;
    queue::publish(order, &mut tx).await?;
    Ok(tx.commit().await?)
}

#[tokio::main]
async fn main() -> Result {
    let pool = PgPool::connect(&std::env::var("DATABASE_URL")?).await?;
    tokio::spawn(queue::deliver(pool.clone()));
    let place = async |State(pool): State<PgPool>, Json(order): Json<Order>| {
        Json(place(&pool, order).await.is_ok())
    };
    let app = Router::new().route("/orders", post(place)).with_state(pool);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:3000").await?;
    Ok(axum::serve(listener, app).await?)
}
