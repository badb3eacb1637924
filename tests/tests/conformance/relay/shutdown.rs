//! Shutdown: running handlers may finish, and messages that have not started are released as if they had never been claimed.

use std::time::Instant;

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{End, TASKS, Task},
    relay,
    trace::listened,
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};

use crate::support::{all_delivered, delivered, row};

on_every_database! {
    all: [
        an_idle_relay_stops_without_waiting_for_a_poll,
        a_running_handler_may_end_within_the_grace,
        a_handler_that_outlasts_the_grace_is_retried_after_its_lease,
        shutdown_releases_unstarted_rows_immediately_and_costs_no_attempt,
        releasing_a_reclaimed_row_restores_its_counters,
        a_claim_under_way_at_the_stop_loses_nothing,
        run_until_ends_with_its_future,
        dropping_the_handle_stops_the_relay,
        dropping_run_until_with_messages_in_flight_logs_the_fix,
        nothing_is_claimed_after_the_stop,
    ],
    postgres: [shutdown_awaits_a_claim_blocked_on_a_lock_and_releases_its_rows]
}

/// The simulation's test `an_idle_relay_stops_at_once` has the bound on the time.
async fn an_idle_relay_stops_without_waiting_for_a_poll(db: Db) {
    let id = db.publish(&Task::named("first")).await.id;
    let running =
        relay!(db, TASKS, Recorder::succeeding(); poll_interval(HARDLY_EVER), grace(HARDLY_EVER))
            .spawn();
    delivered(&db, id).await;
    within(LONG, running.shutdown()).await.expect("stops");
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_relays").await, 0);
}

async fn a_running_handler_may_end_within_the_grace(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let ids = db.publish_all(&Task::numbered(3)).await;
    // A shutdown that waited for the whole grace period would outlast the test.
    let running = relay!(db, TASKS, recorder; grace(HARDLY_EVER)).spawn();
    recorder.started(3).await;
    let stopping = tokio::spawn(running.shutdown());
    // Long enough that a shutdown that dropped the handlers would have done so.
    tokio::time::sleep(millis(300)).await;
    gate.open();
    let counts = within(LONG, stopping)
        .await
        .expect("the task ends")
        .expect("stops");
    assert_eq!(
        (counts.delivered, counts.released, counts.lease_lost),
        (3, 0, 0),
        "{counts:?}"
    );
    for id in ids {
        assert!(
            db.row(id).await.is_none(),
            "settled before the stop returned"
        );
        assert_eq!(recorder.ends(id), [End::Returned]);
    }
}

async fn a_handler_that_outlasts_the_grace_is_retried_after_its_lease(db: Db) {
    let recorder = Recorder::new(|call| async move {
        if call.delivery.attempt() == 1 {
            std::future::pending::<()>().await;
        }
        Ok(())
    });
    let id = db.publish(&Task::named("endless")).await.id;
    let running = relay!(db, TASKS, recorder; grace(millis(500)), lease(HARDLY_EVER)).spawn();
    let calls = recorder.started(1).await;
    let start = Instant::now();
    let counts = within(LONG, running.shutdown()).await.expect("stops");
    let took = start.elapsed();
    assert!(
        took >= millis(450),
        "stopping took {took:?}, the grace was 500 ms"
    );
    assert_eq!(
        (counts.delivered, counts.failed, counts.dead),
        (0, 1, 0),
        "{counts:?}"
    );
    assert!(
        calls[0].delivery.cancellation().is_cancelled(),
        "its token fired"
    );
    assert_eq!(recorder.ends(id), [End::Dropped]);
    let left = row(&db, id).await;
    assert_eq!(
        (left.state.as_str(), left.attempts, left.errors.len()),
        ("pending", 1, 1)
    );
    let early = relay!(db, TASKS, recorder).drain().await.expect("drains");
    assert_eq!(early.claimed, 0, "the call's work may still go on");

    db.execute(&format!(
        "UPDATE outbox SET available_at = {}",
        db.ago(secs(1))
    ))
    .await;
    let next = relay!(db, TASKS, recorder).spawn();
    delivered(&db, id).await;
    next.shutdown().await.expect("stops");
    assert_eq!(
        recorder.calls()[1].delivery.attempt(),
        2,
        "redelivered by lease"
    );
}

