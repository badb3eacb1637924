//! Receives messages from Redis Streams.

mod reader;
mod record;

use std::{collections::BTreeSet, fmt};

use outbox::source::{Options, Source, SourceError, Start};
use redis::Client;

pub use self::reader::RedisReader;
use crate::connection::{Allowed, CurrentConnection};

/// A source that reads Redis Streams. See [Receive](crate#receive).
#[derive(Clone)]
pub struct RedisSource {
    options: Options,
    client: Client,
    group: String,
    streams: Option<BTreeSet<String>>,
    body_field: String,
    allowed: Allowed,
}

impl RedisSource {
    /// Creates a source that keeps its place in the consumer group named `group`. The source connects on demand.
    ///
    /// It creates missing streams and groups. Each receiving service needs a group of its own.
    pub fn new(options: impl Into<Options>, client: Client, group: impl Into<String>) -> Self {
        Self {
            options: options.into(),
            client,
            group: group.into(),
            streams: None,
            body_field: "payload".to_owned(),
            // Only the sender can prevent that loss. A source that refused to read would leave more entries exposed to it.
            allowed: Allowed {
                eviction: false,
                loss: true,
            },
        }
    }

    /// Sets the keys of the streams to read. By default, the source reads the streams that are named after its topics.
    #[must_use]
    pub fn streams(mut self, keys: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.streams = Some(keys.into_iter().map(Into::into).collect());
        self
    }

    /// Sets the field that holds an entry's body. Default: `payload`.
    #[must_use]
    pub fn body_field(mut self, name: impl Into<String>) -> Self {
        self.body_field = name.into();
        self
    }

    /// Sets whether to read from a server that can evict streams, like [`Redis::allow_eviction`](crate::Redis::allow_eviction).
    /// Default: `false`.
    #[must_use]
    pub fn allow_eviction(mut self, allow: bool) -> Self {
        self.allowed.eviction = allow;
        self
    }
}

impl Source for RedisSource {
    type Reader = RedisReader;

    const BROKER: &'static str = crate::BROKER;

    fn options(&self) -> Options {
        self.options.clone()
    }

    fn is_exclusive(&self) -> bool {
        true
    }

    fn group_warning(&self, _: &[&str]) -> Option<String> {
        let is_split = self
            .streams
            .as_ref()
            .is_none_or(|streams| streams.len() > 1);
        is_split.then(|| {
            "Redis keeps no order between its streams; send the whole group to one stream"
                .to_owned()
        })
    }

    async fn check_connection(&self) -> Result<(), SourceError> {
        let connection = CurrentConnection::new(self.client.clone())
            .checked(self.allowed)
            .await;
        Ok(connection.map(drop).map_err(|error| error.to_string())?)
    }

    async fn open(&self, start: Start) -> Result<RedisReader, SourceError> {
        let keys: Vec<String> = match &self.streams {
            Some(keys) => keys.iter().cloned().collect(),
            None => start.topics.into_iter().map(str::to_owned).collect(),
        };
        if keys.is_empty() {
            return Err("the source has no stream to read; name at least one in `streams`".into());
        }
        // The reader's commands block, so it needs a connection of its own.
        let connection = CurrentConnection::new(self.client.clone())
            .checked(self.allowed)
            .await;
        let connection = connection.map_err(|error| error.to_string())?;
        RedisReader::open(self.clone(), connection, keys, &start.checkpoint).await
    }
}

impl fmt::Debug for RedisSource {
    /// Omits the client, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedisSource")
            .field("group", &self.group)
            .field("streams", &self.streams)
            .finish_non_exhaustive()
    }
}
