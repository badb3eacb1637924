//! Per-key order while relays crash, stall, lose their connections and restart, and while an operator redrives.

use std::{
    collections::{BTreeSet, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::{Duration, Instant},
};

use outbox::{Delivery, HandlerError, Router, State, testing::Kit};
use outbox_tests::{
    Db, Gate, Proxy,
    accounts::{ACCOUNTS, AccountChanged, Judge, attempts_in_hand, change, in_hand},
    each, eventually, on_every_database,
    readers::{ALL, Audit, Books, Readers},
    relay,
    rng::Rng,
    scaled, soak_time, try_relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs},
};
use tokio::{runtime::Runtime, sync::Mutex};

use crate::support::{in_state, rows_left};

on_every_database! {
    all: [
        #[ignore = "must run alone; run scripts/test"]
        no_fault_breaks_the_order,
        #[ignore = "takes long; run scripts/test --full sqlite"]
        no_fault_breaks_the_order_of_a_subscriber,
        prefetched_messages_of_killed_relays_keep_their_attempts,
        a_poison_message_runs_alone_once_and_is_then_dead_lettered,
        unorder_is_rejected_while_a_killed_relay_has_messages_in_flight,
    ],
    servers: [a_message_whose_settle_is_lost_is_not_redelivered_after_its_successor],
}

const NAMES: [&str; 12] = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k", "l"];

/// How a relay ends.
#[derive(Debug, Clone, Copy)]
enum End {
    /// All its tasks stop at once.
    Crash,
    Stop,
    /// Its connections hang for longer than a lease, and then close.
    Silence,
}

async fn no_fault_breaks_the_order(db: Db) {
    let judge = doubting();
    under_faults(db, ACCOUNTS, judge.clone(), &[&judge]).await;
}

async fn no_fault_breaks_the_order_of_a_subscriber(db: Db) {
    let readers = Readers {
        audit: Audit(doubting()),
        books: Books(doubting()),
        plain: doubting(),
    };
    // All subscribers are registered before the first message is published.
    drop(relay!(db, ALL, readers));
    under_faults(db, ALL, readers.clone(), &readers.judges()).await;
}

/// Fails occasionally, and dead-letters some messages, which succeed once they are redriven.
fn doubting() -> Judge {
    let dead = std::sync::Mutex::new(HashSet::new());
    Judge::new(millis(1), move |account, number, attempt| {
        match number % 17 {
            3 if attempt == 1 => Err(HandlerError::retry("not now")),
            9 if dead
                .lock()
                .expect("not poisoned")
                .insert((account.to_owned(), number)) =>
            {
                Err(HandlerError::dead_letter("never"))
            }
            _ => Ok(()),
        }
    })
}

async fn under_faults<S: Clone + Send + Sync + 'static>(
    db: Db,
    router: Router<S>,
    state: S,
    judges: &[&Judge],
) {
    let end = Instant::now() + soak_time().unwrap_or(secs(scaled(10, 30) as u64));
    let mut rng = Rng::from_env();
    let relays = (0..3).map(|_| {
        let (db, state, rng) = (db.clone(), state.clone(), rng.split());
        tokio::task::spawn_blocking(move || disturbed(&db, router, &state, rng, end))
    });
    let relays: Vec<_> = relays.collect();
    // A publisher locks the account that it changes, as `SELECT … FOR UPDATE` would.
    let accounts: Arc<Vec<_>> = Arc::new(NAMES.iter().map(|_| Mutex::new(0_u32)).collect());
    // Relays that crash constantly fall behind.
    let waits = Arc::new(AtomicBool::new(false));
    let publishers = (0..4).map(|_| {
        let (db, accounts, mut rng) = (db.clone(), Arc::clone(&accounts), rng.split());
        let waits = Arc::clone(&waits);
        tokio::spawn(async move {
            while Instant::now() < end {
                if waits.load(Relaxed) {
                    tokio::time::sleep(millis(100)).await;
                    continue;
                }
                let account = rng.index(NAMES.len());
                let mut number = accounts[account].lock().await;
                *number += 1;
                let change = AccountChanged {
                    account: NAMES[account].to_owned(),
                    number: *number,
                };
                db.publish(&change).await;
                drop(number);
                tokio::time::sleep(millis(rng.between(0, 8))).await;
            }
        })
    });
    let publishers: Vec<_> = publishers.collect();
    let redrive = async || {
        let letters = each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await);
        letters.expect("redrives");
    };
    while Instant::now() < end {
        tokio::time::sleep(millis(400)).await;
        redrive().await;
        waits.store(db.count("1 = 1").await > 2_000, Relaxed);
    }
    for task in publishers.into_iter().chain(relays) {
        task.await.expect("ends");
    }
    let are_kept = || {
        for judge in judges {
            assert_eq!(judge.violations(), Vec::<String>::new());
        }
    };
    are_kept();
    let relay = relay!(db, router, state; lease(secs(1)), backoff(millis(20), millis(200))).spawn();
    let handled = || judges.iter().map(|judge| judge.count()).sum::<usize>();
    let left = async || {
        redrive().await;
        (db.count("1 = 1").await, handled())
    };
    // After two crashes, each prefetched message runs alone, which can take minutes. So only a lack of progress fails the test.
    let mut rows = left().await.0;
    while rows > 0 {
        rows = eventually(LONG * 4, left, |(now, _)| *now < rows).await.0;
    }
    relay.shutdown().await.expect("stops");
    are_kept();
    for (name, last) in NAMES.iter().zip(accounts.iter()) {
        let all: BTreeSet<u32> = (1..=*last.lock().await).collect();
        for judge in judges {
            let done = judge.done().remove(*name).unwrap_or_default();
            let done: BTreeSet<u32> = done.into_iter().collect();
            assert_eq!(done, all, "{name}");
        }
    }
}

