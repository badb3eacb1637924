#![doc = include_str!("../README.md")]

mod connection;
mod source;

use std::{fmt, sync::Arc, time::Duration};

use futures_util::{StreamExt as _, stream::FuturesOrdered};
use outbox::{
    HandlerError,
    sink::{Outgoing, SendsBytes, Sink},
};
use redis::{Client, Cmd, ErrorKind, RedisError, ServerErrorKind};
use tokio::time::timeout;

use self::connection::{Allowed, CurrentConnection, TO_ANSWER, USUAL_CAUSES, no_reply};
pub use self::source::{RedisReader, RedisSource};

const BROKER: &str = "Redis";

/// Maximum number of messages in one batch. Their replies are awaited together.
const BATCH: usize = 500;

/// A sink that sends messages to Redis Streams. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Redis {
    connection: Arc<CurrentConnection>,
    stream: Arc<dyn Fn(&str) -> String + Send + Sync>,
    max_len: Option<usize>,
    allowed: Allowed,
}

impl Redis {
    /// Creates a sink that uses the given client. The sink connects on demand, and reconnects after an error.
    ///
    /// ```
    /// # fn main() -> redis::RedisResult<()> {
    /// let client = redis::Client::open("redis://127.0.0.1:6379")?;
    /// let redis = outbox_redis::Redis::new(client);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self {
            connection: Arc::new(CurrentConnection::new(client)),
            stream: Arc::new(str::to_owned),
            max_len: None,
            allowed: Allowed::default(),
        }
    }

    /// Sets the function that maps a topic to the Redis key of its stream. By default, the key is the topic.
    ///
    /// ```
    /// # fn example(redis: outbox_redis::Redis) {
    /// let redis = redis.stream(|topic| format!("shop:{topic}"));
    /// # }
    /// ```
    #[must_use]
    pub fn stream(mut self, stream: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.stream = Arc::new(stream);
        self
    }

    /// Trims each stream to approximately this many messages, but never fewer. Redis deletes the oldest messages, whether or not a
    /// consumer has read them. The default is 0, which means no limit.
    ///
    /// ```
    /// # fn example(redis: outbox_redis::Redis) {
    /// let redis = redis.max_len(1_000_000);
    /// # }
    /// ```
    #[must_use]
    pub fn max_len(mut self, messages: usize) -> Self {
        // With `MAXLEN 0`, Redis would delete every entry as soon as it is added.
        self.max_len = (messages > 0).then_some(messages);
        self
    }

    /// Sets whether to send to a server with a memory limit and an `allkeys-*` eviction policy. Default: `false`.
    ///
    /// Such a server deletes whole streams when its memory is full, including unread messages. Allow this only if you
    /// can afford to lose them.
    ///
    /// ```
    /// # fn example(redis: outbox_redis::Redis) {
    /// let redis = redis.allow_eviction(true);
    /// # }
    /// ```
    #[must_use]
    pub fn allow_eviction(mut self, allow: bool) -> Self {
        self.allowed.eviction = allow;
        self
    }

    /// Sets whether to send to a server without `appendonly yes`, or as a user that may not run `INFO`. Default: `false`, with
    /// which the relay does not start.
    ///
    /// When such a server crashes, it loses all messages since its last snapshot, although they count as delivered. Allow this only
    /// if you can afford to lose them, or if your provider keeps them in another way.
    ///
    /// ```
    /// # fn example(redis: outbox_redis::Redis) {
    /// let redis = redis.allow_loss(true);
    /// # }
    /// ```
    #[must_use]
    pub fn allow_loss(mut self, allow: bool) -> Self {
        self.allowed.loss = allow;
        self
    }

    /// The command that adds a message to its stream.
    fn add(&self, message: &Outgoing) -> Cmd {
        let mut add = redis::cmd("XADD");
        add.arg((self.stream)(message.topic()));
        if let Some(messages) = self.max_len {
            add.arg("MAXLEN").arg("~").arg(messages);
        }
        add.arg("*");
        add.arg("id").arg(message.id().to_string());
        add.arg("topic").arg(message.topic());
        add.arg("version").arg(message.version());
        if let Some(key) = message.key() {
            add.arg("key").arg(key);
        }
        add.arg("payload").arg(message.body());
        if let Some(content_type) = message.content_type() {
            add.arg("content-type").arg(content_type);
        }
        for (name, value) in message.headers() {
            add.arg(format!("header:{name}")).arg(value);
        }
        // A subscriber's copy has this header already.
        if !message.headers().contains_key("outbox-message-id") {
            add.arg("header:outbox-message-id")
                .arg(message.message_id().to_string());
        }
        add
    }
}

