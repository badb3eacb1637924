//! A relay's behaviour over time: it drains, waits, polls, and reads no more than it needs.

use std::time::Instant;

use outbox::HandlerError;
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OTHER_TASK, TASK, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs, within},
};

use crate::support::{all_delivered, delivered, insert, row};

on_every_database! {
    all: [
        a_drain_delivers_due_messages_and_returns,
        a_drain_waits_for_the_handlers_that_it_started,
        a_drain_does_not_retry_failed_messages,
        a_drain_skips_messages_published_after_it_started,
        a_delayed_message_is_delivered_when_it_is_due,
        polling_finds_each_new_commit,
        settles_are_not_starved_by_a_slow_handler,
    ],
    postgres: [an_idle_relay_sends_one_probe_per_poll, rows_of_unserved_topics_do_not_slow_the_relay]
}

async fn a_drain_delivers_due_messages_and_returns(db: Db) {
    db.insert_tasks(TASK, 700).await;
    db.insert_tasks(OTHER_TASK, 30).await;
    db.execute("INSERT INTO outbox (topic, payload) VALUES ('nobodys', '{}')")
        .await;
    let future = insert(&db, "future", &[("available_at", &db.ahead(secs(3600)))]).await;
    let recorder = Recorder::succeeding();
    let counts = within(
        LONG,
        relay!(db, ALL, recorder; concurrency(8), prefetch(64)).drain(),
    )
    .await
    .expect("drains");
    assert_eq!(
        (counts.claimed, counts.delivered, recorder.calls().len()),
        (730, 730, 730),
        "more than one window full"
    );
    assert_eq!(
        db.count("1 = 1").await,
        2,
        "what is not due or not served stays"
    );
    assert_eq!(row(&db, future).await.attempts, 0);
    let counts = within(LONG, relay!(db, ALL, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        counts,
        outbox::relay::Counts::default(),
        "there is nothing left to do"
    );
}

async fn a_drain_waits_for_the_handlers_that_it_started(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |_| {
            let gate = gate.clone();
            async move {
                gate.pass().await;
                Ok(())
            }
        }
    });
    let id = db.publish(&Task::named("slow")).await.id;
    let relay = relay!(db, TASKS, recorder; lease(SAFE_LEASE));
    let draining = tokio::spawn(async move { relay.drain().await });
    recorder.started(1).await;
    // Even after more than a lease period, the drain keeps the messages that it started and does not return.
    tokio::time::sleep(SAFE_LEASE + secs(1)).await;
    assert!(!draining.is_finished());
    gate.open();
    let counts = within(LONG, draining)
        .await
        .expect("the task ends")
        .expect("drains");
    assert_eq!(
        (counts.claimed, counts.delivered, recorder.starts(id)),
        (1, 1, 1)
    );
    assert!(db.row(id).await.is_none(), "settled before it returned");
}

async fn a_drain_does_not_retry_failed_messages(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.number % 2 == 0 {
            Err(HandlerError::retry("not now"))
        } else {
            Ok(())
        }
    });
    db.publish_all(&Task::numbered(10)).await;
    let relay = relay!(db, TASKS, recorder; backoff(secs(60), secs(60)), jitter(0.0));
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(
        (counts.delivered, counts.failed, recorder.calls().len()),
        (5, 5, 10)
    );
    assert_eq!(
        db.count("state = 'pending' AND attempts = 1 AND unsettled = 0")
            .await,
        5,
        "in backoff"
    );
}

async fn a_drain_skips_messages_published_after_it_started(db: Db) {
    // A handler that publishes its successor would keep a drain busy for ever.
    let recorder = Recorder::new({
        let db = db.clone();
        move |call: Call| {
            let db = db.clone();
            async move {
                tokio::time::sleep(millis(20)).await;
                db.publish(&Task {
                    name: "successor".to_owned(),
                    number: call.number + 1,
                })
                .await;
                Ok(())
            }
        }
    });
    db.publish(&Task::named("first")).await;
    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.delivered, db.count("state = 'pending'").await),
        (1, 1)
    );
}

