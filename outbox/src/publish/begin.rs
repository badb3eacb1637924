//! Begins and abandons a transaction on the application's pool in a way that is safe to cancel.
//!
//! On MySQL, sqlx counts a transaction as open only once BEGIN is answered. If the future is dropped before that, the connection returns
//! to the pool inside the transaction, and the application's next writes on it are never committed. On Postgres and SQLite, sqlx rolls
//! back by itself.

use std::time::Duration;

use futures_util::future::BoxFuture;
use sqlx::{ConnectOptions as _, Connection as _, MySqlPool, MySqlTransaction};
use tokio::{
    runtime::Handle,
    task::JoinHandle,
    time::{sleep, timeout},
};

/// The connection of an abandoned transaction counts as busy if it does not answer within this time.
const TO_ANSWER: Duration = Duration::from_secs(1);

/// The pause between two attempts to close a connection.
const TO_RETRY: Duration = Duration::from_secs(1);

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

/// Rolls back in the background, and closes the connection if a statement was in progress.
///
/// If a statement was dropped while it was being prepared, sqlx misreads all later answers. It may then wait forever, in the rollback or
/// in the pool's own ping, while the transaction keeps its locks and the pool lacks a connection.
pub(super) fn abandon_on_mysql(
    mut tx: MySqlTransaction<'static>,
    pool: MySqlPool,
) -> Option<JoinHandle<()>> {
    Some(Handle::try_current().ok()?.spawn(async move {
        match timeout(TO_ANSWER, tx.ping()).await {
            Ok(Ok(())) => drop(tx.rollback().await),
            // The connection is lost, which the pool notices too.
            Ok(Err(sqlx::Error::Io(_))) => {}
            Ok(Err(_)) | Err(_) => {
                while !pool.is_closed() && close(&mut tx, &pool).await.is_err() {
                    sleep(TO_RETRY).await;
                }
            }
        }
    }))
}

/// Closes the transaction's connection. sqlx's `Transaction` has no method for that, and always returns its connection to the pool, so the
/// connection is exchanged for another one, and then dropped.
async fn close(tx: &mut MySqlTransaction<'static>, pool: &MySqlPool) -> Result<(), sqlx::Error> {
    if let Some(mut idle) = pool.try_acquire() {
        std::mem::swap(&mut **tx, &mut *idle);
        drop(idle.detach());
        return Ok(());
    }
    let options = pool.connect_options();
    let connecting = timeout(pool.options().get_acquire_timeout(), options.connect());
    let mut substitute = connecting.await.or(Err(sqlx::Error::PoolTimedOut))??;
    // The pool's `after_connect` has not run on this connection. The server closes it, so the pool replaces it.
    let _ = sqlx::raw_sql("ROLLBACK RELEASE")
        .execute(&mut substitute)
        .await;
    **tx = substitute;
    Ok(())
}
