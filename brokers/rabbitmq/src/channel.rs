//! Publishes a batch on a channel, and checks a destination.

use std::collections::HashSet;

use lapin::{
    BasicProperties, Confirmation, Error, ErrorKind, ExchangeKind,
    options::{BasicPublishOptions, ExchangeDeclareOptions, QueueDeclareOptions},
    protocol::{AMQPErrorKind, AMQPSoftError, basic::gen_properties},
    types::{FieldTable, ShortString},
};
use outbox::{HandlerError, sink::Outgoing};
use tokio::time::{Instant, timeout_at};

use crate::connection::{Channel, TO_CONFIRM};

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
    /// Every message's outcome has been reported.
    All,
    /// A message made the server close the channel or the connection. The others may have been delivered.
    Refused(Vec<Outgoing>, Error),
}

impl Channel {
    /// Checks that the headers fit into one frame, as AMQP requires. An oversized frame would close the connection and lose the
    /// confirmations of other messages.
    fn check_size(&self, properties: &BasicProperties) -> Result<(), String> {
        let encoded = gen_properties(properties)(Vec::new().into());
        let encoded =
            encoded.map_err(|error| format!("cannot encode the message's headers: {error}"))?;
        let bytes = HEADER_FRAME_OVERHEAD + encoded.write.len();
        let limit = self.frame_max();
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
        self,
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
        let mut has_timed_out = false;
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
                .amqp()
                .basic_publish(exchange, key, options, payload, properties);
            match timeout_at(until, published).await {
                Ok(Ok(confirmed)) => sent.push((message, confirmed)),
                Ok(Err(error)) => failed.push((message, error)),
                Err(_) => {
                    has_timed_out = true;
                    message.unavailable(self.silence());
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
                    has_timed_out = true;
                    // All messages of a topic go the same way, so no message is to blame for a missing confirmation.
                    message.unavailable(self.silence());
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
        if !has_timed_out {
            self.release();
        }
        let about = failed.iter().find(|(_, error)| is_about_a_message(error));
        if let Some(error) = about.map(|(_, error)| error.clone()) {
            let messages = failed.into_iter().map(|(message, _)| message);
            return Sent::Refused(messages.collect(), error);
        }
        for (message, error) in failed {
            message.unavailable(error);
        }
        Sent::All
    }
}

fn is_about_a_message(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::ProtocolError(error) if ABOUT_A_MESSAGE.contains(&error.get_id()))
}

/// Checks that the exchange exists or, for the default exchange, that the queue exists.
pub(crate) async fn check(open: Channel, route: &Route) -> Result<(), HandlerError> {
    let exchange = route.exchange.as_str();
    let key = route.key.as_str();
    let channel = open.amqp();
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
    open.release();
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
