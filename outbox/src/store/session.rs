//! One connection that a relay owns.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::{Access, Claims, Executor, HandsOut, Lanes, ListedClaims, Settles};

/// A connection that belongs to a relay. An operation that fails leaves no transaction open.
#[async_trait]
pub(crate) trait Session:
    Claims + Lanes + ListedClaims + Settles + HandsOut + Send + Sync
{
    /// Asks whether the server still answers. No statement.
    async fn ping(&mut self) -> Result<(), sqlx::Error>;

    /// Ends the connection in an orderly way.
    async fn close(self: Box<Self>);

    /// Lends the connection to an operation of [`admin`](super::admin).
    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error>;

    /// How long an operation is [retried](super::retry) while other transactions hold the locks that it needs.
    fn patience(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether anything was committed since the last probe; only where the store has a watch interval.
    async fn changed(&mut self) -> Result<bool, sqlx::Error> {
        Ok(false)
    }

    /// Notifies every listener of this outbox; only where there are
    /// [listeners](super::ListenerFactory).
    async fn test_listeners(&mut self, _test: Uuid) -> Result<(), sqlx::Error> {
        Ok(())
    }
}

/// How long the database may take for an operation of a relay's connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) statement: Duration,
    /// For the lock of a row, where others can be locked one by one.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite locks the whole file")
    )]
    pub(crate) lock: Duration,
}

impl From<Duration> for Limits {
    fn from(timeout: Duration) -> Self {
        Self {
            statement: timeout,
            lock: timeout,
        }
    }
}
