//! One relay for many outboxes: their turns, and the limits that apply to all of them together.

mod other_databases;
mod schemas;

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Instant,
};

use outbox::{
    Delivery, HandlerError, Outbox, Router, State,
    relay::{Health, Outboxes, Retention},
};
use outbox_tests::{
    Db, Gate, Recorder,
    accounts::{ACCOUNTS, ACCOUNTS_10, AccountChanged, Judge, change},
    each, eventually, on_every_database,
    recorder::{IN_ORDER, Step, TASKS, Task},
    relay,
    team::{self, Team, once},
    try_relay,
    wait::{LONG, SAFE_LEASE, millis, secs, within},
    worker::{Settings, Workers},
};

use crate::support::{all_delivered, drained, rows_left, troubled};

on_every_database! {
    all: [
        a_drain_continues_past_a_missing_table,
        a_flood_and_a_slow_handler_block_no_other_outbox,
        order_is_kept_from_turn_to_turn,
        a_slow_key_does_not_block_other_keys,
        subscribers_and_retention_work_in_each_outbox,
        killed_relays_lose_nothing,
        an_isolated_run_is_alone_among_all_outboxes,
    ],
    sqlite: [
        the_limits_of_a_handler_hold_for_all_outboxes,
        a_stop_ends_handlers_after_their_grace,
        an_invalid_list_of_outboxes_is_rejected,
    ],
}

async fn migrated(db: &Db, table: &str) -> Outbox {
    let outbox = db.outbox_builder().table(table).build().expect("builds");
    each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    outbox
}

async fn publish_all(db: &Db, outbox: &Outbox, tasks: &[Task]) {
    let mut tx = db.begin().await;
    outbox.publish_all(tasks, &mut tx).await.expect("publishes");
    tx.commit().await;
}

fn tables(names: &[&str]) -> Vec<Outboxes> {
    names.iter().copied().map(Outboxes::table).collect()
}

/// The outboxes from which handlers have received messages.
fn origins(recorder: &Recorder) -> Vec<String> {
    let calls = recorder.calls().into_iter();
    let origins = calls.map(|call| call.delivery.origin().expect("an origin").to_string());
    BTreeSet::from_iter(origins).into_iter().collect()
}

/// Holds tasks with the name `slow` at the gate; others take 20 ms.
fn gated(gate: &Gate) -> Recorder {
    let gate = gate.clone();
    Recorder::new(move |call| {
        let gate = gate.clone();
        async move {
            match &*call.name {
                "slow" => gate.pass().await,
                _ => tokio::time::sleep(millis(20)).await,
            }
            Ok(())
        }
    })
}

async fn a_drain_continues_past_a_missing_table(db: Db) {
    for table in ["a", "z", "outbox"] {
        db.publish_to(&migrated(&db, table).await, &Task::named(table))
            .await;
    }
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder; outboxes(tables(&["a", "missing", "z"])));
    let error = within(LONG, relay.drain())
        .await
        .expect_err("one is missing");
    assert!(error.is_schema_mismatch(), "{error}");
    assert_eq!(origins(&recorder), ["a", "z"]);
}

async fn a_flood_and_a_slow_handler_block_no_other_outbox(db: Db) {
    let (other, gate) = (migrated(&db, "other").await, Gate::closed());
    let recorder = gated(&gate);
    let slow = db.publish_to(&other, &Task::named("slow")).await.id;
    // A minute of work.
    db.publish_all(&Task::numbered(3_000)).await;
    let relay = relay!(db, TASKS, recorder; outboxes(tables(&["outbox", "other"])), outboxes_at_once(1), concurrency(2),
        prefetch(16), grace(millis(1))).spawn();
    eventually(
        LONG,
        async || origins(&recorder).len(),
        |outboxes| *outboxes == 2,
    )
    .await;
    let next = db.publish_to(&other, &Task::named("next")).await.id;
    eventually(LONG, async || recorder.starts(next), |starts| *starts == 1).await;
    assert_eq!(recorder.ends(slow), [], "the end of a turn ends no handler");
    gate.open();
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM other"),
        |left| *left == 0,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert!(
        recorder
            .calls()
            .iter()
            .all(|call| call.delivery.attempt() == 1)
    );
}

