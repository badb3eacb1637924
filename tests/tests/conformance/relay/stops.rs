//! A shutdown does not depend on the database, and releases its locks. The simulation's `timing` tests have the exact bounds.

use std::time::Instant;

use outbox::relay::Retention;
use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};

on_every_database! {
    all: [shutdown_releases_the_maintenance_lock_for_purging],
    servers: [
        an_unresponsive_database_does_not_delay_stopping_an_idle_relay,
        an_unresponsive_database_does_not_delay_shutdown_beyond_the_grace,
    ]
}

async fn an_unresponsive_database_does_not_delay_stopping_an_idle_relay(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let running = relay!(far, TASKS, Recorder::succeeding(); lease(HARDLY_EVER), grace(HARDLY_EVER), store_timeout(HARDLY_EVER / 4)).spawn();
    db.publish(&Task::named("before")).await;
    eventually(
        LONG,
        async || running.counts().delivered,
        |count| *count == 1,
    )
    .await;
    proxy.silence();
    // Two polls later, the relay is waiting for a response.
    tokio::time::sleep(millis(100)).await;
    within(LONG, running.shutdown()).await.expect("stops");
}

async fn an_unresponsive_database_does_not_delay_shutdown_beyond_the_grace(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let recorder = Recorder::new(|_| std::future::pending());
    let running = relay!(far, TASKS, recorder; lease(HARDLY_EVER), grace(secs(1)), store_timeout(HARDLY_EVER / 4)).spawn();
    db.publish(&Task::named("endless")).await;
    recorder.started(1).await;
    proxy.silence();
    let began = Instant::now();
    within(LONG, running.shutdown()).await.expect("stops");
    assert!(began.elapsed() >= secs(1), "the grace period was cut short");
}

async fn shutdown_releases_the_maintenance_lock_for_purging(db: Db) {
    let held = format!(
        "SELECT count(*) FROM outbox_locks WHERE held_until > {}",
        db.now()
    );
    let retention = Retention::new().delivered(secs(24 * 60 * 60));
    let relay = relay!(db, TASKS, Recorder::succeeding(); retention(retention)).spawn();
    eventually(LONG, || db.scalar(&held), |held| *held == 1).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(
        db.scalar(&held).await,
        0,
        "the next relay may purge at once"
    );
}
