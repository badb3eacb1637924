//! Bursts that arrive while the planner's statistics show no pending messages. An outbox is empty most of the time, so it is usually
//! empty when the database analyzes it.

use std::time::{Duration, Instant};

use outbox::{operator::MessageRef, publish::Fate};
use outbox_tests::{
    Db, Recorder, Server,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually, on_every_database,
    recorder::{TASK, TASKS, Task},
    relay, scaled,
    wait::{LONG, secs, within},
};

use crate::support::insert;

on_every_database! {
    all: [
        #[ignore = "must run alone; run scripts/test"]
        a_burst_after_a_quiet_hour_is_drained,
        #[ignore = "must run alone; run scripts/test"]
        what_a_burst_leaves_is_purged,
    ],
    // SQLite's query plans are checked statement by statement, in the tests next to the store.
    mariadb: [no_operation_scans_all_rows_of_a_burst, an_ordered_topic_scans_no_retained_rows],
}

/// A statement that scans the whole burst takes many times longer than this allows. The extra second allows for a busy machine.
fn assert_alike(stale: Duration, fresh: Duration) {
    assert!(
        stale < fresh * 4 + secs(1),
        "{stale:?} by statistics of an empty table, {fresh:?} by fresh ones"
    );
}

/// Analyzes the table, as the database does periodically, and disables automatic analysis so that the statistics stay unchanged.
async fn analyze(db: &Db) {
    let once = db.pick(
        "ALTER TABLE outbox SET (autovacuum_enabled = off)",
        "ALTER TABLE outbox STATS_AUTO_RECALC = 0",
        "SELECT 1",
    );
    db.execute(once).await;
    let now = db.pick("VACUUM ANALYZE outbox", "ANALYZE TABLE outbox", "ANALYZE");
    db.execute(now).await;
}

/// Sets up a few thousand rows that were delivered long ago, and almost no pending ones.
async fn quiet(db: &Db) {
    delivered(db, 5_000).await;
    analyze(db).await;
}

/// Inserts rows that were delivered an hour ago.
async fn delivered(db: &Db, n: usize) {
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload, state, settled_at) SELECT '{TASK}', {}, 'delivered', {} FROM {}",
        db.payload_of("number"),
        db.ago(secs(3_600)),
        db.numbers(n)
    ))
    .await;
}

async fn a_burst_after_a_quiet_hour_is_drained(db: Db) {
    quiet(&db).await;
    db.insert_tasks(TASK, scaled(60_000, 600_000)).await;
    // Use small claims, so that the number of rows that each claim scans affects the total time.
    let drain = async || {
        let recorder = Recorder::succeeding();
        let relay = relay!(db, TASKS, recorder; prefetch(16), concurrency(16)).spawn();
        let began = Instant::now();
        let calls = || std::future::ready(recorder.calls().len());
        eventually(LONG * 4, calls, |calls| *calls >= 1_000).await;
        let took = began.elapsed();
        relay.shutdown().await.expect("stops");
        took
    };
    let stale = drain().await;
    analyze(&db).await;
    let fresh = drain().await;
    // On these servers a backlog slows the relay down, within the bound that `no_operation_scans_all_rows_of_a_burst` asserts.
    if !db.is_mysql_before_8_0_28().await {
        assert_alike(stale, fresh);
    }
}

async fn what_a_burst_leaves_is_purged(db: Db) {
    db.publish(&Task::named("one")).await;
    analyze(&db).await;
    delivered(&db, scaled(60_000, 600_000)).await;
    let purge = async || {
        let purge = each!(db, pool => db.outbox().purge(pool));
        let purge = purge.delivered(secs(60)).run().limit(6_000);
        let began = Instant::now();
        let purged = within(LONG * 4, async { purge.await }).await;
        assert_eq!(purged.expect("purges"), 6_000);
        began.elapsed()
    };
    let stale = purge().await;
    analyze(&db).await;
    assert_alike(stale, purge().await);
}

