//! Ordered and unordered topics share one relay, and a failure stays within its topic, lane or key. The relays have the lowest
//! limit on connections.

use std::sync::atomic::{AtomicUsize, Ordering};

use outbox::{HandlerError, relay::Health};
use outbox_tests::{
    Db, Gate, Recorder, Tx,
    accounts::{ACCOUNTS, ACCOUNTS_10, AccountChanged, Judge, Passing, change},
    broker::{Broker, FORWARDS},
    eventually,
    keys::Keys,
    on_every_database,
    readers::{self, Readers},
    recorder::{MIXED, OrderedTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs},
    worker::{POISON, Settings, Workers},
};
use uuid::Uuid;

use crate::support::{all_delivered, delivered, drained, insert_expired, row, until};

on_every_database! {
    all: [
        an_unordered_poison_message_does_not_kill_an_ordered_one,
        only_a_crash_during_its_isolated_run_kills_an_ordered_message,
        all_topics_resume_after_an_isolated_run_beside_an_ordered_backlog,
        a_hanging_call_does_not_stop_the_other_keys_of_its_lane,
        one_success_during_an_outage_blames_no_message,
        messages_with_a_missing_key_do_not_delay_the_others,
    ],
    servers: [
        a_row_that_is_locked_during_its_backoff_stops_only_its_key,
        a_row_that_is_locked_during_its_delivery_stops_only_its_lane,
        a_relay_continues_while_the_application_uses_its_whole_pool,
        a_fan_out_begins_while_the_application_uses_its_whole_pool,
    ],
}

fn ordered(name: &str, number: i64) -> OrderedTask {
    let name = name.to_owned();
    OrderedTask { name, number }
}

/// Calls for the name `slow` wait for the gate.
pub(crate) fn gated(gate: &Gate) -> Recorder {
    let gate = gate.clone();
    Recorder::new(move |call| {
        let gate = gate.clone();
        async move {
            if call.name == "slow" {
                gate.pass().await;
            }
            Ok(())
        }
    })
}

async fn an_unordered_poison_message_does_not_kill_an_ordered_one(db: Db) {
    // Both were in flight during two crashes. Their numbers are their durations in milliseconds.
    db.publish(&ordered("healthy", 4_000)).await;
    db.execute("UPDATE outbox SET attempts = 2, fencing_token = NULL")
        .await;
    let poison = insert_expired(&db, POISON).await;
    db.execute(r#"UPDATE outbox SET payload = '{"name":"poison","number":3000}' WHERE lane = 0"#)
        .await;

    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let settings = Settings {
        max_attempts: 3,
        serves_ordered_tasks: true,
        ..Settings::default()
    };
    assert!(!workers.relay(&settings).ended(LONG).await.success());
    let _restarted = workers.relay(&settings);
    eventually(LONG, || db.count("state <> 'dead'"), |rows| *rows == 0).await;
    let dead = db.rows("1 = 1").await;
    assert_eq!(Vec::from_iter(dead.iter().map(|row| row.id)), [poison]);
}

async fn only_a_crash_during_its_isolated_run_kills_an_ordered_message(db: Db) {
    // The third claim had only found out that the message needs an isolated run.
    let id = db.publish(&ordered("slow", 0)).await.id;
    let crashed = |unsettled: i64| {
        let expired = db.ago(secs(1));
        format!(
            "UPDATE outbox SET state = 'processing', attempts = 3, unsettled = {unsettled}, leased_until = {expired}"
        )
    };
    db.execute(&crashed(1)).await;
    let gate = Gate::closed();
    let recorder = gated(&gate);
    let relay = relay!(db, MIXED, recorder; max_connections(2));
    let running = relay.spawn();
    assert_eq!(recorder.started(1).await[0].delivery.attempt(), 3);
    let isolated = row(&db, id).await;
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");

    db.publish(&ordered("poison", 0)).await;
    db.execute(&crashed(isolated.unsettled)).await;
    assert_eq!(drained(&relay).await.dead, 1);
    assert_eq!(recorder.calls().len(), 1);
}

async fn all_topics_resume_after_an_isolated_run_beside_an_ordered_backlog(db: Db) {
    // The backlog lasts for longer than the test waits.
    db.publish_all(&Vec::from_iter(
        (0..1_500).map(|n| ordered(ACCOUNTS_10[n % 3], 0)),
    ))
    .await;
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(200)).await;
        Ok(())
    });
    let relay = relay!(db, MIXED, recorder; lease(SAFE_LEASE), max_connections(2)).spawn();
    recorder.started(3).await;
    delivered(&db, insert_expired(&db, "suspect").await).await;
    delivered(&db, db.publish(&Task::named("later")).await.id).await;
    let calls = recorder.started(recorder.calls().len() + 3).await;
    relay.shutdown().await.expect("stops");

    let suspect = calls
        .iter()
        .position(|call| call.name == "suspect")
        .expect("it ran");
    for pair in calls[suspect - 1..=suspect + 1].windows(2) {
        assert!(
            pair[1].at - pair[0].at >= millis(200),
            "the calls overlapped: {pair:?}"
        );
    }
}

async fn a_hanging_call_does_not_stop_the_other_keys_of_its_lane(db: Db) {
    let gate = Gate::closed();
    let recorder = gated(&gate);
    let relay = relay!(db, MIXED, recorder; max_connections(2)).spawn();
    for waiting in [0..5, 5..30] {
        db.publish_all(&Vec::from_iter(waiting.clone().map(|n| ordered("slow", n))))
            .await;
        recorder.started(1).await;
        db.publish_all(&Vec::from_iter(
            (0..192).map(|n| ordered(&(n % 96).to_string(), n)),
        ))
        .await;
        eventually(LONG, || db.count("1 = 1"), |rows| *rows == waiting.end).await;
    }
    gate.open();
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    let slow = recorder
        .calls()
        .into_iter()
        .filter(|call| call.name == "slow");
    assert_eq!(
        Vec::from_iter(slow.map(|call| call.number)),
        Vec::from_iter(0..30)
    );
}

