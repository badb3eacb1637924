//! The application's own use of a SQLite file, beside publishers and relays.

use std::time::Duration;

use outbox::{Relay, inbox::Inbox};
use outbox_tests::{
    Db, Recorder, each, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, trace,
    wait::{HARDLY_EVER, LONG, millis},
};
use sqlx::{
    Connection as _, Executor as _, SqliteConnection, SqlitePool,
    sqlite::{SqliteConnectOptions, SqliteJournalMode},
};

use crate::support::{all_delivered, delivered, names, troubled};

on_every_database! {
    sqlite: [
        nothing_is_written_after_sqlite_has_rolled_the_transaction_back,
        a_relay_does_not_join_a_shared_cache,
        only_an_immediate_transaction_can_write_after_a_claim,
        a_long_read_blocks_neither_the_relay_nor_other_reads_with_wal,
        a_relay_warns_once_about_a_rollback_journal_and_keeps_it,
        a_program_starts_while_another_one_writes,
        a_relay_follows_a_replaced_file,
        a_relay_leaves_a_replaced_file_alone_while_the_old_log_remains,
    ]
}

fn options(db: &Db) -> SqliteConnectOptions {
    db.url().parse().expect("a URL")
}

async fn nothing_is_written_after_sqlite_has_rolled_the_transaction_back(db: Db) {
    let (outbox, task) = (db.outbox(), Task::named("undone"));
    db.execute(
        "CREATE TABLE orders (id INTEGER UNIQUE ON CONFLICT ROLLBACK); INSERT INTO orders VALUES (1)",
    )
    .await;
    each!(db, pool => outbox.migrate_inbox(pool).await).expect("migrates");
    let later = Task::named("later");
    let later = db.publish(&later.publication().delay(HARDLY_EVER)).await.id;
    let mut connection = SqliteConnection::connect_with(&options(&db))
        .await
        .expect("connects");
    let mut tx = connection
        .begin_with("BEGIN IMMEDIATE")
        .await
        .expect("begins");
    let ignored = tx.execute("INSERT INTO orders VALUES (2), (1)").await;
    ignored.expect_err("rolls the transaction back");

    let inbox = Inbox::new("shop");
    for refused in [
        outbox.publish(&task, &mut tx).await.err(),
        task.publication().replace("key", &mut tx).await.err(),
        outbox.cancel(later, &mut tx).await.err(),
        outbox.reschedule(later, millis(0), &mut tx).await.err(),
        inbox.receive("one", &mut tx).await.err(),
        inbox.receive_newer("key", 1, &mut tx).await.err(),
    ] {
        let error = refused.expect("it would commit by itself");
        assert!(error.is_not_in_transaction(), "{error}");
    }
    tx.commit()
        .await
        .expect_err("the checks leave no transaction open");
    assert_eq!(db.count("1 = 1").await, 1);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_inbox").await, 0);
}

