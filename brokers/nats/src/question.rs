//! Asks JetStream a question, and tells a missing permission from an outage.
//!
//! The server does not answer a request that the user may not make. It sends an error about the whole connection instead, which the client
//! reports only to the application's callback. But that error's bytes are counted. So a request counts as denied if it is not answered twice
//! in a row, while each time the server has sent something else.

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use async_nats::{Client, connection::State};
use futures_util::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{sleep, timeout};

/// The wait before a request is repeated. Two of them fit into the relay's startup check.
const TO_REPEAT: Duration = Duration::from_millis(1_500);

/// Why a question has no answer.
pub(crate) enum Unanswered {
    /// The user may not publish to this subject of the API.
    Denied(String),
    Failed(String),
}

/// Whether the client is connected and knows the server's limits. Both are checked because the client reports `Connected` before it has
/// stored the limits.
pub(crate) fn is_connected(client: &Client) -> bool {
    client.connection_state() == State::Connected && client.try_server_info().is_some()
}

/// Waits until the client is connected.
pub(crate) async fn connected(client: &Client) {
    while !is_connected(client) {
        sleep(Duration::from_millis(20)).await;
    }
}

/// Calls `request`, which publishes to the subject `call` under `$JS.API`, until it has a result or is denied. The caller limits the time.
pub(crate) async fn ask<T, F: Future<Output = T>>(
    client: &Client,
    call: &str,
    request: impl Fn() -> F,
) -> Result<T, Unanswered> {
    let statistics = client.statistics();
    let traffic = || {
        (
            statistics.connects.load(Relaxed),
            statistics.in_bytes.load(Relaxed),
        )
    };
    // A late answer to an earlier request counts too.
    let mut requests = FuturesUnordered::new();
    let mut ignored = 0;
    while ignored < 2 {
        connected(client).await;
        let (connects, bytes) = traffic();
        requests.push(request());
        if let Ok(Some(result)) = timeout(TO_REPEAT, requests.next()).await {
            return Ok(result);
        }
        let is_live = is_connected(client) && traffic().0 == connects && traffic().1 > bytes;
        ignored = if is_live { ignored + 1 } else { 0 };
    }
    Err(Unanswered::Denied(format!("$JS.API.{call}")))
}
