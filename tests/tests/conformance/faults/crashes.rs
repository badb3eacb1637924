//! Processes that are killed, abort or freeze. No message is lost, and only poison messages are dead-lettered.

use std::time::Instant;

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{ALL, OrderedTask, OtherTask, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs, within},
    worker::{HOLD, POISON, Settings, Workers},
};
use uuid::Uuid;

use crate::support::{
    all_delivered, delivered, drained, expire_leases, in_state, insert_expired, row, until,
};

on_every_database![
    a_message_is_redelivered_after_its_relay_is_killed,
    a_poison_message_is_started_twice_and_then_dead_lettered,
    a_poison_message_does_not_dead_letter_others,
    a_possible_poison_message_runs_in_isolation,
    a_message_whose_last_attempt_crashed_among_others_gets_an_isolated_run,
    isolated_runs_do_not_starve_other_messages,
    other_topics_deliver_between_the_crashes_of_a_poison_message,
    a_message_deleted_while_awaiting_isolation_blocks_no_others,
    a_failed_claim_for_an_isolated_run_blocks_no_other_messages,
    a_suspended_relay_does_not_overwrite_a_newer_claim,
    attempts_survive_a_restart,
];

fn workers(db: &Db) -> Workers {
    Workers::new(env!("CARGO_BIN_EXE_worker"), db)
}

/// Runs one relay at a time until `done`, and returns how many were needed. The leases of a crashed relay are expired at once.
async fn supervise(
    db: &Db,
    workers: &Workers,
    settings: &Settings,
    done: impl AsyncFn() -> bool,
) -> usize {
    let start = Instant::now();
    let mut relays = 0;
    loop {
        let mut relay = workers.relay(settings);
        relays += 1;
        while relay.runs() {
            if done().await {
                return relays;
            }
            assert!(
                start.elapsed() < LONG * 2,
                "not done after {relays} relays: {:?}",
                workers.entries()
            );
            tokio::time::sleep(millis(20)).await;
        }
        expire_leases(db).await;
    }
}

/// The lease of the killed relay expires in real time.
async fn a_message_is_redelivered_after_its_relay_is_killed(db: Db) {
    let workers = workers(&db);
    let lease = SAFE_LEASE;
    let first = workers.relay(&Settings {
        lease,
        ..Settings::default()
    });
    let id = db.publish(&Task::named(HOLD)).await.id;
    eventually(
        LONG,
        || async { workers.starts().len() },
        |starts| *starts == 1,
    )
    .await;
    first.kill();
    let left = row(&db, id).await;
    assert_eq!(
        (left.state.as_str(), left.attempts, left.unsettled),
        ("processing", 1, 1),
        "the attempt counts at the claim"
    );

    let now = db
        .scalar(&format!("SELECT {}", db.as_millis(db.now())))
        .await;
    let remaining = left.leased_until.expect("it is leased") - now;
    assert!(
        remaining <= lease.as_millis() as i64 + 1,
        "{remaining} ms remain of a lease of {lease:?}"
    );
    // To the outbox, every process is a new relay. Nothing depends on a relay's name.
    let recorder = Recorder::succeeding();
    let second = relay!(db, TASKS, recorder; lease(lease)).spawn();
    delivered(&db, id).await;
    second.shutdown().await.expect("stops");
    assert_eq!(recorder.calls()[0].delivery.attempt(), 2);
}

async fn a_poison_message_is_started_twice_and_then_dead_lettered(db: Db) {
    let workers = workers(&db);
    let settings = Settings {
        max_attempts: 2,
        ..Settings::default()
    };
    let id = db.publish(&Task::named(POISON)).await.id;
    let is_dead = async || row(&db, id).await.state == "dead";
    let relays = within(LONG * 2, supervise(&db, &workers, &settings, is_dead)).await;

    let attempts: Vec<_> = workers.starts().iter().map(|start| start.attempt).collect();
    assert_eq!(attempts, [1, 2], "exactly two starts");
    assert_eq!(relays, 3, "two that died and one that buried it");
    let dead = row(&db, id).await;
    assert_eq!(
        (dead.attempts, dead.errors.is_empty()),
        (2, false),
        "{dead:?}"
    );
    assert!(
        dead.last_text().contains("crashed"),
        "the reason says so: {:?}",
        dead.texts()
    );
}

