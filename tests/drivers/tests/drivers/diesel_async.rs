//! diesel-async, which lends the same connection in a transaction and outside of one.

use diesel::result::Error as Refused;
use diesel_async::{
    AsyncConnection as _, AsyncMariadbConnection, AsyncMysqlConnection, AsyncPgConnection,
    SimpleAsyncConnection as _,
};
use outbox::driver::DieselGuard;
use outbox_tests::{Db, recorder::Task};

use crate::story::{PAY, ask, prepare, rows, story};

macro_rules! tests {
    ($($name:ident, $database:ident, $connection:ty $(, $scheme:literal)?;)+) => {$(
        #[tokio::test(flavor = "multi_thread")]
        #[ignore = "needs a server; run scripts/test"]
        async fn $name() {
            macro_rules! in_tx {
                ($db:expr, $commit:literal, |$tx:ident| $work:block) => {{
                    let url = $db.url()$(.replace("mysql:", $scheme))?;
                    let connection = <$connection>::establish(&url).await;
                    let (mut connection, mut done) = (connection.expect("connects"), None);
                    let ended = connection.transaction(async |$tx| {
                        $tx.batch_execute(PAY).await?;
                        done = Some($work);
                        if $commit { Ok(()) } else { Err(Refused::RollbackTransaction) }
                    });
                    assert_eq!(ended.await.is_ok(), $commit);
                    done.expect("has run")
                }};
            }
            story!(Db::$database().await, in_tx, ask);
        }
    )+};
}

tests! {
    a_transaction_on_postgres, postgres, AsyncPgConnection;
    a_transaction_on_mariadb, mariadb, AsyncMysqlConnection;
    a_transaction_of_the_mariadb_backend, mariadb, AsyncMariadbConnection, "mariadb:";
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_connection_without_a_transaction_is_refused() {
    let db = Db::postgres().await;
    prepare(&db).await;
    let connection = AsyncPgConnection::establish(&db.url()).await;
    let mut connection = connection.expect("connects");
    let refused = Task::named("alone").publish(&mut connection);
    assert!(
        refused
            .await
            .expect_err("is refused")
            .is_not_in_transaction()
    );
    assert_eq!(rows(&db).await, (0, 0));
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_publish_after_a_cancelled_transaction_is_refused() {
    let db = Db::postgres().await;
    prepare(&db).await;
    for is_in_commit in [true, false] {
        let mut connection = AsyncPgConnection::establish(&db.url())
            .await
            .expect("connects");
        let (reached, cancel) = tokio::sync::oneshot::channel();
        let work = async |tx: &mut AsyncPgConnection| {
            // A cursor with HOLD runs its query during the commit.
            tx.batch_execute("DECLARE slow CURSOR WITH HOLD FOR SELECT pg_sleep(1)")
                .await?;
            reached.send(()).expect("the test waits");
            if !is_in_commit {
                std::future::pending::<()>().await;
            }
            Ok::<_, Refused>(())
        };
        let transaction = async {
            if is_in_commit {
                connection.transaction(work).await
            } else {
                DieselGuard::new(&mut connection)
                    .transaction(async |tx| work(tx).await)
                    .await
            }
        };
        tokio::select! {
            biased;
            _ = cancel => {}
            ended = transaction => panic!("{ended:?}"),
        }
        let published = Task::named("late").publish(&mut connection).await;
        assert!(published.expect_err("is refused").is_not_in_transaction());
    }
    assert_eq!(rows(&db).await, (0, 0));
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lock_timeout_is_retryable() {
    let db = Db::postgres().await;
    let mut holder = db.begin().await;
    holder.execute("LOCK TABLE outbox").await;
    let mut connection = AsyncPgConnection::establish(&db.url())
        .await
        .expect("connects");
    let ended = connection.transaction(async |tx| {
        tx.batch_execute("SET LOCAL lock_timeout = 1").await?;
        let error = Task::named("late")
            .publish(tx)
            .await
            .expect_err("times out");
        assert!(error.is_retryable(), "{error}");
        Err::<(), _>(Refused::RollbackTransaction)
    });
    assert_eq!(ended.await, Err(Refused::RollbackTransaction));
    holder.rollback().await;
    db.remove().await;
}
