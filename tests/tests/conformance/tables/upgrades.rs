//! Upgrading from one table format to the next, by the library or by hand.

use std::time::Instant;

use outbox::operator::{Migrated, TableChange};
use outbox_tests::{
    Db, Recorder,
    db::BEFORE_MYSQL_SCRIPTS,
    each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay,
    tables::{Script, scripts},
    try_relay,
    wait::{LONG, millis, secs, within},
};

use crate::{
    publish::plain_sql,
    support::{all_delivered, insert},
};

on_every_database! {
    all: [
        the_scripts_can_be_run_by_hand,
        an_older_table_is_refused_and_then_upgraded,
        a_hand_written_outbox_can_be_migrated,
    ],
    postgres: [
        an_open_transaction_blocks_only_the_migration,
        a_migration_that_is_killed_can_be_run_again,
    ],
    direct: [the_scripts_make_a_schema_of_any_name]
}

pub(super) fn script(db: &Db, change: TableChange<'_>) -> String {
    each!(db, pool => db.outbox().script(pool, change)).expect("a script")
}

/// Runs scripts as a person would, each in one transaction.
pub(super) async fn run(db: &Db, scripts: &[Script]) {
    for script in scripts {
        db.execute(&format!("BEGIN; {} COMMIT", script.sql)).await;
    }
}

/// Runs a script in one transaction, with the database's command-line client. Returns the client's error output if it fails.
pub(super) fn run_by_client(db: &Db, sql: &str) -> Result<(), String> {
    let mysql = format!("{BEFORE_MYSQL_SCRIPTS};");
    let settings = db.pick("", &mysql, "");
    let begin = db.pick("BEGIN", "BEGIN", "BEGIN IMMEDIATE");
    plain_sql::run(db, &format!("{settings}{begin};\n{sql}\nCOMMIT;\n"))
}

pub(super) async fn upgrade(db: &Db) {
    each!(db, pool => db.outbox().migrate(pool).await).expect("upgrades");
}

/// A database whose tables have the first table format.
async fn first_version(db: &Db) -> Db {
    let old = db.empty().await;
    run(&old, &scripts(&old, "outbox")[..1]).await;
    old
}

pub(super) async fn versions(db: &Db) -> Vec<i64> {
    let version = db.as_number("version");
    db.scalars(&format!(
        "SELECT {version} FROM outbox_history ORDER BY outbox_history.version"
    ))
    .await
}

async fn the_scripts_can_be_run_by_hand(db: Db) {
    let by_hand = db.empty().await;
    let all = scripts(&by_hand, "outbox");
    let numbers: Vec<_> = all.iter().map(|script| i64::from(script.version)).collect();
    assert_eq!(
        numbers,
        versions(&db).await,
        "those that a migration applies"
    );
    run(&by_hand, &all).await;
    each!(by_hand, pool => by_hand.outbox().check(pool).await).expect("nothing is missing");
    each!(by_hand, pool => by_hand.outbox().migrate(pool).await).expect("nothing is left to do");
    assert_eq!(versions(&by_hand).await, numbers);
    by_hand.publish(&Task::named("by hand")).await;
    within(LONG, relay!(by_hand, TASKS, Recorder::succeeding()).drain())
        .await
        .expect("drains");
    all_delivered(&by_hand).await;
    by_hand.remove().await;
}

async fn the_scripts_make_a_schema_of_any_name(db: Db) {
    let outbox = db
        .outbox_builder()
        .table("My-App.order")
        .build()
        .expect("a name");
    run(&db, &scripts(&db, "My-App.order")).await;
    each!(db, pool => outbox.check(pool).await).expect("nothing is missing");
    let named =
        "SELECT count(*) FROM pg_tables WHERE schemaname = 'My-App' AND tablename LIKE 'order%'";
    assert_eq!(db.scalar(named).await, 16);
    db.execute("DROP SCHEMA \"My-App\" CASCADE").await;
}

async fn an_older_table_is_refused_and_then_upgraded(db: Db) {
    let old = first_version(&db).await;
    let id = insert(&old, "before the upgrade", &[]).await;
    let dead = insert(&old, "dead", &[("state", "'dead'")]).await;
    let error = each!(old, pool => old.outbox().check(pool).await).expect_err("too old");
    assert!(
        error.is_schema_mismatch() && !error.is_not_installed(),
        "{error}"
    );
    let text = error.to_string();
    assert!(
        text.contains("have format 1") && text.contains("needs format 14"),
        "{text}"
    );
    assert!(text.contains("outbox::migrate"), "{text}");
    let error = try_relay!(old, TASKS, Recorder::succeeding()).expect_err("nor does a relay start");
    assert!(error.is_schema_mismatch(), "{error}");

    let migrated = each!(old, pool => old.outbox().migrate(pool).await);
    assert_eq!(migrated.expect("upgrades"), Migrated::Upgraded { from: 1 });
    assert_eq!(versions(&old).await, versions(&db).await);
    let recorder = Recorder::succeeding();
    within(LONG, relay!(old, TASKS, recorder).drain())
        .await
        .expect("drains");
    assert_eq!(recorder.starts(id), 1);
    let letters = each!(old, pool => old.outbox().dead_letters(pool).list().await);
    assert_eq!(letters.expect("lists")[0].id, dead);
    old.remove().await;
}

