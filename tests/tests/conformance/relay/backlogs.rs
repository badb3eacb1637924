//! Many relays working on one backlog. On Postgres, only a few of them claim from it at a time.

use std::time::Instant;

use outbox_tests::{
    Db, Recorder, Tx,
    broker::{Broker, FORWARDS},
    eventually, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{Gate, LONG, millis, secs, within},
};

use crate::support::{all_delivered, delivered};

on_every_database! {
    postgres: [
        a_relay_yields_a_contended_backlog_and_serves_its_other_topics,
        a_relay_with_a_small_prefetch_also_yields_a_backlog,
        hanging_claims_block_other_relays_for_at_most_one_lease,
        a_small_claim_detects_a_contended_backlog,
        a_drain_does_not_yield_a_backlog,
        a_relay_that_yielded_goes_idle_once_the_backlog_is_gone,
    ]
}

const BACKLOG: i64 = 600;

/// The relay's prefetch, which is also the size of its first claim.
const WINDOW: usize = 200;

/// Creates a backlog, and returns a transaction that holds all the locks that limit concurrent claims from it.
async fn crowded(db: &Db) -> Tx {
    db.publish_all(&Task::numbered(BACKLOG as usize)).await;
    let mut others = db.begin().await;
    // Builds that run side by side must agree on these lock keys.
    others.execute("SELECT pg_advisory_xact_lock(n, -859005591) FROM generate_series(1869968484, 1869968487) AS n").await;
    others
}

/// Waits until the rows of the first claim, which is made before the relay knows of the backlog, are delivered. Returns the number of
/// rows left.
async fn after_first_claim(db: &Db) -> i64 {
    let left = BACKLOG - WINDOW as i64;
    eventually(LONG, || db.count("1 = 1"), |rows| *rows <= left).await;
    left
}

async fn other_topic_goes_on(db: &Db) {
    for number in 0..3 {
        let name = "errand".to_owned();
        delivered(db, db.publish(&OtherTask { name, number }).await.id).await;
    }
}

async fn a_relay_yields_a_contended_backlog_and_serves_its_other_topics(db: Db) {
    let others = crowded(&db).await;
    let relay = relay!(db, ALL, Recorder::succeeding(); prefetch(WINDOW), lease(secs(600))).spawn();
    let left = after_first_claim(&db).await;
    other_topic_goes_on(&db).await;
    assert_eq!(db.count("state = 'pending'").await, left);
    others.rollback().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_with_a_small_prefetch_also_yields_a_backlog(db: Db) {
    // The remaining prefetch capacity is too small for a large claim.
    const HELD: i64 = 150;
    const RUNNING: i64 = 50;
    let others = crowded(&db).await;
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call| {
            let gate = gate.clone();
            async move {
                if call.name == "task" && call.number <= RUNNING {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let relay = relay!(db, ALL, recorder; prefetch(HELD as usize), lease(secs(600))).spawn();
    let left = BACKLOG - HELD;
    eventually(LONG, || db.count("1 = 1"), |rows| *rows <= left + RUNNING).await;
    other_topic_goes_on(&db).await;
    assert_eq!(db.count("state = 'pending'").await, left);
    gate.open();
    others.rollback().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn hanging_claims_block_other_relays_for_at_most_one_lease(db: Db) {
    let others = crowded(&db).await;
    let relay = relay!(db, TASKS, Recorder::succeeding(); prefetch(WINDOW), lease(secs(2))).spawn();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    others.rollback().await;
}

async fn a_small_claim_detects_a_contended_backlog(db: Db) {
    let others = crowded(&db).await;
    // A sink's first claim is small, and its second claim would take all remaining rows.
    let relay = relay!(db, FORWARDS, Broker::willing(500).state(); lease(secs(600))).spawn();
    other_topic_goes_on(&db).await;
    let claimed = BACKLOG - db.count("state = 'pending'").await;
    assert!((1..100).contains(&claimed), "{claimed}");
    others.rollback().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_drain_does_not_yield_a_backlog(db: Db) {
    let others = crowded(&db).await;
    let relay = relay!(db, TASKS, Recorder::succeeding(); prefetch(WINDOW), lease(secs(600)));
    within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(db.count("1 = 1").await, 0);
    others.rollback().await;
}

async fn a_relay_that_yielded_goes_idle_once_the_backlog_is_gone(db: Db) {
    const PROBES: &str = "SELECT coalesce(sum(calls), 0)::bigint FROM pg_stat_statements JOIN pg_database AS d ON d.oid = dbid \
        WHERE d.datname = current_database() AND query LIKE 'WITH clock%'";
    db.execute("CREATE EXTENSION IF NOT EXISTS pg_stat_statements")
        .await;
    let others = crowded(&db).await;
    let recorder = Recorder::succeeding();
    let relay =
        relay!(db, TASKS, recorder; prefetch(WINDOW), lease(secs(600)), poll_interval(millis(200)))
            .spawn();
    after_first_claim(&db).await;
    let more_probes = async |more| {
        let before = db.scalar(PROBES).await;
        eventually(LONG, || db.scalar(PROBES), |all| *all >= before + more).await;
    };
    more_probes(2).await;
    db.execute("DELETE FROM outbox").await;
    let began = Instant::now();
    more_probes(20).await;
    assert!(began.elapsed() > secs(2), "it looks without a pause");
    relay.shutdown().await.expect("stops");
    others.rollback().await;
}
