//! A relay claims a row whose lease has expired, and leaves the other leased rows alone.

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASK, TASKS},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};

use crate::support::{delivered, insert, row};

on_every_database! {
    all: [
        an_expired_lease_behind_many_live_ones_is_found,
        an_expired_lease_is_found_under_load,
        rows_leased_elsewhere_are_left_alone,
    ]
}

async fn an_expired_lease_behind_many_live_ones_is_found(db: Db) {
    db.insert_tasks(TASK, 1_000).await;
    let lease = format!(
        "UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, fencing_token = {}, leased_until =",
        db.uuid(uuid::Uuid::new_v4())
    );
    db.execute(&format!("{lease} {}", db.ahead(secs(3600))))
        .await;
    let expired = insert(&db, "expired", &[]).await;
    db.execute(&format!(
        "{lease} {} WHERE id = {}",
        db.ago(secs(1)),
        db.uuid(expired)
    ))
    .await;

    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; prefetch(8), concurrency(8)).spawn();
    delivered(&db, expired).await;
    running.shutdown().await.expect("stops");
    let calls = recorder.calls();
    assert_eq!(
        (calls.len(), calls[0].delivery.attempt()),
        (1, 2),
        "the expired one, and nothing else"
    );
    assert_eq!(
        db.count("state = 'processing' AND attempts = 1").await,
        1_000
    );
}

async fn an_expired_lease_is_found_under_load(db: Db) {
    // The only served topic gets more messages than can be delivered before the abandoned lease expires.
    db.insert_tasks("lab.task", 6_000).await;
    let expires = db.ahead(HARDLY_EVER);
    let columns = [
        ("state", "'processing'"),
        ("unsettled", "1"),
        ("attempts", "1"),
        ("leased_until", expires.as_str()),
    ];
    let left_behind = insert(&db, "left behind", &columns).await;
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(10)).await;
        Ok(())
    });
    let running = relay!(db, TASKS, recorder; concurrency(16), prefetch(64)).spawn();
    // The lease expires after the relay's first probe, which would find it even in a relay that never probes under load.
    recorder.started(1).await;
    db.execute(&format!(
        "UPDATE outbox SET leased_until = {} WHERE id = {}",
        db.ago(secs(1)),
        db.uuid(left_behind)
    ))
    .await;
    eventually(
        LONG,
        || async { recorder.starts(left_behind) },
        |starts| *starts == 1,
    )
    .await;
    let waiting = db.count("state = 'pending'").await;
    running.shutdown().await.expect("stops");
    assert!(
        waiting > 1_000,
        "it did not wait for the backlog, of which {waiting} are left"
    );
}

async fn rows_leased_elsewhere_are_left_alone(db: Db) {
    let token = db.uuid(uuid::Uuid::new_v4());
    let columns = [
        ("state", "'processing'"),
        ("attempts", "1"),
        ("unsettled", "1"),
        ("fencing_token", &token),
        ("leased_until", &db.ahead(secs(3600))),
    ];
    let leased = insert(&db, "leased", &columns).await;
    let before = row(&db, leased).await;
    let counts = within(LONG, relay!(db, TASKS, Recorder::succeeding()).drain())
        .await
        .expect("drains");
    assert_eq!(counts.claimed, 0);
    assert_eq!(row(&db, leased).await, before);
}