async fn one_success_during_an_outage_blames_no_message(db: Db) {
    let requests = AtomicUsize::new(0);
    let broker = Broker::new(1, move |messages| {
        for message in messages {
            match requests.fetch_add(1, Ordering::SeqCst) {
                80 | 140.. => message.ack(),
                _ => message.ambiguous(HandlerError::retry("the receiver answered 504")),
            }
        }
        async {}
    });
    db.publish_all(&Task::numbered(40)).await;
    let relay = relay!(db, FORWARDS, broker.state(); max_attempts(1), max_connections(2)).spawn();
    eventually(LONG * 2, || db.count("state <> 'dead'"), |rows| *rows == 0).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.dead), (40, 0), "{counts:?}");
}

async fn messages_with_a_missing_key_do_not_delay_the_others(db: Db) {
    let (lost, current) = (
        Keys::named("lost").outbox(&db),
        Keys::named("current").outbox(&db),
    );
    for task in Task::numbered(12) {
        db.publish_to(&lost, &task).await;
    }
    let relay =
        relay!(db, TASKS, Recorder::succeeding(); outbox(&current), max_attempts(1), max_connections(2)).spawn();
    // The waits between the trials grow meanwhile.
    tokio::time::sleep(secs(10)).await;
    delivered(&db, db.publish_to(&current, &Task::named("good")).await.id).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 12);
}

async fn first_change(db: &Db) -> Uuid {
    let account = "a".to_owned();
    db.publish(&AccountChanged { account, number: 1 }).await.id
}

async fn lock(db: &Db, id: Uuid) -> Tx {
    let mut tx = db.begin().await;
    tx.execute(&format!(
        "SELECT id FROM outbox WHERE id = {} FOR UPDATE",
        db.uuid(id)
    ))
    .await;
    tx
}

/// Waits until another topic and another lane have delivered their messages. Two messages of the key `a` remain.
async fn others_are_delivered(db: &Db) {
    change(db, &["a"], 2..=2).await;
    change(db, &["42"], 1..=20).await;
    db.publish_all(&Vec::from_iter((1..=100).map(|number| Passing {
        account: "other".to_owned(),
        number,
    })))
    .await;
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 2).await;
}

async fn a_row_that_is_locked_during_its_backoff_stops_only_its_key(db: Db) {
    let judge = Judge::new(millis(0), |account, number, attempt| {
        match (account, number, attempt) {
            ("a", 1, 1) => Err(HandlerError::retry_after(HARDLY_EVER, "not yet")),
            _ => Ok(()),
        }
    });
    let id = first_change(&db).await;
    let relay = relay!(db, ACCOUNTS, judge; max_connections(2));
    drained(&relay).await;
    until(&db, id, |row| !row.errors.is_empty()).await;
    db.execute("UPDATE outbox SET retry_at = created_at").await;
    let locked = lock(&db, id).await;

    let relay = relay.spawn();
    others_are_delivered(&db).await;
    eventually(
        LONG,
        async || format!("{:?}", relay.health()),
        |health| health.contains("lab.account"),
    )
    .await;
    locked.rollback().await;
    all_delivered(&db).await;
    eventually(
        LONG,
        async || relay.health(),
        |health| *health == Health::Live,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 2]);
    assert_eq!(judge.violations(), [""; 0]);
}

async fn a_row_that_is_locked_during_its_delivery_stops_only_its_lane(db: Db) {
    let gate = Gate::closed();
    let judge = Judge::gated(&gate, millis(0));
    let id = first_change(&db).await;
    let relay = relay!(db, ACCOUNTS, judge; max_connections(2)).spawn();
    eventually(
        LONG,
        async || judge.is_running("a"),
        |is_running| *is_running,
    )
    .await;
    let locked = lock(&db, id).await;
    gate.open();

    others_are_delivered(&db).await;
    locked.rollback().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 2]);
    assert_eq!(judge.violations(), [""; 0]);
}

async fn a_relay_continues_while_the_application_uses_its_whole_pool(db: Db) {
    let application = db.another_pool(1).await;
    let outbox = db
        .outbox_builder()
        .environment("test")
        .build()
        .expect("an outbox");
    let relay =
        relay!(application, MIXED, Recorder::succeeding(); outbox(&outbox), max_connections(2));
    let only_connection = application.begin().await;
    let relay = relay.spawn();
    // Every ten seconds, a relay checks the environment and rebalances its lanes.
    for pause in [secs(0), secs(11)] {
        tokio::time::sleep(pause).await;
        db.publish(&Task::named("unordered")).await;
        db.publish(&ordered("ordered", 0)).await;
        all_delivered(&db).await;
    }
    relay.shutdown().await.expect("stops");
    only_connection.rollback().await;
}

async fn a_fan_out_begins_while_the_application_uses_its_whole_pool(db: Db) {
    let (application, readers) = (db.another_pool(1).await, Readers::content());
    let relay = relay!(application, readers::PLAIN, readers; max_connections(2));
    let _subscribed = relay!(db, readers::AUDIT, readers);
    let only_connection = application.begin().await;
    let relay = relay.spawn();
    change(&db, &["a"], 1..=3).await;
    eventually(
        LONG,
        async || readers.counts(),
        |counts| *counts == [0, 0, 3],
    )
    .await;
    relay.shutdown().await.expect("stops");
    only_connection.rollback().await;
}
