//! InnoDB deadlocks: publishers never see one, and a relay that loses one retries its statement.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use outbox::publish::Fate;
use outbox_tests::{
    Db, Recorder, Server, Tx, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, scaled,
    wait::{LONG, millis, secs, within},
};
use uuid::Uuid;

use crate::{
    metrics_recorder::{Told, recorded},
    support::{insert, row},
};

on_every_database! {
    mariadb: [
        no_deadlock_reaches_a_publisher_at_repeatable_read,
        no_deadlock_reaches_a_publisher_at_read_committed,
        a_relay_that_loses_a_deadlock_runs_its_settle_again,
        a_redrive_that_loses_a_deadlock_runs_again,
        a_bulk_redrive_that_loses_a_deadlock_runs_again,
    ]
}

const RELAYS: usize = 16;
const PUBLISHERS: usize = 32;

/// Runs publishers, relays, a purge and an operator's bulk operation concurrently, and checks the relays' metrics.
async fn crowd(isolation: &'static str) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    db.execute(&format!(
        "SET GLOBAL TRANSACTION ISOLATION LEVEL {isolation}"
    ))
    .await;
    let length = secs(scaled(6, 60) as u64);
    let published = Arc::new(AtomicU64::new(0));
    let surfaced = Arc::new(AtomicU64::new(0));
    let told = recorded({
        let (published, surfaced) = (Arc::clone(&published), Arc::clone(&surfaced));
        let db = db.clone();
        move || run(db, length, published, surfaced)
    })
    .await;
    let deadlocks = db
        .scalar(
            "SELECT CAST(told AS SIGNED) FROM ( \
             /*!80001 SELECT count AS told FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks' */ \
             /*M! SELECT variable_value AS told FROM information_schema.global_status \
             WHERE variable_name = 'INNODB_DEADLOCKS' */) AS deadlocks",
        )
        .await;
    let sum = |name: &str| -> f64 {
        let of_name = told.iter().filter(|(key, _)| key.starts_with(name));
        of_name.map(|(_, value)| value).sum()
    };
    let repeated = sum("outbox_store_repeats_total").abs();
    eprintln!(
        "{isolation}: {} published by {PUBLISHERS} publishers, {RELAYS} relays, {deadlocks} deadlocks, \
         {repeated} operations run again, {} surfaced",
        published.load(Ordering::Relaxed),
        surfaced.load(Ordering::Relaxed),
    );
    assert_eq!(surfaced.load(Ordering::Relaxed), 0);
    for name in [
        "outbox_store_errors_total",
        "outbox_retried_total",
        "outbox_dead_total",
        "outbox_lease_lost_total",
    ] {
        assert!(sum(name) == 0.0, "{name}: {told:?}");
    }
    assert!(published.load(Ordering::Relaxed) > 100, "it was a crowd");
}

async fn run(db: Db, length: Duration, published: Arc<AtomicU64>, surfaced: Arc<AtomicU64>) {
    let db = db.reopened().await;
    db.execute("CREATE TABLE orders (id integer AUTO_INCREMENT PRIMARY KEY, note text)")
        .await;
    let business = db
        .another_pool(u32::try_from(PUBLISHERS).expect("a few"))
        .await;
    let recorder = Recorder::succeeding();
    let relays: Vec<_> = {
        let mut relays = Vec::new();
        for _ in 0..RELAYS {
            // Keep delivered rows, so that the purge has something to delete.
            relays.push(
                relay!(db, TASKS, recorder; keep_delivered(true), lease(secs(30)), prefetch(64))
                    .spawn(),
            );
        }
        relays
    };
    let stop = Arc::new(AtomicBool::new(false));
    let publishers: Vec<_> = (0..PUBLISHERS)
        .map(|n| {
            let (business, stop) = (business.clone(), Arc::clone(&stop));
            let (published, surfaced) = (Arc::clone(&published), Arc::clone(&surfaced));
            tokio::spawn(async move {
                let outbox = business.outbox();
                let mut number = 0;
                while !stop.load(Ordering::Relaxed) {
                    number += 1;
                    let mut tx = business.begin().await;
                    tx.execute("INSERT INTO orders (note) VALUES ('one')").await;
                    let task = Task::named("order");
                    // Every second message has a unique dedup key.
                    let publication = task.publication();
                    let publication = match number % 2 {
                        0 => publication.dedup_key(format!("{n}-{number}"), Duration::ZERO),
                        _ => publication,
                    };
                    match outbox.publish(&publication, &mut tx).await {
                        Ok(one) => {
                            tx.commit().await;
                            let new = u64::from(one.fate == Fate::New);
                            published.fetch_add(new, Ordering::Relaxed);
                        }
                        Err(error) => {
                            eprintln!("a publisher was told: {error}");
                            surfaced.fetch_add(1, Ordering::Relaxed);
                        }
                    }
                }
            })
        })
        .collect();
    let began = Instant::now();
    // A slow machine gets more time to publish enough.
    let is_too_few = || published.load(Ordering::Relaxed) <= 100 && began.elapsed() < length + LONG;
    while began.elapsed() < length || is_too_few() {
        each!(db, pool => db.outbox().purge(pool).delivered(Duration::from_millis(200)).run().await)
            .expect("purges");
        tokio::time::sleep(millis(20)).await;
    }
    stop.store(true, Ordering::Relaxed);
    for publisher in publishers {
        publisher.await.expect("no publisher panicked");
    }
    eventually(
        LONG * 4,
        || db.count("state IN ('pending', 'processing')"),
        |left| *left == 0,
    )
    .await;
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    let delivered = u64::try_from(recorder.calls().len()).expect("a count");
    assert_eq!(delivered, published.load(Ordering::Relaxed), "each once");
}