/// Moves the outbox's times, so that the leases and lanes of a killed relay have expired.
async fn outlive_leases(db: &Db) {
    let kit = Kit::new(relay!(db, ACCOUNTS, Judge::content()));
    kit.advance(HARDLY_EVER * 2).await.expect("the clock moves");
}

/// Kills a relay as soon as the messages of the key `a` that it has in flight have these attempts.
async fn kill_with(db: &Db, max_attempts: u32, expected: Vec<u32>) {
    let other = db.reopened().await;
    let killed = tokio::task::spawn_blocking(move || {
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(async {
            let judge = Judge::new(secs(60), |_, _, _| Ok(()));
            let relay =
                relay!(other, ACCOUNTS, judge; max_attempts(max_attempts), lease(HARDLY_EVER))
                    .spawn();
            // Before an isolated run, the relay claims rows that it releases again one by one.
            eventually(LONG, async || judge.is_running("a"), |runs| *runs).await;
            let attempts = || attempts_in_hand(&other, "a");
            eventually(LONG, attempts, |attempts| *attempts == expected).await;
            std::mem::forget(relay);
        });
        runtime.shutdown_background();
    });
    killed.await.expect("ends");
    outlive_leases(db).await;
}

async fn a_poison_message_runs_alone_once_and_is_then_dead_lettered(db: Db) {
    let changes = [1, 2].map(|number| AccountChanged {
        account: "a".to_owned(),
        number,
    });
    let ids = db.publish_all(&changes).await;
    for attempts in [vec![1, 1], vec![2, 2], vec![3]] {
        kill_with(&db, 100, attempts).await;
    }
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; max_attempts(100), lease(SAFE_LEASE)).spawn();
    change(&db, &["b"], 1..=1).await;
    let dead = in_state(&db, ids[0], "dead").await;
    assert!(
        dead.last_text().contains("gave up after 3 attempts"),
        "{dead:?}"
    );
    rows_left(&db, 2).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(Vec::from_iter(judge.done().into_keys()), ["b"]);
}

async fn prefetched_messages_of_killed_relays_keep_their_attempts(db: Db) {
    change(&db, &["a"], 1..=3).await;
    for kill in 1..=2 {
        kill_with(&db, 2, vec![kill; 3]).await;
    }
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; max_attempts(2), lease(SAFE_LEASE)).spawn();
    eventually(LONG, async || judge.count(), |count| *count == 3).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 2, 3]);
}

/// The change numbers in order of arrival, the proxy in front of the database, and the gate that starts the outage.
type Outage = (Arc<std::sync::Mutex<Vec<u32>>>, Arc<Proxy>, Gate);

#[outbox::handler]
async fn until_the_outage(
    change: AccountChanged,
    State((calls, proxy, gate)): State<Outage>,
    delivery: Delivery,
) {
    calls.lock().expect("not poisoned").push(change.number);
    if (change.number, delivery.attempt()) == (1, 1) {
        gate.pass().await;
        // A closed connection could restart the lane before the second message has begun.
        proxy.refuse_new();
        proxy.swallow();
    }
}

static UNTIL_THE_OUTAGE: Router<Outage> = outbox::router![until_the_outage];

