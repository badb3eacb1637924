//! A RabbitMQ channel with a dedicated connection.

use std::{collections::HashSet, time::Duration};

use lapin::{
    BasicProperties, Confirmation, Connection, Error, ErrorKind, ExchangeKind,
    options::{
        BasicPublishOptions, ConfirmSelectOptions, ExchangeDeclareOptions, QueueDeclareOptions,
    },
    protocol::{AMQPErrorKind, AMQPSoftError, basic::gen_properties},
    types::{FieldTable, ShortString},
    uri::AMQPUri,
};
use outbox::{HandlerError, sink::Outgoing};
use tokio::time::{Instant, timeout_at};

use crate::server::Server;

/// Timeout for connecting. A server that is starting may accept a connection and never respond on it.
const TO_CONNECT: Duration = Duration::from_secs(10);

/// Timeout for publishing a batch and receiving its confirmations.
const TO_CONFIRM: Duration = Duration::from_secs(30);

/// The reply codes with which the server closes a channel or connection because of one message's contents.
const ABOUT_A_MESSAGE: [u16; 5] = [311, 406, 501, 502, 505];

/// Size of a content header frame without its properties: 8 bytes of framing, and 12 for class, weight and body size.
const HEADER_FRAME_OVERHEAD: usize = 20;

/// Where the messages of a topic are published.
pub(crate) struct Route {
    pub(crate) exchange: ShortString,
    pub(crate) key: ShortString,
}

/// The result of sending a batch.
pub(crate) enum Sent {
    /// Every message's outcome has been reported. `is_well` is true if the channel can be reused.
    All { is_well: bool },
    /// One of these messages made the server close the channel. The others may have been delivered.
    Refused(Vec<Outgoing>, Error),
}

pub(crate) struct Channel {
    channel: lapin::Channel,
    /// Closed when it is dropped.
    connection: Connection,
}

impl Channel {
    pub(crate) async fn open(server: &Server) -> Result<Self, HandlerError> {
        let uri = server.uri().map_err(HandlerError::unavailable)?;
        connecting(Self::connect(server, uri))
            .await
            .map_err(HandlerError::unavailable)
    }

    async fn connect(server: &Server, uri: AMQPUri) -> Result<Self, Error> {
        let connection = server.connect(uri).await?;
        let channel = connection.create_channel().await?;
        channel
            .confirm_select(ConfirmSelectOptions::default())
            .await?;
        Ok(Self {
            channel,
            connection,
        })
    }

    pub(crate) fn is_open(&self) -> bool {
        self.connection.status().connected() && self.channel.status().connected()
    }

    /// Checks that the headers fit into one frame, as AMQP requires. An oversized frame would close the connection and lose the
    /// confirmations of other messages.
    fn check_size(&self, properties: &BasicProperties) -> Result<(), String> {
        let encoded = gen_properties(properties)(Vec::new().into());
        let encoded =
            encoded.map_err(|error| format!("cannot encode the message's headers: {error}"))?;
        let bytes = HEADER_FRAME_OVERHEAD + encoded.write.len();
        let limit = self.connection.configuration().frame_max() as usize;
        if bytes > limit {
            return Err(format!(
                "the message's headers need {bytes} bytes, but the connection's `frame_max` allows {limit}; move large \
                 values into the payload"
            ));
        }
        Ok(())
    }

