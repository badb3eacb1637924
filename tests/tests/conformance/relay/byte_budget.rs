//! `prefetch_bytes` limits every kind of claim.

use outbox::{Delivery, HandlerError, Router, State};
use outbox_tests::{
    Db, Recorder, on_every_database,
    recorder::{ALL, MIXED, OrderedTask, OtherTask, Task},
    relay, try_relay,
    wait::millis,
};

use crate::support::{all_delivered, expire_leases};

on_every_database! {
    headers_count_towards_the_budget,
    a_reclaim_keeps_the_budget,
    two_topics_share_the_budget,
    cut_claims_keep_the_order,
    copies_for_a_subscriber_keep_the_budget_and_the_order,
    a_message_above_the_budget_is_delivered,
    a_budget_in_the_wrong_unit_is_refused,
}

const BUDGET: usize = 100_000;

/// Gives each message about this many bytes.
async fn enlarge(db: &Db, bytes: usize) {
    let padding = "x".repeat(bytes);
    db.execute(&format!(
        r#"UPDATE outbox SET headers = '{{"padding":"{padding}"}}'"#
    ))
    .await;
}

/// Delivers all messages, and returns how many the relay claimed while its first calls were hanging.
async fn held(db: &Db, router: &'static Router<Recorder>) -> (u64, Recorder) {
    let (gate, recorder) = Recorder::gated();
    let relay = relay!(db, *router, recorder; prefetch_bytes(BUDGET)).spawn();
    recorder.started(1).await;
    // The relay has ten polls in which to claim more.
    tokio::time::sleep(millis(500)).await;
    let held = relay.counts().claimed;
    gate.open();
    all_delivered(db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(counts.claimed, counts.delivered);
    (held, recorder)
}

async fn headers_count_towards_the_budget(db: Db) {
    db.publish_all(&Task::numbered(40)).await;
    enlarge(&db, BUDGET / 10).await;
    assert!(held(&db, &ALL).await.0 <= 5);
}

async fn a_reclaim_keeps_the_budget(db: Db) {
    db.publish_all(&Task::numbered(40)).await;
    enlarge(&db, BUDGET / 10).await;
    db.execute("UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, fencing_token = id, leased_until = created_at").await;
    expire_leases(&db).await;
    assert!(held(&db, &ALL).await.0 <= 5);
}

async fn two_topics_share_the_budget(db: Db) {
    db.publish_all(&Task::numbered(20)).await;
    let other = OtherTask {
        name: "other".to_owned(),
        number: 0,
    };
    db.publish_all(&vec![other; 20]).await;
    enlarge(&db, BUDGET / 10).await;
    assert!(held(&db, &ALL).await.0 <= 8);
}

async fn keeps_the_order(db: &Db, router: &'static Router<Recorder>) {
    let tasks = (0..60).map(|number| OrderedTask {
        name: (number % 5).to_string(),
        number,
    });
    db.publish_all(&Vec::from_iter(tasks)).await;
    enlarge(db, BUDGET / 10).await;
    let (held, recorder) = held(db, router).await;
    assert!(held <= 8, "{held}");
    let mut calls = recorder.calls();
    calls.sort_by_key(|call| call.number % 5);
    assert_eq!(calls.len(), 60);
    assert!(calls.is_sorted_by_key(|call| (call.number % 5, call.number)));
}

async fn cut_claims_keep_the_order(db: Db) {
    keeps_the_order(&db, &MIXED).await;
}

#[outbox::handler(subscriber = "audit")]
async fn audit(
    task: OrderedTask,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

async fn copies_for_a_subscriber_keep_the_budget_and_the_order(db: Db) {
    static ROUTER: Router<Recorder> = outbox::router![audit];
    keeps_the_order(&db, &ROUTER).await;
}

async fn a_message_above_the_budget_is_delivered(db: Db) {
    db.publish_all(&Task::numbered(3)).await;
    enlarge(&db, 2 * BUDGET).await;
    assert_eq!(held(&db, &ALL).await.0, 1);
}

async fn a_budget_in_the_wrong_unit_is_refused(db: Db) {
    let error =
        try_relay!(db, ALL, Recorder::succeeding(); prefetch_bytes(64)).expect_err("too small");
    assert!(
        error
            .to_string()
            .contains("prefetch_bytes is 64; use a number of bytes"),
        "{error}"
    );
}