async fn a_message_whose_settle_is_lost_is_not_redelivered_after_its_successor(db: Db) {
    let (far, proxy) = db.behind_a_proxy().await;
    let (calls, proxy) = (Arc::default(), Arc::new(proxy));
    let gate = Gate::closed();
    let outage: Outage = (Arc::clone(&calls), Arc::clone(&proxy), gate.clone());
    let relay = relay!(far, UNTIL_THE_OUTAGE, outage; lease(secs(6)));
    let relay = relay.spawn();
    let count = async || calls.lock().expect("not poisoned").len();
    change(&db, &["a"], 1..=1).await;
    eventually(LONG, count, |calls| *calls == 1).await;
    // The second message's lease expires later than the first message's.
    tokio::time::sleep(millis(2_600)).await;
    change(&db, &["a"], 2..=2).await;
    // The table shows a claim before its reply has passed the proxy.
    eventually(LONG, async || relay.counts().claimed, |rows| *rows >= 2).await;
    gate.open();
    eventually(LONG, count, |calls| *calls == 2).await;
    proxy.cut();
    // The outage ends after the first lease has expired and before the second one does.
    tokio::time::sleep(millis(3_800)).await;
    proxy.admit();
    eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
    relay.shutdown().await.expect("stops");
    let calls = calls.lock().expect("not poisoned").clone();
    assert_eq!(calls.last(), Some(&2), "{calls:?}");
}

async fn unorder_is_rejected_while_a_killed_relay_has_messages_in_flight(db: Db) {
    change(&db, &["a"], 1..=3).await;
    let other = db.reopened().await;
    let killed = tokio::task::spawn_blocking(move || {
        // With a single thread, no task sees another task end, as in a process that is killed.
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_all().build().expect("a runtime");
        runtime.block_on(async {
            let judge = Judge::new(secs(60), |_, _, _| Ok(()));
            let relay = relay!(other, ACCOUNTS, judge; lease(HARDLY_EVER)).spawn();
            eventually(LONG, || in_hand(&other), |changes| *changes == 3).await;
            std::mem::forget(relay);
        });
        runtime.shutdown_background();
    });
    killed.await.expect("ends");
    let unorder = async || each!(db, pool => db.outbox().unorder(pool, "lab.account").await);
    let refused = unorder().await.expect_err("is refused").to_string();
    assert!(refused.contains("in flight"), "{refused}");
    outlive_leases(&db).await;
    assert!(eventually(LONG, unorder, Result::is_ok).await.is_ok());
    assert_eq!(
        db.count("topic = 'lab.account' AND state = 'pending'")
            .await,
        3
    );
}

/// Runs relays one after another, and ends each in a different way.
fn disturbed<S: Clone + Send + Sync + 'static>(
    db: &Db,
    router: Router<S>,
    state: &S,
    mut rng: Rng,
    end: Instant,
) {
    while Instant::now() < end {
        let time = millis(rng.between(300, 2_800));
        let fault = match rng.between(1, 3) {
            1 => End::Crash,
            2 if !matches!(db, Db::Sqlite(_)) => End::Silence,
            _ => End::Stop,
        };
        let runtime = Runtime::new().expect("a runtime");
        runtime.block_on(once(db, router, state, time, fault));
        runtime.shutdown_background();
        // Sometimes no relay runs.
        thread::sleep(millis(rng.between(0, 300)));
    }
}

async fn once<S: Clone + Send + Sync + 'static>(
    db: &Db,
    router: Router<S>,
    state: &S,
    time: Duration,
    end: End,
) {
    let (db, proxy) = match db {
        Db::Sqlite(_) => (db.reopened().await, None),
        _ => {
            let (db, proxy) = db.behind_a_proxy().await;
            (db, Some(proxy))
        }
    };
    let relay = try_relay!(db, router, state; lease(millis(800)), store_timeout(millis(400)),
        max_attempts(20), backoff(millis(20), millis(200)));
    // The SQLite file may stay locked for longer than the store timeout.
    let Ok(relay) = relay else {
        return;
    };
    let relay = relay.spawn();
    tokio::time::sleep(time).await;
    match (end, proxy) {
        (End::Stop, _) => drop(relay.shutdown().await.expect("stops")),
        (End::Silence, Some(proxy)) => {
            proxy.silence();
            tokio::time::sleep(millis(1_500)).await;
            proxy.cut();
            tokio::time::sleep(millis(500)).await;
            std::mem::forget(relay);
        }
        _ => std::mem::forget(relay),
    }
}
