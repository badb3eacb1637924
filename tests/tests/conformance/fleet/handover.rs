//! A relay that shuts down leaves its work to the others.

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs},
};

use super::service::{LANES, ROUTER, ordered_0};
use crate::support::{all_delivered, rows_left};

on_every_database! {
    all: [
        every_shutdown_during_a_call_releases_all_lanes,
        a_slow_call_keeps_only_its_own_lane,
        interrupted_calls_are_no_crashes,
        only_its_own_key_waits_for_an_interrupted_call,
    ],
}

fn task(name: &str) -> OrderedTask {
    OrderedTask {
        name: name.to_owned(),
        number: 0,
    }
}

pub(super) async fn held_lanes(db: &Db) -> i64 {
    db.scalar(&format!(
        "SELECT count(*) FROM outbox_lanes WHERE held_until > {}",
        db.now()
    ))
    .await
}

/// The call ends while the relay is releasing the lanes of its other topics.
async fn every_shutdown_during_a_call_releases_all_lanes(db: Db) {
    for round in 0..5 {
        let (gate, recorder) = Recorder::gated();
        let relay = relay!(db, ROUTER, recorder).spawn();
        eventually(LONG, || held_lanes(&db), |held| *held == LANES).await;
        db.publish(&ordered_0::Message {
            key: "a".to_owned(),
        })
        .await;
        recorder.started(1).await;
        let end_call = async {
            while held_lanes(&db).await == LANES {}
            gate.open();
        };
        tokio::join!(relay.shutdown(), end_call).0.expect("stops");
        assert_eq!(held_lanes(&db).await, 0, "round {round}");
    }
}

async fn a_slow_call_keeps_only_its_own_lane(db: Db) {
    let (gate, slow) = Recorder::gated();
    let stopping =
        relay!(db, MIXED, slow; grace(HARDLY_EVER), handler_timeout(HARDLY_EVER)).spawn();
    db.publish(&task("slow")).await;
    slow.started(1).await;
    let stopped = tokio::spawn(stopping.shutdown());
    eventually(LONG, || held_lanes(&db), |held| *held == 1).await;

    let lane = db
        .scalar(&format!("SELECT {} FROM outbox", db.as_number("lane")))
        .await;
    let next = relay!(db, MIXED, Recorder::succeeding()).spawn();
    db.publish_all(&Vec::from_iter((0..64).map(|key| task(&key.to_string()))))
        .await;
    let elsewhere = format!("lane <> {lane}");
    eventually(LONG, || db.count(&elsewhere), |rows| *rows == 0).await;
    gate.open();
    stopped.await.expect("ends").expect("stops");
    all_delivered(&db).await;
    next.shutdown().await.expect("stops");
}

/// There are more stops than attempts, and each relay runs both calls at once, so neither call is isolated.
async fn interrupted_calls_are_no_crashes(db: Db) {
    let (gate, recorder) = Recorder::gated();
    db.publish(&task("ordered")).await;
    db.publish(&Task::named("unordered")).await;
    let relay = relay!(db, MIXED, recorder; grace(millis(1)), lease(secs(3)), max_attempts(3));
    for stops in 1..=4 {
        let running = relay.spawn();
        recorder.started(2 * stops).await;
        running.shutdown().await.expect("stops");
    }
    gate.open();
    let running = relay.spawn();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
}

async fn only_its_own_key_waits_for_an_interrupted_call(db: Db) {
    let ((_gate, slow), quick) = (Recorder::gated(), Recorder::succeeding());
    db.publish_all(&[task("slow"), task("slow")]).await;
    db.publish(&Task::named("slow")).await;
    let first = relay!(db, MIXED, slow; grace(millis(1)), lease(HARDLY_EVER)).spawn();
    slow.started(2).await;
    first.shutdown().await.expect("stops");
    db.publish_all(&Vec::from_iter((0..200).map(|key| task(&key.to_string()))))
        .await;
    let next = relay!(db, MIXED, quick).spawn();
    rows_left(&db, 3).await;
    next.shutdown().await.expect("stops");
    assert!(quick.calls().iter().all(|call| call.name != "slow"));
}
