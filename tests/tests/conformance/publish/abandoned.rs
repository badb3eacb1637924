//! The connection of a handler's transaction that ends without a commit.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use futures_util::FutureExt as _;
use outbox::{Delivery, HandlerError, Router, State, handle::Committed};
use outbox_tests::{
    Db, on_every_database, relay,
    wait::{LONG, within},
};
use sqlx::{
    AssertSqlSafe, Connection as _, Executor as _, MySqlConnection, MySqlPool, SqlSafeStr as _,
};

use crate::support::drained;

on_every_database! {
    mariadb: [only_a_transaction_that_is_dropped_during_a_statement_closes_its_connection],
}

#[outbox::message(topic = "lab.abandoned")]
struct Abandoned {
    is_busy: bool,
}

#[derive(Clone)]
struct App {
    pool: MySqlPool,
    used: Arc<Mutex<u64>>,
    was_preparing: Arc<AtomicBool>,
}

async fn id_of(connection: &mut MySqlConnection) -> sqlx::Result<u64> {
    let id = sqlx::query_scalar("SELECT CAST(CONNECTION_ID() AS UNSIGNED)");
    id.fetch_one(connection).await
}

/// Makes the next prepared statement get the number 252, with which sqlx takes an unread answer for the start of a longer one.
async fn use_up_statement_numbers(connection: &mut MySqlConnection) -> sqlx::Result<()> {
    let count = "SHOW SESSION STATUS LIKE 'Com_stmt_prepare'";
    for number in 0.. {
        let (_, prepared): (String, String) =
            sqlx::query_as(count).fetch_one(&mut *connection).await?;
        if prepared == "251" {
            break;
        }
        let sql = AssertSqlSafe(format!("SELECT {number}"));
        connection.prepare(sql.into_sql_str()).await?;
    }
    Ok(())
}

#[outbox::handler]
async fn give_up(
    message: Abandoned,
    State(app): State<App>,
    delivery: Delivery,
) -> Result<Committed, HandlerError> {
    let mut tx = delivery.begin(&app.pool).await?;
    let id = id_of(&mut tx).await?;
    *app.used.lock().expect("not poisoned") = id;
    if message.is_busy {
        use_up_statement_numbers(&mut tx).await?;
        tx.clear_cached_statements().await?;
        let statement = sqlx::query("SELECT 1, 2, 3, 4, 5, 6, 7, SLEEP(0.1)").execute(&mut *tx);
        assert!(
            tokio::task::unconstrained(statement)
                .now_or_never()
                .is_none()
        );
        // If this thread is preempted, the server's first answer arrives within that one poll.
        app.was_preparing
            .store(tx.cached_statements_size() == 0, SeqCst);
    }
    Err(HandlerError::dead_letter("gave up"))
}

static ROUTER: Router<App> = outbox::router![give_up];

async fn only_a_transaction_that_is_dropped_during_a_statement_closes_its_connection(db: Db) {
    // With one connection, the pool has no other that could take its place.
    for (size, is_busy) in [(1, false), (1, true), (2, true)] {
        let Db::Mysql(own) = db.another_pool(size).await else {
            unreachable!("this test is for MariaDB")
        };
        let connections = async || {
            let mut held = Vec::new();
            let mut ids = Vec::new();
            for _ in 0..size {
                let mut connection = own.pool.acquire().await.expect("the pool is whole");
                ids.push(id_of(&mut connection).await.expect("answers"));
                held.push(connection);
            }
            ids
        };
        connections().await;
        let app = App {
            pool: own.pool.clone(),
            used: Arc::default(),
            was_preparing: Arc::default(),
        };
        db.publish(&Abandoned { is_busy }).await;
        let counts = within(LONG, drained(&relay!(db, ROUTER, app.clone()))).await;
        assert_eq!(counts.dead, 1);
        let used = *app.used.lock().expect("not poisoned");
        let is_closed = !within(LONG, connections()).await.contains(&used);
        assert_eq!(is_closed, app.was_preparing.load(SeqCst));
        own.pool.close().await;
    }
}
