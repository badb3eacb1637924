//! diesel and rusqlite, which block.

use diesel::{
    Connection as _, MariadbConnection, MysqlConnection, PgConnection, SqliteConnection,
    connection::SimpleConnection as _, result::Error as Refused,
};
use outbox::{Error, Publish as _, publish::blocking};
use outbox_tests::{Db, recorder::Task};

use crate::story::{PAY, prepare, rows, story};

/// Asks where the driver blocks.
macro_rules! ask {
    ($tx:ident, |$enlisted:ident| $call:expr) => {
        blocking($tx, |$enlisted| $call)
    };
    (enlisted $tx:ident, |$enlisted:ident| $call:expr) => {
        blocking($tx, |$enlisted| $call)
    };
}

macro_rules! tests {
    ($($(#[$ignore:meta])? $name:ident, $database:ident, $connection:ty, $patience:expr $(, $scheme:literal)?;)+) => {$(
        #[tokio::test(flavor = "multi_thread")]
        $(#[$ignore])?
        async fn $name() {
            macro_rules! in_tx {
                ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
                    let url = $db.url()$(.replace("mysql:", $scheme))?;
                    let connection = <$connection>::establish(url.trim_start_matches("sqlite://"));
                    let mut connection = connection.expect("connects");
                    connection.batch_execute($patience).expect("is set");
                    let mut done = None;
                    let ended = connection.transaction(|$tx| {
                        $tx.batch_execute(PAY)?;
                        done = Some($work);
                        if $commit { Ok(()) } else { Err(Refused::RollbackTransaction) }
                    });
                    assert_eq!(ended.is_ok(), $commit);
                    done.expect("has run")
                }};
            }
            story!(Db::$database().await, in_tx, ask);
        }
    )+};
}

tests! {
    #[ignore = "needs a server; run scripts/test"]
    a_transaction_of_diesel_on_postgres, postgres, PgConnection, "SET lock_timeout = '10s'";
    #[ignore = "needs a server; run scripts/test"]
    a_transaction_of_diesel_on_mariadb, mariadb, MysqlConnection, "SET innodb_lock_wait_timeout = 10";
    #[ignore = "needs a server; run scripts/test"]
    a_transaction_of_diesels_mariadb_backend, mariadb, MariadbConnection, "SET innodb_lock_wait_timeout = 10", "mariadb:";
    // By itself, diesel does not wait for whoever else writes to the file.
    a_transaction_of_diesel_on_sqlite, sqlite, SqliteConnection, "PRAGMA busy_timeout = 10000";
}

macro_rules! in_rusqlite {
    ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
        let file = $db.url().replace("sqlite://", "");
        let mut connection = rusqlite::Connection::open(file).expect("opens");
        let mut tx = connection.transaction().expect("begins");
        tx.execute(PAY, []).expect("pays");
        let $tx = &mut tx;
        let done = $work;
        if $commit {
            tx.commit().expect("commits")
        } else {
            tx.rollback().expect("rolls back")
        }
        done
    }};
}

#[tokio::test(flavor = "multi_thread")]
async fn publish_works_in_a_rusqlite_transaction() {
    story!(Db::sqlite().await, in_rusqlite, ask);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_thread_without_a_runtime_publishes() {
    let db = Db::postgres().await;
    prepare(&db).await;
    let url = db.url();
    let thread = std::thread::spawn(move || {
        let mut connection = PgConnection::establish(&url).expect("connects");
        let alone = Task::named("alone").publish_sync(&mut connection);
        assert!(alone.expect_err("is refused").is_not_in_transaction());
        connection.transaction(|connection| {
            connection.batch_execute(PAY)?;
            Task::named("one").publish_sync(connection)?;
            Task::publish_all_sync(&Task::numbered(2), connection)?;
            Ok::<_, Failed>(())
        })
    });
    thread.join().expect("ends").expect("commits");
    assert_eq!(rows(&db).await, (1, 3));
    db.remove().await;
}

/// As applications have them.
#[derive(Debug)]
#[expect(dead_code, reason = "the reason is read when a test fails")]
enum Failed {
    Diesel(Refused),
    Outbox(Error),
}

impl From<Refused> for Failed {
    fn from(error: Refused) -> Self {
        Self::Diesel(error)
    }
}

impl From<Error> for Failed {
    fn from(error: Error) -> Self {
        Self::Outbox(error)
    }
}
