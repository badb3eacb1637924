//! Begins and abandons a transaction on the application's pool in a way that is safe to cancel.
//!
//! On MySQL, sqlx counts a transaction as open only once BEGIN is answered. If the future is dropped before that, the connection returns
//! to the pool inside the transaction, and the application's next writes on it are never committed. On Postgres and SQLite, sqlx rolls
//! back by itself.

use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::{Connection as _, MySqlPool, MySqlTransaction};
use tokio::runtime::Handle;

/// How long the check of an abandoned transaction waits for the statement in progress.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

type Begun = Result<MySqlTransaction<'static>, sqlx::Error>;

/// Completes a dropped BEGIN in the background. Its transaction is then dropped, which rolls it back.
struct Unfinished(Option<BoxFuture<'static, Begun>>);

pub(super) async fn on_mysql(pool: &MySqlPool) -> Begun {
    let pool = pool.clone();
    let mut unfinished = Unfinished(None);
    let begun = unfinished
        .0
        .insert(Box::pin(async move { pool.begin().await }))
        .await;
    unfinished.0 = None;
    begun
}

impl Drop for Unfinished {
    fn drop(&mut self) {
        if let Some(begin) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(async { drop(begin.await) });
        }
    }
}

/// Makes a rollback possible. If a statement was dropped while it was being prepared, sqlx misreads all later answers. Its own rollback
/// would then wait forever, and the pool would lose the connection's slot.
pub(super) async fn recover_on_mysql(tx: &mut MySqlTransaction<'static>) {
    if tx.ping().await.is_err() {
        // The server closes the connection, so the pool replaces it.
        let _ = sqlx::raw_sql("ROLLBACK RELEASE").execute(&mut **tx).await;
    }
}

/// Rolls back in the background.
pub(super) fn abandon_on_mysql(mut tx: MySqlTransaction<'static>) {
    if let Ok(runtime) = Handle::try_current() {
        runtime.spawn(tokio::time::timeout(CHECK_TIMEOUT, async move {
            recover_on_mysql(&mut tx).await
        }));
    }
}
