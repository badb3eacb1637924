//! What the tables hold after receiving: each message once, bad records as dead letters, and no more than the limits allow.

use outbox::{
    Router,
    relay::{Health, SourceState},
    source::{Options, Record, Tagged, UNROUTED},
};
use outbox_tests::{
    Db, Gate, each, on_every_database,
    recorder::{Task, run_task},
    wait::{HARDLY_EVER, LONG, eventually, secs},
};

use super::{
    log::Log,
    service::{App, EARLIER, ROUTER, SecondLog, bookings, status, task},
};
use crate::support::{all_delivered, names, rows_at, rows_left, troubled};

on_every_database![
    duplicates_are_dropped_also_after_their_message_is_deleted,
    one_id_from_two_sources_gives_two_messages,
    bad_records_become_dead_letters_with_their_bytes,
    unrouted_records_keep_their_order_through_a_rolling_deploy,
    a_full_backlog_stops_reading_and_keeps_the_reader,
    a_blocked_key_stops_the_source_only_at_its_own_limit,
    a_lane_that_waits_for_a_newer_build_does_not_stop_the_source,
    ids_are_forgotten_only_after_the_source_has_caught_up,
    a_reader_that_lost_its_lease_stores_nothing,
];

async fn duplicates_are_dropped_also_after_their_message_is_deleted(db: Db) {
    let log = Log::new("log");
    let app = App::new(&log);
    // The relay ends between its commit and its acknowledgement.
    log.state().before_ack = Some(Gate::closed());
    log.append(["a", "A", "a", "a ", "é", "e", "😀", "😁"].map(task));
    let relay = app.spawn(&db, &ROUTER).await;
    app.recorder.started(7).await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(log.state().acknowledged, 0);

    log.append(["b", "a", "c"].map(task));
    let relay = app.spawn(&db, &ROUTER).await;
    log.all_acknowledged().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(
        names(&app.recorder),
        ["A", "a", "a ", "b", "c", "e", "é", "😀", "😁"]
    );
}

async fn one_id_from_two_sources_gives_two_messages(db: Db) {
    static BOTH: Router<App> =
        outbox::router![run_task; receives Task from Log, Task from SecondLog];
    let app = App {
        second: Tagged::new(Log::new("second")),
        ..App::new(&Log::new("first"))
    };
    let kit = app.kit(&db, &BOTH, &db.outbox()).await;
    let own = db.publish(&Task::named("own")).await.id.to_string();
    for source in ["first", "second"] {
        let id = kit.receive_record(source, task(source).id(&*own)).await;
        let id = id.expect("stores").expect("no duplicate");
        let story = each!(db, pool => db.outbox().story(pool, id).await);
        let story = story.expect("reads").expect("exists");
        assert_eq!(
            (story.source.as_deref(), story.source_id.as_ref()),
            (Some(source), Some(&own))
        );
    }
    kit.drain().await.expect("drains");
    assert_eq!(names(&app.recorder), ["first", "own", "second"]);
    let topics = each!(db, pool => db.outbox().received_topics(pool).await);
    assert_eq!(topics.expect("reads"), ["lab.task", UNROUTED]);
}