/// Uses the server's own read counters, so it needs a server that no other test uses.
async fn no_operation_scans_all_rows_of_a_burst(_: Db) {
    const BURST: usize = 60_000;
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    insert(&db, "one", &[("dedup_key", "'one'")]).await;
    analyze(&db).await;
    // The server reads the table's statistics when it opens the table.
    each!(db, pool => db.outbox().stats(pool).await).expect("counts");
    for state in ["pending", "dead", "delivered"] {
        db.execute(&format!(
            "INSERT INTO outbox (topic, payload, state, dedup_key) SELECT '{TASK}', {}, '{state}', concat('{state}', number) FROM {}",
            db.payload_of("number"),
            db.numbers(BURST / 3)
        ))
        .await;
    }
    let chosen = insert(&db, "chosen", &[("dedup_key", "'chosen'")]).await;
    let dead = insert(&db, "dead", &[("state", "'dead'")]).await;
    let outbox = db.outbox();
    for n in 0..9 {
        let before = db.status("HANDLER_READ%").await;
        let mut tx = db.begin().await;
        let by_key = MessageRef::dedup_key::<Task>("chosen");
        each!(db, pool => match n {
            0 => drop(outbox.reschedule(chosen, secs(60), &mut tx).await.expect("puts off")),
            1 => drop(outbox.reschedule(by_key, secs(60), &mut tx).await.expect("puts off")),
            2 => {
                let again = Task::named("again");
                let again = again.publication().dedup_key("chosen", Duration::ZERO);
                let published = outbox.publish(&again, &mut tx).await.expect("is there");
                assert_ne!(published.fate, Fate::New);
            }
            3 => drop(outbox.cancel(by_key, &mut tx).await.expect("cancels")),
            4 => drop(outbox.dead_letters(pool).limit(10).list().await.expect("lists")),
            5 => drop(outbox.dead_letters(pool).limit(10).redrive_all().await.expect("redrives")),
            6 => drop(outbox.dead_letters(pool).discard(dead, "no").await.expect("discards")),
            7 => {
                let purge = outbox.purge(pool).delivered(Duration::ZERO).discarded(Duration::ZERO);
                assert_eq!(purge.run().limit(10).await.expect("purges"), 10);
            }
            _ => drop(outbox.pause(pool, TASK, None).await.expect("pauses")),
        });
        tx.commit().await;
        let read = db.status("HANDLER_READ%").await - before;
        assert!(read < 2_000, "call {n} has read {read} rows");
    }
    // The last call paused the topic, so the relay only polls.
    let relay = relay!(db, TASKS, Recorder::succeeding());
    let before = db.status("HANDLER_READ%").await;
    within(LONG, relay.drain()).await.expect("looks");
    let read = db.status("HANDLER_READ%").await - before;
    // The manual documents that a poll on these servers can read all waiting rows.
    let most = 2_000
        + if db.is_mysql_before_8_0_28().await {
            BURST as i64
        } else {
            0
        };
    assert!(read < most, "a relay that looks has read {read} rows");
    // The statistics read at most 30,000 rows to find that the topic is large. They then count 10,000 per state, and read each twice.
    let before = db.status("HANDLER_READ%").await;
    each!(db, pool => outbox.stats(pool).await).expect("counts");
    let read = db.status("HANDLER_READ%").await - before;
    assert!(read < 90_000, "statistics have read {read} rows");
}

async fn an_ordered_topic_scans_no_retained_rows(_: Db) {
    const RETAINED: usize = 32_000;
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    analyze(&db).await;
    // Two versions, in every lane and outside the lanes.
    db.execute(&format!(
        "INSERT INTO outbox (topic, lane, version, payload, state) \
         SELECT 'lab.account', number % 17, 1 + number % 2, '{{}}', 'delivered' FROM {}",
        db.numbers(RETAINED)
    ))
    .await;
    change(&db, &["ann", "bob", "cy"], 1..=3).await;
    let relay = relay!(db, ACCOUNTS, Judge::content());
    let before = db.status("HANDLER_READ%").await;
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(counts.delivered, 9);
    let read = db.status("HANDLER_READ%").await - before;
    assert!(read < 16_000, "the drain has read {read} rows");
}
