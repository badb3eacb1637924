//! Creating the tables, coexisting with other migrators, and compatibility between table formats.

use outbox::operator::Migrated;
use outbox_tests::{
    Db, Recorder, each, on_every_database,
    recorder::{TASKS, Task},
    tables::scripts,
    try_relay,
    wait::{LONG, within},
    worker::Workers,
};

use crate::support::delivered;

on_every_database! {
    all: [
        sixteen_processes_migrate_at_once,
        migrating_again_changes_nothing,
        one_of_several_migrators_reports_the_creation,
        the_error_names_missing_tables,
        newer_tables_are_used_while_they_are_compatible,
        newer_tables_are_rejected_once_they_are_incompatible,
    ],
    // sqlx's own migrator uses prepared statements that outlive a transaction.
    unpooled: [the_applications_own_migrations_are_left_alone],
    postgres: [
        a_failed_upgrade_changes_nothing,
        the_constraint_names_the_broken_rule_without_the_message,
    ],
}

async fn the_applications_own_migrations_are_left_alone(db: Db) {
    let db = db.empty().await;
    let folder = tempfile::tempdir().expect("a temporary folder");
    let add = |file: &str, sql: &str| {
        std::fs::write(folder.path().join(file), sql).expect("the file is written")
    };
    let run_own = || async {
        let migrator = sqlx::migrate::Migrator::new(folder.path())
            .await
            .expect("the folder is read");
        each!(db, pool => migrator.run(pool).await)
    };

    add(
        "0001_accounts.sql",
        "CREATE TABLE accounts (id bigint PRIMARY KEY);",
    );
    run_own()
        .await
        .expect("the application migrates before the outbox");
    each!(db, pool => db.outbox().migrate(pool).await).expect("the outbox migrates in between");
    add(
        "0002_orders.sql",
        "CREATE TABLE orders (id bigint PRIMARY KEY);",
    );
    run_own()
        .await
        .expect("the application migrates after the outbox");
    each!(db, pool => db.outbox().migrate(pool).await).expect("the outbox migrates again");

    assert_eq!(
        db.scalar("SELECT count(*) FROM _sqlx_migrations").await,
        2,
        "the history of sqlx holds the application's rows only"
    );
    assert_eq!(
        db.scalar("SELECT count(*) FROM accounts").await
            + db.scalar("SELECT count(*) FROM orders").await,
        0
    );
    db.publish(&Task::named("after all migrations")).await;
    assert_eq!(db.count("state = 'pending'").await, 1);
    db.remove().await;
}

async fn sixteen_processes_migrate_at_once(db: Db) {
    let db = db.empty().await;
    let workers = Workers::new(env!("CARGO_BIN_EXE_worker"), &db);
    let mut migrators: Vec<_> = (0..16).map(|_| workers.migrator()).collect();
    for migrator in &mut migrators {
        let status = migrator.ended(LONG * 2).await;
        assert!(status.success(), "a migrator failed: {status}");
    }
    let versions = db
        .scalar("SELECT count(*) - count(DISTINCT version) FROM outbox_history")
        .await;
    assert_eq!(versions, 0, "each migration was applied once");
    each!(db, pool => db.outbox().check(pool).await).expect("the tables are complete");
    db.publish(&Task::named("after the race")).await;
    db.remove().await;
}

async fn one_of_several_migrators_reports_the_creation(db: Db) {
    let outbox = db
        .outbox_builder()
        .table("letters")
        .build()
        .expect("a name");
    let error = each!(db, pool => outbox.check(pool).await).expect_err("has no tables");
    assert!(
        error.is_not_installed() && error.is_schema_mismatch(),
        "{error}"
    );
    let migrate = async || each!(db, pool => outbox.migrate(pool).await).expect("migrates");
    let results = <[_; 3]>::from(tokio::join!(migrate(), migrate(), migrate()));
    let count = |wanted| results.iter().filter(|result| **result == wanted).count();
    assert_eq!([Migrated::Created, Migrated::UpToDate].map(count), [1, 2]);
    let others = each!(db, pool => outbox.other_outboxes(pool).await);
    assert_eq!(others.expect("lists"), ["outbox"]);
}

async fn migrating_again_changes_nothing(db: Db) {
    db.publish(&Task::named("kept")).await;
    let history = "SELECT count(*) FROM outbox_history";
    let before = db.scalar(history).await;
    assert!(before > 0, "the history says what was applied");
    let migrated = each!(db, pool => db.outbox().migrate(pool).await);
    assert_eq!(
        migrated.expect("a second run is no error"),
        Migrated::UpToDate
    );
    assert_eq!(db.scalar(history).await, before);
    assert_eq!(db.count("1 = 1").await, 1, "the message is still there");
}

async fn the_error_names_missing_tables(db: Db) {
    let db = db.empty().await;
    let error =
        each!(db, pool => db.outbox().check(pool).await).expect_err("there is nothing to check");
    assert!(error.is_schema_mismatch(), "{error}");
    assert!(
        error.to_string().contains("outbox::migrate"),
        "the text says what to do: {error}"
    );

    let error = try_relay!(db, TASKS, Recorder::succeeding())
        .expect_err("a relay can't start without its tables");
    assert!(error.is_schema_mismatch(), "{error}");

    let mut tx = db.begin().await;
    let error = db
        .outbox()
        .publish(&Task::named("nowhere"), &mut tx)
        .await
        .expect_err("there is no table to write to");
    assert!(error.is_schema_mismatch(), "{error}");
    assert!(
        error.to_string().contains("outbox::migrate"),
        "the text says what to do: {error}"
    );
    tx.rollback().await;
    db.remove().await;
}