async fn a_relay_does_not_join_a_shared_cache(db: Db) {
    let pool = SqlitePool::connect(&format!("{}?cache=shared", db.url()))
        .await
        .expect("connects");
    // In a shared cache, a reader locks the tables that it has read, even with WAL.
    let id = db.publish(&Task::named("beside a reader")).await.id;
    let relay = Relay::builder("lab", &pool, &TASKS).state(Recorder::succeeding());
    let relay = relay.build().await.expect("builds");
    let mut reader = pool.begin().await.expect("begins");
    reader.execute("SELECT * FROM outbox").await.expect("reads");
    let relay = relay.spawn();
    delivered(&db, id).await;
    reader.commit().await.expect("ends");

    db.execute("CREATE TABLE orders (id INTEGER)").await;
    for _ in 0..100 {
        let mut tx = pool.begin_with("BEGIN IMMEDIATE").await.expect("begins");
        tx.execute("INSERT INTO orders VALUES (1)")
            .await
            .expect("writes");
        Task::named("order")
            .publish(&mut tx)
            .await
            .expect("publishes");
        tx.commit().await.expect("commits");
    }
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

/// The rule that the starting pages and the doctor give.
async fn only_an_immediate_transaction_can_write_after_a_claim(db: Db) {
    db.execute("CREATE TABLE orders (id INTEGER)").await;
    let mut request = SqliteConnection::connect_with(&options(&db))
        .await
        .expect("connects");
    let relay = relay!(db, TASKS, Recorder::succeeding());
    for (begin, can_write) in [("BEGIN", false), ("BEGIN IMMEDIATE", true)] {
        let id = db.publish(&Task::named("earlier")).await.id;
        let mut tx = request.begin_with(begin).await.expect("begins");
        tx.execute("SELECT * FROM orders").await.expect("reads");
        let running = relay.spawn();
        if !can_write {
            delivered(&db, id).await;
        }
        let written = tx.execute("INSERT INTO orders VALUES (1)").await;
        assert_eq!(written.is_ok(), can_write, "{begin}: {written:?}");
        tx.commit().await.expect("ends");
        delivered(&db, id).await;
        running.shutdown().await.expect("stops");
    }
}

async fn a_long_read_blocks_neither_the_relay_nor_other_reads_with_wal(db: Db) {
    let impatient = options(&db).busy_timeout(Duration::ZERO);
    let pool = SqlitePool::connect_with(impatient).await.expect("connects");
    let mut report = pool.begin().await.expect("begins");
    report.execute("SELECT * FROM outbox").await.expect("reads");
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    let heartbeats = async || {
        let read = sqlx::query_scalar::<_, i64>("SELECT count(*) FROM outbox_relays");
        read.fetch_one(&pool).await.expect("does not wait")
    };
    eventually(LONG, heartbeats, |relays| *relays == 1).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_warns_once_about_a_rollback_journal_and_keeps_it(_: Db) {
    for (journal, name, warnings) in [
        (SqliteJournalMode::Delete, "delete", 1),
        (SqliteJournalMode::Wal, "wal", 0),
    ] {
        let ((), log) = trace::listened(move || async move {
            let db = Db::sqlite_with(journal).await;
            let reopened = db.reopened().await;
            let relay = relay!(reopened, TASKS, Recorder::succeeding()).spawn();
            delivered(&db, db.publish(&Task::named("one")).await.id).await;
            relay.shutdown().await.expect("stops");
            let mode = format!("SELECT journal_mode = '{name}' FROM pragma_journal_mode");
            assert_eq!(reopened.scalar(&mode).await, 1);
        })
        .await;
        let warned = log.iter().filter(|line| line.contains("rollback journal"));
        assert_eq!(warned.count(), warnings, "{log:?}");
        // The bundled SQLite has the fix. `tests/adoption/sqlite` runs one that has not.
        assert!(!log.concat().contains("WAL-reset"), "{log:?}");
    }
}

async fn a_program_starts_while_another_one_writes(db: Db) {
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
    let mut import = db.begin().await;
    let task = Task::named("imported");
    db.outbox()
        .publish(&task, &mut import)
        .await
        .expect("publishes");

    let impatient = options(&db).busy_timeout(Duration::ZERO);
    let pool = SqlitePool::connect_with(impatient).await.expect("connects");
    outbox::migrate(&pool).await.expect("has nothing to do");
    db.outbox()
        .migrate_inbox(&pool)
        .await
        .expect("has nothing to do");
    let relay = Relay::builder("lab", &pool, &TASKS).state(Recorder::succeeding());
    let relay = relay.store_timeout(millis(2_000)).build().await;
    let relay = relay.expect("waits for the file later").spawn();
    import.commit().await;
    all_delivered(&db).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_follows_a_replaced_file(_: Db) {
    let db = Db::sqlite_with(SqliteJournalMode::Delete).await;
    let backup = Db::sqlite_with(SqliteJournalMode::Delete).await;
    backup.publish(&Task::named("restored")).await;
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder).spawn();
    delivered(&db, db.publish(&Task::named("old")).await.id).await;
    std::fs::rename(options(&backup).get_filename(), options(&db).get_filename()).expect("moves");
    recorder.started(2).await;
    assert_eq!(names(&recorder), ["old", "restored"]);
    all_delivered(&db.reopened().await).await;
    relay.shutdown().await.expect("stops");
}

async fn a_relay_leaves_a_replaced_file_alone_while_the_old_log_remains(db: Db) {
    let file = options(&db).get_filename().to_owned();
    let beside = |suffix: &str| format!("{}{suffix}", file.display());
    db.publish(&Task::named("restored")).await;
    db.execute(&format!("VACUUM INTO '{}'", beside(".backup")))
        .await;
    let backup = std::fs::read(beside(".backup")).expect("reads");
    let recorder = Recorder::succeeding();
    let relay = relay!(db, TASKS, recorder).spawn();
    db.publish_all(&Task::numbered(200)).await;
    all_delivered(&db).await;

    std::fs::rename(beside(".backup"), &file).expect("moves");
    troubled(
        &relay,
        &format!("delete `{}` and `{}`", beside("-wal"), beside("-shm")),
    )
    .await;
    assert!(std::fs::read(&file).expect("reads") == backup);

    for suffix in ["-wal", "-shm"] {
        std::fs::remove_file(beside(suffix)).expect("deletes");
    }
    let restored = db.reopened().await;
    all_delivered(&restored).await;
    let names = names(&recorder);
    assert_eq!(names.iter().filter(|name| *name == "restored").count(), 2);
    let checked = "SELECT count(*) FROM pragma_integrity_check WHERE integrity_check = 'ok'";
    assert_eq!(restored.scalar(checked).await, 1);
    relay.shutdown().await.expect("stops");
}
