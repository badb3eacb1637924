//! How long a shutdown takes, and which messages it releases.

use std::time::{Duration, Instant};

use outbox::Retention;
use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    wait::{LONG, millis, quick_at_least_once, secs, within},
};

use crate::support::delivered;

on_every_database! {
    all: [shutdown_releases_the_maintenance_lock_for_purging],
    servers: [
        an_unresponsive_database_does_not_delay_stopping_an_idle_relay,
        an_unresponsive_database_does_not_delay_shutdown_beyond_the_grace,
    ]
}

/// Allowance for a busy machine that does not schedule this process for a while. It is far less than the store timeout.
const SLACK: Duration = Duration::from_secs(3);

async fn an_unresponsive_database_does_not_delay_stopping_an_idle_relay(db: Db) {
    let stop = async || {
        let (far, proxy) = db.behind_a_proxy().await;
        let recorder = Recorder::succeeding();
        let relay =
            relay!(far, TASKS, recorder; lease(secs(60)), grace(secs(60)), store_timeout(secs(30)));
        let running = relay.spawn();
        let id = db.publish(&Task::named("before")).await.id;
        delivered(&db, id).await;
        // Wait until the relay has counted the delivery, too.
        eventually(
            LONG,
            async || running.counts().delivered,
            |count| *count == 1,
        )
        .await;
        proxy.silence();
        // Two polls later, the relay is waiting for a response.
        tokio::time::sleep(millis(100)).await;
        let began = Instant::now();
        within(LONG, running.shutdown()).await.expect("stops");
        began.elapsed()
    };
    quick_at_least_once(secs(2) + SLACK, stop).await;
}

async fn an_unresponsive_database_does_not_delay_shutdown_beyond_the_grace(db: Db) {
    let stop = async || {
        let (far, proxy) = db.behind_a_proxy().await;
        let recorder = Recorder::new(|_| std::future::pending());
        let relay =
            relay!(far, TASKS, recorder; lease(secs(60)), grace(secs(1)), store_timeout(secs(30)));
        let running = relay.spawn();
        db.publish(&Task::named("endless")).await;
        recorder.started(1).await;
        proxy.silence();
        let began = Instant::now();
        within(LONG, running.shutdown()).await.expect("stops");
        let took = began.elapsed();
        assert!(took >= secs(1), "the stop took {took:?}, the grace was 1 s");
        took
    };
    quick_at_least_once(secs(3) + SLACK, stop).await;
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
