//! The connection that all batches share, and the next one when something is wrong with it.

use std::time::Duration;

use redis::{AsyncConnectionConfig, Client, RedisError, aio::MultiplexedConnection};
use tokio::{sync::Mutex, time::timeout};

/// How long the server has to take a connection, and to show that one still works.
pub(crate) const TO_CONNECT: Duration = Duration::from_secs(5);

pub(crate) struct Shared {
    client: Client,
    current: Mutex<Option<MultiplexedConnection>>,
}

impl Shared {
    pub(crate) fn new(client: Client) -> Self {
        Self {
            client,
            current: Mutex::new(None),
        }
    }

    /// A connection on which the server answers.
    pub(crate) async fn get(&self) -> Result<MultiplexedConnection, RedisError> {
        let mut current = self.current.lock().await;
        // The server, or a firewall, may have closed it since the last batch, and a frozen network tells nobody.
        if let Some(mut connection) = current.take()
            && is_answered(&mut connection).await
        {
            return Ok(current.insert(connection).clone());
        }
        // The client's own limit for an answer is half a second.
        let config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TO_CONNECT))
            .set_response_timeout(None);
        let opened = self
            .client
            .get_multiplexed_async_connection_with_config(&config);
        Ok(current.insert(opened.await?).clone())
    }

    /// The next batch gets another connection: a server that takes no messages may have a successor at the same address.
    pub(crate) async fn replace(&self) {
        *self.current.lock().await = None;
    }
}

/// Whether the server says anything at all: a user who may only write may not ping.
async fn is_answered(connection: &mut MultiplexedConnection) -> bool {
    let ping = redis::cmd("PING");
    match timeout(TO_CONNECT, ping.query_async::<()>(connection)).await {
        Ok(Ok(())) => true,
        Ok(Err(error)) => error.code().is_some(),
        Err(_) => false,
    }
}
