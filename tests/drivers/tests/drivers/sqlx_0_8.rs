//! sqlx 0.8, beside today's.

use std::time::Duration;

use outbox::publish::{Enlist, Enlisted};
use outbox_tests::{
    Db,
    recorder::{OrderedTask, Task},
    wait::{LONG, within},
};
use sqlx_0_8::Connection as _;

use crate::story::{PAY, TEXT, ask, ended, story};

macro_rules! tests {
    ($name:ident, $database:ident, $connection:ty) => {
        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs a server; run scripts/test"]
        async fn $name() {
            macro_rules! in_tx {
                ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
                    let mut connection =
                        <$connection>::connect(&$db.url()).await.expect("connects");
                    let mut tx = connection.begin().await.expect("begins");
                    sqlx_0_8::query(PAY).execute(&mut *tx).await.expect("pays");
                    ended!(tx, $commit, |$tx| $work)
                }};
            }
            story!(Db::$database().await, in_tx, ask);
        }
    };
}

tests!(a_transaction_on_postgres, postgres, sqlx_0_8::PgConnection);
tests!(a_transaction_on_mariadb, mariadb, sqlx_0_8::MySqlConnection);

/// A repository's method, which does not know whether its caller has begun a transaction.
async fn save(connection: &mut sqlx_0_8::PgConnection) -> Result<(), outbox::Error> {
    Task::named(TEXT).publish(connection).await.map(drop)
}

struct UnitOfWork<'c> {
    tx: sqlx_0_8::Transaction<'c, sqlx_0_8::Postgres>,
}

impl Enlist for UnitOfWork<'_> {
    fn enlist(&mut self) -> Result<Enlisted<'_>, outbox::Error> {
        self.tx.enlist()
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_connection_publishes_only_inside_a_transaction() {
    let db = Db::postgres().await;
    let mut connection = sqlx_0_8::PgConnection::connect(&db.url())
        .await
        .expect("connects");
    for (commits, rows) in [(false, 0), (true, 2)] {
        let mut work = UnitOfWork {
            tx: connection.begin().await.expect("begins"),
        };
        save(&mut work.tx).await.expect("publishes");
        Task::named(TEXT)
            .publish(&mut work)
            .await
            .expect("publishes");
        let UnitOfWork { tx } = { work };
        if commits {
            tx.commit().await.expect("commits")
        } else {
            drop(tx)
        }
        assert!(
            save(&mut connection)
                .await
                .expect_err("is refused")
                .is_not_in_transaction()
        );
        assert_eq!(db.count("1 = 1").await, rows);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_publish_announces_its_route_as_with_the_current_sqlx() {
    const LOCK: &str = "SELECT objid::bigint FROM pg_locks WHERE locktype = 'advisory' AND classid = x'6f757462'::int \
        AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
    let db = Db::postgres().await;
    let mut connection = sqlx_0_8::PgConnection::connect(&db.url())
        .await
        .expect("connects");
    // A publisher's shared lock shows the number of the channel. A waiting relay holds that lock exclusively.
    let mut tx = connection.begin().await.expect("begins");
    save(&mut tx).await.expect("publishes");
    let number = db.scalar(LOCK).await;
    tx.rollback().await.expect("rolls back");
    let mut listener = sqlx_0_8::postgres::PgListener::connect(&db.url())
        .await
        .expect("connects");
    listener
        .listen(&format!("outbox_{number:08x}"))
        .await
        .expect("listens");
    let lock = sqlx_0_8::query("SELECT pg_advisory_lock(x'6f757462'::int, $1::bit(32)::int)");
    lock.bind(number)
        .execute(&mut listener)
        .await
        .expect("locks");

    let (task, ordered) = (
        Task::named(TEXT),
        OrderedTask {
            name: TEXT.to_owned(),
            number: 1,
        },
    );
    let (task, ordered) = (task.publication(), ordered.publication());
    for (messages, has_route) in [
        (vec![&task], true),
        (vec![&ordered, &ordered], true),
        (vec![&task, &ordered], false),
    ] {
        db.publish_all(&messages).await;
        let expected = within(LONG, listener.recv()).await.expect("is notified");
        let mut tx = connection.begin().await.expect("begins");
        db.outbox()
            .publish_all(messages, &mut tx)
            .await
            .expect("publishes");
        tx.commit().await.expect("commits");
        let heard = within(LONG, listener.recv()).await.expect("is notified");
        assert_eq!(
            (heard.payload(), heard.payload().starts_with("due ")),
            (expected.payload(), has_route)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lock_timeout_on_mariadb_is_retryable() {
    let (db, task) = (Db::mariadb().await, Task::named(TEXT));
    let (keyed, mut holder) = (
        task.publication().dedup_key("one", Duration::ZERO),
        db.begin().await,
    );
    db.outbox()
        .publish(&keyed, &mut holder)
        .await
        .expect("publishes");
    let mut connection = sqlx_0_8::MySqlConnection::connect(&db.url())
        .await
        .expect("connects");
    let mut tx = connection.begin().await.expect("begins");
    sqlx_0_8::query("SET innodb_lock_wait_timeout = 1")
        .execute(&mut *tx)
        .await
        .expect("is set");
    let error = db
        .outbox()
        .publish(&keyed, &mut tx)
        .await
        .expect_err("times out");
    assert!(error.is_retryable(), "{error}");
    tx.rollback().await.expect("rolls back");
    holder.rollback().await;
    db.remove().await;
}
