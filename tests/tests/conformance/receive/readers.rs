//! Readers under failures of the broker and the database, and beside each other.

use outbox::{
    relay::{Health, SourceState},
    source::{Checkpoint, Options, Record},
};
use outbox_tests::{
    Db, Gate, on_every_database,
    switchover::{Switchover, set_read_only},
    wait::{LONG, SAFE_LEASE, eventually},
};

use super::{
    log::Log,
    service::{App, EARLIER, ROUTER, bookings, status, task},
};
use crate::{
    metrics_recorder::recorded,
    support::{all_delivered, names, troubled},
};

on_every_database! {
    all: [
        a_relay_starts_without_its_broker_and_survives_a_panic,
        a_batch_that_is_stored_after_a_rebalance_changes_nothing,
        an_idle_reader_renews_its_lease,
        the_first_position_is_stored_before_any_record,
        a_reader_adds_only_the_parts_that_the_checkpoint_lacks,
        a_copy_in_another_environment_reads_nothing,
    ],
    direct: [
        a_source_follows_its_database,
        only_the_service_whose_database_works_acknowledges,
        a_table_that_refuses_all_rows_causes_no_dead_letter,
        metrics_show_the_outcomes_and_the_state,
    ],
}

async fn a_relay_starts_without_its_broker_and_survives_a_panic(db: Db) {
    let log = Log::new("log").exclusive();
    let app = App::new(&log);
    log.append([task("a")]);
    log.state().is_down = true;
    log.state().panics = true;
    let relay = app.spawn(&db, &EARLIER).await;
    troubled(&relay, "receiving from source `log` fails: the log is down").await;
    log.state().is_down = false;
    app.recorder.started(1).await;
    status(&relay, |status| status.state == SourceState::Reading).await;
    assert_eq!(
        (relay.health(), log.state().opened.len()),
        (Health::Live, 2)
    );
    relay.shutdown().await.expect("stops");
}

async fn a_batch_that_is_stored_after_a_rebalance_changes_nothing(db: Db) {
    let (log, gate) = (Log::new("log"), Gate::closed());
    let app = App::new(&log);
    log.state().after_read = Some(gate.clone());
    log.append(bookings("a", 1..=5));
    let first = app.spawn(&db, &ROUTER).await;
    log.until(|state| state.after_read.is_none()).await;
    log.append(bookings("a", 6..=10));
    let second = app.spawn(&db, &ROUTER).await;
    app.recorder.started(10).await;
    gate.open();
    // From here on, both readers race to store the same records.
    log.append(bookings("a", 11..=40));
    eventually(
        LONG,
        || db.scalar("SELECT records FROM outbox_sources"),
        |records| *records == 80,
    )
    .await;
    all_delivered(&db).await;
    assert_eq!(app.handled("a"), Vec::from_iter(1..=40));
    for relay in [first, second] {
        relay.shutdown().await.expect("stops");
    }
}

async fn an_idle_reader_renews_its_lease(db: Db) {
    let log = Log::new("log").exclusive();
    log.state().after_read = Some(Gate::closed());
    log.append([task("never returned")]);
    let relay = App::new(&log)
        .builder(&db, &EARLIER)
        .lease(SAFE_LEASE)
        .build()
        .await;
    let relay = relay.expect("builds").spawn();
    log.until(|state| state.after_read.is_none()).await;
    let held_until = format!("SELECT {} FROM outbox_sources", db.as_millis("held_until"));
    let first = db.scalar(&held_until).await;
    eventually(LONG, || db.scalar(&held_until), |later| *later > first).await;
    assert_eq!(log.state().closed, 0);
    relay.shutdown().await.expect("stops");
}

/// Runs a relay until its reader has read, and checks the position that is stored then.
async fn assert_position(db: &Db, log: &Log, on_open: fn(&Checkpoint), expected: &str) {
    log.state().on_open = Some(on_open);
    let relay = App::new(log).spawn(db, &EARLIER).await;
    status(&relay, |status| status.state == SourceState::Reading).await;
    relay.shutdown().await.expect("stops");
    let matching = format!("SELECT count(*) FROM outbox_sources WHERE position = '{expected}'");
    assert_eq!(db.scalar(&matching).await, 1, "{expected}");
}

async fn the_first_position_is_stored_before_any_record(db: Db) {
    let log = Log::new("log").exclusive();
    assert_position(
        &db,
        &log,
        |checkpoint| checkpoint.begin_at_position("first"),
        "first",
    )
    .await;
    assert_position(
        &db,
        &log,
        |checkpoint| checkpoint.begin_at_position("later"),
        "first",
    )
    .await;
    assert_eq!(log.state().opened, [None, Some("first".to_owned())]);
    assert_eq!(db.scalar("SELECT records FROM outbox_sources").await, 0);
    log.append([task("a")]);
    assert_position(
        &db,
        &log,
        |checkpoint| checkpoint.begin_at_position("later"),
        "0",
    )
    .await;
}

