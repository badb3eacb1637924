//! `[receive.NAME.redis]`.

use outbox::source::Options;
use outbox_redis::RedisSource;
use serde::Deserialize;

use super::AnySource;
use crate::relay::{destination::redis::client, tls::Tls};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: String,
    /// The name of the consumer group.
    group: String,
    /// Defaults to the streams that are named like the received topics.
    streams: Option<Vec<String>>,
    /// The field of an entry that holds the payload.
    body_field: Option<String>,
    /// Whether to read from a server whose eviction policy can delete streams.
    #[serde(default)]
    allow_eviction: bool,
    tls: Option<Tls>,
}

impl Settings {
    pub(super) fn open(self, options: Options) -> Result<Box<dyn AnySource>, String> {
        let mut source = RedisSource::new(options, client(self.url, self.tls)?, self.group)
            .allow_eviction(self.allow_eviction);
        if let Some(streams) = self.streams {
            if streams.is_empty() {
                return Err("`streams` is empty; list the streams to read".to_owned());
            }
            source = source.streams(streams);
        }
        if let Some(name) = self.body_field {
            source = source.body_field(name);
        }
        Ok(Box::new(source))
    }
}
