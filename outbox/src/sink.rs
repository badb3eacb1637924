//! Forwarding: a sink sends messages to a broker and reports the outcome of each.

mod omissions;

use std::{collections::BTreeMap, fmt, future::Future, time::SystemTime};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use self::omissions::Omissions;
use crate::{
    HandlerError,
    decode::{Undecodable, is_json},
    encode::{Encoded, Encoder},
    event::Read,
    handler::{Answering, AnyState, CallItem, IntoOutcome as _, Outcome, Reply},
    router::join::PartOf,
};
pub use crate::{
    encode::SendsBytes,
    router::{forward::Forward, forwards::Forwards},
};

/// Sends messages to a destination outside the process, such as a broker or another service.
///
/// The router entry `PaymentSettled => Broker` forwards the messages of that topic to the `Broker` sink in the relay's state.
///
/// A message counts as delivered only when the sink calls [`Outgoing::ack`]. If it is dropped without an outcome, for example by `?`,
/// a panic or a timeout, the attempt fails and the message is sent again.
///
/// ```
/// use outbox::sink::{Outgoing, Sink};
///
/// # #[derive(Clone)] struct Client;
/// # impl Client { async fn send(&self, _: &str, _: String) -> std::io::Result<()> { Ok(()) } }
/// #[derive(Clone)]
/// struct Broker(Client);
///
/// impl Sink for Broker {
///     async fn deliver(&self, messages: Vec<Outgoing>) {
///         for message in messages {
///             match self.0.send(message.topic(), message.payload().to_owned()).await {
///                 Ok(()) => message.ack(),
///                 Err(error) => message.unavailable(error),
///             }
///         }
///     }
/// }
///
/// #[outbox::message(topic = "payments.settled")]
/// pub struct PaymentSettled {
///     pub cents: i64,
/// }
///
/// #[derive(Clone, outbox::FromRef)]
/// pub struct App {
///     broker: Broker,
/// }
///
/// static ROUTER: outbox::Router<App> = outbox::router![PaymentSettled => Broker; requires PaymentSettled];
/// # fn main() {}
/// ```
#[diagnostic::on_unimplemented(
    message = "messages can't be forwarded to `{Self}`",
    label = "not a sink",
    note = "implement `outbox::sink::Sink` for it, or use a sink from a crate such as `outbox-http`"
)]
pub trait Sink: Clone + Send + Sync + 'static {
    /// The kind of broker, such as `"Kafka"`. See [`Source::BROKER`](crate::source::Source::BROKER). Default: empty.
    const BROKER: &'static str = "";

    /// The maximum number of messages in one call to `deliver`. The relay reads it once, when it is built. Default: 1.
    fn batch(&self) -> usize {
        1
    }

    /// The name that [`Forwards`] uses for this sink in logs and traces. Default: the name of its type.
    ///
    /// The relay assumes that sinks with the same name share a server, and limits their calls together if that server stops answering.
    fn name(&self) -> String {
        let name = std::any::type_name::<Self>();
        name.rsplit("::").next().unwrap_or(name).to_owned()
    }

    /// Names the queue, stream or log to which this sink sends the messages of a topic.
    ///
    /// A broker keeps an order only within one of those, so the relay refuses to start if the topics of an
    /// [order group](crate::docs::order) or of an ordered [event enum](crate::docs::events) go to different ones, unless the forward has
    /// `order_per_topic`. It asks after [`check`](Self::check), and logs the name, so leave secrets out of it.
    ///
    /// Default: an empty string, which means that the sink has a single destination, or does not know this one.
    fn destination(&self, topic: &str) -> String {
        let _ = topic;
        String::new()
    }

    /// Checks at startup that messages of this topic can be sent, for example that their queue exists. By default, nothing is
    /// checked.
    ///
    /// An error makes [`RelayBuilder::build`](crate::relay::RelayBuilder::build) fail. A broker that is down must not do that, so the
    /// relay only logs a warning, and starts, in these cases:
    ///
    /// * The error is [unavailable](HandlerError::unavailable). Return this as soon as you know that there is no connection.
    /// * You passed on an error with `?` whose cause is a refused, lost or timed-out connection (a [`std::io::Error`]).
    /// * The check takes longer than the [`sink_check_timeout`](crate::relay::RelayBuilder::sink_check_timeout), 5 s by default.
    fn check(&self, topic: &str) -> impl Future<Output = Result<(), HandlerError>> + Send {
        let _ = topic;
        async { Ok(()) }
    }

    /// Sends messages of one topic. Report the outcome of each message as soon as you know it.
    ///
    /// The relay cancels a call that takes longer than the [handler timeout](crate::relay::RelayBuilder::handler_timeout), or than the router
    /// entry's own `timeout`.
    fn deliver(&self, messages: Vec<Outgoing>) -> impl Future<Output = ()> + Send;
}