impl SendsBytes for Redis {}

impl Sink for Redis {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    fn destination(&self, topic: &str) -> String {
        (self.stream)(topic)
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let stream = (self.stream)(topic);
        let mut connection = self.connection.checked(self.allowed).await?;
        let mut asked = redis::cmd("TYPE");
        asked.arg(&stream);
        match timeout(TO_ANSWER, asked.query_async::<String>(&mut connection)).await {
            Ok(Ok(kind)) if ["none", "stream"].contains(&&*kind) => Ok(()),
            Ok(Ok(kind)) => Err(HandlerError::dead_letter(format!(
                "the key `{stream}` holds a {kind}, not a stream"
            ))),
            Ok(Err(error)) => match error.kind() {
                // A write-only user may lack permission to run TYPE.
                ErrorKind::Server(ServerErrorKind::NoPerm) => Ok(()),
                _ => Err(classify(error)),
            },
            Err(_) => Err(HandlerError::unavailable(no_reply())),
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let connection = match self.connection.checked(self.allowed).await {
            Ok(connection) => connection,
            Err(error) => {
                for message in messages {
                    message.unavailable(&error);
                }
                return;
            }
        };
        // Send separate commands instead of a client pipeline, which loses all replies if one of them is missing.
        let added = messages.iter().map(|message| {
            let add = self.add(message);
            let mut connection = connection.clone();
            async move { add.query_async::<()>(&mut connection).await }
        });
        let mut added: FuturesOrdered<_> = added.collect();
        let mut patience = TO_ANSWER;
        let mut is_well = true;
        for message in messages {
            match timeout(patience, added.next()).await {
                Ok(Some(Ok(()))) => message.ack(),
                Ok(Some(Err(error))) if is_too_large(&error) => {
                    message.fail(HandlerError::dead_letter(error));
                }
                Ok(Some(Err(error))) => {
                    is_well = false;
                    message.unavailable(classify(error));
                }
                Ok(None) | Err(_) => {
                    is_well = false;
                    // Redis replies in order, so the remaining messages have already waited just as long.
                    patience = Duration::ZERO;
                    message.unanswered(no_reply());
                }
            }
        }
        if !is_well {
            self.connection.replace();
        }
    }
}

/// Whether the message exceeds the server's size limit. Some of these errors also close the connection.
fn is_too_large(error: &RedisError) -> bool {
    let detail = error.detail().unwrap_or_default();
    // Other protocol errors, such as "unauthenticated multibulk length", are not the message's fault.
    detail.starts_with("Protocol error: invalid bulk length") || detail.contains("too large")
}

/// Separates a wrong configuration, which fails the startup check, from an outage, which does not.
fn classify(error: RedisError) -> HandlerError {
    match error.code() {
        Some("WRONGPASS" | "NOAUTH") => HandlerError::dead_letter(error),
        Some("MOVED") => HandlerError::dead_letter(format!(
            "the stream is on another Redis Cluster node, and redirects are not followed: {error}"
        )),
        _ if error.is_timeout() => {
            HandlerError::unavailable(format!("Redis is unreachable: {error}; {USUAL_CAUSES}"))
        }
        _ if error.is_io_error() => {
            HandlerError::unavailable(format!("Redis is unreachable: {error}"))
        }
        Some("READONLY") => HandlerError::unavailable(format!(
            "{error} Sentinel is not supported; use an address that always leads to the primary"
        )),
        // The server quotes the first arguments of an unknown command, which can be a payload or a password.
        _ => match error.to_string().split_once(", with args") {
            Some((text, _)) => HandlerError::unavailable(format!(
                "{text}; check that the address is that of a Redis server with streams, and not of a Sentinel"
            )),
            None => HandlerError::unavailable(error),
        },
    }
}

impl fmt::Debug for Redis {
    /// Omits the client, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Redis")
            .field("max_len", &self.max_len)
            .field("allow_eviction", &self.allowed.eviction)
            .field("allow_loss", &self.allowed.loss)
            .finish_non_exhaustive()
    }
}
