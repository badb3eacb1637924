//! Changes that an administrator makes to a whole MySQL server or database.

use outbox::relay::Health;
use outbox_tests::{
    Db, Server,
    accounts::change,
    each, on_every_database,
    readers::{self, Readers},
    relay,
};

use crate::support::{all_delivered, troubled};

on_every_database! {
    mariadb: [a_relay_works_with_safe_updates, the_doctor_repairs_tables_that_were_converted_to_utf8mb4]
}

async fn a_relay_works_with_safe_updates(_: Db) {
    let server = Server::mariadb(&[]);
    let db = Db::on(&server).await;
    let relay = relay!(db, readers::ALL, Readers::content());
    change(&db, &["a", "b"], 1..=3).await;
    db.execute("SET GLOBAL sql_safe_updates = ON").await;
    let relay = relay.spawn();
    all_delivered(&db).await;
    assert_eq!(relay.health(), Health::Live);
    relay.shutdown().await.expect("stops");
}

async fn the_doctor_repairs_tables_that_were_converted_to_utf8mb4(db: Db) {
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
    let readers = Readers::content();
    let relay = relay!(db, readers::ALL, readers);
    for table in ["", "_pauses", "_lanes", "_settings", "_inbox"] {
        db.execute(&format!(
            "ALTER TABLE outbox{table} CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci"
        ))
        .await;
    }
    change(&db, &["a"], 1..=1).await;
    let relay = relay.spawn();
    troubled(&relay, "outbox doctor").await;

    let doctor = async || each!(db, pool => db.outbox().doctor(pool, &[]).await).expect("examines");
    let findings = doctor().await;
    assert!(findings[0].is_error, "{findings:?}");
    assert!(
        findings[0].problem.contains("`outbox` (topic, "),
        "{findings:?}"
    );
    for statement in &findings[0].sql {
        db.execute(statement).await;
    }
    assert!(doctor().await.iter().all(|finding| !finding.is_error));
    assert_eq!(db.count("\"key\" = 'A'").await, 0);
    all_delivered(&db).await;
    assert_eq!(readers.counts(), [1, 1, 1]);
    relay.shutdown().await.expect("stops");
}
