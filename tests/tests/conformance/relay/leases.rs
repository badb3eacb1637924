//! A lease is held while its handler runs, and the handler ends when the lease is lost.

use std::time::{Duration, Instant};

use outbox::{HandlerError, relay::Counts};
use outbox_tests::{
    Call, Db, Gate, Recorder, eventually, on_every_database,
    recorder::{End, TASKS, Task},
    relay,
    wait::{HARDLY_EVER, LONG, SAFE_LEASE, millis, secs, within},
};

use crate::support::{all_delivered, delivered, drained, in_state};

on_every_database! {
    all: [
        a_claim_holds_its_lease_before_the_first_renewal,
        a_row_stays_claimed_until_its_handler_ends,
        a_lease_is_renewed_while_the_handler_runs,
        waiting_rows_are_renewed_too,
        a_handler_ends_with_its_lease,
        a_late_renewal_does_not_bring_a_delivery_back,
        a_lease_reports_its_remaining_time,
        a_lease_is_held_until_its_settle_is_acknowledged,
    ],
    servers: [
        one_locked_row_does_not_block_the_renewal_of_others,
        a_renewal_that_meets_a_settle_is_repeated_after_its_rollback,
        connections_that_break_cost_no_delivery,
    ]
    sqlite: [
        a_handlers_long_transaction_causes_no_lost_leases,
        a_handlers_very_long_transaction_eventually_commits,
    ]
}

/// Holds the task named `held` until the gate opens, and lets every task succeed.
fn holding(gate: &Gate) -> Recorder {
    let gate = gate.clone();
    Recorder::new(move |call| {
        let gate = gate.clone();
        async move {
            if call.name == "held" {
                gate.pass().await;
            }
            Ok(())
        }
    })
}

async fn a_claim_holds_its_lease_before_the_first_renewal(db: Db) {
    let gate = Gate::closed();
    let recorder = holding(&gate);
    let id = db.publish(&Task::named("held")).await.id;
    let one = relay!(db, TASKS, recorder; lease(HARDLY_EVER)).spawn();
    recorder.started(1).await;
    // If the lease had expired, either relay would have reclaimed the row by the end of this drain.
    drained(&relay!(db, TASKS, Recorder::succeeding())).await;
    assert_eq!(db.count("state = 'processing' AND attempts = 1").await, 1);
    gate.open();
    delivered(&db, id).await;
    one.shutdown().await.expect("stops");
}

async fn a_row_stays_claimed_until_its_handler_ends(db: Db) {
    let gate = Gate::closed();
    let recorder = holding(&gate);
    let held = db.publish(&Task::named("held")).await.id;
    let relay = relay!(db, TASKS, recorder).spawn();
    recorder.started(1).await;
    // A settle that was queued when the first handler started would be written no later than this one.
    delivered(&db, db.publish(&Task::named("later")).await.id).await;
    assert_eq!(db.count("state = 'processing'").await, 1);
    gate.open();
    delivered(&db, held).await;
    relay.shutdown().await.expect("stops");
}

async fn a_lease_is_renewed_while_the_handler_runs(db: Db) {
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(SAFE_LEASE * 2).await;
        Ok(())
    });
    let id = db.publish(&Task::named("long")).await.id;
    let one = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    recorder.started(1).await;
    // A second relay would reclaim the message if the lease expired.
    let other = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    delivered(&db, id).await;
    let counts = one.shutdown().await.expect("stops");
    let others = other.shutdown().await.expect("stops");
    assert_eq!(recorder.starts(id), 1, "one run, though it took two leases");
    assert_eq!(
        (counts.delivered, counts.lease_lost, others.claimed),
        (1, 0, 0)
    );
}

async fn waiting_rows_are_renewed_too(db: Db) {
    // Four messages run in sequence, so the last one waits for one and a half lease periods.
    let recorder = Recorder::new(|_| async {
        tokio::time::sleep(SAFE_LEASE / 2).await;
        Ok(())
    });
    db.publish_all(&Task::numbered(4)).await;
    let one = relay!(db, TASKS, recorder; lease(SAFE_LEASE), concurrency(1), prefetch(8)).spawn();
    recorder.started(1).await;
    let other = relay!(db, TASKS, recorder; lease(SAFE_LEASE), concurrency(1), prefetch(8)).spawn();
    all_delivered(&db).await;
    let counts = one.shutdown().await.expect("stops");
    let others = other.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, others.claimed, recorder.calls().len()),
        (4, 0, 4)
    );
}

