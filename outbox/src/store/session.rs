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
    /// Checks that the server still answers, without running a statement.
    async fn ping(&mut self) -> Result<(), sqlx::Error>;

    /// Closes the connection gracefully.
    async fn close(self: Box<Self>);

    /// Lends the connection to an operation of [`admin`](super::admin).
    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error>;

    /// How long an operation is [retried](super::retry) while other transactions hold the locks that it needs.
    fn patience(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether anything was committed since the last probe. Only stores with a watch interval implement this.
    async fn changed(&mut self) -> Result<bool, sqlx::Error> {
        Ok(false)
    }

    /// Sends a test notification to every listener of this outbox. Only stores with [listeners](super::ListenerFactory) implement
    /// this.
    async fn test_listeners(&mut self, _test: Uuid) -> Result<(), sqlx::Error> {
        Ok(())
    }
}

/// Timeouts for the operations on a relay's connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) statement: Duration,
    /// How long to wait for a row lock, on databases that lock individual rows.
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
