//! Asks each sink at startup whether its destinations exist, without making startup depend on a reachable broker.

use std::time::Duration;

use futures_util::future::try_join_all;

use super::{Setup, served::Served};
use crate::{
    Error, HandlerError,
    router::{Callee, Work},
};

/// Long enough to connect, authenticate and query. A check may retry for a few seconds while a broker creates a topic.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(5);

impl Setup {
    /// Fails if a sink reports that a topic cannot be forwarded. An unreachable or unresponsive broker is only logged.
    pub(in crate::relay) async fn check_sinks(&self) -> Result<(), Error> {
        let topics = self.served.chunk_by(|one, next| one.name == next.name);
        // The unnamed subscriber's route has the same sink as the topic itself, so it needs no second check.
        let topics = topics.filter(|versions| versions[0].route.queue.name() != Some(""));
        let checks = topics.map(|versions| self.check_sink(&versions[0]));
        try_join_all(checks).await.map(drop)
    }

    async fn check_sink(&self, served: &Served) -> Result<(), Error> {
        let Work::Many(Callee::Sink(exit)) = served.work else {
            return Ok(());
        };
        let topic = served.topic;
        let config = &self.config;
        let timeout = config
            .sink_check_timeout
            .unwrap_or(DEFAULT_TIMEOUT.min(config.store_timeout));
        let check = (exit.check)(self.state.of(served.module), exit.slot, topic);
        let error = match tokio::time::timeout(timeout, check).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error,
            Err(_) => HandlerError::unavailable(format!(
                "no answer within {timeout:?} (`sink_check_timeout`)"
            )),
        };
        let text = self.error_texts.of(&error.to_string());
        if error.is_unavailable() || error.is_network_failure() {
            tracing::warn!(topic, error = text, "the sink can't be reached yet");
            return Ok(());
        }
        Err(Error::config(format!(
            "messages of topic `{topic}` can't be forwarded: {text}"
        )))
    }
}
