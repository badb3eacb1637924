//! Which rows a claim returns: each row once, in order, and only from the routes that the relay serves.

mod capacity;
mod leased_rows;

use std::time::{Duration, Instant};

use outbox::relay::RelayHandle;
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database,
    recorder::{ALL, OTHER_TASKS, OtherTask, TASK, TASKS, Task},
    relay,
    wait::{LONG, millis, secs, within},
};

use crate::support::{all_delivered, delivered, insert, row};

on_every_database! {
    all: [
        relays_share_a_burst_without_overlap,
        the_earliest_due_are_claimed_first_and_started_in_order,
        a_relay_claims_only_the_topics_it_serves,
        an_unknown_version_waits_for_a_newer_build,
        a_flood_of_one_topic_does_not_starve_another,
        mixed_messages_of_one_claim_arrive_as_published,
        one_message_among_twenty_relays_runs_once,
    ],
    servers: [a_message_of_a_long_transaction_is_not_overlooked_under_load],
    postgres: [
        claims_use_the_index_regardless_of_planner_statistics,
    ]
}

async fn relays_share_a_burst_without_overlap(db: Db) {
    db.insert_tasks(TASK, 200).await;
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(2)).await;
        Ok(())
    });
    let mut running = Vec::new();
    for _ in 0..4 {
        running.push(relay!(db, TASKS, recorder; concurrency(5), prefetch(10)).spawn());
    }
    all_delivered(&db).await;
    let mut claimed = 0;
    for relay in running {
        let counts = relay.shutdown().await.expect("stops");
        assert_eq!(counts.lease_lost, 0);
        claimed += counts.claimed;
    }
    let numbers: std::collections::HashSet<_> =
        recorder.calls().iter().map(|call| call.number).collect();
    assert_eq!(
        (recorder.calls().len(), numbers.len(), claimed),
        (200, 200, 200),
        "each ran once"
    );
}

async fn the_earliest_due_are_claimed_first_and_started_in_order(db: Db) {
    // The messages are due in the reverse of both their storage order and their id order.
    let mut expected = Vec::new();
    for n in 0..40 {
        expected.push(insert(&db, "task", &[("available_at", &db.ago(secs(100 + n)))]).await);
    }
    expected.reverse();
    // A single-threaded runtime runs tasks in the order in which they were spawned, so the starts show the order that the relay
    // intends. With several threads, neighbours may swap places.
    let url = db.url();
    let order = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let db = Db::open(&url).await;
            let recorder = Recorder::succeeding();
            within(
                LONG,
                relay!(db, TASKS, recorder; concurrency(1), prefetch(8)).drain(),
            )
            .await
            .expect("drains");
            recorder
                .calls()
                .iter()
                .map(|call| call.delivery.id())
                .collect::<Vec<_>>()
        })
    });
    let order = tokio::task::spawn_blocking(|| order.join())
        .await
        .expect("it ends")
        .expect("the thread ends");
    assert_eq!(order, expected);
}

async fn a_relay_claims_only_the_topics_it_serves(db: Db) {
    // This row is the oldest, so even a claim of one row would find it.
    db.execute("INSERT INTO outbox (topic, payload) VALUES ('nobodys', '{}')")
        .await;
    let task = db.publish(&Task::named("of one service")).await.id;
    let errand = db
        .publish(&OtherTask {
            name: "of the other".to_owned(),
            number: 0,
        })
        .await
        .id;
    let (tasks, errands) = (Recorder::succeeding(), Recorder::succeeding());
    let one = relay!(db, TASKS, tasks).spawn();
    let other = relay!(db, OTHER_TASKS, errands).spawn();
    delivered(&db, task).await;
    delivered(&db, errand).await;
    one.shutdown().await.expect("stops");
    other.shutdown().await.expect("stops");
    let names = |recorder: &Recorder| {
        recorder
            .calls()
            .into_iter()
            .map(|call| call.name)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        (names(&tasks), names(&errands)),
        (
            vec!["of one service".to_owned()],
            vec!["of the other".to_owned()]
        )
    );
    let untouched = "topic = 'nobodys' AND state = 'pending' AND attempts = 0 AND unsettled = 0 AND fencing_token IS NULL";
    assert_eq!(
        db.count(untouched).await,
        1,
        "a topic that nobody serves waits and costs no attempt"
    );
}

async fn an_unknown_version_waits_for_a_newer_build(db: Db) {
    let newer = insert(&db, "from a newer build", &[("version", "2")]).await;
    let known = db.publish(&Task::named("from this build")).await.id;
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder).spawn();
    delivered(&db, known).await;
    let waiting = row(&db, newer).await;
    assert_eq!((waiting.state.as_str(), waiting.attempts), ("pending", 0));
    // A newer relay would claim the row. Here it is changed to a version that this relay can read instead.
    db.execute("UPDATE outbox SET version = 1").await;
    delivered(&db, newer).await;
    running.shutdown().await.expect("stops");
    assert_eq!(recorder.calls().len(), 2);
}

