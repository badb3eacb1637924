//! The time that `testing::explore` takes for five unordered messages on SQLite, beside one `Kit::settle` of the same scenario. Each run
//! creates and migrates a new file. Tests are not optimized, so run it without `--release`:
//!
//! ```text
//! cargo run -p outbox-benches --no-default-features --features servers --bin explore
//! ```

use std::time::Instant;

use outbox::{
    Delivery, HandlerError, Relay, State,
    handle::Committed,
    testing::{self, Kit},
};
use outbox_tests::Db;
use sqlx::SqlitePool;

#[outbox::message(topic = "bench.paid")]
struct Paid(i64);

#[outbox::handler]
async fn book(
    paid: Paid,
    State(pool): State<SqlitePool>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&pool).await?;
    sqlx::query("INSERT INTO bookings VALUES (?)")
        .bind(paid.0)
        .execute(&mut *tx)
        .await?;
    Ok(tx.commit().await?)
}

static ROUTER: outbox::Router<SqlitePool> = outbox::router![book];

async fn scenario() -> (Kit<SqlitePool>, Db) {
    let db = Db::sqlite().await;
    db.execute("CREATE TABLE bookings (cents INTEGER)").await;
    db.publish_all(&[1, 2, 4, 8, 16].map(Paid)).await;
    let Db::Sqlite(sqlite) = &db else {
        unreachable!("the database is SQLite")
    };
    let relay = Relay::builder("bench", &sqlite.pool, &ROUTER).state(sqlite.pool.clone());
    (Kit::new(relay.build().await.expect("builds")), db)
}

async fn total(db: Db) -> i64 {
    db.scalar("SELECT sum(cents) FROM bookings").await
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    for _ in 0..5 {
        let began = Instant::now();
        let (kit, db) = scenario().await;
        kit.settle().await?;
        assert_eq!(total(db).await, 31);
        let (once, began) = (began.elapsed(), Instant::now());
        let explored = testing::explore(scenario, total).await?;
        assert!(explored.is_complete());
        println!(
            "settle: {once:.2?}; explore, with {} schedules: {:.2?}",
            explored.tried,
            began.elapsed()
        );
    }
    Ok(())
}
