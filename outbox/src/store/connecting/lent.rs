//! Connections that the library borrows from the application's pool for one call.

use std::ops::{Deref, DerefMut};

use sqlx::{Database, Pool, pool::PoolConnection};

/// A pooled connection that is closed on drop, unless the call completes.
///
/// The application may drop a call's future at any await point. That can leave a transaction open, a setting changed or a response
/// unread, which would affect the application's next statement on the connection.
pub(in crate::store) struct Lent<DB: Database> {
    connection: PoolConnection<DB>,
    over: bool,
}

impl<DB: Database> Lent<DB> {
    pub(in crate::store) async fn of(pool: &Pool<DB>) -> Result<Self, sqlx::Error> {
        let connection = pool.acquire().await?;
        Ok(Self {
            connection,
            over: false,
        })
    }

    /// Returns the connection to the pool. Call this only when no operation is in progress on it.
    pub(in crate::store) fn back(mut self) {
        self.over = true;
    }
}

impl<DB: Database> Deref for Lent<DB> {
    type Target = DB::Connection;

    fn deref(&self) -> &Self::Target {
        &self.connection
    }
}

impl<DB: Database> DerefMut for Lent<DB> {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.connection
    }
}

impl<DB: Database> Drop for Lent<DB> {
    fn drop(&mut self) {
        if !self.over {
            self.connection.close_on_drop();
        }
    }
}