async fn a_reader_adds_only_the_parts_that_the_checkpoint_lacks(db: Db) {
    let log = Log::new("log");
    assert_position(&db, &log, |checkpoint| checkpoint.begin_at("a", "1"), "a/1").await;
    let more = |checkpoint: &Checkpoint| {
        checkpoint.begin_at("a", "2");
        checkpoint.begin_at("b", "3");
        checkpoint.begin_at("c", "in/valid");
    };
    assert_position(&db, &log, more, "a/1\nb/3").await;
}

async fn a_copy_in_another_environment_reads_nothing(db: Db) {
    db.execute("INSERT INTO outbox_settings VALUES ('environment', 'production')")
        .await;
    let (log, staging) = (
        Log::new("log"),
        db.outbox_builder().environment("staging").build(),
    );
    let relay = App::new(&log)
        .builder(&db, &EARLIER)
        .outbox(&staging.expect("builds"));
    let relay = relay.build().await.expect("builds").spawn();
    troubled(&relay, "source `log` fails: the tables belong to").await;
    assert_eq!(log.state().opened, []);
    relay.shutdown().await.expect("stops");
}

async fn only_the_service_whose_database_works_acknowledges(db: Db) {
    let ((proxied, proxy), other_db) = (db.behind_a_proxy().await, Db::sqlite().await);
    let (log, other_log, gate) = (Log::new("log"), Log::new("log"), Gate::closed());
    let app = App::new(&log);
    log.state().after_read = Some(gate.clone());
    log.append(bookings("a", 1..=5));
    let relay = app.spawn(&proxied, &ROUTER).await;
    log.until(|state| state.after_read.is_none()).await;
    proxy.refuse();
    gate.open();
    log.append(bookings("a", 6..=10));
    other_log.append(bookings("a", 1..=10));
    let other = App::new(&other_log).spawn(&other_db, &ROUTER).await;
    other_log.all_acknowledged().await;
    log.until(|state| state.kept_alive > 3).await;
    assert_eq!(
        (log.state().acknowledged, relay.sources()[0].state),
        (0, SourceState::Failing)
    );

    proxy.admit();
    log.all_acknowledged().await;
    all_delivered(&db).await;
    assert_eq!(
        (app.handled("a"), log.state().opened.len()),
        (Vec::from_iter(1..=10), 1)
    );
    for relay in [relay, other] {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_table_that_refuses_all_rows_causes_no_dead_letter(db: Db) {
    db.execute("ALTER TABLE outbox ADD CONSTRAINT closed CHECK (false)")
        .await;
    let log = Log::new("log");
    let app = App::new(&log);
    log.append(["a", "b", "c"].map(task));
    let relay = app.spawn(&db, &EARLIER).await;
    troubled(&relay, "storing received messages").await;
    relay.shutdown().await.expect("stops");
    assert_eq!(log.state().acknowledged, 0);

    db.execute("ALTER TABLE outbox DROP CONSTRAINT closed")
        .await;
    let relay = app.spawn(&db, &EARLIER).await;
    app.recorder.started(3).await;
    assert_eq!(names(&app.recorder), ["a", "b", "c"]);
    relay.shutdown().await.expect("stops");
}

async fn metrics_show_the_outcomes_and_the_state(db: Db) {
    let metrics = recorded(async move || {
        let log = Log::new(Options::new("log").ignore("noise"));
        log.append([
            task("a"),
            task("a"),
            task("b").topic("noise"),
            task("c").topic("new"),
        ]);
        log.append([Record::tombstone().topic("lab.task")]);
        let relay = App::new(&log).spawn(&db.reopened().await, &EARLIER).await;
        status(&relay, |status| (status.stuck, status.lag) == (2, Some(0))).await;
        // The runtime ends here, so the gauges keep the values of the running relay.
        std::mem::forget(relay);
    })
    .await;
    for outcome in ["stored", "duplicate", "ignored", "unrouted", "unreadable"] {
        assert_eq!(
            metrics[&format!("outbox_received_total source=log outcome={outcome}")],
            1.0
        );
    }
    assert_eq!(metrics["outbox_source_state source=log state=reading"], 1.0);
    assert_eq!(
        metrics["outbox_source_state source=log state=connecting"],
        0.0
    );
    assert_eq!(metrics["outbox_source_stuck source=log"], 2.0);
    assert_eq!(metrics["outbox_source_lag source=log"], 0.0);
}

async fn a_source_follows_its_database(db: Db) {
    let (log, servers) = (Log::new("log"), Switchover::to(&db).await);
    let app = App::new(&log);
    let relay = app.spawn(&servers.current, &ROUTER).await;
    log.append(bookings("a", 1..=3));
    app.recorder.started(3).await;
    all_delivered(&servers.old).await;
    set_read_only(&servers.old, true).await;
    troubled(&relay, "read-only").await;
    log.append(bookings("a", 4..=6));
    troubled(&relay, "receiving from source").await;
    assert_eq!(log.state().acknowledged, 3);
    servers.change_address();
    app.recorder.started(6).await;
    assert_eq!(app.handled("a"), Vec::from_iter(1..=6));
    assert_eq!(db.scalar("SELECT records FROM outbox_sources").await, 3);
    relay.shutdown().await.expect("stops");
}