/// Blocks lease renewals by locking the row or, on SQLite, by taking the single write lock.
async fn block_renewals(db: &Db) -> outbox_tests::Tx {
    let mut blocker = db.begin().await;
    if !matches!(db, Db::Sqlite(_)) {
        blocker.execute("SELECT 1 FROM outbox FOR UPDATE").await;
    }
    blocker
}

/// Waits to be cancelled on the first attempt, and succeeds on the next.
async fn patient_once(call: Call) -> Result<(), HandlerError> {
    if call.delivery.attempt() == 1 {
        call.delivery.cancellation().cancelled().await;
        std::future::pending::<()>().await;
    }
    Ok(())
}

async fn a_handler_ends_with_its_lease(db: Db) {
    let recorder = Recorder::new(patient_once);
    let id = db.publish(&Task::named("blocked")).await.id;
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    let calls = recorder.started(1).await;
    let blocker = block_renewals(&db).await;

    let cancelled = calls[0].delivery.cancellation().clone();
    within(LONG, cancelled.cancelled()).await;
    assert!(
        Instant::now() >= calls[0].delivery.lease_deadline(),
        "the token fired before the deadline that the handler was given"
    );
    eventually(
        LONG,
        || async { recorder.ends(id) },
        |ends| *ends == [End::Dropped],
    )
    .await;
    blocker.rollback().await;

    delivered(&db, id).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(recorder.ends(id), [End::Dropped, End::Returned]);
    assert_eq!(counts.delivered, 1, "one settle was accepted: {counts:?}");
    assert_eq!(counts.lease_lost, 1, "the loss is counted: {counts:?}");
    assert_eq!(
        recorder.calls()[1].delivery.attempt(),
        2,
        "the lost run counts as an attempt"
    );
}

async fn a_late_renewal_does_not_bring_a_delivery_back(db: Db) {
    // The handler ignores the cancellation. It returns after its lease has expired, but before any relay reclaims the message.
    let (release, released) = tokio::sync::watch::channel(false);
    let recorder = Recorder::new(move |call: Call| {
        let mut released = released.clone();
        async move {
            if call.delivery.attempt() == 1 {
                released.wait_for(|released| *released).await?;
            }
            Ok(())
        }
    });
    let id = db.publish(&Task::named("blocked")).await.id;
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    let calls = recorder.started(1).await;
    let blocker = block_renewals(&db).await;
    within(LONG, calls[0].delivery.cancellation().cancelled()).await;
    // Renewals succeed again from here on, before the handler would have ended.
    blocker.rollback().await;
    release.send_replace(true);
    delivered(&db, id).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.lease_lost), (1, 1), "{counts:?}");
    assert_eq!(
        (recorder.starts(id), recorder.ends(id)[0]),
        (2, End::Dropped),
        "the first run was not settled"
    );
}

async fn a_lease_reports_its_remaining_time(db: Db) {
    let recorder = Recorder::new(|call| async move {
        let first = call.delivery.lease_deadline();
        let left = first.saturating_duration_since(Instant::now());
        assert!(left <= SAFE_LEASE, "{left:?} of a lease of {SAFE_LEASE:?}");
        eventually(
            LONG,
            || async { call.delivery.lease_deadline() },
            |deadline| *deadline > first,
        )
        .await;
        Ok(())
    });
    let id = db.publish(&Task::named("curious")).await.id;
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    delivered(&db, id).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!((counts.delivered, counts.panicked), (1, 0));
}

async fn a_renewal_that_meets_a_settle_is_repeated_after_its_rollback(db: Db) {
    let gate = Gate::closed();
    let recorder = holding(&gate);
    let id = db.publish(&Task::named("held")).await.id;
    let running = relay!(db, TASKS, recorder; lease(2 * SAFE_LEASE)).spawn();
    let (call, mut tx) = (recorder.started(1).await.remove(0), db.begin().await);
    call.delivery.settle_in(&mut tx).await.expect("settles");
    let first = call.delivery.lease_deadline();
    let deadline = async || call.delivery.lease_deadline();
    eventually(LONG, deadline, |deadline| *deadline > first).await;
    tx.rollback().await;

    // The table still has the claim's deadline, so the row is reclaimed at that time unless it is renewed again.
    tokio::time::sleep_until((first + SAFE_LEASE / 4).into()).await;
    assert_eq!(db.count("state = 'processing' AND attempts = 1").await, 1);
    gate.open();
    delivered(&db, id).await;
    assert_eq!(running.shutdown().await.expect("stops").lease_lost, 0);
}

