//! Which rows a claim returns: exactly as many as requested, in order, and only from the routes that the relay serves.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, Instant},
};

use outbox::{HandlerError, relay::RelayHandle};
use outbox_tests::{
    Db, Gate, Recorder, each, eventually, on_every_database,
    recorder::{ALL, OTHER_TASK, OTHER_TASKS, OtherTask, TASK, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};

use crate::support::{all_delivered, delivered, insert, row};

on_every_database! {
    all: [
    a_burst_after_stale_statistics_is_claimed_exactly,
    relays_share_a_burst_without_overlap,
    the_prefetch_limit_bounds_the_rows_that_a_relay_claims,
    a_relay_whose_handlers_take_long_leaves_rows_to_others,
    an_earlier_run_does_not_enlarge_a_relays_prefetch,
    concurrency_limits_the_number_of_running_handlers,
    handlers_that_block_run_side_by_side,
    the_earliest_due_are_claimed_first_and_started_in_order,
    a_relay_claims_only_the_topics_it_serves,
    an_unknown_version_waits_for_a_newer_build,
    a_flood_of_one_topic_does_not_starve_another,
    an_expired_lease_behind_many_live_ones_is_found,
    an_expired_lease_is_found_under_load,
    rows_leased_elsewhere_are_left_alone,
    mixed_messages_of_one_claim_arrive_as_published,
    one_message_among_twenty_relays_runs_once,
    ],
    servers: [a_message_of_a_long_transaction_is_not_overlooked_under_load],
    postgres: [
        claims_use_the_index_regardless_of_planner_statistics,
    ]
}

async fn a_burst_after_stale_statistics_is_claimed_exactly(db: Db) {
    if matches!(db, Db::Postgres(_)) {
        db.execute("ALTER TABLE outbox SET (autovacuum_enabled = false)")
            .await;
    }
    // The planner's statistics show one row, but the table then grows to sixty.
    let first = insert(&db, "task", &[]).await;
    db.execute(db.pick("ANALYZE", "ANALYZE TABLE outbox", "ANALYZE"))
        .await;
    db.execute(&format!("DELETE FROM outbox WHERE id = {}", db.uuid(first)))
        .await;

    for round in 1..=3 {
        db.insert_tasks(TASK, 60).await;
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
        let running = relay!(db, TASKS, recorder; concurrency(10), prefetch(10)).spawn();
        recorder.started(10).await;
        assert_eq!(
            db.count("state = 'processing'").await,
            10,
            "round {round}: the limit is exact"
        );
        assert_eq!(running.counts().claimed, 10, "round {round}");
        gate.open();
        all_delivered(&db).await;
        let counts = running.shutdown().await.expect("stops");
        assert_eq!(
            (counts.claimed, counts.delivered),
            (60, 60),
            "round {round}"
        );
        assert_eq!(
            recorder.calls().len(),
            60,
            "round {round}: nothing ran twice"
        );
    }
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

async fn a_relay_whose_handlers_take_long_leaves_rows_to_others(db: Db) {
    let gate = Gate::closed();
    let recorder = Recorder::new({
        let gate = gate.clone();
        move |call| {
            let gate = gate.clone();
            async move {
                if call.delivery.topic() == TASK {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    // The prefetch is not configured, and another handler is fast.
    let running = relay!(db, ALL, recorder).spawn();
    db.insert_tasks(OTHER_TASK, 3_000).await;
    all_delivered(&db).await;
    db.insert_tasks(TASK, 1_000).await;
    recorder.started(3_058).await;
    // A few polls.
    tokio::time::sleep(millis(200)).await;
    assert_eq!(db.count("state = 'processing'").await, 58);
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
}

async fn an_earlier_run_does_not_enlarge_a_relays_prefetch(db: Db) {
    let (gate, quick) = (Gate::closed(), 3_000);
    let recorder = Recorder::new({
        let (gate, started) = (gate.clone(), std::sync::Arc::new(AtomicUsize::new(0)));
        move |_| {
            let slow = started.fetch_add(1, Ordering::Relaxed) >= quick;
            let gate = gate.clone();
            async move {
                if slow {
                    gate.pass().await;
                }
                Ok(())
            }
        }
    });
    let relay = relay!(db, TASKS, recorder);
    db.insert_tasks(TASK, quick).await;
    relay.drain().await.expect("drains");
    db.insert_tasks(TASK, 1_000).await;
    let running = relay.spawn();
    recorder.started(quick + 64).await;
    // A few polls.
    tokio::time::sleep(millis(200)).await;
    assert_eq!(db.count("state = 'processing'").await, 64);
    gate.open();
    all_delivered(&db).await;
    running.shutdown().await.expect("stops");
}

async fn the_prefetch_limit_bounds_the_rows_that_a_relay_claims(db: Db) {
    db.insert_tasks(TASK, 100).await;
    db.insert_tasks(OTHER_TASK, 100).await;
    let most = AtomicUsize::new(0);
    // Handlers wait until the test has seen claimed rows at least once.
    let seen = Gate::closed();
    let recorder = Recorder::new({
        let seen = seen.clone();
        move |_| {
            let seen = seen.clone();
            async move {
                seen.pass().await;
                tokio::time::sleep(millis(1)).await;
                Ok(())
            }
        }
    });
    let running = relay!(db, ALL, recorder; concurrency(4), prefetch(16)).spawn();
    eventually(
        LONG,
        || async {
            let held = db
                .count("state = 'processing'")
                .await
                .try_into()
                .expect("a count");
            most.fetch_max(held, Ordering::Relaxed);
            if held > 0 {
                seen.open();
            }
            db.count("1 = 1").await
        },
        |left| *left == 0,
    )
    .await;
    running.shutdown().await.expect("stops");
    let most = most.into_inner();
    assert!(
        (1..=16).contains(&most),
        "{most} rows were claimed at once, across all routes"
    );
}

async fn concurrency_limits_the_number_of_running_handlers(db: Db) {
    db.insert_tasks(TASK, 60).await;
    let (now, most) = (
        std::sync::Arc::new(AtomicUsize::new(0)),
        std::sync::Arc::new(AtomicUsize::new(0)),
    );
    let recorder = Recorder::new({
        let most = most.clone();
        move |_| {
            let (now, most) = (now.clone(), most.clone());
            async move {
                most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                tokio::time::sleep(millis(5)).await;
                now.fetch_sub(1, Ordering::SeqCst);
                Ok(())
            }
        }
    });
    let counts = within(LONG, relay!(db, TASKS, recorder; concurrency(3)).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.delivered, most.load(Ordering::SeqCst)),
        (60, 3),
        "three ran at once, and no more"
    );
}

async fn handlers_that_block_run_side_by_side(db: Db) {
    const MORE_THAN_THREADS: usize = 8;
    db.insert_tasks(TASK, MORE_THAN_THREADS).await;
    let begun = AtomicUsize::new(0);
    let recorder = Recorder::new(move |_| {
        begun.fetch_add(1, Ordering::SeqCst);
        let (all, latest) = (
            || begun.load(Ordering::SeqCst) == MORE_THAN_THREADS,
            Instant::now() + secs(20),
        );
        tokio::task::block_in_place(|| {
            while !all() && Instant::now() < latest {
                std::thread::sleep(millis(1));
            }
        });
        let met = all().then_some(());
        std::future::ready(met.ok_or_else(|| HandlerError::retry("it was alone")))
    });
    let relay = relay!(db, TASKS, recorder);
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(counts.delivered, MORE_THAN_THREADS as u64);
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

async fn an_expired_lease_behind_many_live_ones_is_found(db: Db) {
    db.insert_tasks(TASK, 1_000).await;
    let lease = format!(
        "UPDATE outbox SET state = 'processing', attempts = 1, unsettled = 1, fencing_token = {}, leased_until =",
        db.uuid(uuid::Uuid::new_v4())
    );
    db.execute(&format!("{lease} {}", db.ahead(secs(3600))))
        .await;
    let expired = insert(&db, "expired", &[]).await;
    db.execute(&format!(
        "{lease} {} WHERE id = {}",
        db.ago(secs(1)),
        db.uuid(expired)
    ))
    .await;

    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; prefetch(8), concurrency(8)).spawn();
    delivered(&db, expired).await;
    running.shutdown().await.expect("stops");
    let calls = recorder.calls();
    assert_eq!(
        (calls.len(), calls[0].delivery.attempt()),
        (1, 2),
        "the expired one, and nothing else"
    );
    assert_eq!(
        db.count("state = 'processing' AND attempts = 1").await,
        1_000
    );
}

async fn rows_leased_elsewhere_are_left_alone(db: Db) {
    let token = db.uuid(uuid::Uuid::new_v4());
    let columns = [
        ("state", "'processing'"),
        ("attempts", "1"),
        ("unsettled", "1"),
        ("fencing_token", &token),
        ("leased_until", &db.ahead(secs(3600))),
    ];
    let leased = insert(&db, "leased", &columns).await;
    let before = row(&db, leased).await;
    let counts = within(LONG, relay!(db, TASKS, Recorder::succeeding()).drain())
        .await
        .expect("drains");
    assert_eq!(counts.claimed, 0);
    assert_eq!(row(&db, leased).await, before);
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

async fn an_expired_lease_is_found_under_load(db: Db) {
    // The only served topic gets more messages than can be delivered before the abandoned lease expires.
    db.insert_tasks("lab.task", 6_000).await;
    let expires = db.ahead(HARDLY_EVER);
    let columns = [
        ("state", "'processing'"),
        ("unsettled", "1"),
        ("attempts", "1"),
        ("leased_until", expires.as_str()),
    ];
    let left_behind = insert(&db, "left behind", &columns).await;
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(millis(10)).await;
        Ok(())
    });
    let running = relay!(db, TASKS, recorder; concurrency(16), prefetch(64)).spawn();
    // The lease expires after the relay's first probe, which would find it even in a relay that never probes under load.
    recorder.started(1).await;
    db.execute(&format!(
        "UPDATE outbox SET leased_until = {} WHERE id = {}",
        db.ago(secs(1)),
        db.uuid(left_behind)
    ))
    .await;
    eventually(
        LONG,
        || async { recorder.starts(left_behind) },
        |starts| *starts == 1,
    )
    .await;
    let waiting = db.count("state = 'pending'").await;
    running.shutdown().await.expect("stops");
    assert!(
        waiting > 1_000,
        "it did not wait for the backlog, of which {waiting} are left"
    );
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