/// A crash during an isolated run dead-letters its message, so no other outbox may have a call running, or start one.
async fn an_isolated_run_is_alone_among_all_outboxes(db: Db) {
    let (names, mut outboxes) = (["a", "b", "c"], Vec::new());
    for table in names {
        outboxes.push(migrated(&db, table).await);
    }
    let running = Arc::new(Mutex::new(Vec::<String>::new()));
    let together = Arc::new(Mutex::new(Vec::new()));
    let overlaps = Arc::clone(&together);
    let recorder = Recorder::new(move |call| {
        let (running, together) = (Arc::clone(&running), Arc::clone(&together));
        async move {
            let now = || running.lock().expect("not poisoned");
            now().push(call.name.clone());
            if now().iter().any(|name| name.starts_with("suspect")) && now().len() > 1 {
                together.lock().expect("not poisoned").push(now().clone());
            }
            tokio::time::sleep(millis(if call.number == 0 { 1_500 } else { 200 })).await;
            let own = now().iter().position(|name| *name == call.name);
            now().remove(own.expect("it is running"));
            Ok(())
        }
    });
    for (table, outbox) in names.iter().zip(&outboxes).take(2) {
        db.publish_to(outbox, &Task::named(&format!("suspect of {table}")))
            .await;
        db.execute(&format!("UPDATE {table} SET state = 'processing', attempts = 9, unsettled = 9, leased_until = created_at")).await;
    }
    // The third outbox is busy for minutes, and always waits for one of the two turns.
    publish_all(&db, &outboxes[2], &Task::numbered(3_000)).await;
    let relay = relay!(db, TASKS, recorder; outboxes(tables(&names)), outboxes_at_once(2), concurrency(4), lease(SAFE_LEASE)).spawn();
    let suspects = || db.scalar("SELECT (SELECT count(*) FROM a) + (SELECT count(*) FROM b)");
    eventually(2 * LONG, suspects, |left| *left == 0).await;
    recorder.started(recorder.calls().len() + 1).await;
    assert_eq!(relay.shutdown().await.expect("stops").dead, 0);
    assert_eq!(*overlaps.lock().expect("not poisoned"), [[""; 0]; 0]);
}

async fn order_is_kept_from_turn_to_turn(db: Db) {
    change(&db, &ACCOUNTS_10, 1..=60).await;
    let judge = Judge::new(millis(40), |_, number, attempt| {
        match (number % 20, attempt) {
            (0, 1) => Err(HandlerError::retry("not now")),
            _ => Ok(()),
        }
    });
    // Messages waiting on a paused topic make another outbox ask for turns.
    let other = migrated(&db, "other").await;
    db.publish_to(
        &other,
        &AccountChanged {
            account: "a".to_owned(),
            number: 1,
        },
    )
    .await;
    each!(db, pool => other.pause(pool, "lab.account", None).await).expect("pauses");
    let relay =
        relay!(db, ACCOUNTS, judge; outboxes(tables(&["outbox", "other"])), outboxes_at_once(1))
            .spawn();
    eventually(4 * LONG, || db.count("1 = 1"), |left| *left == 0).await;
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 600);
    assert_eq!(judge.violations(), Vec::<String>::new());
}

async fn a_slow_key_does_not_block_other_keys(db: Db) {
    let gate = Gate::closed();
    let recorder = gated(&gate);
    let relay = relay!(db, IN_ORDER, recorder; outboxes(tables(&["outbox"]))).spawn();
    db.publish(&Step {
        name: "slow".to_owned(),
        number: 0,
    })
    .await;
    // For longer than a turn.
    for number in 1..=25 {
        db.publish(&Step {
            name: "quick".to_owned(),
            number,
        })
        .await;
        rows_left(&db, 1).await;
        tokio::time::sleep(millis(50)).await;
    }
    gate.open();
    assert_eq!(relay.shutdown().await.expect("stops").delivered, 26);
}