    /// Sends a batch and reports each message's outcome, except for the messages that it returns in `Sent::Refused`.
    pub(crate) async fn send(
        &self,
        messages: Vec<Outgoing>,
        route: &Route,
        properties_of: impl Fn(&Outgoing) -> BasicProperties,
    ) -> Sent {
        // Without `mandatory`, RabbitMQ confirms an unroutable message and silently drops it.
        let options = BasicPublishOptions {
            mandatory: true,
            ..BasicPublishOptions::default()
        };
        let until = Instant::now() + TO_CONFIRM;
        let mut sent = Vec::with_capacity(messages.len());
        let mut failed = Vec::new();
        let mut is_well = true;
        'messages: for mut message in messages {
            let mut properties = properties_of(&message);
            while let Err(why) = self.check_size(&properties) {
                if !message.shrink_headers() {
                    message.fail(HandlerError::dead_letter(why));
                    continue 'messages;
                }
                properties = properties_of(&message);
            }
            let exchange = route.exchange.clone();
            let key = route.key.clone();
            let payload = message.body();
            let published = self
                .channel
                .basic_publish(exchange, key, options, payload, properties);
            match timeout_at(until, published).await {
                Ok(Ok(confirmed)) => sent.push((message, confirmed)),
                Ok(Err(error)) => failed.push((message, error)),
                Err(_) => {
                    is_well = false;
                    message.unanswered("RabbitMQ did not accept the message in time");
                }
            }
        }
        let mut returned = HashSet::new();
        let mut confirmed = Vec::with_capacity(sent.len());
        for (message, confirmation) in sent {
            let confirmation = match timeout_at(until, confirmation).await {
                Ok(Ok(confirmation)) => confirmation,
                Ok(Err(error)) => {
                    failed.push((message, error));
                    continue;
                }
                Err(_) => {
                    is_well = false;
                    message.unanswered("RabbitMQ did not confirm the message in time");
                    continue;
                }
            };
            // The client attaches a returned message to whichever confirmation arrives next, so match returned messages by id.
            let is_confirmed = matches!(confirmation, Confirmation::Ack(_));
            if let Confirmation::Ack(Some(back)) | Confirmation::Nack(Some(back)) = confirmation {
                let id = back.properties.message_id().as_ref();
                returned.extend(id.map(ToString::to_string));
            }
            confirmed.push((message, is_confirmed));
        }
        for (message, is_confirmed) in confirmed {
            if returned.contains(&message.id().to_string()) {
                message.unavailable(
                    "RabbitMQ returned the message, because no queue matches its routing key",
                );
            } else if is_confirmed {
                message.ack();
            } else {
                message.unavailable("RabbitMQ rejected the message (nack); a queue may be full");
            }
        }
        let about = failed.iter().find(|(_, error)| is_about_a_message(error));
        if let Some(error) = about.map(|(_, error)| error.clone()) {
            let messages = failed.into_iter().map(|(message, _)| message);
            return Sent::Refused(messages.collect(), error);
        }
        is_well &= failed.is_empty();
        for (message, error) in failed {
            message.unavailable(error);
        }
        Sent::All { is_well }
    }
}

/// Limits the time of an attempt to connect, and describes its failure.
pub(crate) async fn connecting<T>(
    attempt: impl Future<Output = Result<T, Error>>,
) -> Result<T, String> {
    let ended = tokio::time::timeout(TO_CONNECT, attempt).await;
    let ended = ended.map_err(|_| "the connection to RabbitMQ timed out")?;
    ended.map_err(|error| match error.kind() {
        ErrorKind::IOError(_) => format!("RabbitMQ is unreachable: {error}"),
        _ => error.to_string(),
    })
}

fn is_about_a_message(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(error) if ABOUT_A_MESSAGE.contains(&error.get_id()))
}

/// Checks that the exchange exists or, for the default exchange, that the queue exists.
pub(crate) async fn check(server: &Server, route: &Route) -> Result<(), HandlerError> {
    let exchange = route.exchange.as_str();
    let key = route.key.as_str();
    let open = Channel::open(server).await?;
    let channel = &open.channel;
    let asked = if exchange.is_empty() {
        let options = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let asked = channel.queue_declare(key.into(), options, FieldTable::default());
        asked.await.map(drop)
    } else {
        let options = ExchangeDeclareOptions {
            passive: true,
            ..ExchangeDeclareOptions::default()
        };
        let kind = ExchangeKind::Topic;
        let asked = channel.exchange_declare(exchange.into(), kind, options, FieldTable::default());
        asked.await
    };
    let Err(error) = asked else {
        return Ok(());
    };
    match channel_error(&error) {
        Some(AMQPSoftError::NOTFOUND) => Err(HandlerError::dead_letter(match exchange {
            "" => format!("the queue `{key}` does not exist"),
            exchange => format!("the exchange `{exchange}` does not exist"),
        })),
        // A write-only user may lack permission for this check.
        Some(_) => Ok(()),
        None => Err(HandlerError::unavailable(error)),
    }
}

/// Returns the error if the server closed only the channel, or `None` if the connection failed.
pub(crate) fn channel_error(error: &Error) -> Option<&AMQPSoftError> {
    match error.kind() {
        ErrorKind::ProtocolError(error) => match error.kind() {
            AMQPErrorKind::Soft(soft) => Some(soft),
            AMQPErrorKind::Hard(_) => None,
        },
        _ => None,
    }
}
