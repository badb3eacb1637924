//! Handlers that block their thread do not starve renewals and settles, and the relay does not slow them.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use outbox::{HandlerError, Relay};
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{MIXED, OrderedTask, Task},
    relay,
    wait::{SAFE_LEASE, millis, secs, within},
};
use tokio::runtime::Runtime;

use crate::support::drained;

on_every_database! {
    unpooled: [
        blocking_handlers_lose_no_lease,
        ordered_handlers_that_block_after_a_wait_lose_no_lease,
    ],
    direct: [
        blocking_handlers_lose_no_lease_on_a_single_thread,
        a_handler_that_computes_is_not_paused,
    ],
    // Its claims have the most round trips.
    mariadb: [blocking_handlers_starve_no_statement_with_default_settings],
}

/// Together, the calls block both threads for more than two leases.
const MESSAGES: usize = 48;

fn blocking(waits_first: bool) -> Recorder {
    Recorder::new(move |_| async move {
        if waits_first {
            tokio::time::sleep(millis(20)).await;
        }
        std::thread::sleep(millis(400));
        Ok(())
    })
}

async fn each_runs_once(db: &Db, recorder: Recorder, messages: usize) {
    let relay = relay!(db, MIXED, recorder; lease(SAFE_LEASE));
    let counts = within(secs(90), relay.drain()).await.expect("drains");
    assert_eq!((counts.lease_lost, counts.delivered), (0, messages as u64));
    assert_eq!(recorder.calls().len(), messages);
}

async fn blocking_handlers_lose_no_lease(db: Db) {
    db.publish_all(&Task::numbered(MESSAGES)).await;
    each_runs_once(&db, blocking(false), MESSAGES).await;
}

async fn ordered_handlers_that_block_after_a_wait_lose_no_lease(db: Db) {
    let tasks = (0..MESSAGES).map(|n| OrderedTask {
        name: n.to_string(),
        number: 0,
    });
    db.publish_all(&Vec::from_iter(tasks)).await;
    each_runs_once(&db, blocking(true), MESSAGES).await;
}

/// With the default lease, a claim would reach its timeout before a renewal is late.
async fn blocking_handlers_starve_no_statement_with_default_settings(db: Db) {
    db.publish_all(&Task::numbered(100)).await;
    let builder = each!(db, pool => Relay::builder("lab", pool, &MIXED));
    let relay = builder.state(blocking(true)).build().await;
    let counts = drained(&relay.expect("builds")).await;
    assert_eq!((counts.lease_lost, counts.delivered), (0, 100));
}

async fn blocking_handlers_lose_no_lease_on_a_single_thread(db: Db) {
    db.publish_all(&Task::numbered(MESSAGES / 2)).await;
    let address = db.address();
    let drained = tokio::task::spawn_blocking(move || {
        single_thread().block_on(async {
            each_runs_once(&Db::open(&address).await, blocking(true), MESSAGES / 2).await;
        });
    });
    drained.await.expect("no lease is lost");
}

/// On one thread, tasks that yield take turns. So a task beside the relay gets many turns for one of the handler only during a break.
async fn a_handler_that_computes_is_not_paused(db: Db) {
    db.publish(&Task::named("computes")).await;
    let most_turns = Arc::new(AtomicUsize::new(0));
    let recorder = Recorder::new({
        let most_turns = Arc::clone(&most_turns);
        move |_| count_turns_between_steps(Arc::clone(&most_turns))
    });
    let address = db.address();
    let drained = tokio::task::spawn_blocking(move || {
        single_thread().block_on(async {
            let db = Db::open(&address).await;
            drained(&relay!(db, MIXED, recorder)).await
        })
    });
    assert_eq!(drained.await.expect("drains").delivered, 1);
    let most_turns = most_turns.load(Relaxed);
    assert!((1..=3).contains(&most_turns), "{most_turns} turns");
}

/// Computes in steps of 50 ms, and records the most turns that another task gets between two of them.
async fn count_turns_between_steps(most: Arc<AtomicUsize>) -> Result<(), HandlerError> {
    let turns = Arc::new(AtomicUsize::new(0));
    let beside = tokio::spawn({
        let turns = Arc::clone(&turns);
        async move {
            loop {
                turns.fetch_add(1, Relaxed);
                tokio::task::yield_now().await;
            }
        }
    });
    for _ in 0..20 {
        std::thread::sleep(millis(50));
        tokio::task::yield_now().await;
        most.fetch_max(turns.swap(0, Relaxed), Relaxed);
    }
    beside.abort();
    Ok(())
}

fn single_thread() -> Runtime {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().expect("starts")
}
