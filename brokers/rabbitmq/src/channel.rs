//! A channel of RabbitMQ on a connection of its own.

use std::{collections::HashSet, time::Duration};

use lapin::{
    BasicProperties, Confirmation, Connection, ConnectionProperties, Error, ErrorKind,
    ExchangeKind,
    options::{
        BasicPublishOptions, ConfirmSelectOptions, ExchangeDeclareOptions, QueueDeclareOptions,
    },
    protocol::{AMQPErrorKind, AMQPSoftError},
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
            Ok(open) => open.map_err(HandlerError::unavailable),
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

    /// Sends a batch, and answers for each message as far as RabbitMQ does.
    pub(crate) async fn send(
        &self,
        messages: Vec<Outgoing>,
        exchange: &ShortString,
        of: impl Fn(&Outgoing) -> (ShortString, BasicProperties),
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
            let (key, properties) = of(&message);
            let payload = message.payload().as_bytes();
            let published =
                self.channel
                    .basic_publish(exchange.clone(), key, options, payload, properties);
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
    match error.kind() {
        ErrorKind::ProtocolError(error) => ABOUT_A_MESSAGE.contains(&error.get_id()),
        // Headers that fit into no frame end the client's connection.
        ErrorKind::SerialisationError(_) => true,
        _ => false,
    }
}

/// Whether the exchange is there, or the queue that the default exchange leads to.
pub(crate) async fn check(address: &str, exchange: &str, key: &str) -> Result<(), HandlerError> {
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
    match asked {
        Ok(()) => Ok(()),
        Err(error) if is_missing(&error) => Err(HandlerError::dead_letter(match exchange {
            "" => format!("the queue `{key}` does not exist"),
            exchange => format!("the exchange `{exchange}` does not exist"),
        })),
        // Who may only send may not ask.
        Err(error) if matches!(error.kind(), ErrorKind::ProtocolError(_)) => Ok(()),
        Err(error) => Err(HandlerError::unavailable(error)),
    }
}

fn is_missing(error: &Error) -> bool {
    let ErrorKind::ProtocolError(error) = error.kind() else {
        return false;
    };
    matches!(error.kind(), AMQPErrorKind::Soft(AMQPSoftError::NOTFOUND))
}