async fn shutdown_releases_unstarted_rows_immediately_and_costs_no_attempt(db: Db) {
    let (gate, recorder) = Recorder::gated();
    let ids = db.publish_all(&Task::numbered(6)).await;
    let running =
        relay!(db, TASKS, recorder; concurrency(2), prefetch(6), grace(secs(60)), lease(secs(600)))
            .spawn();
    recorder.started(2).await;
    eventually(LONG, || db.count("state = 'processing'"), |held| *held == 6).await;
    let stopping = tokio::spawn(running.shutdown());

    // While two handlers still run, the four others are free for other relays.
    let back = "state = 'pending' AND attempts = 0 AND unsettled = 0";
    eventually(LONG, || db.count(back), |rows| *rows == 4).await;
    assert_eq!(db.count("state = 'processing' AND attempts = 1").await, 2);
    gate.open();
    let counts = within(LONG, stopping)
        .await
        .expect("the task ends")
        .expect("stops");
    assert_eq!(
        (counts.claimed, counts.delivered, counts.released),
        (6, 2, 4),
        "{counts:?}"
    );
    assert_eq!(recorder.calls().len(), 2);

    within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    all_delivered(&db).await;
    assert!(
        recorder
            .calls()
            .iter()
            .all(|call| call.delivery.attempt() == 1),
        "no attempt was spent"
    );
    assert!(ids.iter().all(|id| recorder.starts(*id) == 1));
}

async fn releasing_a_reclaimed_row_restores_its_counters(db: Db) {
    let (gate, recorder) = Recorder::gated();
    db.publish(&Task::named("runs")).await;
    let running =
        relay!(db, TASKS, recorder; concurrency(1), prefetch(4), grace(secs(60)), lease(secs(600)))
            .spawn();
    recorder.started(1).await;
    // This row's last claim was never settled. It waits behind the running message.
    let (token, expired) = (db.uuid(uuid::Uuid::new_v4()), db.ago(secs(1)));
    let columns = [
        ("state", "'processing'"),
        ("attempts", "3"),
        ("unsettled", "1"),
        ("fencing_token", token.as_str()),
        ("leased_until", expired.as_str()),
    ];
    let suspect = crate::support::insert(&db, "suspect", &columns).await;
    crate::support::until(&db, suspect, |row| row.attempts == 4 && row.unsettled == 2).await;
    let stopping = tokio::spawn(running.shutdown());
    let back = crate::support::in_state(&db, suspect, "pending").await;
    assert_eq!(
        (back.attempts, back.unsettled),
        (3, 1),
        "as before the claim"
    );
    gate.open();
    within(LONG, stopping)
        .await
        .expect("the task ends")
        .expect("stops");

    let counts = within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(
        (counts.delivered, recorder.starts(suspect)),
        (1, 1),
        "and it can be claimed like any other"
    );
}

async fn a_claim_under_way_at_the_stop_loses_nothing(db: Db) {
    // Whether the shutdown comes before, during or after the claim, each row is either delivered or unchanged.
    let recorder = Recorder::succeeding();
    for round in 0..10 {
        let ids = db.publish_all(&Task::numbered(30)).await;
        let running =
            relay!(db, TASKS, recorder; concurrency(1), prefetch(30), lease(secs(600))).spawn();
        tokio::time::sleep(millis(round * 2)).await;
        let counts = within(LONG, running.shutdown()).await.expect("stops");
        let left = db.rows("1 = 1").await;
        let as_before = left
            .iter()
            .all(|row| row.state == "pending" && row.attempts == 0 && row.unsettled == 0);
        assert!(as_before, "round {round}: {left:?}");
        assert_eq!(
            counts.claimed,
            counts.delivered + counts.released,
            "round {round}: {counts:?}"
        );
        assert_eq!(
            ids.len(),
            left.len() + usize::try_from(counts.delivered).expect("few"),
            "round {round}"
        );
        db.execute("DELETE FROM outbox").await;
    }
}

async fn shutdown_awaits_a_claim_blocked_on_a_lock_and_releases_its_rows(db: Db) {
    let recorder = Recorder::succeeding();
    let mut tx = db.begin().await;
    db.outbox()
        .publish_all(Task::numbered(5), &mut tx)
        .await
        .expect("publishes");
    // `now()` is the same for all five, so they are due together and claimed together.
    tx.execute("UPDATE outbox SET available_at = now()").await;
    tx.commit().await;
    let relay = relay!(db, TASKS, recorder; grace(secs(60)), lease(secs(600)));
    // Reads continue, but row locks and writes block, so the relay sees the due messages and its claim hangs.
    let mut blocker = db.begin().await;
    blocker.execute("LOCK TABLE outbox IN EXCLUSIVE MODE").await;
    let (ask, running) = stoppable(relay);
    eventually(LONG, || db.scalar(db.lock_waits()), |waiting| *waiting > 0).await;
    ask.stop().await;
    blocker.rollback().await;

    let counts = within(LONG, running)
        .await
        .expect("the task ends")
        .expect("stops");
    assert_eq!(
        (counts.claimed, counts.released, counts.delivered),
        (5, 5, 0),
        "{counts:?}"
    );
    assert!(
        recorder.calls().is_empty(),
        "nothing was started after the stop"
    );
    assert_eq!(
        db.count("state = 'pending' AND attempts = 0 AND unsettled = 0")
            .await,
        5,
        "{:?}",
        db.rows("1 = 1").await
    );
}

