//! Without a `prefetch`, a relay claims only messages that can start soon.

use outbox_tests::{
    Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OtherTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis},
};

use crate::support::{all_delivered, delivered};

on_every_database! {
    each_new_replica_gets_its_part_of_a_slow_backlog,
    a_relay_without_a_free_slot_leaves_other_topics_to_its_peers,
    messages_claimed_ahead_are_released_when_the_handler_becomes_slow,
}

async fn each_new_replica_gets_its_part_of_a_slow_backlog(db: Db) {
    db.publish_all(&Task::numbered(64)).await;
    let ((gate, recorder), mut relays) = (Recorder::gated(), Vec::new());
    for replicas in 1..=4 {
        relays.push(relay!(db, TASKS, recorder; concurrency(4)).spawn());
        recorder.started(4 * replicas).await;
        assert_eq!(db.count("state = 'processing'").await, 4 * replicas as i64);
    }
    gate.open();
    all_delivered(&db).await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_relay_without_a_free_slot_leaves_other_topics_to_its_peers(db: Db) {
    db.publish_all(&Task::numbered(8)).await;
    let (gate, slow) = Recorder::gated();
    // So small a relay keeps no slot for its other handlers.
    let busy = relay!(db, ALL, slow; concurrency(8)).spawn();
    slow.started(8).await;
    let quick = OtherTask {
        name: "quick".to_owned(),
        number: 0,
    };
    let id = db.publish_all(&[quick]).await[0];
    // The busy relay has ten polls in which to claim it.
    tokio::time::sleep(millis(500)).await;
    assert_eq!(busy.counts().claimed, 8);
    let idle = relay!(db, ALL, Recorder::succeeding()).spawn();
    delivered(&db, id).await;
    gate.open();
    for relay in [busy, idle] {
        relay.shutdown().await.expect("stops");
    }
}

async fn messages_claimed_ahead_are_released_when_the_handler_becomes_slow(db: Db) {
    db.publish_all(&Task::numbered(400)).await;
    let gate = Gate::closed();
    let of_handler = gate.clone();
    let recorder = Recorder::new(move |call| {
        let gate = of_handler.clone();
        async move {
            if call.number > 200 {
                gate.pass().await;
            }
            Ok(())
        }
    });
    let relay = relay!(db, TASKS, recorder; concurrency(4), poll_interval(HARDLY_EVER)).spawn();
    eventually(
        LONG,
        || async { relay.counts().released },
        |released| *released > 0,
    )
    .await;
    eventually(LONG, || db.count("attempts > 0"), |rows| *rows <= 5).await;
    gate.open();
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert!(counts.released < 400, "no message circles: {counts:?}");
    assert!(
        recorder
            .calls()
            .iter()
            .all(|call| call.delivery.attempt() == 1)
    );
}