async fn a_delayed_message_is_delivered_when_it_is_due(db: Db) {
    let recorder = Recorder::succeeding();
    // The next poll would come long after the test has failed.
    let relay = relay!(db, TASKS, recorder; poll_interval(HARDLY_EVER), lease(HARDLY_EVER));
    let task = Task::named("delayed");
    let mut tx = db.begin().await;
    let published = task
        .publication()
        .delay(secs(2))
        .to(&db.outbox())
        .publish(&mut tx)
        .await
        .expect("publishes");
    tx.commit().await;
    let running = relay.spawn();
    delivered(&db, published.id).await;
    let (due, call) = (published.id, recorder.calls().pop().expect("a call"));
    assert_eq!(call.delivery.id(), due);
    running.shutdown().await.expect("stops");
}

/// The simulation's test `a_commit_is_noticed_within_the_poll_interval` has the bound on the time.
async fn polling_finds_each_new_commit(db: Db) {
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; poll_interval(millis(100))).spawn();
    for task in Task::numbered(10) {
        delivered(&db, db.publish(&task).await.id).await;
    }
    assert_eq!(recorder.calls().len(), 10);
    running.shutdown().await.expect("stops");
}

async fn settles_are_not_starved_by_a_slow_handler(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call: Call| {
            let gate = gate.clone();
            async move {
                if call.name == "slow" {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let slow = db.publish(&Task::named("slow")).await.id;
    let fast = db.publish_all(&Task::numbered(10)).await;
    let running = relay!(db, TASKS, recorder; lease(secs(600))).spawn();
    for id in fast {
        delivered(&db, id).await;
    }
    assert_eq!(
        row(&db, slow).await.state,
        "processing",
        "the others of its batch were settled without it"
    );
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
}

async fn an_idle_relay_sends_one_probe_per_poll(db: Db) {
    // `scripts/test` loads the module into its server. If you use your own server, set `shared_preload_libraries`.
    db.execute("CREATE EXTENSION pg_stat_statements").await;
    let statements = "SELECT CAST(coalesce(sum(calls), 0) AS bigint) FROM pg_stat_statements \
                      WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database()) \
                      AND query LIKE '%outbox%'";
    let running = relay!(db, TASKS, Recorder::succeeding(); poll_interval(millis(100))).spawn();
    // Deliver one message first, so that the one-time startup work is finished.
    let id = db.publish(&Task::named("first")).await.id;
    delivered(&db, id).await;
    let start = Instant::now();
    let before = db.scalar(statements).await;
    let after = eventually(
        LONG,
        || db.scalar(statements),
        |after| *after >= before + 40,
    )
    .await;
    let polls = i64::try_from(start.elapsed().as_millis() / 100).expect("a short time");
    running.shutdown().await.expect("stops");
    // One statement a poll, and a few heartbeats. A busy machine makes polls late, never early.
    let asked = after - before;
    assert!(asked <= polls + 8, "{asked} statements in {polls} polls");
}

async fn rows_of_unserved_topics_do_not_slow_the_relay(db: Db) {
    let foreign = i64::try_from(outbox_tests::scaled(20_000, 100_000)).expect("a small number");
    db.insert_tasks("nobodys", usize::try_from(foreign).expect("a small number"))
        .await;
    // A session reports its reads at once if its last report is a second old. Postgres 14 has no function that forces a report.
    db.execute(
        "UPDATE outbox SET version = 7, topic = 'lab.task' WHERE random() < 0.5; SELECT pg_sleep(1.1)",
    )
    .await;
    db.execute("VACUUM ANALYZE outbox").await;
    let read = "SELECT CAST(coalesce(sum(seq_tup_read), 0) + coalesce(sum(idx_tup_fetch), 0) AS bigint) \
                FROM pg_stat_user_tables WHERE relname = 'outbox'";
    db.execute("SELECT pg_stat_reset_single_table_counters('public.outbox'::regclass)")
        .await;

    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    for n in 0..5 {
        // The publishing connection is closed afterwards, so that its reads are reported as well.
        db.publish(&Task {
            name: "served".to_owned(),
            number: n,
        })
        .await;
        within(LONG, relay.drain()).await.expect("drains");
    }
    assert_eq!(recorder.calls().len(), 5);
    // The relay's connections have closed, which reports their read statistics.
    let read = eventually(LONG, || db.scalar(read), |read| *read > 0).await;
    assert!(
        read < foreign / 10,
        "{read} rows were read to deliver five, beside {foreign} that are not served"
    );
}