async fn a_poison_message_does_not_dead_letter_others(db: Db) {
    let workers = workers(&db);
    let settings = Settings {
        max_attempts: 3,
        ..Settings::default()
    };
    // The other messages take long enough to be in flight when the poison message crashes the process.
    let mut batch: Vec<_> = (0..63)
        .map(|_| Task {
            name: "good".to_owned(),
            number: 100,
        })
        .collect();
    batch.insert(20, Task::named(POISON));
    let ids = db.publish_all(&batch).await;
    let poison = ids[20];
    let done = async || db.count("state <> 'dead'").await == 0;
    within(LONG * 3, supervise(&db, &workers, &settings, done)).await;

    let dead: Vec<_> = db
        .rows("1 = 1")
        .await
        .into_iter()
        .map(|row| row.id)
        .collect();
    assert_eq!(dead, [poison], "exactly the poison is dead");
    let finished: std::collections::HashSet<Uuid> = workers
        .entries()
        .into_iter()
        .filter(|entry| !entry.start)
        .map(|entry| entry.id)
        .collect();
    assert_eq!(finished.len(), 63, "every good one was handled");
}

async fn a_possible_poison_message_runs_in_isolation(db: Db) {
    for n in 0..3 {
        insert_expired(&db, &format!("suspect {n}")).await;
    }
    for n in 0..20 {
        db.publish(&Task {
            name: "good".to_owned(),
            number: n,
        })
        .await;
    }
    let recorder = Recorder::new({
        let db = db.clone();
        move |call| {
            let db = db.clone();
            async move {
                // In this test, an expired lease ends before the row's creation time.
                let held = db
                    .count("state = 'processing' AND leased_until > created_at")
                    .await;
                if call.name.starts_with("suspect") {
                    assert_eq!(held, 1, "{} is claimed together with other rows", call.name);
                }
                tokio::time::sleep(millis(20)).await;
                Ok(())
            }
        }
    });
    let running = relay!(db, TASKS, recorder; max_attempts(3)).spawn();
    all_delivered(&db).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.panicked), (23, 0), "{counts:?}");
}

async fn a_suspended_relay_does_not_overwrite_a_newer_claim(db: Db) {
    let workers = workers(&db);
    let paused = workers.relay(&Settings::default());
    // The handler takes three seconds, so the suspended relay has something to settle when it resumes.
    let id = db
        .publish(&Task {
            name: "contested".to_owned(),
            number: 3_000,
        })
        .await
        .id;
    eventually(
        LONG,
        || async { workers.starts().len() },
        |starts| *starts == 1,
    )
    .await;
    // Do not suspend the relay while it writes to the database file, which would block all other writers. At this point its claim and
    // its registration are written, and the first renewal is two seconds away.
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_relays"),
        |relays| *relays == 1,
    )
    .await;
    paused.pause();

    let gate = outbox_tests::Gate::closed();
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
    let newer = relay!(db, TASKS, recorder; lease(secs(60)), concurrency(1), prefetch(1)).spawn();
    recorder.started(1).await;
    let held = row(&db, id).await;
    assert_eq!((held.state.as_str(), held.attempts), ("processing", 2));
    paused.resume();
    // Only the suspended relay has capacity for another message. Once that message is settled, the relay has also tried to settle the
    // one that it held before.
    let next = db.publish(&Task::named("next")).await.id;
    delivered(&db, next).await;
    assert_eq!(workers.starts().len(), 2, "the paused relay took it");
    assert_eq!(row(&db, id).await, held, "the newer claim is untouched");
    gate.open();
    delivered(&db, id).await;
    let counts = newer.shutdown().await.expect("stops");
    assert_eq!(counts.lease_lost, 0, "{counts:?}");
}

async fn attempts_survive_a_restart(db: Db) {
    let id = db.publish(&Task::named("hopeless")).await.id;
    // The first relay stops between the second attempt and the third.
    let first = Recorder::new(|call| async move {
        Err(match call.delivery.attempt() {
            1 => outbox::HandlerError::retry("always fails"),
            _ => outbox::HandlerError::retry_after(HARDLY_EVER, "always fails"),
        })
    });
    let running = relay!(db, TASKS, first; max_attempts(5)).spawn();
    until(&db, id, |row| row.attempts == 2 && row.state == "pending").await;
    running.shutdown().await.expect("stops");

    db.execute(&format!("UPDATE outbox SET available_at = {}", db.now()))
        .await;
    let second = Recorder::new(|_| async { Err(outbox::HandlerError::retry("always fails")) });
    let running = relay!(db, TASKS, second; max_attempts(5)).spawn();
    let dead = in_state(&db, id, "dead").await;
    running.shutdown().await.expect("stops");
    let attempts = |recorder: &Recorder| {
        recorder
            .calls()
            .iter()
            .map(|call| call.delivery.attempt())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        [attempts(&first), attempts(&second)].concat(),
        [1, 2, 3, 4, 5],
        "exactly five starts"
    );
    assert_eq!((dead.attempts, dead.errors.len()), (5, 5));
}