async fn an_open_transaction_blocks_only_the_migration(db: Db) {
    let old = first_version(&db).await;
    let mut open = old.begin().await;
    open.execute("INSERT INTO outbox (topic, payload) VALUES ('lab.errand', '{}')")
        .await;
    let began = Instant::now();
    let migrators: Vec<_> = (0..2)
        .map(|_| {
            let old = old.clone();
            tokio::spawn(async move { each!(old, pool => old.outbox().migrate(pool).await) })
        })
        .collect();
    // Publishers continue in the meantime, and are not blocked by either migrator.
    let mut longest = millis(0);
    while began.elapsed() < secs(8) {
        let began = Instant::now();
        insert(&old, "meanwhile", &[]).await;
        longest = longest.max(began.elapsed());
        tokio::time::sleep(millis(20)).await;
    }
    assert!(longest < secs(5), "a publish took {longest:?}");
    for migrator in migrators {
        let error = within(LONG * 2, migrator)
            .await
            .expect("no panic")
            .expect_err("somebody uses the table");
        assert!(error.is_retryable(), "{error}");
        assert!(error.to_string().contains("pg_stat_activity"), "{error}");
    }
    assert_eq!(versions(&old).await, [1], "nothing is half done");
    open.commit().await;
    each!(old, pool => old.outbox().migrate(pool).await).expect("the way is free");
    old.remove().await;
}

async fn a_migration_that_is_killed_can_be_run_again(db: Db) {
    let old = first_version(&db).await;
    let mut open = old.begin().await;
    open.execute("INSERT INTO outbox (topic, payload) VALUES ('lab.errand', '{}')")
        .await;
    let migrator = tokio::spawn({
        let old = old.clone();
        async move { each!(old, pool => old.outbox().migrate(pool).await) }
    });
    // Kill the migration midway, while it waits for a lock on the table that it is about to change.
    let killed = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity \
                  WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE '%outbox%'";
    eventually(LONG, || old.scalar(killed), |killed| *killed > 0).await;
    let error = within(LONG, migrator)
        .await
        .expect("no panic")
        .expect_err("it was killed");
    assert!(error.is_connection(), "{error}");
    assert_eq!(versions(&old).await, [1], "nothing is half done");
    open.rollback().await;
    each!(old, pool => old.outbox().migrate(pool).await).expect("and again");
    assert_eq!(versions(&old).await, versions(&db).await);
    old.remove().await;
}

async fn a_hand_written_outbox_can_be_migrated(db: Db) {
    let script = match db {
        Db::Postgres(_) => outbox_migrations::POSTGRES.take_over,
        Db::Mysql(_) => &super::take_over::in_utc(outbox_migrations::MYSQL.take_over),
        Db::Sqlite(_) => outbox_migrations::SQLITE.take_over,
    };
    let ids: Vec<_> = (0..4).map(|_| uuid::Uuid::now_v7()).collect();
    let (uuid, time, json) = match db {
        Db::Postgres(_) => ("uuid", "timestamptz", "jsonb"),
        Db::Mysql(_) => ("BINARY(16)", "DATETIME(6)", "LONGTEXT"),
        Db::Sqlite(_) => ("TEXT", "TEXT", "TEXT"),
    };
    let now = db.pick(
        "now()",
        "UTC_TIMESTAMP(6)",
        "strftime('%Y-%m-%d %H:%M:%f', 'now')",
    );
    db.execute(&format!(
        "CREATE TABLE my_outbox (id {uuid} PRIMARY KEY, topic text NOT NULL, \"key\" text, payload {json} NOT NULL, \
         created_at {time} NOT NULL DEFAULT ({now}), published_at {time})"
    ))
    .await;
    let write = async |n: usize, published: &str| {
        db.execute(&format!(
            "INSERT INTO my_outbox (id, topic, payload, published_at) VALUES \
             ({}, 'lab.task', '{{\"name\":\"task {n}\",\"number\":{n}}}', {published})",
            db.uuid(ids[n])
        ))
        .await;
    };
    write(0, now).await;
    write(1, "NULL").await;
    write(2, "NULL").await;
    db.execute(script).await;
    // An old writer continues in the meantime.
    write(3, "NULL").await;
    // Run the script again, as someone might who is unsure whether it ran.
    db.execute(script).await;
    let left = "SELECT count(*) FROM my_outbox WHERE published_at IS NULL";
    assert_eq!(db.scalar(left).await, 0, "the old relay finds nothing");
    assert_eq!(db.count("state = 'pending'").await, 3);

    let recorder = Recorder::succeeding();
    within(LONG, relay!(db, TASKS, recorder).drain())
        .await
        .expect("drains");
    let mut handled: Vec<_> = recorder
        .calls()
        .iter()
        .map(|call| (call.delivery.id(), call.number))
        .collect();
    handled.sort_by_key(|(_, number)| *number);
    assert_eq!(
        handled,
        [(ids[1], 1), (ids[2], 2), (ids[3], 3)],
        "under their own ids"
    );
    // Rows that were already imported are not imported again.
    db.execute(script).await;
    assert_eq!(db.count("1 = 1").await, 0);
}
