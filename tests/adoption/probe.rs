//! Checks the shared message types, and prints the doctor's findings for the address of an sqlx 0.8 pool.

use outbox::{Message as _, Outbox, operator::Role};
use sea_orm::sqlx::{ConnectOptions as _, PgPool};
use shared::OrderPlaced;

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    assert_eq!(OrderPlaced::TOPIC, "orders.placed");
    assert_eq!(
        OrderPlaced::key(&OrderPlaced { customer: 1 }).as_deref(),
        Some("1")
    );

    let outbox = Outbox::builder().table("messages").build()?;
    let pool = PgPool::connect_lazy(&std::env::var("DATABASE_URL")?)?;
    let database = outbox::connect(pool.connect_options().to_url_lossy().as_str())?;
    for finding in outbox.doctor(&database, &[Role::Relay]).await? {
        println!("[{}] {}", finding.check, finding.problem);
    }
    Ok(())
}