async fn no_deadlock_reaches_a_publisher_at_repeatable_read(_: Db) {
    crowd("REPEATABLE READ").await;
}

async fn no_deadlock_reaches_a_publisher_at_read_committed(_: Db) {
    crowd("READ COMMITTED").await;
}

/// InnoDB rolls back the transaction that has changed fewer rows. Here that is the relay's, whose settle changes two rows.
/// Makes each such statement on the outbox wait for the returned transaction, after it has locked its row. That transaction has written
/// many rows, so InnoDB chooses the other one as the victim of a deadlock.
async fn gate(db: &Db, statement: &str) -> Tx {
    db.execute(
        "CREATE TABLE gate (number integer PRIMARY KEY); CREATE TABLE ballast (number integer); INSERT INTO gate VALUES (1)",
    )
    .await;
    db.execute(&format!(
        "CREATE TRIGGER wait BEFORE {statement} ON outbox FOR EACH ROW UPDATE gate SET number = 1"
    ))
    .await;
    let mut blocker = db.begin().await;
    let numbers = db.numbers(1_000);
    blocker
        .execute(&format!(
            "INSERT INTO ballast SELECT number FROM {numbers}; SELECT number FROM gate FOR UPDATE"
        ))
        .await;
    blocker
}

fn lock(db: &Db, id: Uuid) -> String {
    format!("SELECT 1 FROM outbox WHERE id = {} FOR UPDATE", db.uuid(id))
}

async fn a_redrive_that_loses_a_deadlock_runs_again(db: Db) {
    let redrive = async |id| each!(db, pool => db.outbox().dead_letters(pool).redrive(id).await);
    assert!(losing_a_deadlock(&db, redrive).await.expect("redrives"));
}

async fn a_bulk_redrive_that_loses_a_deadlock_runs_again(db: Db) {
    let redrive = async |_| each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
    assert_eq!(losing_a_deadlock(&db, redrive).await.expect("redrives"), 1);
}

/// Makes the redrive of a dead letter the victim of a deadlock, and checks that the message is pending afterwards.
async fn losing_a_deadlock<T>(db: &Db, redrive: impl AsyncFnOnce(Uuid) -> T) -> T {
    let id = insert(db, "crossed", &[("state", "'dead'")]).await;
    let mut blocker = gate(db, "UPDATE").await;
    let deadlock = async {
        eventually(LONG, || db.scalar(db.lock_waits()), |waiting| *waiting > 0).await;
        within(LONG, blocker.execute(&lock(db, id))).await;
        blocker.commit().await;
    };
    let (redriven, ()) = tokio::join!(redrive(id), deadlock);
    assert_eq!(row(db, id).await.state, "pending");
    redriven
}

async fn a_relay_that_loses_a_deadlock_runs_its_settle_again(db: Db) {
    let told: Told = recorded(move || async move {
        let db = db.reopened().await;
        let mut blocker = gate(&db, "DELETE").await;
        let recorder = Recorder::succeeding();
        let id = db.publish(&Task::named("crossed")).await.id;
        let relay = relay!(db, TASKS, recorder; lease(secs(30))).spawn();
        recorder.started(1).await;
        eventually(LONG, || db.scalar(db.lock_waits()), |waiting| *waiting > 0).await;
        // The relay is waiting for the gate, so waiting for the relay's row here causes a deadlock.
        within(LONG, blocker.execute(&lock(&db, id))).await;
        blocker.commit().await;
        eventually(LONG, || db.row(id), Option::is_none).await;
        let counts = relay.shutdown().await.expect("stops");
        assert_eq!(
            (
                counts.delivered,
                counts.failed,
                counts.lease_lost,
                recorder.calls().len()
            ),
            (1, 0, 0, 1),
            "{counts:?}"
        );
    })
    .await;
    let repeated = told.get("outbox_store_repeats_total operation=settle");
    assert!(
        repeated.is_some_and(|repeated| *repeated >= 1.0),
        "{told:?}"
    );
    let retried = told.get("outbox_retried_total topic=lab.task");
    assert_eq!(retried, Some(&0.0), "{told:?}");
}
