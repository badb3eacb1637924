#![doc = include_str!("../README.md")]

mod channel;
mod connection;
mod server;
mod source;

use std::{fmt, sync::Arc, time::UNIX_EPOCH};

use lapin::{
    BasicProperties,
    types::{AMQPValue, FieldTable, LongString, ShortString},
};
use outbox::{
    HandlerError,
    sink::{Outgoing, SendsBytes, Sink},
};

pub use self::source::{RabbitMqReader, RabbitMqSource};
use self::{
    channel::{Route, Sent, channel_error},
    connection::CurrentConnection,
    server::Server,
};

const BROKER: &str = "RabbitMQ";

/// Maximum number of messages in one batch. Their confirmations are awaited together.
const BATCH: usize = 500;

/// The largest payload that every RabbitMQ version accepts by default.
const ALWAYS_ACCEPTED: usize = 16 * 1024 * 1024;

/// Maximum length, in bytes, of a header name, an exchange name or a routing key.
const LONGEST_NAME: usize = 255;

/// A sink that sends messages to RabbitMQ. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct RabbitMq {
    server: Server,
    exchange: Arc<str>,
    routing_key: Arc<dyn Fn(&str) -> String + Send + Sync>,
    largest: usize,
    connection: Arc<CurrentConnection>,
}

impl RabbitMq {
    /// Creates a sink for the server at the given address. The sink connects on demand, and reconnects after an error.
    ///
    /// ```
    /// let rabbitmq = outbox_rabbitmq::RabbitMq::new("amqp://shop@127.0.0.1:5672/%2f");
    /// ```
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            server: Server::new(address.into()),
            exchange: "".into(),
            routing_key: Arc::new(str::to_owned),
            largest: usize::MAX,
            connection: Arc::default(),
        }
    }

    /// Sets the exchange to publish to. By default, the sink uses RabbitMQ's default (nameless) exchange.
    ///
    /// ```
    /// let rabbitmq = outbox_rabbitmq::RabbitMq::new("amqp://127.0.0.1").exchange("events");
    /// ```
    #[must_use]
    pub fn exchange(mut self, name: impl Into<String>) -> Self {
        self.exchange = name.into().into();
        self
    }

    /// Sets the function that maps a topic to a routing key. By default, the routing key is the topic.
    ///
    /// ```
    /// let rabbitmq = outbox_rabbitmq::RabbitMq::new("amqp://127.0.0.1")
    ///     .routing_key(|topic| format!("shop.{topic}"));
    /// ```
    #[must_use]
    pub fn routing_key(mut self, key: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.routing_key = Arc::new(key);
        self
    }

    /// Sets the maximum payload size, in bytes. A larger message is dead-lettered without being sent. By default, the server's
    /// `max_message_size` decides.
    ///
    /// ```
    /// let rabbitmq = outbox_rabbitmq::RabbitMq::new("amqp://127.0.0.1").max_size(128 * 1024 * 1024);
    /// ```
    #[must_use]
    pub fn max_size(mut self, bytes: usize) -> Self {
        self.largest = bytes;
        self
    }

    /// Sets the TLS configuration for an `amqps://` address, such as a private CA or a client certificate. Default: the system's CAs,
    /// and no client certificate.
    #[cfg(feature = "tls-rustls")]
    #[must_use]
    pub fn tls(mut self, config: rustls::ClientConfig) -> Self {
        self.server.tls = Some(config.into());
        self
    }

    fn route(&self, topic: &str) -> Result<Route, String> {
        let short = |what: &str, text: &str| {
            ShortString::try_new(text).map_err(|_| {
                format!(
                    "{what} is {} bytes long, but the limit is {LONGEST_NAME}",
                    text.len()
                )
            })
        };
        Ok(Route {
            exchange: short("the exchange name", &self.exchange)?,
            key: short("the routing key", &(self.routing_key)(topic))?,
        })
    }
}

impl SendsBytes for RabbitMq {}

