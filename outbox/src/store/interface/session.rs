//! One connection that a relay owns.

use std::{collections::BTreeMap, time::Duration};

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    row::{lane::LaneKey, route::Queue},
    store::{
        Access, Claims, DbTime, Decide, Earlier, Entry, Executor, FansOut, FirstInQueue, KeyQueue,
        LaneOverview, Lanes, LeaseId, ListedClaims, LiveRelay, Recorded, Registration, ServerId,
        ServerStatus, Settles, Started, Subscribed, Subscription, Unavailable, WatchedQueue,
        retry::retry,
    },
};

/// A connection that belongs to a relay. An operation that fails leaves no transaction open.
///
/// Every operation on which a delivery depends is a method of this trait, so a relay can run on a store without SQL. The provided
/// methods run the operations of the same names in [`portable`](crate::store::portable).
#[async_trait]
pub(crate) trait Session:
    Claims + Lanes + ListedClaims + Settles + FansOut + Send + Sync
{
    /// Checks that the server still answers, without running a statement.
    async fn ping(&mut self) -> Result<(), sqlx::Error>;

    /// Closes the connection gracefully.
    async fn close(self: Box<Self>);

    /// Lends the connection to an operation of [`portable`](crate::store::portable).
    async fn executor(&mut self, access: Access) -> Result<Executor<'_>, sqlx::Error>;

    /// The server that answered when the session was opened.
    fn server(&self) -> ServerId {
        ServerId::default()
    }

    async fn server_status(&mut self) -> Result<ServerStatus, sqlx::Error> {
        self.now().await.map(ServerStatus::writable)
    }

    /// How long an operation is [retried](crate::store::retry) while other transactions hold the locks that it needs.
    fn patience(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether anything was committed since the last probe or call. Only stores with a watch interval implement this.
    async fn changed(&mut self) -> Result<bool, sqlx::Error> {
        Ok(false)
    }

    /// Sends a test notification to every listener of this outbox. Only stores with [listeners](crate::store::ListenerFactory) implement
    /// this.
    async fn test_listeners(&mut self, _test: Uuid) -> Result<(), sqlx::Error> {
        Ok(())
    }

    /// Sends [`Notification::Look`](crate::store::Notification::Look), if the database has notifications.
    async fn notify_relays(&mut self) -> Result<(), sqlx::Error> {
        Ok(())
    }

    /// Lists the versions that wait in a lane or in a key's queue. It includes at least that of the first row, or the lowest and the highest.
    async fn waiting_versions(
        &mut self,
        queue: Queue,
        lane: usize,
        key: Option<LaneKey>,
    ) -> Result<Vec<u32>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let result = db.waiting_versions(queue, lane, key).await;
        db.end(result).await
    }

    /// Records that this relay is alive and what it serves. Deletes the relays that were not seen for `forget`.
    async fn register(
        &mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        forget: Duration,
    ) -> Result<(), sqlx::Error> {
        retry!(self.patience(), "register", async {
            let db = self.executor(Access::Write).await?;
            db.register(relay, registration, forget).await
        })
    }

    async fn is_registered(&mut self, relay: Uuid, since: DbTime) -> Result<bool, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.has_relay(relay, since).await
    }

    async fn heartbeat(
        &mut self,
        relay: Uuid,
        registration: &Registration<'_>,
        forget: Duration,
    ) -> Result<bool, sqlx::Error> {
        retry!(self.patience(), "register", async {
            let db = self.executor(Access::Write).await?;
            db.heartbeat(relay, registration, forget).await
        })
    }

    async fn live_relays(&mut self) -> Result<Vec<LiveRelay>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.live_relays().await
    }

    async fn unregister(&mut self, relay: Uuid) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        db.unregister(relay).await
    }

    async fn topics(&mut self) -> Result<BTreeMap<String, Recorded>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.topics().await
    }

    /// Writes what `decide` returns, in one transaction that no other start overlaps.
    async fn start(&mut self, decide: &Decide<'_>) -> Result<Started, sqlx::Error> {
        retry!(self.patience(), "register", async {
            let mut db = self.executor(Access::Transaction).await?;
            let result = db.start(decide).await;
            db.end(result).await
        })
    }

    async fn subscribers(&mut self) -> Result<Vec<Subscribed>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.subscribers().await
    }

    /// Adds those of these subscribers that are missing, and returns their queues. Named handlers must come first.
    async fn subscribe(
        &mut self,
        wanted: &[Subscription<'_>],
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        retry!(self.patience(), "register", async {
            let mut db = self.executor(Access::Transaction).await?;
            let result = db.join(wanted).await;
            db.end(result).await
        })
    }

    async fn environment(&mut self) -> Result<Option<String>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.environment().await
    }

    /// Assigns the tables to an environment, unless they have one.
    async fn adopt(&mut self, name: &str, entry: &Entry) -> Result<bool, sqlx::Error> {
        retry!(self.patience(), "register", async {
            let db = self.executor(Access::Transaction).await?;
            db.adopt(name, true, entry).await
        })
    }

    async fn report_outage(
        &mut self,
        unavailable: &Unavailable,
        left: Duration,
    ) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        db.report_outage(unavailable, left).await
    }

    /// Records that a claimed row of an ordered topic is about to have its isolated run, so that a crash counts against it.
    async fn mark_isolated(&mut self, lease: LeaseId) -> Result<(), sqlx::Error> {
        let db = self.executor(Access::Write).await?;
        db.mark_isolated(lease).await
    }

    async fn lane_overview(
        &mut self,
        relay: Uuid,
        queues: &[WatchedQueue],
        is_poll: bool,
    ) -> Result<Vec<LaneOverview>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.lane_overview(relay, queues, is_poll).await
    }

    async fn waits_in_lanes(&mut self, queues: &[Queue]) -> Result<Vec<Queue>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let result = db.waits_in_lanes(queues).await;
        db.end(result).await
    }

    /// Finds the message that blocks each of these keys, without counting the others.
    async fn first_in_queues(
        &mut self,
        queues: &[KeyQueue],
    ) -> Result<BTreeMap<KeyQueue, FirstInQueue>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let result = db.first_in_queues(queues, 1).await;
        db.end(result).await
    }

    async fn group_queues(
        &mut self,
        queue: Queue<&str>,
    ) -> Result<Vec<Queue<String>>, sqlx::Error> {
        let db = self.executor(Access::Read).await?;
        db.group_queues(queue).await
    }

    /// Returns the first undelivered message that each of these keys has in these queues, if it was due by `until`. A missing key
    /// counts as the empty key.
    async fn earlier(
        &mut self,
        queues: &[Queue<String>],
        keys: &[&str],
        until: DbTime,
    ) -> Result<Vec<Earlier>, sqlx::Error> {
        if queues.is_empty() {
            return Ok(Vec::new());
        }
        let mut db = self.executor(Access::Read).await?;
        let result = db.earlier(queues, keys, until).await;
        db.end(result).await
    }
}

/// Limits for the operations on a relay's connection.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) statement: Duration,
    /// How long to wait for a row lock, on databases that lock individual rows.
    pub(crate) lock: Duration,
    /// Opens the connection even if the database is set read-only.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        allow(dead_code, reason = "SQLite has no such setting")
    )]
    pub(crate) ignores_read_only: bool,
    /// The owner replaces the session if the server has closed it for being idle.
    #[cfg_attr(
        not(feature = "mysql"),
        allow(dead_code, reason = "only MySQL has to close idle sessions")
    )]
    pub(crate) is_replaceable: bool,
}

impl From<Duration> for Limits {
    fn from(timeout: Duration) -> Self {
        Self {
            statement: timeout,
            lock: timeout,
            ignores_read_only: false,
            is_replaceable: false,
        }
    }
}
