//! Other drivers do not harm the application's transactions either.

use std::time::Duration;

use diesel::{
    Connection as _, MysqlConnection, SqliteConnection, connection::SimpleConnection as _,
};
use outbox::Publish as _;
use outbox_tests::{Db, recorder::Task};
use sea_orm::{
    ConnectionTrait as _, Database, SqliteTransactionMode, TransactionOptions,
    TransactionTrait as _,
};

/// Makes SQLite roll the transaction back.
const CONFLICT: &str = "INSERT INTO orders VALUES (1), (1)";

#[tokio::test(flavor = "multi_thread")]
async fn no_driver_publishes_after_sqlite_has_rolled_back() {
    let (db, task) = (Db::sqlite().await, Task::named("undone"));
    db.execute("CREATE TABLE orders (id UNIQUE ON CONFLICT ROLLBACK)")
        .await;
    let (file, mut refusals) = (db.url().replace("sqlite://", ""), Vec::new());

    // Each transaction begins as the manual says.
    let mut connection = SqliteConnection::establish(&file).expect("connects");
    let _ = connection.immediate_transaction(|tx| {
        tx.batch_execute(CONFLICT).expect_err("rolls back");
        refusals.push(task.publish_sync(tx));
        Ok::<_, diesel::result::Error>(())
    });

    let mut connection = rusqlite::Connection::open(&file).expect("opens");
    let tx = connection.transaction_with_behavior(rusqlite::TransactionBehavior::Immediate);
    let mut tx = tx.expect("begins");
    tx.execute_batch(CONFLICT).expect_err("rolls back");
    refusals.push(task.publish_sync(&mut tx));

    let connection = Database::connect(db.url()).await.expect("connects");
    let options = TransactionOptions {
        sqlite_transaction_mode: Some(SqliteTransactionMode::Immediate),
        ..TransactionOptions::default()
    };
    let mut tx = connection
        .begin_with_options(options)
        .await
        .expect("begins");
    tx.execute_unprepared(CONFLICT)
        .await
        .expect_err("rolls back");
    refusals.push(task.publish(&mut tx).await);
    tx.commit().await.expect_err("has ended");

    assert_eq!(refusals.len(), 3);
    // Diesel notices the rollback itself, and refuses every further statement.
    let of_diesel = refusals.remove(0).expect_err("would commit");
    assert!(of_diesel.to_string().contains("rolled back"), "{of_diesel}");
    for refusal in refusals {
        let error = refusal.expect_err("would commit");
        assert!(error.is_not_in_transaction(), "{error}");
    }
    assert_eq!(db.count("1 = 1").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_duplicate_of_another_driver_blocks_no_publisher_on_mariadb() {
    let (db, task) = (Db::mariadb().await, Task::named("keyed"));
    let keyed = task.publication().dedup_key("é🦀", Duration::ZERO);
    db.publish(&keyed).await;
    let connect = || MysqlConnection::establish(&db.url()).expect("connects");
    let (mut first, mut second) = (connect(), connect());
    second
        .batch_execute("SET innodb_lock_wait_timeout = 1")
        .expect("is set");
    for setting in ["OFF", "ON"] {
        let set = format!("SET autocommit = 1 /*M! , innodb_snapshot_isolation = {setting} */");
        first.batch_execute(&set).expect("is set");
        first
            .transaction(|first| {
                assert!(keyed.publish_sync(first)?.is_duplicate());
                second.transaction(|second| {
                    Ok::<_, Box<dyn std::error::Error>>(task.publish_sync(second)?)
                })
            })
            .expect("does not wait");
        // With snapshot isolation, a taken key locks the gap before it, which this key bounds.
        db.publish(&task.publication().dedup_key("a", Duration::ZERO))
            .await;
    }
    db.remove().await;
}

/// MySQL skips the setting, and never fails such an UPDATE.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_publish_of_another_driver_starts_no_snapshot_on_mariadb() {
    const SELL: &str = "UPDATE stock SET sold = sold + 1";
    let (db, task) = (Db::mariadb().await, Task::named("keyed"));
    db.execute("CREATE TABLE orders (id INT); CREATE TABLE stock AS SELECT 0 AS sold")
        .await;
    let connect = || MysqlConnection::establish(&db.url()).expect("connects");
    let (mut request, mut other) = (connect(), connect());
    request
        .batch_execute("SET autocommit = 1 /*M! , innodb_snapshot_isolation = ON */")
        .expect("is set");
    let keyed = task.publication().dedup_key("é🦀", Duration::ZERO);
    for (publication, is_duplicate) in [
        (task.publication(), false),
        (keyed.clone(), false),
        (keyed, true),
    ] {
        request
            .transaction(|tx| {
                tx.batch_execute("INSERT INTO orders VALUES (1)")?;
                assert_eq!(publication.publish_sync(tx)?.is_duplicate(), is_duplicate);
                other.batch_execute(SELL)?;
                Ok::<_, Box<dyn std::error::Error>>(tx.batch_execute(SELL)?)
            })
            .expect("commits");
    }
    assert_eq!(db.count("1 = 1").await, 2);
    db.remove().await;
}