impl Sink for RabbitMq {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    /// The default exchange has a queue for each routing key. Any other exchange counts as one destination, because a consumer can bind
    /// one queue to all of its keys, and AMQP does not list bindings.
    fn destination(&self, topic: &str) -> String {
        match &*self.exchange {
            "" => format!("queue `{}`", (self.routing_key)(topic)),
            exchange => format!("exchange `{exchange}`"),
        }
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let route = self.route(topic).map_err(HandlerError::dead_letter)?;
        let channel = self.connection.channel(&self.server).await;
        channel::check(channel.map_err(HandlerError::unavailable)?, &route).await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let Some(first) = messages.first() else {
            return;
        };
        let route = match self.route(first.topic()) {
            Ok(route) => route,
            Err(why) => {
                for message in messages {
                    message.unavailable(&why);
                }
                return;
            }
        };
        let (messages, too_large): (Vec<_>, Vec<_>) = messages
            .into_iter()
            .partition(|message| message.body().len() <= self.largest);
        for message in too_large {
            let bytes = message.body().len();
            let text = format!(
                "the payload is {bytes} bytes, but `max_size` is {}",
                self.largest
            );
            message.fail(HandlerError::dead_letter(text));
        }
        // The server may close the channel for a large message, which would lose the confirmations of the others.
        let (small, large): (Vec<_>, Vec<_>) = messages
            .into_iter()
            .partition(|message| message.body().len() <= ALWAYS_ACCEPTED);
        let mut waiting = Vec::from_iter(large.into_iter().map(|message| vec![message]));
        waiting.extend((!small.is_empty()).then_some(small));
        self.publish(waiting, &route).await;
    }
}

impl RabbitMq {
    /// Sends the batches one after another, from the last to the first.
    async fn publish(&self, mut waiting: Vec<Vec<Outgoing>>, route: &Route) {
        let mut own_connection = None;
        while let Some(messages) = waiting.pop() {
            let connection = own_connection.as_ref().unwrap_or(&*self.connection);
            let channel = match connection.channel(&self.server).await {
                Ok(channel) => channel,
                Err(error) => {
                    for message in messages.into_iter().chain(waiting.into_iter().flatten()) {
                        message.unavailable(&error);
                    }
                    return;
                }
            };
            let Sent::Refused(mut messages, error) =
                channel.send(messages, route, properties).await
            else {
                continue;
            };
            if channel_error(&error).is_none() && own_connection.is_none() {
                // The server has closed the shared connection, perhaps for a message of another call.
                own_connection = Some(CurrentConnection::default());
            } else if let [_] = messages[..]
                && let Some(message) = messages.pop()
            {
                message.fail(HandlerError::dead_letter(error));
            }
            // Resend each message alone, to find the one that is refused.
            waiting.extend(messages.into_iter().map(|message| vec![message]));
        }
    }
}

fn properties(message: &Outgoing) -> BasicProperties {
    let text = |text: &str| AMQPValue::LongString(LongString::from(text));
    let mut headers = FieldTable::default();
    for (name, value) in message.headers() {
        // RabbitMQ treats `CC` and `BCC` as additional routing keys, and a consumer takes `key` for the message's key.
        if name.len() <= LONGEST_NAME && !["CC", "BCC", "key", "version"].contains(&name.as_str()) {
            headers.insert(name.as_str().into(), text(value));
        }
    }
    message.set_skipped_headers(message.headers().len() - headers.inner().len());
    // The integer is signed because older Go and Node.js clients lose their connection when they receive an unsigned one.
    let version = AMQPValue::LongLongInt(message.version().into());
    headers.insert("version".into(), version);
    headers.insert(
        "outbox-message-id".into(),
        text(&message.message_id().to_string()),
    );
    if let Some(key) = message.key() {
        headers.insert("key".into(), text(key));
    }
    let published = message.created_at().duration_since(UNIX_EPOCH);
    let content_type = message.content_type().unwrap_or("application/json");
    let content_type = &content_type[..content_type.floor_char_boundary(LONGEST_NAME)];
    BasicProperties::default()
        .with_delivery_mode(2)
        .with_content_type(content_type.into())
        .with_message_id(message.id().to_string().into())
        .with_type(message.topic().into())
        .with_timestamp(published.unwrap_or_default().as_secs())
        .with_headers(headers)
}

impl fmt::Debug for RabbitMq {
    /// Omits the address, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RabbitMq")
            .field("exchange", &self.exchange)
            .finish_non_exhaustive()
    }
}
