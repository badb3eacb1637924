//! `[redis.NAME]`.

use outbox_redis::Redis;
use serde::Deserialize;

use super::{AnySink, template::Template};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    url: String,
    stream: Option<Template>,
    /// About how many messages each stream keeps; 0 means no limit.
    max_len: Option<usize>,
    /// Whether to send to a server whose eviction policy can delete streams.
    #[serde(default)]
    allow_eviction: bool,
}

impl Settings {
    pub(super) fn open(self) -> Result<Box<dyn AnySink>, String> {
        let mut redis = Redis::new(client(self.url)?).allow_eviction(self.allow_eviction);
        if let Some(stream) = self.stream {
            redis = redis.stream(move |topic| stream.of(topic));
        }
        if let Some(messages) = self.max_len {
            redis = redis.max_len(messages);
        }
        Ok(Box::new(redis))
    }
}

pub(crate) fn client(url: String) -> Result<redis::Client, String> {
    // Drop the client's error: it may quote the URL, which may contain a password.
    redis::Client::open(url).map_err(|_| {
        "`url` is invalid; expected an address such as \"redis://redis.example:6379\"".to_owned()
    })
}