async fn subscribers_and_retention_work_in_each_outbox(db: Db) {
    let team = Team::succeeding();
    let relay = relay!(db, team::ALL, team; outboxes(tables(&["outbox", "other"])),
        retention(Retention::new().delivered(secs(1))))
    .spawn();
    troubled(&relay, "serving outbox `other`").await;
    let other = migrated(&db, "other").await;
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM other_subscribers"),
        |all| *all == 3,
    )
    .await;
    db.publish(&Task::named("one").publication().delay(millis(300)))
        .await;
    db.publish_to(&other, &Task::named("two")).await;
    all_delivered(&db).await;
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM other"),
        |left| *left == 0,
    )
    .await;
    relay.shutdown().await.expect("stops");
    assert_eq!(team.starts(), [(); 3].map(|()| once(&["one", "two"])));
}

async fn killed_relays_lose_nothing(db: Db) {
    let all = ["a", "b", "c"];
    for table in all {
        let tasks = vec![
            Task {
                number: 20,
                ..Task::named(table)
            };
            200
        ];
        publish_all(&db, &migrated(&db, table).await, &tasks).await;
    }
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db).with("TABLES", "a b c");
    let settings = Settings {
        concurrency: 8,
        window: 16,
        lease: secs(2),
        ..Settings::default()
    };
    for starts in [50, 150] {
        let relay = workers.relay(&settings);
        eventually(LONG, async || workers.starts().len(), |now| *now >= starts).await;
        relay.kill();
    }
    let relay = workers.relay(&settings);
    for table in all {
        let left = format!("SELECT count(*) FROM {table}");
        eventually(4 * LONG, || db.scalar(&left), |left| *left == 0).await;
    }
    relay.kill();
    let ends = workers.entries().into_iter().filter(|entry| !entry.start);
    assert_eq!(BTreeSet::from_iter(ends.map(|end| end.id)).len(), 600);
}

#[outbox::handler(concurrency = 1)]
async fn run_alone(
    task: Task,
    State(recorder): State<Recorder>,
    delivery: Delivery,
) -> Result<(), HandlerError> {
    recorder.run(task.name, task.number, delivery).await
}

static ALONE: Router<Recorder> = outbox::router![run_alone];

async fn the_limits_of_a_handler_hold_for_all_outboxes(db: Db) {
    let running = Arc::new(AtomicUsize::new(0));
    let recorder = Recorder::new(move |_| {
        let running = Arc::clone(&running);
        async move {
            let others = running.fetch_add(1, SeqCst);
            tokio::time::sleep(millis(20)).await;
            running.fetch_sub(1, SeqCst);
            assert_eq!(others, 0);
            Ok(())
        }
    });
    for (router, slots) in [(ALONE, 64), (TASKS, 1)] {
        for table in ["a", "b"] {
            publish_all(&db, &migrated(&db, table).await, &Task::numbered(20)).await;
        }
        let counts = drained(
            &relay!(db, router, recorder; outboxes(tables(&["a", "b"])), concurrency(slots)),
        )
        .await;
        assert_eq!((counts.delivered, counts.panicked), (40, 0));
    }
}

async fn a_stop_ends_handlers_after_their_grace(db: Db) {
    let recorder = gated(&Gate::closed());
    let id = db.publish(&Task::named("slow")).await.id;
    let relay = relay!(db, TASKS, recorder; outboxes(tables(&["outbox"])), grace(millis(300)));
    let handle = relay.spawn();
    recorder.started(1).await;
    let began = Instant::now();
    within(LONG, handle.shutdown()).await.expect("stops");
    assert!(began.elapsed() >= millis(300));
    assert_eq!(relay.health(), Health::Stopped);
    eventually(LONG, async || recorder.ends(id).len(), |ends| *ends == 1).await;
}

async fn an_invalid_list_of_outboxes_is_rejected(db: Db) {
    let elsewhere = Outboxes::table("outbox").in_database("eu", "postgre://app:secret@host");
    assert!(!format!("{elsewhere:?}").contains("secret"));
    for (list, says) in [
        (vec![], "is empty"),
        (tables(&["a b"]), "a b"),
        (vec![elsewhere], "\"eu\": invalid database URL"),
    ] {
        let error =
            try_relay!(db, TASKS, Recorder::succeeding(); outboxes(list.clone())).expect_err(says);
        let text = error.to_string();
        assert!(
            error.is_config() && text.contains(says) && !text.contains("secret"),
            "{text}"
        );
    }
}