async fn a_flood_of_one_topic_does_not_starve_another(db: Db) {
    let window = 32;
    db.insert_tasks(TASK, 10_000).await;
    db.publish(&OtherTask {
        name: "errand".to_owned(),
        number: 0,
    })
    .await;
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(1)).await;
        Ok(())
    });
    let running = relay!(db, ALL, recorder; concurrency(8), prefetch(window)).spawn();
    let started =
        |calls: &Vec<outbox_tests::Call>| calls.iter().position(|call| call.name == "errand");
    let calls = eventually(
        LONG,
        || async { recorder.calls() },
        |calls| started(calls).is_some(),
    )
    .await;
    let before = started(&calls).expect("it started");
    assert!(
        before <= 2 * window,
        "{before} tasks ran first: more than two claims"
    );
    // The first claim may have served both topics at once, so check again while the flood is being delivered.
    let later = OtherTask {
        name: "later".to_owned(),
        number: 1,
    };
    delivered(&db, db.publish(&later).await.id).await;
    let before = recorder
        .calls()
        .iter()
        .take_while(|call| call.name != "later")
        .count();
    assert!(before < 9_000, "{before} tasks ran first");
    running.shutdown().await.expect("stops");
}

async fn one_message_among_twenty_relays_runs_once(db: Db) {
    let recorder = Recorder::succeeding();
    let mut running = Vec::new();
    for _ in 0..20 {
        running.push(relay!(db, TASKS, recorder).spawn());
    }
    for n in 0..5 {
        let id = db
            .publish(&Task {
                name: "one".to_owned(),
                number: n,
            })
            .await
            .id;
        delivered(&db, id).await;
    }
    let mut claimed = 0;
    for relay in running {
        claimed += relay.shutdown().await.expect("stops").claimed;
    }
    assert_eq!((claimed, recorder.calls().len()), (5, 5));
}

/// SQLite has a single writer, so nothing else can publish while a transaction that has published is open.
async fn a_message_of_a_long_transaction_is_not_overlooked_under_load(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding(); poll_interval(millis(200))).spawn();
    let mut long = db.begin().await;
    let published = db.outbox().publish(&Task::named("late"), &mut long).await;
    let late = published.expect("publishes").id;
    // By the end of this load, claims start scanning well after the due time of the late message.
    let mut others = load(&db, &relay, 0, secs(3)).await;
    long.commit().await;
    let committed = Instant::now();
    while db.row(late).await.is_some() {
        assert!(committed.elapsed() < LONG, "delivered under load");
        others = load(&db, &relay, others, millis(100)).await;
    }
    all_delivered(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(counts.delivered, others + 1);
}

/// Publishes messages one at a time, waiting for each. Returns the total published so far.
async fn load(db: &Db, relay: &RelayHandle, before: u64, for_so_long: Duration) -> u64 {
    let (began, mut published) = (Instant::now(), before);
    while began.elapsed() < for_so_long {
        db.publish(&Task::named("load")).await;
        published += 1;
        let delivered = || async { relay.counts().delivered };
        eventually(LONG, delivered, |delivered| *delivered >= published).await;
    }
    published
}

async fn claims_use_the_index_regardless_of_planner_statistics(db: Db) {
    const SCANS: &str = "SELECT seq_scan::bigint FROM pg_stat_user_tables WHERE relname = 'outbox'";
    db.execute("ALTER TABLE outbox SET (autovacuum_enabled = false)")
        .await;
    for mode in ["auto", "force_custom_plan", "force_generic_plan"] {
        db.execute(&format!(
            "DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET plan_cache_mode = {mode}', current_database()); END $$"
        ))
        .await;
        // The table is empty, then has few rows, then many. Each time, the statistics describe the previous size.
        for messages in [1, 60, 5_000] {
            db.execute("ANALYZE outbox").await;
            db.insert_tasks(TASK, messages).await;
            // Older rows of other topics.
            db.insert_tasks("lab.unknown", messages).await;
            let before = db.scalar(SCANS).await;
            let relay = relay!(db, TASKS, Recorder::succeeding());
            let counts = relay.drain().await.expect("drains");
            assert_eq!(counts.delivered, messages as u64);
            statistics_reported(&db).await;
            let scans = db.scalar(SCANS).await - before;
            assert_eq!(
                scans, 0,
                "whole tables read by a drain of {messages}, {mode}"
            );
        }
    }
}

/// Waits until the relay's sessions have ended, which is when they report their statistics.
async fn statistics_reported(db: &Db) {
    const SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity \
        WHERE datname = current_database() AND backend_type = 'client backend'";
    if db.pooled() {
        // A pooler keeps its sessions open, so there is no event to wait for.
        return tokio::time::sleep(millis(400)).await;
    }
    let others = async || db.scalar(SESSIONS).await - i64::from(each!(db, pool => pool.size()));
    eventually(LONG, others, |others| *others <= 0).await;
}

/// Mixes small and large messages, with and without keys, because the statements have a fast path for some of them.
async fn mixed_messages_of_one_claim_arrive_as_published(db: Db) {
    let large = "x".repeat(5_000);
    for last in ["small", &large] {
        let published = [("a", None), ("b \"\\\n ü", Some("\"\\\n ü")), (last, None)];
        let tasks = published.map(|(name, key)| {
            (
                OtherTask {
                    name: name.to_owned(),
                    number: 0,
                },
                key,
            )
        });
        let publications = tasks.iter().map(|(task, key)| match key {
            Some(key) => task.publication().key(*key),
            None => task.publication(),
        });
        let mut tx = db.begin().await;
        let written = db.outbox().publish_all(publications, &mut tx);
        written.await.expect("publishes");
        tx.commit().await;
        let recorder = Recorder::succeeding();
        let relay = relay!(db, OTHER_TASKS, recorder);
        within(LONG, relay.drain()).await.expect("drains");
        let calls = recorder.calls();
        let mut arrived: Vec<_> = calls
            .iter()
            .map(|call| (&*call.name, call.delivery.key()))
            .collect();
        arrived.sort_unstable();
        assert_eq!(arrived, published);
    }
}