async fn newer_tables_are_used_while_they_are_compatible(db: Db) {
    db.execute("INSERT INTO outbox_history (version, min_reader) VALUES (99, 1)")
        .await;
    each!(db, pool => db.outbox().check(pool).await)
        .expect("version 99 allows readers of version 1");
    let recorder = Recorder::succeeding();
    let relay = try_relay!(db, TASKS, recorder).expect("a relay starts");
    let id = db.publish(&Task::named("on newer tables")).await.id;
    within(LONG, relay.drain()).await.expect("drains");
    delivered(&db, id).await;
}

async fn newer_tables_are_rejected_once_they_are_incompatible(db: Db) {
    db.execute("INSERT INTO outbox_history (version, min_reader) VALUES (98, 97)")
        .await;
    db.publish(&Task::named("waits for a newer build")).await;

    let error = each!(db, pool => db.outbox().check(pool).await)
        .expect_err("version 98 needs readers of version 97");
    assert!(error.is_schema_mismatch(), "{error}");
    let text = error.to_string();
    assert!(
        text.contains("98") && text.contains("97") && text.contains("supports format 14"),
        "the versions are named: {text}"
    );

    let error = try_relay!(db, TASKS, Recorder::succeeding()).expect_err("nor does a relay start");
    assert!(error.is_schema_mismatch(), "{error}");
    let error = each!(db, pool => db.outbox().migrate(pool).await)
        .expect_err("nor does an older build migrate");
    assert!(error.is_schema_mismatch(), "{error}");
    assert_eq!(
        db.count("state = 'pending' AND attempts = 0").await,
        1,
        "nothing was written"
    );
}

async fn a_failed_upgrade_changes_nothing(db: Db) {
    let db = db.empty().await;
    let scripts = scripts(&db, "outbox");
    for script in &scripts[..6] {
        db.execute(&format!("BEGIN; {} COMMIT", script.sql)).await;
    }
    // The constraint fails the decoding at the row with the last id, which interrupts the migration.
    db.execute(
        "INSERT INTO outbox (topic, payload) SELECT 'lab.task@audit/07', '{}' FROM generate_series(1, 11000); \
         INSERT INTO outbox (id, topic, payload) VALUES ('ffffffff-ffff-ffff-ffff-ffffffffffff', 'lab.last@audit', '{}'); \
         ALTER TABLE outbox ADD CONSTRAINT interruption CHECK (topic <> 'lab.last')",
    )
    .await;
    each!(db, pool => db.outbox().migrate(pool).await).expect_err("is interrupted");
    let decoded =
        "topic = 'lab.task' AND subscriber = 'audit' AND lane = 8 AND message_id = id AND seq = 0";
    assert_eq!(db.count("topic = 'lab.task@audit/07'").await, 11_000);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_history").await, 6);
    let error = each!(db, pool => db.outbox().check(pool).await).expect_err("no relay may start");
    assert!(error.is_schema_mismatch(), "{error}");

    db.execute("ALTER TABLE outbox DROP CONSTRAINT interruption")
        .await;
    each!(db, pool => db.outbox().migrate(pool).await).expect("resumes");
    assert_eq!(db.count(decoded).await, 11_000);
    assert_eq!(db.count("topic = 'lab.last'").await, 1);
    db.remove().await;
}

async fn the_constraint_names_the_broken_rule_without_the_message(db: Db) {
    let Db::Postgres(postgres) = &db else {
        unreachable!("this test is for Postgres")
    };
    for (column, value, rule) in [
        ("version", "0", "version"),
        ("headers", r#"'["secret"]'"#, "headers"),
        ("state", "'lost'", "state"),
        ("attempts", "-1", "attempts"),
        ("unsettled", "-1", "unsettled"),
        ("unsettled", "1", "leased_until"),
        ("redrives", "2000000001", "redrives"),
        ("errors", "'{}'", "errors"),
        ("available_at", "'infinity'", "times"),
        ("created_at", "'1969-12-31 00:00:00+00'", "times"),
        ("leased_until", "'infinity'", "times"),
        ("settled_at", "'-infinity'", "times"),
        ("retry_at", "'infinity'", "times"),
        ("expires_from", "'infinity'", "times"),
        ("lane", "17", "lane"),
        ("share", "-1", "share"),
        ("on_expiry", "'drop'", "on_expiry"),
    ] {
        let insert = format!(
            r#"INSERT INTO outbox (topic, payload, {column}) VALUES ('lab.task', '"secret"', {value})"#
        );
        let inserted = sqlx::raw_sql(sqlx::AssertSqlSafe(insert)).execute(&postgres.pool);
        let error = inserted.await.expect_err(column);
        let error = error.as_database_error().expect("the server rejects it");
        assert!(error.is_check_violation(), "{error}");
        assert!(error.message().contains(&format!("{rule} must")), "{error}");
        assert!(!format!("{error:?}").contains("secret"), "{error:?}");
    }
}
