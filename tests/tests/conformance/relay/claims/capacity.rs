//! A relay claims no more rows than its prefetch allows, and runs as many handlers at once as its concurrency allows.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Instant,
};

use outbox::HandlerError;
use outbox_tests::{
    Db, Gate, Recorder, eventually, on_every_database,
    recorder::{ALL, OTHER_TASK, TASK, TASKS},
    relay,
    wait::{LONG, millis, secs, within},
};

use crate::support::{all_delivered, insert};

on_every_database! {
    all: [
        a_burst_after_stale_statistics_is_claimed_exactly,
        the_prefetch_limit_bounds_the_rows_that_a_relay_claims,
        a_relay_whose_handlers_take_long_leaves_rows_to_others,
        an_earlier_run_does_not_enlarge_a_relays_prefetch,
        concurrency_limits_the_number_of_running_handlers,
        handlers_that_block_run_side_by_side,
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