/// A message that a [`Sink`] has to send. Report its outcome with `ack`, `fail`, `unavailable`, `ambiguous` or `unanswered`.
#[must_use = "dropping a message without reporting its outcome counts as a failed attempt"]
pub struct Outgoing {
    item: CallItem,
    encoded: Option<Box<Encoded>>,
    omissions: Omissions,
}

impl Outgoing {
    /// The message's id. It is the same on every attempt, so a broker or a receiver can use it to detect duplicates.
    pub fn id(&self) -> Uuid {
        self.item.delivery.id()
    }

    /// The id under which the message was published.
    ///
    /// It differs from [`id`](Self::id) for a [subscriber's](crate::docs::subscribers) copy. A receiver that detects duplicates by
    /// this id handles a message once, even if two forwards send it.
    pub fn message_id(&self) -> Uuid {
        self.item.delivery.message_id()
    }

    /// The message's position among those of its key, if the topic is ordered. See [`Delivery::position`](crate::Delivery::position).
    pub fn position(&self) -> Option<&str> {
        self.item.delivery.position()
    }

    /// The message's topic.
    pub fn topic(&self) -> &'static str {
        self.item.delivery.topic()
    }

    /// The version of the [body](Self::body).
    pub fn version(&self) -> u32 {
        self.encoded
            .as_ref()
            .map_or(self.item.version, |encoded| encoded.version)
    }

    /// The outbox that the message comes from, if the relay serves [many outboxes](crate::docs::many_outboxes).
    pub fn origin(&self) -> Option<&crate::handler::origin::Origin> {
        self.item.delivery.origin()
    }

    /// The message's key. See [`Message::key`](crate::Message::key).
    pub fn key(&self) -> Option<&str> {
        self.item.delivery.key()
    }

    /// The JSON payload, as it was published.
    pub fn payload(&self) -> &str {
        &self.item.payload
    }

    /// The bytes to send: the result of the forward's `encode` function, or else the [payload](Self::payload).
    pub fn body(&self) -> &[u8] {
        self.encoded
            .as_ref()
            .map_or(self.payload().as_bytes(), |encoded| &encoded.body)
    }

    /// The media type of an encoded [body](Self::body). `None` if the body is the JSON payload.
    pub fn content_type(&self) -> Option<&'static str> {
        self.encoded.as_ref().map(|encoded| encoded.content_type)
    }

    /// All headers that the publisher attached, including the trace context, except those that you have [removed](Self::shrink_headers).
    /// A message that expires also has `outbox-expires-at`, which a receiving relay reads.
    pub fn headers(&self) -> &BTreeMap<String, String> {
        self.omissions
            .kept
            .as_ref()
            .unwrap_or_else(|| self.item.delivery.headers())
    }

    /// When the message was published, by the database's clock.
    pub fn created_at(&self) -> SystemTime {
        self.item.delivery.created_at()
    }

    /// The number of this attempt, starting at 1.
    pub fn attempt(&self) -> u32 {
        self.item.delivery.attempt()
    }

    /// Reports that the destination has accepted the message.
    ///
    /// ```
    /// async fn send(messages: Vec<outbox::sink::Outgoing>) {
    ///     for message in messages {
    ///         println!("{}", message.payload());
    ///         message.ack();
    ///     }
    /// }
    /// ```
    pub fn ack(self) {
        self.report_omissions();
        self.answer(Ok(()));
    }

    /// Reports that the destination did not accept the message.
    ///
    /// As in a handler, the error decides what happens next: the message is retried or dead-lettered or, if the destination is
    /// [unavailable](HandlerError::unavailable), the whole topic waits.
    ///
    /// ```
    /// use outbox::{HandlerError, sink::Outgoing};
    ///
    /// fn answer(message: Outgoing, status: u16) {
    ///     match status {
    ///         200 => message.ack(),
    ///         413 => message.fail(HandlerError::dead_letter("too large")),
    ///         503 => message.fail(HandlerError::unavailable("the broker is overloaded")),
    ///         other => message.fail(HandlerError::retry(format!("status {other}"))),
    ///     }
    /// }
    /// ```
    pub fn fail(self, error: impl Into<HandlerError>) {
        self.answer(Err(error.into()));
    }

    /// Reports that the destination can't be reached or accepts no messages. This is short for [`fail`](Self::fail) with
    /// [`HandlerError::unavailable`].
    ///
    /// ```
    /// fn give_up(messages: Vec<outbox::sink::Outgoing>) {
    ///     for message in messages {
    ///         message.unavailable("no connection");
    ///     }
    /// }
    /// ```
    pub fn unavailable(self, why: impl fmt::Display) {
        self.answer(Err(HandlerError::unavailable(why.to_string())));
    }

    /// Reports an answer that could mean either an outage or a fault of this message. For example, a 404 could mean that the URL is
    /// wrong, or that the message names a deleted customer.
    ///
    /// The relay postpones the message without counting an attempt, and continues with others. The message is blamed once it has
    /// failed at least 18 times in a call of its own, while other messages succeeded. From then on, this method has the effect
    /// of [`fail`](Self::fail). If all messages fail, none is blamed, and the topic waits. An
    /// [unavailable](HandlerError::unavailable) error always has the effect of `fail`.
    ///
    /// ```
    /// use outbox::{HandlerError, sink::Outgoing};
    ///
    /// fn answer(message: Outgoing, status: u16) {
    ///     match status {
    ///         200 => message.ack(),
    ///         404 => message.ambiguous(HandlerError::retry("not found")),
    ///         other => message.unavailable(format!("status {other}")),
    ///     }
    /// }
    /// ```
    pub fn ambiguous(self, error: impl Into<HandlerError>) {
        self.item
            .answer(match Err::<(), _>(error.into()).into_outcome() {
                Outcome(Err(failed)) if !failed.is_unavailable && failed.postponed_by.is_none() => {
                    Reply::Ambiguous(failed)
                }
                outcome => Reply::Handled(outcome),
            });
    }

    /// Reports that the destination did not answer in time, so it may or may not have the message.
    ///
    /// If the destination answered for another message during the second half of the wait, this counts as a failed attempt. Otherwise
    /// the silence is [ambiguous](Self::ambiguous).
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # async fn send(_: &str) {}
    /// async fn hand_on(message: outbox::sink::Outgoing) {
    ///     match tokio::time::timeout(Duration::from_secs(10), send(message.payload())).await {
    ///         Ok(()) => message.ack(),
    ///         Err(_) => message.unanswered("no answer within 10 s"),
    ///     }
    /// }
    /// ```
    pub fn unanswered(self, why: impl fmt::Display) {
        self.item.answer(Reply::Silence(why.to_string()));
    }

    /// Dead-letters a message that you did not send, because its payload is invalid. Unlike [`fail`](Self::fail), this does not count as
    /// an answer of the destination, so it does not disturb the detection of an outage. Don't quote the payload in `why`.
    ///
    /// ```
    /// fn refuse(message: outbox::sink::Outgoing) {
    ///     message.invalid("`order` is missing");
    /// }
    /// ```
    pub fn invalid(self, why: impl fmt::Display) {
        self.item
            .answer(Reply::Undecodable(Undecodable::plain(why.to_string())));
    }

    fn answer(self, result: Result<(), HandlerError>) {
        self.item.answer(Reply::Handled(result.into_outcome()));
    }
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outgoing")
            .field("id", &self.id())
            .field("topic", &self.topic())
            .field("version", &self.version())
            .finish_non_exhaustive()
    }
}