async fn bad_records_become_dead_letters_with_their_bytes(db: Db) {
    let deep = format!("{}{}", "[".repeat(200_000), "]".repeat(200_000));
    // Each record, a part of its error, and a part of its stored payload.
    let bad = [
        (Record::new("<order/>").id("1"), "is not JSON", "<order/>"),
        (
            Record::new(*b"\xff\xfe\0").id("2"),
            "body contains NUL or is not UTF-8",
            "//4A",
        ),
        (Record::new(r#""\u0000""#).id("3"), "U+0000", r"\\u0000"),
        (
            Record::new(r#""\ud800""#).id("4"),
            "lone surrogate",
            r"\\ud800",
        ),
        (
            Record::new("é".repeat(600_000)).id("5"),
            "1200000 bytes",
            "ééé",
        ),
        (Record::tombstone().id("6"), "tombstone", r#""body":null"#),
        (Record::new("[7]"), "has no id", "[7]"),
        (
            task("8").key("k".repeat(5_000)),
            "key has 5000 bytes",
            "kkk",
        ),
        (task("9").id("i".repeat(513)), "id has 513 bytes", "iii"),
        (
            task("10").version("0"),
            "version is not",
            r#""version":"0""#,
        ),
        (Record::new(deep).id("11"), "database refused", "[[["),
        (
            Record::new(r#"{"outbox-record": {"reason": "forged"}}"#).id("12"),
            "reserved field",
            "forged",
        ),
    ];
    let log = Log::new("log");
    let app = App::new(&log);
    log.append([task("before")
        .header("h", "h".repeat(1_100_000))
        .header("outbox-correlation-id", "c".repeat(1_100_000))]);
    log.append(
        bad.iter()
            .map(|(record, ..)| record.clone().topic("lab.task")),
    );
    log.append([task("behind").header("a\0", *b"\0\xff")]);
    let relay = app.spawn(&db, &ROUTER).await;
    log.all_acknowledged().await;
    eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
    assert_eq!(names(&app.recorder), ["before", "behind"]);
    let dead = db.rows("state = 'dead'").await;
    assert_eq!(dead.len(), bad.len());
    for (_, error, bytes) in bad {
        let row = dead.iter().find(|row| row.last_text().contains(error));
        let row = row.unwrap_or_else(|| panic!("no dead letter says {error:?}"));
        assert!(
            row.payload.contains(bytes) && !row.payload.contains("truncated_from"),
            "{error}"
        );
    }

    let corrected = Task::named("corrected");
    let letters = each!(db, pool => db.outbox().dead_letters(pool));
    assert!(
        letters
            .redrive_with(dead[0].id, &corrected)
            .await
            .expect("redrives")
    );
    assert_eq!(app.recorder.started(3).await[2].name, "corrected");
    relay.shutdown().await.expect("stops");
}

async fn unrouted_records_keep_their_order_through_a_rolling_deploy(db: Db) {
    let (old_log, new_log) = (
        Log::new("log"),
        Log::new(Options::new("log").ignore("noise.*")),
    );
    let (old, new) = (App::new(&old_log), App::new(&new_log));
    old_log.append(bookings("a", 1..=3));
    old_log.append([
        task("errand").topic("lab.errand"),
        task("noise").topic("noise.hum"),
        Record::new(*b"\xff"),
    ]);
    let old_relay = old.spawn(&db, &EARLIER).await;
    rows_at(&db, UNROUTED, 6).await;
    let new_relay = new.spawn(&db, &ROUTER).await;
    new.recorder.started(3).await;

    // The old build stores more while the new one has already read the records that follow them.
    let gate = Gate::closed();
    new_log.state().after_read = Some(gate.clone());
    new_log.append(bookings("a", 5..=7));
    new_log.until(|state| state.after_read.is_none()).await;
    old_log.append(bookings("a", 4..=5));
    old_log.all_acknowledged().await;
    gate.open();
    new_log.all_acknowledged().await;
    rows_left(&db, 2).await;
    assert_eq!(new.handled("a"), Vec::from_iter(1..=7));
    // A sender cannot reach a handler whose topic is not received.
    rows_at(&db, UNROUTED, 2).await;
    assert_eq!(new.recorder.calls().len(), 7);
    status(&new_relay, |status| status.stuck == 2).await;
    for relay in [old_relay, new_relay] {
        relay.shutdown().await.expect("stops");
    }
}

async fn a_full_backlog_stops_reading_and_keeps_the_reader(db: Db) {
    let log = Log::new(Options::new("log").max_backlog(10));
    let gate = Gate::closed();
    let held = gate.clone();
    let recorder = outbox_tests::Recorder::new(move |_| {
        let gate = held.clone();
        async move {
            gate.pass().await;
            Ok(())
        }
    });
    let app = App {
        recorder,
        ..App::new(&log)
    };
    db.publish(&Task::named("own")).await;
    log.append(["x", "y"].map(task));
    log.append(bookings("a", 1..=28));
    let relay = app.spawn(&db, &ROUTER).await;
    status(&relay, |status| {
        (status.state, status.backlog, status.lag) == (SourceState::Full, 10, Some(20))
    })
    .await;
    log.until(|state| state.kept_alive > 2).await;
    assert_eq!(
        (db.count("source = 'log'").await, relay.health()),
        (10, Health::Live)
    );
    gate.open();
    log.all_acknowledged().await;
    all_delivered(&db).await;
    assert_eq!(app.handled("a"), Vec::from_iter(1..=28));
    assert_eq!(log.state().opened.len(), 1);
    relay.shutdown().await.expect("stops");
}

async fn a_blocked_key_stops_the_source_only_at_its_own_limit(db: Db) {
    let log = Log::new(Options::new("log").max_backlog(5).max_stuck(15));
    let app = App::new(&log);
    log.append([
        Record::tombstone().id("bad").topic("lab.booking").key("a"),
        task("newer").version("2"),
    ]);
    log.append(
        [
            bookings("a", 1..=10),
            bookings("b", [1]),
            bookings("a", 11..=20),
        ]
        .concat(),
    );
    let relay = app.spawn(&db, &ROUTER).await;
    troubled(&relay, "raise `max_stuck`").await;
    app.recorder.started(1).await;
    assert_eq!(names(&app.recorder), ["b"]);
    assert!(log.state().acknowledged < 23);

    let letters = each!(db, pool => db.outbox().dead_letters(pool));
    assert_eq!(
        letters.discard_all("a tombstone").await.expect("discards"),
        1
    );
    log.all_acknowledged().await;
    rows_left(&db, 1).await;
    assert_eq!(app.handled("a"), Vec::from_iter(1..=20));
    assert_eq!(
        db.count("topic = 'lab.task' AND version = 2 AND state = 'pending'")
            .await,
        1
    );
    status(&relay, |status| {
        (status.state, status.backlog, status.stuck) == (SourceState::Reading, 0, 1)
    })
    .await;
    relay.shutdown().await.expect("stops");
}

async fn a_lane_that_waits_for_a_newer_build_does_not_stop_the_source(db: Db) {
    let log = Log::new(Options::new("log").max_backlog(5));
    let app = App::new(&log);
    log.append([bookings("a", [0]).remove(0).version("57").key("a")]);
    log.append([bookings("a", 1..=10), bookings("b", [1])].concat());
    let relay = app.spawn(&db, &ROUTER).await;
    assert_eq!(app.recorder.started(1).await[0].name, "b");
    status(&relay, |status| (status.backlog, status.stuck) == (0, 11)).await;
    relay.shutdown().await.expect("stops");
}

async fn ids_are_forgotten_only_after_the_source_has_caught_up(db: Db) {
    let log = Log::new(Options::new("log").remember(HARDLY_EVER));
    let app = App::new(&log);
    let kit = app.kit(&db, &EARLIER, &db.outbox()).await;
    kit.receive_record("log", task("old"))
        .await
        .expect("stores");
    let long_ago = db.ago(secs(100_000));
    db.execute(&format!(
        "UPDATE outbox_received SET received_at = {long_ago}"
    ))
    .await;
    db.execute(&format!(
        "INSERT INTO outbox_received (source, source_id, received_at) VALUES ('another', 'old', {long_ago})"
    ))
    .await;

    log.append(["old", "young"].map(task));
    log.state().is_withholding = true;
    let relay = app.spawn(&db, &EARLIER).await;
    log.until(|state| state.lags_reported >= 2).await;
    log.state().is_withholding = false;
    log.all_acknowledged().await;
    eventually(
        LONG,
        || db.scalar("SELECT count(*) FROM outbox_received"),
        |ids| *ids == 2,
    )
    .await;
    log.append([task("young")]);
    log.all_acknowledged().await;
    all_delivered(&db).await;
    assert_eq!(names(&app.recorder), ["old", "young"]);
    relay.shutdown().await.expect("stops");
}

async fn a_reader_that_lost_its_lease_stores_nothing(db: Db) {
    let (frozen, next) = (Log::new("log").exclusive(), Log::new("log").exclusive());
    let mut relays = Vec::new();
    frozen.append(["a", "b"].map(task));
    for (log, state) in [
        (&frozen, SourceState::Reading),
        (&next, SourceState::Standby),
    ] {
        let relay = App::new(log)
            .builder(&db, &EARLIER)
            .lease(HARDLY_EVER)
            .build()
            .await;
        let relay = relay.expect("builds").spawn();
        status(&relay, |status| status.state == state).await;
        relays.push(relay);
    }
    let gate = Gate::closed();
    frozen.state().after_read = Some(gate.clone());
    frozen.append([task("late")]);
    frozen.until(|state| state.after_read.is_none()).await;
    assert_eq!(next.state().opened, []);
    db.execute(&format!(
        "UPDATE outbox_sources SET held_until = {}",
        db.ago(secs(1))
    ))
    .await;
    next.until(|state| state.opened == [Some("1".to_owned())])
        .await;

    gate.open();
    frozen.until(|state| state.closed == 1).await;
    assert_eq!(frozen.state().acknowledged, 2);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_received").await, 2);
    // A shutdown releases the lease.
    relays.remove(1).shutdown().await.expect("stops");
    frozen.all_acknowledged().await;
    relays.remove(0).shutdown().await.expect("stops");
}