async fn one_locked_row_does_not_block_the_renewal_of_others(db: Db) {
    let recorder = Recorder::new(|call: Call| async move {
        if call.name == "locked" && call.delivery.attempt() == 1 {
            call.delivery.cancellation().cancelled().await;
        } else {
            tokio::time::sleep(SAFE_LEASE * 3 / 2).await;
        }
        Ok(())
    });
    let others = db.publish_all(&Task::numbered(5)).await;
    let locked = db.publish(&Task::named("locked")).await.id;
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE)).spawn();
    recorder.started(6).await;
    let mut blocker = db.begin().await;
    blocker
        .execute(&format!(
            "SELECT 1 FROM outbox WHERE id = {} FOR UPDATE",
            db.uuid(locked)
        ))
        .await;
    for id in &others {
        delivered(&db, *id).await;
        assert_eq!(
            recorder.starts(*id),
            1,
            "its lease was renewed in time, and its settle went through"
        );
    }
    blocker.rollback().await;
    delivered(&db, locked).await;
    running.shutdown().await.expect("stops");
}

async fn connections_that_break_cost_no_delivery(db: Db) {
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
    let id = db.publish(&Task::named("unlucky")).await.id;
    let running = relay!(db, TASKS, recorder; lease(secs(10))).spawn();
    recorder.started(1).await;
    assert!(
        db.end_other_sessions().await > 0,
        "the relay has connections of its own"
    );
    gate.open();
    delivered(&db, id).await;
    let later = db.publish(&Task::named("afterwards")).await.id;
    delivered(&db, later).await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (counts.delivered, counts.lease_lost, recorder.calls().len()),
        (2, 0, 2),
        "{counts:?}"
    );
}

async fn a_lease_is_held_until_its_settle_is_acknowledged(db: Db) {
    // The handler succeeds at once, but the database rejects its settle for one and a half lease periods.
    db.refuse_updates("NEW.state = 'delivered'").await;
    let id = db.publish(&Task::named("settled late")).await.id;
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder; lease(SAFE_LEASE), keep_delivered(true)).spawn();
    recorder.started(1).await;
    tokio::time::sleep(SAFE_LEASE * 3 / 2).await;
    assert_eq!(
        running.counts().delivered,
        0,
        "the settle was refused so far"
    );
    db.execute(db.pick(
        "DROP TRIGGER refuse ON outbox",
        "DROP TRIGGER refuse",
        "DROP TRIGGER refuse",
    ))
    .await;
    in_state(&db, id, "delivered").await;
    let counts = running.shutdown().await.expect("stops");
    assert_eq!(
        (recorder.starts(id), counts.delivered, counts.lease_lost),
        (1, 1, 0)
    );
}

/// One handler locks the database file for `long`, and the others run for one lease period longer.
async fn with_a_long_transaction(db: &Db, lease: Duration, long: Duration) -> (Counts, Vec<usize>) {
    let Db::Sqlite(inner) = db else {
        unreachable!("these tests are for SQLite")
    };
    db.execute("CREATE TABLE effects (id text)").await;
    let recorder = Recorder::new({
        let pool = inner.pool.clone();
        move |call: Call| {
            let pool = pool.clone();
            async move {
                if call.name != "writes" {
                    tokio::time::sleep(long + lease).await;
                    return Ok(());
                }
                let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
                let id = call.delivery.id().to_string();
                let effect = sqlx::query("INSERT INTO effects VALUES (?)").bind(id);
                effect.execute(&mut *tx).await?;
                tokio::time::sleep(long).await;
                tx.commit().await?;
                Ok(())
            }
        }
    });
    let tasks = ["neighbour", "writes", "neighbour"].map(Task::named);
    let ids = db.publish_all(&tasks).await;
    let relay = relay!(db, TASKS, recorder; lease(lease)).spawn();
    all_delivered(db).await;
    let counts = relay.shutdown().await.expect("stops");
    assert_eq!(db.scalar("SELECT count(*) FROM effects").await, 1);
    (counts, ids.iter().map(|id| recorder.starts(*id)).collect())
}

async fn a_handlers_long_transaction_causes_no_lost_leases(db: Db) {
    let (counts, starts) = with_a_long_transaction(&db, SAFE_LEASE, SAFE_LEASE * 3 / 2).await;
    assert_eq!((counts.delivered, counts.lease_lost), (3, 0), "{counts:?}");
    assert_eq!(starts, [1; 3]);
}

async fn a_handlers_very_long_transaction_eventually_commits(db: Db) {
    let (counts, starts) = with_a_long_transaction(&db, millis(500), millis(1_700)).await;
    assert_eq!(counts.delivered, 3, "{counts:?}");
    assert!(starts[1] > 1, "it did not outlast the first attempt");
}
