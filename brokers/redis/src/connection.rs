//! The connection that all batches share. It is replaced when it fails.

use std::{io, time::Duration};

use outbox::HandlerError;
use redis::{AsyncConnectionConfig, Client, InfoDict, RedisError, aio::MultiplexedConnection};
use tokio::{sync::Mutex, time::timeout};

use crate::classify;

/// Timeout for connecting, and for testing an existing connection.
pub(crate) const TO_CONNECT: Duration = Duration::from_secs(5);

pub(crate) struct Shared {
    client: Client,
    current: Mutex<Option<MultiplexedConnection>>,
}

/// A connection on which the server has just replied.
struct Ready {
    connection: MultiplexedConnection,
    /// The server's eviction policy, if that policy can delete a stream.
    evicts_by: Option<String>,
}

impl Shared {
    pub(crate) fn new(client: Client) -> Self {
        #[cfg(feature = "tls-rustls")]
        if let redis::ConnectionAddr::TcpTls { .. } = client.get_connection_info().addr() {
            // The client panics if no crypto provider is installed. This does not replace one that the application has installed.
            let _ = rustls::crypto::ring::default_provider().install_default();
        }
        Self {
            client,
            current: Mutex::new(None),
        }
    }

    /// Connects, and checks that the server cannot evict streams. An unsafe eviction policy is reported as `unavailable`, so that
    /// the service still starts and only the affected topics wait.
    pub(crate) async fn checked(
        &self,
        allow_eviction: bool,
    ) -> Result<MultiplexedConnection, HandlerError> {
        let ready = self.get().await.map_err(classify)?;
        match ready.evicts_by {
            Some(policy) if !allow_eviction => Err(HandlerError::unavailable(format!(
                "Redis has `maxmemory-policy {policy}` and deletes streams when its memory is full; set the policy to \
                 `noeviction`, or set `allow_eviction` to true to accept the loss"
            ))),
            _ => Ok(ready.connection),
        }
    }

    /// Returns the shared connection, or opens a new one if the server does not reply on it.
    async fn get(&self) -> Result<Ready, RedisError> {
        let mut current = self.current.lock().await;
        // Test the connection first. The server or a firewall may have closed it since the last batch, and a network that drops
        // packets causes no error.
        if let Some(connection) = current.take()
            && let Ok(ready) = probe(connection).await
        {
            *current = Some(ready.connection.clone());
            return Ok(ready);
        }
        // Disable the client's default response timeout, which is only half a second.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TO_CONNECT))
            .set_response_timeout(None);
        let opened = self
            .client
            .get_multiplexed_async_connection_with_config(&config);
        let ready = probe(opened.await?).await?;
        *current = Some(ready.connection.clone());
        Ok(ready)
    }

    /// Makes the next batch open a new connection. If a server rejects writes, another server may have replaced it at the same
    /// address.
    pub(crate) async fn replace(&self) {
        *self.current.lock().await = None;
    }
}

/// Tests the connection by asking for the memory settings, which an operator can change at any time.
async fn probe(mut connection: MultiplexedConnection) -> Result<Ready, RedisError> {
    let mut info = redis::cmd("INFO");
    info.arg("memory");
    let answer = timeout(TO_CONNECT, info.query_async::<InfoDict>(&mut connection)).await;
    let evicts_by = match answer.map_err(io::Error::from)? {
        Ok(memory) => eviction_policy(&memory),
        Err(error) if matches!(error.code(), None | Some("NOAUTH")) => return Err(error),
        // A write-only user may lack permission to run INFO. The error reply still shows that the connection works.
        Err(_) => None,
    };
    Ok(Ready {
        connection,
        evicts_by,
    })
}

/// The `volatile-*` policies evict only keys with an expiry, and no policy applies without a memory limit.
fn eviction_policy(memory: &InfoDict) -> Option<String> {
    let policy: String = memory.get("maxmemory_policy")?;
    let is_unlimited = memory.get::<u64>("maxmemory") == Some(0);
    (policy.starts_with("allkeys-") && !is_unlimited).then_some(policy)
}
