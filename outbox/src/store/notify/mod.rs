//! Notifications of commits, for relays that would otherwise wait for their next poll.

pub(super) mod announcement;
pub(super) mod wake;

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use super::Announcement;
use crate::Error;

/// Opens listeners, and the gate by which publishers learn whether to notify.
///
/// The server ends each of these sessions if the client sends nothing for `silence`.
#[async_trait]
pub(crate) trait ListenerFactory: Send + Sync {
    /// Opens a listener on a new connection. Returns `None` if the connection has no dedicated session to listen on.
    async fn open(&self, silence: Duration) -> Result<Option<Box<dyn Listener>>, Error>;

    /// Opens the gate on a new connection.
    async fn notify_gate(&self, silence: Duration) -> Result<Box<dyn NotifyGate>, Error>;
}

/// A connection that receives notifications. It must not be used after an error.
#[async_trait]
pub(crate) trait Listener: Send {
    /// Waits for the next notification. Safe to cancel.
    async fn next(&mut self) -> Result<Notification, Error>;

    /// Checks that the server still answers. With `may_lead`, also tries to become the notify leader.
    async fn ping(&mut self, may_lead: bool) -> Result<Pong, Error>;

    /// If this relay is the notify leader, lets another one take over at once.
    async fn resign(&mut self) -> Result<(), Error>;
}

/// Turns publishers' notifications off under heavy load, because a NOTIFY in every transaction would serialize all commits in the
/// database. The gate must not be used after an error.
#[async_trait]
pub(crate) trait NotifyGate: Send {
    /// Turns notifications on. Returns false if a transaction that published without notifying is still open.
    async fn enable(&mut self) -> Result<bool, Error>;

    /// Like `enable`, but waits up to `timeout` for such transactions to end. Publishers already notify during the wait.
    async fn enable_within(&mut self, timeout: Duration) -> Result<bool, Error>;

    /// Makes all relays check for messages that were published without a notification.
    async fn notify_all(&mut self) -> Result<(), Error>;

    /// Whether a commit is waiting for another commit because both notify.
    async fn has_queue(&mut self) -> Result<bool, Error>;

    /// Turns notifications off.
    async fn disable(&mut self) -> Result<(), Error>;

    /// Checks that the server still answers.
    async fn ping(&mut self) -> Result<(), Error>;
}

/// An event that a listener receives.
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "only Postgres has listeners")
)]
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Notification {
    /// A message was published, or became claimable in another way. A publisher may say where it is.
    Published(Option<Announcement>),
    /// Messages may have been published without a notification.
    Poll,
    /// Like `Poll`, and another relay may have released lanes, resigned as the notify leader, or changed its entry in the register.
    Look,
    /// A relay tests its listener.
    Test(Uuid),
    /// The connection was lost.
    Lost,
}

/// The answer to [`Listener::ping`].
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Pong {
    /// The relay remains the notify leader until it resigns or its connection ends.
    pub(crate) is_leader: bool,
    /// The server's queue of notifications is at least half full. Once it is full, every transaction that notifies fails.
    pub(crate) is_queue_filling: bool,
}