/// The first attempt failed normally, and the process crashed during the other two. Another message may have caused those crashes.
async fn a_message_whose_last_attempt_crashed_among_others_gets_an_isolated_run(db: Db) {
    let id = insert_expired(&db, "bystander").await;
    db.execute("UPDATE outbox SET attempts = 3").await;
    let recorder = Recorder::succeeding();
    let counts = drained(&relay!(db, TASKS, recorder; max_attempts(3))).await;
    assert_eq!((counts.delivered, counts.dead), (1, 0), "{counts:?}");
    assert_eq!(recorder.starts(id), 1);
}

/// Inserts rows whose relays crashed twice, so that each needs an isolated run.
async fn insert_suspects(db: &Db, n: usize) {
    for _ in 0..n {
        insert_expired(db, "suspect").await;
    }
}

async fn isolated_runs_do_not_starve_other_messages(db: Db) {
    insert_suspects(&db, 12).await;
    // The first isolated run continues until the other message is published.
    let gate = outbox_tests::Gate::closed();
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
    let running = relay!(db, ALL, recorder; lease(secs(60))).spawn();
    recorder.started(1).await;
    let errand = OtherTask {
        name: "fresh".to_owned(),
        number: 1,
    };
    db.publish(&errand).await;
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
    let before = recorder
        .calls()
        .iter()
        .position(|call| call.name == "fresh");
    assert!(
        matches!(before, Some(..6)),
        "{before:?} of the twelve suspects ran first"
    );
}

async fn a_message_deleted_while_awaiting_isolation_blocks_no_others(db: Db) {
    let gate = outbox_tests::Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call| {
            let gate = gate.clone();
            async move {
                if call.name == "long" {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let long = db.publish(&Task::named("long")).await.id;
    let running = relay!(db, ALL, recorder; lease(SAFE_LEASE)).spawn();
    recorder.started(1).await;
    insert_suspects(&db, 1).await;
    // After a lease period, the relay stops claiming to make way for the isolated run. The row is then removed externally.
    tokio::time::sleep(SAFE_LEASE * 3 / 2).await;
    db.execute("DELETE FROM outbox WHERE unsettled = 2").await;
    let errand = OtherTask {
        name: "fresh".to_owned(),
        number: 1,
    };
    let fresh = db.publish(&errand).await.id;
    delivered(&db, fresh).await;
    assert!(db.row(long).await.is_some(), "the long one still runs");
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
}

async fn a_failed_claim_for_an_isolated_run_blocks_no_other_messages(db: Db) {
    let gate = outbox_tests::Gate::closed();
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
    let errand = |name: &str| OtherTask {
        name: name.to_owned(),
        number: 1,
    };
    db.publish(&errand("long")).await;
    let running = relay!(db, ALL, recorder; lease(SAFE_LEASE)).spawn();
    recorder.started(1).await;
    insert_suspects(&db, 1).await;
    // By the time the database starts rejecting updates to the row, the relay has seen it waiting.
    tokio::time::sleep(millis(300)).await;
    db.refuse_updates("NEW.topic = 'lab.task'").await;
    gate.open();
    for name in ["one", "two", "three"] {
        let fresh = db.publish(&errand(name)).await.id;
        delivered(&db, fresh).await;
    }
    let counts = running.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, db.count("unsettled = 2").await), (4, 1));
}

async fn other_topics_deliver_between_the_crashes_of_a_poison_message(db: Db) {
    let workers = workers(&db);
    insert_expired(&db, POISON).await;
    for serves_ordered_tasks in [false, true] {
        let (name, number) = ("good".to_owned(), 0);
        if serves_ordered_tasks {
            db.publish_all(&vec![OrderedTask { name, number }; 5]).await
        } else {
            db.publish_all(&vec![OtherTask { name, number }; 5]).await
        };
        let settings = Settings {
            serves_ordered_tasks,
            max_attempts: 10,
            lease: LONG,
            ..Settings::default()
        };
        assert!(!workers.relay(&settings).ended(LONG).await.success());
        assert_eq!(db.count("topic <> 'lab.task'").await, 0);
        expire_leases(&db).await;
    }
}
