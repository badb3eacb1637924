//! The connection that all batches share. It is replaced when it fails.

use std::{io, sync::Arc, time::Duration};

use futures_util::future::try_join;
use outbox::HandlerError;
use parking_lot::{Mutex, MutexGuard};
use redis::{AsyncConnectionConfig, Client, InfoDict, RedisError, aio::MultiplexedConnection};
use tokio::{sync::OnceCell, time::timeout};

use crate::classify;

/// Timeout for connecting.
const TO_CONNECT: Duration = Duration::from_secs(5);

/// Maximum time to wait for the server's next reply.
pub(crate) const TO_ANSWER: Duration = Duration::from_secs(10);

/// Why Redis may not reply.
pub(crate) const USUAL_CAUSES: &str = "check the network, and whether the server is paused, runs a slow command or waits for its disk";

/// An attempt to connect. All calls that wait for it get its result.
type Attempt = OnceCell<Result<Ready, RedisError>>;

pub(crate) struct CurrentConnection {
    client: Client,
    current: Mutex<Arc<Attempt>>,
    /// The server's last answer, which stays valid while the server withholds a newer one.
    known: Mutex<Option<Settings>>,
}

/// The ways of losing entries that the application accepts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Allowed {
    pub(crate) eviction: bool,
    /// A crash of a server that has no append-only file.
    pub(crate) loss: bool,
}

/// A connection on which the server has just replied.
#[derive(Clone)]
struct Ready {
    connection: MultiplexedConnection,
    /// The error with which the server has replied, if it has not shown its settings.
    settings: Result<Settings, RedisError>,
}

/// What decides whether the server keeps its streams. A setting that the server does not report counts as safe.
#[derive(Clone)]
struct Settings {
    /// The server's eviction policy, if that policy can delete a stream.
    evicts_by: Option<String>,
    has_no_file: bool,
    /// Redis reports the append-only file as turned off while it replays that file.
    is_loading: bool,
}

impl Settings {
    /// An unsafe eviction policy is reported as `unavailable`, so that the service still starts and only the affected topics wait.
    fn check(&self, allowed: Allowed) -> Result<(), HandlerError> {
        if self.is_loading && !allowed.loss {
            return Err(HandlerError::unavailable("Redis is loading its data"));
        }
        if self.has_no_file && !allowed.loss {
            return Err(HandlerError::dead_letter(
                "Redis has `appendonly no`, so a crash loses delivered messages; set `appendonly yes` on the server, or set \
                 `allow_loss` to true to accept the loss, as you must if your provider has no such setting",
            ));
        }
        match &self.evicts_by {
            Some(policy) if !allowed.eviction => Err(HandlerError::unavailable(format!(
                "Redis has `maxmemory-policy {policy}` and deletes streams when its memory is full; set the policy to \
                 `noeviction`, or set `allow_eviction` to true to accept the loss"
            ))),
            _ => Ok(()),
        }
    }
}

impl CurrentConnection {
    pub(crate) fn new(client: Client) -> Self {
        #[cfg(feature = "tls-rustls")]
        if let redis::ConnectionAddr::TcpTls { .. } = client.get_connection_info().addr() {
            // The client panics if no crypto provider is installed. This does not replace one that the application has installed.
            #[allow(
                deprecated,
                reason = "sqlx uses ring too, and two providers make clients panic"
            )]
            let _ = rustls::crypto::ring::default_provider().install_default();
        }
        Self {
            client,
            current: Mutex::default(),
            known: Mutex::default(),
        }
    }

    /// Connects, and checks that the server keeps its streams.
    pub(crate) async fn checked(
        &self,
        allowed: Allowed,
    ) -> Result<MultiplexedConnection, HandlerError> {
        let ready = self.get().await.map_err(classify)?;
        let mut known = self.known.lock();
        match (ready.settings, &*known) {
            (Ok(settings), _) => known.insert(settings).check(allowed)?,
            (Err(_), Some(settings)) => settings.check(allowed)?,
            (Err(_), None) if allowed.loss => {}
            (Err(error), None) if is_denied(&error) => {
                return Err(HandlerError::dead_letter(
                    "Redis does not let the user run `INFO`, so the sink cannot see whether the server keeps messages; grant `+info`, \
                     or set `allow_loss` to true to send without that check",
                ));
            }
            (Err(error), None) => return Err(classify(error)),
        }
        Ok(ready.connection)
    }

    /// Returns the shared connection, or opens a new one if the server does not reply on it. No call waits for another's turn, so a frozen
    /// server delays each of them only once.
    async fn get(&self) -> Result<Ready, RedisError> {
        let current = Arc::clone(&self.current());
        // Test the connection first. The server or a firewall may have closed it since the last batch, and a network that drops
        // packets causes no error.
        if let Some(opened) = current.get() {
            if let Ok(ready) = opened
                && let Ok(ready) = probe(ready.connection.clone()).await
            {
                return Ok(ready);
            }
            // Another call may have replaced the connection already.
            let mut latest = self.current();
            if Arc::ptr_eq(&latest, &current) {
                *latest = Arc::default();
            }
        }
        let next = Arc::clone(&self.current());
        next.get_or_init(|| self.open()).await.clone()
    }

    async fn open(&self) -> Result<Ready, RedisError> {
        // Disable the client's default response timeout, which is only half a second.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TO_CONNECT))
            .set_response_timeout(None);
        let opened = self
            .client
            .get_multiplexed_async_connection_with_config(&config);
        probe(opened.await?).await
    }

    /// Makes the next batch open a new connection. If a server rejects writes, another server may have replaced it at the same
    /// address.
    pub(crate) fn replace(&self) {
        *self.current() = Arc::default();
    }

    /// No code panics while holding this lock.
    fn current(&self) -> MutexGuard<'_, Arc<Attempt>> {
        self.current.lock()
    }
}

pub(crate) fn no_reply() -> String {
    format!("Redis did not reply within {TO_ANSWER:?}; {USUAL_CAUSES}")
}

/// Tests the connection by asking for the settings, which an operator can change at any time.
async fn probe(connection: MultiplexedConnection) -> Result<Ready, RedisError> {
    let sections = try_join(
        info(&connection, "memory"),
        info(&connection, "persistence"),
    );
    let settings = match sections.await {
        Ok((memory, persistence)) => Ok(Settings {
            evicts_by: eviction_policy(&memory),
            has_no_file: persistence.get::<u8>("aof_enabled") == Some(0),
            is_loading: persistence.get::<u8>("loading") == Some(1),
        }),
        Err(error) if matches!(error.code(), None | Some("NOAUTH")) => return Err(error),
        // An error reply still shows that the connection works.
        Err(error) => Err(error),
    };
    Ok(Ready {
        connection,
        settings,
    })
}

/// Returns a section of `INFO`.
async fn info(connection: &MultiplexedConnection, section: &str) -> Result<InfoDict, RedisError> {
    let mut info = redis::cmd("INFO");
    info.arg(section);
    let answer = timeout(TO_ANSWER, info.query_async(&mut connection.clone())).await;
    answer.map_err(io::Error::from)?
}

/// Whether the user lacks the permission for a command, or the server has renamed it.
fn is_denied(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default();
    error.code() == Some("NOPERM") || detail.starts_with("unknown command")
}

/// The `volatile-*` policies evict only keys with an expiry, and no policy applies without a memory limit.
fn eviction_policy(memory: &InfoDict) -> Option<String> {
    let policy: String = memory.get("maxmemory_policy")?;
    let is_unlimited = memory.get::<u64>("maxmemory") == Some(0);
    (policy.starts_with("allkeys-") && !is_unlimited).then_some(policy)
}
