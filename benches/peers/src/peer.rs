//! What a peer has to do for the jobs.

use anyhow::Result;

use crate::payload::Payload;

pub trait Peer {
    type Worker: Worker;

    async fn setup(url: &str) -> Result<()>;

    /// Enqueues all payloads, due at once.
    async fn fill(url: &str, payloads: &[Payload]) -> Result<()>;

    /// How many messages are not yet acknowledged.
    async fn waiting(url: &str) -> Result<i64>;

    /// A connected worker that has not been started.
    async fn worker(url: &str) -> Result<Self::Worker>;
}

/// Its handlers call [`crate::handled::record`] with each payload.
pub trait Worker {
    async fn start(&mut self) -> Result<()>;

    /// Returns when all that was handled is acknowledged in the database.
    async fn stop(self) -> Result<()>;
}
