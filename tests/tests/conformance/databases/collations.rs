//! Topics and dedup keys are compared as bytes, whatever the database's collation is, and even if that collation changes.

use std::time::Duration;

use outbox::publish::Fate;
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{Order, TASKS},
    relay,
    tables::scripts,
    wait::{LONG, within},
};
use uuid::Uuid;

on_every_database! {
    postgres: [
        a_changed_collation_hides_no_messages_or_dedup_keys,
        an_upgrade_names_the_invalid_index_of_an_interrupted_build,
        a_duplicated_dedup_key_does_not_stop_a_migration,
    ]
}

/// Creates tables of format 2 that are in use.
async fn of_version_two(db: &Db) {
    let scripts = scripts(db, "outbox");
    for script in &scripts[..2] {
        db.execute(&format!("BEGIN; {} COMMIT", script.sql)).await;
    }
    // Add enough rows that the index page of interest has other pages before and after it.
    db.execute(
        "INSERT INTO outbox (topic, payload, dedup_key) \
         SELECT 'laba' || n, '{}', 'ka' || n FROM generate_series(1, 3000) AS n",
    )
    .await;
}

async fn migrate(db: &Db) {
    within(LONG * 2, async {
        each!(db, pool => db.outbox().migrate(pool).await)
    })
    .await
    .expect("migrates");
}

async fn a_changed_collation_hides_no_messages_or_dedup_keys(db: Db) {
    const WITH_ICU: &str = "SELECT count(*) FROM pg_collation WHERE collname = 'en-x-icu'";
    assert!(
        db.scalar(WITH_ICU).await > 0,
        "this server was built without ICU; skip this test by its name"
    );
    let Db::Postgres(inner) = &db else {
        unreachable!("this test is for Postgres")
    };
    for upgraded in [true, false] {
        let name = format!("outbox_test_{}", Uuid::now_v7().simple());
        db.execute(&format!(
            "CREATE DATABASE {name} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'"
        ))
        .await;
        let address = db.address().replace(inner.name(), &name);
        let before = Db::open(&address).await;
        if upgraded {
            of_version_two(&before).await;
        }
        migrate(&before).await;
        before
            .execute(
                "INSERT INTO outbox (topic, payload) \
                 SELECT 'labb' || n, '{}' FROM generate_series(1, 3000) AS n; \
                 INSERT INTO outbox (topic, payload) \
                 SELECT 'lab.task', '{\"name\":\"task\",\"number\":0}' FROM generate_series(1, 50); \
                 INSERT INTO outbox (topic, payload, dedup_key) \
                 SELECT 'lab.order', '{}', CASE n % 2 WHEN 0 THEN 'kb' ELSE 'k.' END || n FROM generate_series(1, 3000) AS n",
            )
            .await;
        // Simulate an upgrade of the collation library, after which dots are ignored.
        let column = "SELECT count(*) FROM pg_attribute \
                      WHERE attrelid = 'pg_database'::regclass AND attname = 'datlocale'";
        let column = match db.scalar(column).await {
            0 => "daticulocale",
            _ => "datlocale",
        };
        db.execute(&format!(
            "UPDATE pg_database SET {column} = 'en-US-u-ka-shifted' WHERE datname = '{name}'"
        ))
        .await;
        if let Db::Postgres(before) = &before {
            before.pool.close().await;
        }
        // Behind the pooler, server sessions outlive their clients.
        db.execute(&format!(
            "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{name}'"
        ))
        .await;

        let after = Db::open(&address).await;
        let recorder = Recorder::succeeding();
        let counts = within(LONG, relay!(after, TASKS, recorder).drain()).await;
        assert_eq!(counts.expect("drains").delivered, 50, "{upgraded}");
        let mut tx = after.begin().await;
        for n in (1..3_000).step_by(100) {
            let order = Order { lines: Vec::new() };
            let order = order
                .publication()
                .dedup_key(format!("k.{n}"), Duration::ZERO);
            let published = after.outbox().publish(&order, &mut tx).await;
            let fate = published.expect("publishes").fate;
            assert!(matches!(fate, Fate::Duplicate { .. }), "{n}, {upgraded}");
        }
        tx.rollback().await;
        if let Db::Postgres(after) = &after {
            after.pool.close().await;
        }
        db.execute(&format!("DROP DATABASE {name} WITH (FORCE)"))
            .await;
    }
}

/// Returns the number of indexes of earlier formats that remain, and the number of valid ones that begin with a topic in the C
/// collation or with the hash of a queue.
async fn indexes(db: &Db) -> (i64, i64) {
    let old = "SELECT count(*) FROM pg_class WHERE relname ~ '^outbox_(claim|lease|dead_route|delivered|dedup)(_c)?$'";
    let new = "SELECT count(*) FROM pg_index WHERE indrelid = 'outbox'::regclass AND indisvalid \
               AND (indcollation[0] = (SELECT oid FROM pg_collation WHERE collname = 'C') \
               OR pg_get_indexdef(indexrelid, 1, true) LIKE 'outbox_queue_hash%')";
    (db.scalar(old).await, db.scalar(new).await)
}

async fn an_upgrade_names_the_invalid_index_of_an_interrupted_build(db: Db) {
    for index in ["outbox_claim_c", "outbox_waiting"] {
        let db = db.empty().await;
        of_version_two(&db).await;
        db.execute(&format!(
            "CREATE INDEX {index} ON outbox (topic); UPDATE pg_index SET indisvalid = false WHERE indexrelid = '{index}'::regclass"
        ))
        .await;
        let error = each!(db, pool => db.outbox().migrate(pool).await).expect_err(index);
        assert!(error.to_string().contains("drop"), "{error}");
        db.execute(&format!("DROP INDEX {index}")).await;
        migrate(&db).await;
        assert_eq!(indexes(&db).await, (0, 6), "{index}");
        db.remove().await;
    }
}

async fn a_duplicated_dedup_key_does_not_stop_a_migration(db: Db) {
    for by_hand in [false, true] {
        let db = db.empty().await;
        of_version_two(&db).await;
        // Simulate a corrupt index that fails to find existing entries.
        db.execute(
            "UPDATE pg_index SET indisready = false WHERE indexrelid = 'outbox_dedup'::regclass",
        )
        .await;
        db.execute("INSERT INTO outbox (topic, payload, dedup_key) VALUES ('laba7', '{}', 'ka7')")
            .await;
        if by_hand {
            for script in &scripts(&db, "outbox")[2..] {
                db.execute(&format!("BEGIN; {} COMMIT", script.sql)).await;
            }
        } else {
            migrate(&db).await;
        }
        assert_eq!(indexes(&db).await, (0, 6), "by hand: {by_hand}");
        assert_eq!(db.count("topic = 'laba7'").await, 2, "no message is lost");
        assert_eq!(db.count("dedup_key = 'ka7'").await, 1);
        db.remove().await;
    }
}
