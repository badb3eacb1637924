//! Which records with a known id are repeats, which are new, and which are conflicts.

use std::time::UNIX_EPOCH;

use outbox::source::{Location, Options, Record};
use outbox_tests::{Db, each, keys::Keys, on_every_database};

use super::{
    log::Log,
    service::{App, EARLIER, ROUTER, booking, service, status, store},
};
use crate::support::{all_delivered, rows_left};

on_every_database![
    a_conflict_is_kept_once_and_blocks_no_key,
    our_own_id_counts_together_with_the_topic,
    a_chosen_id_counts_by_itself,
    a_known_position_with_another_timestamp_is_new,
    no_digest_of_a_sealed_or_erased_payload_is_readable,
];

fn guessed(id: &str, cents: i64) -> Record {
    booking("a", cents).header("id", id)
}

async fn a_conflict_is_kept_once_and_blocks_no_key(db: Db) {
    let log = Log::new("log");
    let app = App::new(&log);
    let records = [
        ("é", 1),
        ("é", 2),
        ("é", 2),
        ("é", 1),
        ("é", 3),
        ("next", 4),
    ]
    .map(|(id, cents)| guessed(id, cents));
    let relay = app.spawn(&db, &ROUTER).await;
    for _ in 0..2 {
        log.append(records.clone());
        log.all_acknowledged().await;
        rows_left(&db, 2).await;
    }
    assert_eq!(app.handled("a"), [1, 4]);
    status(&relay, |status| status.stuck == 2).await;

    let letters = || each!(db, pool => db.outbox().dead_letters(pool));
    for row in db.rows("state = 'dead'").await {
        assert!(row.last_text().starts_with("conflict"), "{row:?}");
        let resolved = if row.payload.contains('2') {
            letters().redrive(row.id).await
        } else {
            letters().discard(row.id, "a test order").await
        };
        assert!(resolved.expect("resolves"));
    }
    log.append(records);
    log.all_acknowledged().await;
    all_delivered(&db).await;
    assert_eq!(app.handled("a"), [1, 4, 2]);
    relay.shutdown().await.expect("stops");
}

async fn our_own_id_counts_together_with_the_topic(db: Db) {
    let (app, kit) = service(&db, "log").await;
    let ours = |record: Record, channel| record.header("outbox-message-id", "1").channel(channel);
    let task = Record::new(r#"{"name": "task", "number": 1}"#).topic("lab.task");
    // The last record is from a processor that has copied even the topic.
    let records = [
        ours(booking("a", 1), "orders"),
        ours(booking("a", 2), "orders"),
        ours(task, "orders"),
        ours(booking("a", 3), "invoices"),
    ];
    assert_eq!(
        store(&kit, records.clone()).await,
        [true, false, true, true]
    );
    assert_eq!(store(&kit, records).await, [false; 4]);
    kit.drain().await.expect("drains");
    assert_eq!((app.handled("a"), app.handled("task")), (vec![1], vec![1]));
    assert_eq!(db.count("state = 'dead'").await, 1);
}

async fn a_chosen_id_counts_by_itself(db: Db) {
    let records = |id| {
        [
            guessed(id, 1),
            guessed(id, 2),
            guessed(id, 1).topic("lab.task"),
            guessed(id, 1).header("key", "b"),
        ]
    };
    let (_, kit) = service(&db, Options::new("log").id_from(Location::header("id"))).await;
    assert_eq!(
        store(&kit, records("chosen")).await,
        [true, false, false, false]
    );
    let (_, kit) = service(&db, "log").await;
    assert_eq!(store(&kit, records("guessed")).await, [true; 4]);
    let bodiless = ["paid", "shipped", "paid"].map(|status| {
        Record::tombstone()
            .header("id", "7")
            .header("status", status)
    });
    assert_eq!(store(&kit, bodiless).await, [true, true, false]);
}

async fn a_known_position_with_another_timestamp_is_new(db: Db) {
    let (app, kit) = service(&db, Options::new("log").id_from(Location::Position)).await;
    let now = UNIX_EPOCH.elapsed().expect("a clock").as_millis() as i64;
    let at = |position, millis, cents| {
        booking("a", cents)
            .position(position)
            .timestamp_millis(millis)
    };
    // A relay of format 12 remembers no timestamp.
    db.execute("INSERT INTO outbox_received (source, source_id) VALUES ('log', 't/0/1')")
        .await;
    let records = [
        at("t/0/0", now, 1),
        at("t/0/0", 5, 2),
        at("t/0/1", now, 3),
        at("t/0/1", now + 3_600_000, 4),
    ];
    assert_eq!(
        store(&kit, records.clone()).await,
        [true, true, false, true]
    );
    assert_eq!(store(&kit, records).await, [false; 4]);
    kit.drain().await.expect("drains");
    assert_eq!(app.handled("a"), [1, 2, 4]);
    assert_eq!(
        db.scalar("SELECT count(*) FROM outbox_received WHERE source_id = 't/0/0'")
            .await,
        1
    );
}

async fn no_digest_of_a_sealed_or_erased_payload_is_readable(db: Db) {
    let (app, outbox) = (App::new(&Log::new("log")), Keys::named("one").outbox(&db));
    let digests = async |condition| {
        db.scalar(&format!(
            "SELECT count(digest) FROM outbox_received WHERE {condition}"
        ))
        .await
    };
    // The first record is stored as unrouted, where its key is not known yet.
    store(&app.kit(&db, &EARLIER, &outbox).await, [guessed("1", 1)]).await;
    let kit = app.kit(&db, &ROUTER, &outbox).await;
    let records = [
        guessed("1", 1),
        guessed("1", 2),
        booking("b", 3).header("id", "2"),
    ];
    assert_eq!(store(&kit, records.clone()).await, [false, true, true]);
    assert_eq!(digests("digest LIKE '%outbox-sealed%'").await, 3);
    kit.drain().await.expect("drains");

    each!(db, pool => db.outbox().erase(pool, "lab.booking", "a").await).expect("erases");
    assert_eq!(
        (
            digests("source_id = '2'").await,
            digests("source_id <> '2'").await
        ),
        (1, 0)
    );
    assert_eq!(store(&kit, records).await, [false; 3]);
    assert_eq!(
        store(&kit, [booking("c", 1).header("id", "1")]).await,
        [true]
    );
}
