//! Records that exceed the outbox's `max_payload`, or that cannot be stored whole at all.

use outbox::source::Record;
use outbox_tests::{Db, Server, each, on_every_database};

use super::{
    log::Log,
    service::{App, ROUTER, service, store, task},
};
use crate::support::{names, troubled};

on_every_database! {
    unpooled: [
        an_oversized_record_is_delivered_once_the_limit_is_raised,
        a_record_above_16_mib_is_truncated_and_reported,
    ],
    mariadb: [a_record_above_the_packet_size_is_truncated_and_reported],
    sqlite: [
        #[ignore = "must run alone; run scripts/test"]
        a_record_of_16_mib_is_kept_whole,
    ],
}

const MIB: usize = 1024 * 1024;

/// A task whose body has this size, and is valid only if it is complete.
fn large(bytes: usize) -> Record {
    let json = r#"{"name": "large", "number": 1}"#;
    Record::new(" ".repeat(bytes - json.len()) + json)
        .id("large")
        .topic("lab.task")
}

async fn is_kept_whole(db: &Db, bytes: usize) {
    let (app, kit) = service(db, "log").await;
    store(&kit, [large(bytes)]).await;
    assert_eq!(kit.drain().await.expect("drains").dead, 1);
    each!(db, pool => db.outbox().dead_letters(pool).redrive_all().await).expect("redrives");
    let outbox = db
        .outbox_builder()
        .max_payload(bytes)
        .build()
        .expect("valid");
    app.kit(db, &ROUTER, &outbox)
        .await
        .drain()
        .await
        .expect("drains");
    assert_eq!(names(&app.recorder), ["large"]);
}

async fn is_truncated(db: &Db, bytes: usize) {
    let app = App::new(&Log::new("log"));
    app.log
        .append([task("before"), large(bytes), task("behind")]);
    let relay = app.spawn(db, &ROUTER).await;
    app.log.all_acknowledged().await;
    troubled(&relay, "was truncated").await;
    app.recorder.started(2).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(names(&app.recorder), ["before", "behind"]);
    assert!(db.rows("1 = 1").await[0].payload.contains("truncated_from"));
    // A restart does not hide the loss.
    let relay = app.spawn(db, &ROUTER).await;
    troubled(&relay, "was truncated").await;
    relay.shutdown().await.expect("stops");
}

async fn an_oversized_record_is_delivered_once_the_limit_is_raised(db: Db) {
    is_kept_whole(&db, 2 * MIB).await;
}

async fn a_record_of_16_mib_is_kept_whole(db: Db) {
    is_kept_whole(&db, 16 * MIB).await;
}

async fn a_record_above_16_mib_is_truncated_and_reported(db: Db) {
    is_truncated(&db, 16 * MIB + 1).await;
}

async fn a_record_above_the_packet_size_is_truncated_and_reported(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    db.execute("SET GLOBAL max_allowed_packet = 1048576").await;
    is_truncated(&db, 8 * MIB).await;
}
