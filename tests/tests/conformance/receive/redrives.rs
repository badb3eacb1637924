//! A redrive converts a dead record again, with the source's current settings.

use outbox::{
    Router,
    source::{Gap, Location, Options, Record, Tombstones},
};
use outbox_tests::{Db, each, eventually, keys::Keys, on_every_database, wait::LONG};

use super::{
    features::audit,
    log::Log,
    service::{App, Booking, EARLIER, ROUTER, book, booking, service, store},
};
use crate::support::{all_delivered, troubled};

on_every_database![
    a_rescued_record_keeps_its_place_and_a_known_one_is_dropped,
    each_subscriber_gets_its_sealed_copy_once,
    a_record_that_cannot_be_converted_stays_dead_with_the_reason,
    a_rescued_record_moves_to_its_key_and_its_topic,
];

fn mended() -> Options {
    Options::new("log")
        .id_from(Location::field("/cents"))
        .tombstones(Tombstones::Ignore)
}

async fn redrive_all(db: &Db) -> u64 {
    each!(db, pool => db.outbox().dead_letters(pool))
        .redrive_all()
        .await
        .expect("redrives")
}

async fn a_rescued_record_keeps_its_place_and_a_known_one_is_dropped(db: Db) {
    let (_, kit) = service(&db, "log").await;
    let tombstone = Record::tombstone().topic("lab.booking").key("a");
    let records = [
        booking("a", 1),
        booking("a", 1),
        tombstone,
        booking("a", 2),
        booking("a", 3).id("3"),
        booking("a", 4),
    ];
    store(&kit, records).await;
    // The other records wait behind the first one.
    assert_eq!(kit.drain().await.expect("drains").dead, 1);
    assert_eq!(redrive_all(&db).await, 1);

    let log = Log::new(mended());
    let app = App::new(&log);
    let relay = app.spawn(&db, &ROUTER).await;
    all_delivered(&db).await;
    log.append((1..=5).map(|cents| booking("a", cents)));
    log.all_acknowledged().await;
    all_delivered(&db).await;
    assert_eq!(app.handled("a"), [1, 2, 3, 4, 5]);
    assert_eq!(relay.shutdown().await.expect("stops").dead, 0);
}

async fn each_subscriber_gets_its_sealed_copy_once(db: Db) {
    static BOTH: Router<App> = outbox::router![book, audit; receives Booking from Log];
    let outbox = Keys::named("one").outbox(&db);
    let kit = App::new(&Log::new("log")).kit(&db, &BOTH, &outbox).await;
    store(&kit, [booking("a", 1), booking("a", 2)]).await;
    assert_eq!(kit.settle().await.expect("settles").dead, 2);

    let app = App::new(&Log::new(mended()));
    let kit = app.kit(&db, &BOTH, &outbox).await;
    for (done, row) in db.rows("state = 'dead'").await.iter().enumerate() {
        assert_eq!(app.recorder.calls().len(), 2 * done);
        assert!(
            each!(db, pool => db.outbox().dead_letters(pool))
                .redrive(row.id)
                .await
                .expect("redrives")
        );
        kit.settle().await.expect("settles");
    }
    assert_eq!(
        (app.handled("a"), app.handled("audit")),
        (vec![1, 2], vec![1, 2])
    );
}

async fn a_record_that_cannot_be_converted_stays_dead_with_the_reason(db: Db) {
    let (_, kit) = service(&db, "log").await;
    let bad = [
        Record::new("1".repeat(17_000_000)),
        Record::new("{}"),
        booking("erased", 1).key("erased"),
    ];
    store(
        &kit,
        bad.map(|record| record.topic("lab.task").version("1")),
    )
    .await;
    assert_eq!(kit.drain().await.expect("drains").dead, 3);
    assert_eq!(redrive_all(&db).await, 3);
    each!(db, pool => db.outbox().erase(pool, "lab.task", "erased").await).expect("erases");

    let relay = App::new(&Log::new(mended())).spawn(&db, &ROUTER).await;
    eventually(LONG, || db.count("reconvert"), |waiting| *waiting == 0).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("state = 'dead'").await, 3);
    let dead = db.rows("erased_at IS NULL").await;
    for reason in ["only its start was stored", "no id where `id_from` says"] {
        assert!(
            dead.iter().any(|row| row.last_text().contains(reason)),
            "{reason}"
        );
    }
}

async fn a_rescued_record_moves_to_its_key_and_its_topic(db: Db) {
    let earlier = App::new(&Log::new("log"))
        .kit(&db, &EARLIER, &db.outbox())
        .await;
    // An unrouted conflict, and a record whose key is wrong.
    store(
        &earlier,
        [1, 2].map(|cents| booking("a", cents).header("id", "1")),
    )
    .await;
    let (_, kit) = service(&db, "log").await;
    store(
        &kit,
        [
            booking("a", 3).key("wrong"),
            booking("b", 4).key("wrong").id("4"),
        ],
    )
    .await;
    assert_eq!(kit.drain().await.expect("drains").delivered, 1);
    assert_eq!(redrive_all(&db).await, 2);

    let (app, kit) = service(&db, mended().key_from(Location::field("/account"))).await;
    kit.drain().await.expect("drains");
    assert_eq!((app.handled("a"), app.handled("b")), (vec![2, 3], vec![4]));
    assert_eq!(db.count("1 = 1").await, 0);
    each!(db, pool => db.outbox().erase(pool, "lab.booking", "a").await).expect("erases");
    assert_eq!(
        db.scalar("SELECT count(digest) FROM outbox_received").await,
        0
    );
}

/// Stores a conflict and a gap, rescues a record, and erases the digests, each as the role that is documented for it.
pub(crate) async fn receive_with_roles(relay: &Db, operator: &Db, privacy: &Db) {
    let (_, kit) = service(relay, "log").await;
    store(
        &kit,
        [
            booking("a", 1).header("id", "x"),
            booking("a", 2).header("id", "x"),
            booking("a", 3),
        ],
    )
    .await;
    kit.drain().await.expect("drains");
    assert_eq!(redrive_all(operator).await, 2);

    let log = Log::new(mended()).exclusive();
    log.state().gaps.push(Gap::new("a gap", None));
    let app = App::new(&log);
    let running = app.spawn(relay, &ROUTER).await;
    all_delivered(relay).await;
    troubled(&running, "a gap").await;
    running.shutdown().await.expect("stops");
    assert_eq!(app.recorder.calls().len(), 2);
    let stats = each!(operator, pool => operator.outbox().stats(pool).await).expect("counts");
    assert_eq!(stats.sources["log"].gaps, 1);
    each!(privacy, pool => privacy.outbox().erase(pool, "lab.booking", "a").await).expect("erases");
    assert_eq!(
        relay
            .scalar("SELECT count(digest) FROM outbox_received")
            .await,
        0
    );
}
