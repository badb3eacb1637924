//! Begins a transaction on the application's pool in a way that is safe to cancel.
//!
//! On MySQL, sqlx counts a transaction as open only once BEGIN is answered. If the future is dropped before that, the connection returns
//! to the pool inside the transaction, and the application's next writes on it are never committed. On Postgres and SQLite, sqlx rolls
//! back by itself.

use futures_util::future::BoxFuture;
use sqlx::{MySqlPool, MySqlTransaction};
use tokio::runtime::Handle;

type Begun = Result<MySqlTransaction<'static>, sqlx::Error>;

/// Completes a dropped BEGIN in the background. Its transaction is then dropped, which rolls it back.
struct Unfinished(Option<BoxFuture<'static, Begun>>);

pub(super) async fn on_mysql(pool: &MySqlPool) -> Begun {
    let (pool, mut unfinished) = (pool.clone(), Unfinished(None));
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