/// The functions through which a relay calls a sink in its state.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Exit {
    pub(crate) broker: &'static str,
    pub(crate) encoder: Option<Encoder>,
    /// Selects one of the sinks of [`Forwards`], and is passed to the functions below. A router selects its sinks by their type.
    pub(crate) slot: usize,
    /// Returns the sink's batch size.
    pub(crate) batch: fn(&AnyState, usize) -> usize,
    pub(crate) check: fn(&AnyState, usize, &'static str) -> Checking,
    /// Returns the sink's type, and its destination for a topic.
    pub(crate) destination: fn(&AnyState, usize, &'static str) -> (&'static str, String),
    pub(crate) examine: Read,
    pub(crate) pin: Option<crate::version::back::Pin>,
    pub(crate) deliver: fn(&AnyState, usize, Vec<Outgoing>) -> BoxFuture<'static, ()>,
}

type Checking = BoxFuture<'static, Result<(), HandlerError>>;

impl Exit {
    /// Calls the sink.
    pub(crate) fn start(&self, messages: Vec<CallItem>, state: &AnyState) -> Answering {
        let mut outgoing = Vec::with_capacity(messages.len());
        for message in messages {
            let encoded = self
                .encoder
                .map(|encoder| encoder.encode(message.version, &message.payload));
            match encoded.transpose() {
                Ok(encoded) => outgoing.push(Outgoing {
                    item: message,
                    encoded: encoded.map(Box::new),
                    omissions: Omissions::default(),
                }),
                Err(why) => message.answer(Reply::Undecodable(why)),
            }
        }
        if outgoing.is_empty() {
            return Box::pin(async {});
        }
        (self.deliver)(state, self.slot, outgoing)
    }

    pub(crate) const fn of<K: Sink + PartOf<S>, S: 'static>(encoder: Option<Encoder>) -> Self {
        Self {
            broker: K::BROKER,
            encoder,
            slot: 0,
            batch: |state, _| K::extract(state.get()).batch(),
            check: |state, _, topic| {
                let sink = K::extract(state.get());
                Box::pin(async move { sink.check(topic).await })
            },
            destination: |state, _, topic| {
                (
                    std::any::type_name::<K>(),
                    K::destination(&K::extract(state.get()), topic),
                )
            },
            examine: is_json,
            pin: None,
            deliver: |state, _, messages| {
                let sink = K::extract(state.get());
                Box::pin(async move { sink.deliver(messages).await })
            },
        }
    }
}