/// Asks a relay to stop, and reports when the relay has received the request.
struct Ask {
    stop: tokio::sync::oneshot::Sender<()>,
    heard: tokio::sync::oneshot::Receiver<()>,
}

type Running = tokio::task::JoinHandle<Result<outbox::relay::Counts, outbox::Error>>;

fn stoppable(relay: outbox::Relay<Recorder>) -> (Ask, Running) {
    let (stop, stopped) = tokio::sync::oneshot::channel();
    let (hear, heard) = tokio::sync::oneshot::channel();
    let shutdown = async {
        // An error means that the test is over, which is also a request to stop.
        let _ = stopped.await;
        let _ = hear.send(());
    };
    (
        Ask { stop, heard },
        tokio::spawn(async move { relay.run_until(shutdown).await }),
    )
}

impl Ask {
    async fn stop(self) {
        self.stop.send(()).expect("the relay runs");
        self.heard.await.expect("the relay hears it");
    }
}

async fn run_until_ends_with_its_future(db: Db) {
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder);
    let id = db.publish(&Task::named("one")).await.id;
    let counts = within(LONG, relay.run_until(delivered(&db, id)))
        .await
        .expect("runs");
    assert_eq!((counts.claimed, counts.delivered), (1, 1));
    // A relay can be run again.
    let id = db.publish(&Task::named("two")).await.id;
    within(LONG, relay.run_until(delivered(&db, id)))
        .await
        .expect("runs");
    assert_eq!(recorder.calls().len(), 2);
}

async fn dropping_the_handle_stops_the_relay(db: Db) {
    let recorder = Recorder::succeeding();
    let running = relay!(db, TASKS, recorder).spawn();
    let id = db.publish(&Task::named("before")).await.id;
    delivered(&db, id).await;
    drop(running);
    // A running relay that polls every 50 ms would not leave a message pending for ten polls.
    let left_alone = || async {
        let id = db.publish(&Task::named("after")).await.id;
        tokio::time::sleep(millis(500)).await;
        db.row(id).await.is_some()
    };
    eventually(LONG, left_alone, |left_alone| *left_alone).await;
}

async fn dropping_run_until_with_messages_in_flight_logs_the_fix(db: Db) {
    for is_dropped in [false, true] {
        let (gate, recorder) = Recorder::gated();
        db.publish(&Task::named("runs")).await;
        let relay = relay!(db, TASKS, recorder);
        let ((), lines) = listened(async move || {
            if is_dropped {
                tokio::select! {
                    _ = relay.run_until(std::future::pending()) => {}
                    _ = recorder.started(1) => {}
                }
            } else {
                let shutdown = async {
                    recorder.started(1).await;
                    gate.open();
                };
                relay.run_until(shutdown).await.expect("stops");
            }
        })
        .await;
        let warnings = lines.iter().filter(|line| {
            line.contains("`run_until` dropped") && line.contains("shutdown().await")
        });
        assert_eq!(warnings.count(), usize::from(is_dropped), "{lines:#?}");
    }
}

async fn nothing_is_claimed_after_the_stop(db: Db) {
    let (gate, recorder) = Recorder::gated();
    db.publish(&Task::named("runs")).await;
    let (ask, running) = stoppable(relay!(db, TASKS, recorder; grace(secs(60))));
    recorder.started(1).await;
    ask.stop().await;
    let later = db.publish(&Task::named("later")).await.id;
    // Six polls later, the message is still pending.
    tokio::time::sleep(millis(300)).await;
    let waiting = row(&db, later).await;
    assert_eq!((waiting.state.as_str(), waiting.attempts), ("pending", 0));
    gate.open();
    let counts = within(LONG, running)
        .await
        .expect("the task ends")
        .expect("stops");
    assert_eq!((counts.claimed, counts.delivered), (1, 1));
}
