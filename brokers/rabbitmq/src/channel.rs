//! A channel of RabbitMQ on a connection of its own.

use std::{collections::HashSet, time::Duration};

use lapin::{
    BasicProperties, Confirmation, Connection, ConnectionProperties, Error, ErrorKind,
    ExchangeKind,
    options::{
        BasicPublishOptions, ConfirmSelectOptions, ExchangeDeclareOptions, QueueDeclareOptions,
    },
    protocol::{AMQPErrorKind, AMQPSoftError, basic::gen_properties},
    types::{FieldTable, ShortString},
};
use outbox::{HandlerError, Outgoing};
use tokio::time::{Instant, timeout_at};

/// How long the server has for a connection. One that is about to start may take it and never speak.
const TO_CONNECT: Duration = Duration::from_secs(10);

/// How long it has for the confirmations of a batch.
const TO_CONFIRM: Duration = Duration::from_secs(30);

/// The codes by which the server closes a channel or a connection for what one message contains.
const ABOUT_A_MESSAGE: [u16; 5] = [311, 406, 501, 502, 505];

/// The bytes of a content header frame beside its properties: 8 of the frame, and 12 for class, weight and body size.
const HEADER_FRAME_OVERHEAD: usize = 20;

/// Where the messages of a topic are published.
pub(crate) struct Route {
    pub(crate) exchange: ShortString,
    pub(crate) key: ShortString,
}

/// What is left of a batch.
pub(crate) enum Sent {
    /// Each message has its answer, and the channel can be used again, or can't.
    All { is_well: bool },
    /// One of these closed the channel. Others of them may have arrived.
    Refused(Vec<Outgoing>, Error),
}

pub(crate) struct Channel {
    channel: lapin::Channel,
    /// Closed when it is dropped.
    connection: Connection,
}

impl Channel {
    pub(crate) async fn open(address: &str) -> Result<Self, HandlerError> {
        match tokio::time::timeout(TO_CONNECT, Self::connect(address)).await {
            Ok(open) => open.map_err(|error| match error.kind() {
                ErrorKind::IOError(_) => {
                    HandlerError::unavailable(format!("RabbitMQ is unreachable: {error}"))
                }
                _ => HandlerError::unavailable(error),
            }),
            Err(_) => Err(HandlerError::unavailable("RabbitMQ does not answer")),
        }
    }

    async fn connect(address: &str) -> Result<Self, Error> {
        let connection = Connection::connect(address, ConnectionProperties::default()).await?;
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

    /// AMQP puts all headers of a message into one frame. A larger one would end the connection, and with it the
    /// confirmations of other messages.
    fn check_size(&self, properties: &BasicProperties) -> Result<(), String> {
        let encoded = gen_properties(properties)(Vec::new().into());
        let encoded = encoded.map_err(|error| format!("the headers can't be encoded: {error}"))?;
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

    /// Sends a batch, and answers for each message as far as RabbitMQ does.
    pub(crate) async fn send(
        &self,
        messages: Vec<Outgoing>,
        route: &Route,
        properties_of: impl Fn(&Outgoing) -> BasicProperties,
    ) -> Sent {
        // Otherwise RabbitMQ confirms what no queue takes.
        let options = BasicPublishOptions {
            mandatory: true,
            ..BasicPublishOptions::default()
        };
        let until = Instant::now() + TO_CONFIRM;
        let mut sent = Vec::with_capacity(messages.len());
        let (mut failed, mut is_well) = (Vec::new(), true);
        for message in messages {
            let properties = properties_of(&message);
            if let Err(why) = self.check_size(&properties) {
                message.fail(HandlerError::dead_letter(why));
                continue;
            }
            let (exchange, key) = (route.exchange.clone(), route.key.clone());
            let payload = message.payload().as_bytes();
            let published = self
                .channel
                .basic_publish(exchange, key, options, payload, properties);
            match timeout_at(until, published).await {
                Ok(Ok(confirmed)) => sent.push((message, confirmed)),
                Ok(Err(error)) => failed.push((message, error)),
                Err(_) => {
                    is_well = false;
                    message.unanswered("RabbitMQ takes nothing");
                }
            }
        }
        let (mut returned, mut confirmed) = (HashSet::new(), Vec::with_capacity(sent.len()));
        for (message, confirmation) in sent {
            let confirmation = match timeout_at(until, confirmation).await {
                Ok(Ok(confirmation)) => confirmation,
                Ok(Err(error)) => {
                    failed.push((message, error));
                    continue;
                }
                Err(_) => {
                    is_well = false;
                    message.unanswered("no confirmation in time");
                    continue;
                }
            };
            // The client gives what is returned to whichever confirmation comes next.
            let is_confirmed = matches!(confirmation, Confirmation::Ack(_));
            if let Confirmation::Ack(Some(back)) | Confirmation::Nack(Some(back)) = confirmation {
                let id = back.properties.message_id().as_ref();
                returned.extend(id.map(ToString::to_string));
            }
            confirmed.push((message, is_confirmed));
        }
        for (message, is_confirmed) in confirmed {
            if returned.contains(&message.id().to_string()) {
                message.unavailable("no queue takes its routing key");
            } else if is_confirmed {
                message.ack();
            } else {
                message.unavailable("RabbitMQ has no room for the message");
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

fn is_about_a_message(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(error) if ABOUT_A_MESSAGE.contains(&error.get_id()))
}

/// Whether the exchange is there, or the queue that the default exchange leads to.
pub(crate) async fn check(address: &str, route: &Route) -> Result<(), HandlerError> {
    let (exchange, key) = (route.exchange.as_str(), route.key.as_str());
    let open = Channel::open(address).await?;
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
        // A user who may only send may not ask.
        Some(_) => Ok(()),
        None => Err(HandlerError::unavailable(error)),
    }
}

/// The reason for which the server closed only the channel. `None` if the connection failed.
fn channel_error(error: &Error) -> Option<&AMQPSoftError> {
    match error.kind() {
        ErrorKind::ProtocolError(error) => match error.kind() {
            AMQPErrorKind::Soft(soft) => Some(soft),
            AMQPErrorKind::Hard(_) => None,
        },
        _ => None,
    }
}
