//! Messages that leave the process: a sink hands them to a broker, and says of each what became of it.

use std::{collections::BTreeMap, fmt, future::Future, marker::PhantomData, time::SystemTime};

use futures_util::future::BoxFuture;
use uuid::Uuid;

use crate::{
    FromRef, HandlerError, Message, Router,
    decode::{Undecodable, decode, is_json},
    handler::{Answering, Handed, IntoOutcome as _, Policy, Raw, Said},
    router::{
        Entry,
        check::{HandlerInfo, Payload},
    },
};

/// Where messages go that leave the process: a broker, or another service. The router forwards the messages of a
/// topic to a sink in the relay's state by `PaymentSettled => Broker`.
///
/// A message is delivered when the sink says so by [`Outgoing::ack`], and never otherwise: one that is dropped without
/// an answer, by `?`, a panic or a timeout, is a failed attempt and is sent again.
///
/// ```
/// use outbox::{Outgoing, Sink};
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
    note = "implement `outbox::Sink` for it, or take one of a crate such as `outbox-http`"
)]
pub trait Sink: Clone + Send + Sync + 'static {
    /// The most messages of one call; asked once, when the relay is built. Default: one.
    fn batch(&self) -> usize {
        1
    }

    /// What [`Forwards`](crate::Forwards) calls it in logs and traces. Default: the name of its type.
    fn name(&self) -> String {
        let name = std::any::type_name::<Self>();
        name.rsplit("::").next().unwrap_or(name).to_owned()
    }

    /// Checks at startup that messages of this topic can be sent, for example that their queue exists. By default, nothing is
    /// checked.
    ///
    /// An error makes [`RelayBuilder::build`](crate::RelayBuilder::build) fail. A broker that is down must not do that, so the
    /// relay only logs a warning, and starts, in these cases:
    ///
    /// * The error is [unavailable](HandlerError::unavailable). Return this as soon as you know that there is no connection.
    /// * You passed on an error with `?` whose cause is a refused, lost or timed-out connection (a [`std::io::Error`]).
    /// * The check takes longer than the [`sink_check_timeout`](crate::RelayBuilder::sink_check_timeout), 5 s by default.
    fn check(&self, topic: &str) -> impl Future<Output = Result<(), HandlerError>> + Send {
        let _ = topic;
        async { Ok(()) }
    }

    /// Hands on messages of one topic, and answers for each as soon as it knows. The relay drops a call that takes longer
    /// than the [handler timeout](crate::RelayBuilder::handler_timeout), or the entry's own `timeout`.
    fn deliver(&self, messages: Vec<Outgoing>) -> impl Future<Output = ()> + Send;
}

/// A message on its way out; see [`Sink`].
#[must_use = "a message that is dropped without an answer is a failed attempt"]
pub struct Outgoing(Handed);

impl Outgoing {
    /// The message's id, the same at every attempt: what a broker or a receiver finds duplicates by.
    pub fn id(&self) -> Uuid {
        self.0.delivery.id()
    }

    /// Its topic.
    pub fn topic(&self) -> &'static str {
        self.0.delivery.topic()
    }

    /// The version of its payload.
    pub fn version(&self) -> u32 {
        self.0.version
    }

    /// The outbox that the message comes from, if its relay serves [many](crate::docs::many_outboxes).
    pub fn origin(&self) -> Option<&crate::Origin> {
        self.0.delivery.origin()
    }

    /// Its key; see [`Message::key`].
    pub fn key(&self) -> Option<&str> {
        self.0.delivery.key()
    }

    /// Its payload as it was published: JSON.
    pub fn payload(&self) -> &str {
        &self.0.payload
    }

    /// All headers that the publisher attached, those of its trace included.
    pub fn headers(&self) -> &BTreeMap<String, String> {
        self.0.delivery.headers()
    }

    /// When it was published, by the database's clock.
    pub fn created_at(&self) -> SystemTime {
        self.0.delivery.created_at()
    }

    /// The number of this attempt, from 1 up.
    pub fn attempt(&self) -> u32 {
        self.0.delivery.attempt()
    }

    /// The broker has it.
    ///
    /// ```
    /// async fn send(messages: Vec<outbox::Outgoing>) {
    ///     for message in messages {
    ///         println!("{}", message.payload());
    ///         message.ack();
    ///     }
    /// }
    /// ```
    pub fn ack(self) {
        self.answer(Ok(()));
    }

    /// The broker does not have it, and the error says what follows, as in a handler: another attempt, a dead letter,
    /// or, where the broker is [unavailable](HandlerError::unavailable), a wait for the whole topic.
    ///
    /// ```
    /// use outbox::{HandlerError, Outgoing};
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

    /// The broker can't be reached, or takes nothing: [`fail`](Self::fail) with [`HandlerError::unavailable`].
    ///
    /// ```
    /// fn give_up(messages: Vec<outbox::Outgoing>) {
    ///     for message in messages {
    ///         message.unavailable("no connection");
    ///     }
    /// }
    /// ```
    pub fn unavailable(self, why: impl fmt::Display) {
        self.answer(Err(HandlerError::unavailable(why.to_string())));
    }

    /// The broker did not answer in time, and may have the message or not. If it has answered for another one in the
    /// second half of that time, this is a failed attempt; otherwise the broker is [unavailable](Self::unavailable).
    ///
    /// ```
    /// use std::time::Duration;
    ///
    /// # async fn send(_: &str) {}
    /// async fn hand_on(message: outbox::Outgoing) {
    ///     match tokio::time::timeout(Duration::from_secs(10), send(message.payload())).await {
    ///         Ok(()) => message.ack(),
    ///         Err(_) => message.unanswered("no answer within 10 s"),
    ///     }
    /// }
    /// ```
    pub fn unanswered(self, why: impl fmt::Display) {
        self.0.answer(Said::Silence(why.to_string()));
    }

    fn answer(self, result: Result<(), HandlerError>) {
        self.0.answer(Said::Handled(result.into_outcome()));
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

/// How a router's entry `Message => Sink(..)` forwards. The macro implements it for a type of its own.
pub trait Way: 'static {
    /// The entry as it is written.
    const NAME: &'static str;
    /// Its place in the source, as `file:line`.
    const AT: &'static str;
    /// The topic, if one is written in place of a message.
    const TOPIC: &'static str;
    /// Its settings.
    const POLICY: Policy;
    /// The name by which it has the messages of the topic for itself.
    const SUBSCRIBER: Option<&'static str> = None;
}

/// What a router can forward: a message, an event, or a [`Topic`].
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded",
    label = "neither a message nor an event of messages",
    note = "annotate the type with `#[outbox::message(topic = \"...\")]`, or, if it is an enum of messages, with `#[derive(outbox::Event)]`"
)]
pub trait Leaves<W> {
    /// What the checks of the router have to know.
    const INFOS: &'static [HandlerInfo];
}

/// The same with a sink and a router's state.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded to `{K}`",
    label = "`{K}` is not a sink in this router's state",
    note = "implement `outbox::Sink` for `{K}`, and hand it out from the state: `#[derive(outbox::FromRef)]`"
)]
pub trait LeavesBy<K, S: 'static, W> {
    /// An entry for each topic.
    const ENTRIES: &'static [Entry<S>];
}

/// A message, as a variant of an event.
#[diagnostic::on_unimplemented(
    message = "`{Self}` can't be forwarded as part of an event",
    label = "not a message; each variant of an event that is forwarded wraps one"
)]
pub trait Variant<W> {
    /// See [`Leaves::INFOS`].
    const INFO: HandlerInfo;
}

/// The same with a sink and a router's state.
pub trait VariantBy<K, S: 'static, W> {
    /// See [`LeavesBy::ENTRIES`].
    const ENTRY: Entry<S>;
}

/// Messages of the topic that `W` names, which no type describes: written by plain SQL, in version 1.
#[derive(Debug)]
pub struct Topic<W>(PhantomData<fn() -> W>);

/// Names the message of an entry.
struct Leaving<M>(PhantomData<fn() -> M>);

impl<M: Message> Payload for Leaving<M> {
    type Message = M;
}

#[diagnostic::do_not_recommend]
impl<M: Message, W: Way> Variant<W> for M {
    const INFO: HandlerInfo =
        HandlerInfo::of::<Leaving<M>>(W::NAME, W::AT).subscribed(W::SUBSCRIBER);
}

#[diagnostic::do_not_recommend]
impl<M: Message, W: Way> Leaves<W> for M {
    const INFOS: &'static [HandlerInfo] = &[<M as Variant<W>>::INFO];
}

#[diagnostic::do_not_recommend]
impl<M: Message, K: Sink + FromRef<S>, S: 'static, W: Way> VariantBy<K, S, W> for M {
    const ENTRY: Entry<S> = Entry::forward(
        <M as Variant<W>>::INFO,
        W::POLICY,
        // What breaks its own rules must not reach others.
        Exit::of::<K>(|row| decode::<M>(row.version, row.payload).map(drop)),
    );
}

#[diagnostic::do_not_recommend]
impl<M: Message, K: Sink + FromRef<S>, S: 'static, W: Way> LeavesBy<K, S, W> for M {
    const ENTRIES: &'static [Entry<S>] = &[<M as VariantBy<K, S, W>>::ENTRY];
}

impl<W: Way> Leaves<W> for Topic<W> {
    const INFOS: &'static [HandlerInfo] =
        &[HandlerInfo::of_topic(W::TOPIC, 1, W::NAME, W::AT).subscribed(W::SUBSCRIBER)];
}

impl<K: Sink + FromRef<S>, S: 'static, W: Way> LeavesBy<K, S, W> for Topic<W> {
    const ENTRIES: &'static [Entry<S>] = &[Entry::forward(
        HandlerInfo::of_topic(W::TOPIC, 1, W::NAME, W::AT).subscribed(W::SUBSCRIBER),
        W::POLICY,
        Exit::of::<K>(is_json),
    )];
}

/// Lets a router forward an event: `[attributes] [parameters] [type] [bounds] messages`. What it asks of the messages is
/// checked only where a router does so, since each bound names a type that the event does not. So whatever can be
/// published may stand in an event.
#[doc(hidden)]
#[macro_export]
macro_rules! __leaves {
    ([$($allow:tt)*] [$($params:tt)*] [$($event:tt)*] [$($given:tt)*] $($message:ty,)*) => {
        $($allow)*
        impl<$($params)* OutboxWay> $crate::__private::Leaves<OutboxWay> for $($event)*
        where
            OutboxWay: $crate::__private::Way,
            $($message: $crate::__private::Variant<OutboxWay>,)*
            $($given)*
        {
            const INFOS: &'static [$crate::__private::HandlerInfo] =
                &[$(<$message as $crate::__private::Variant<OutboxWay>>::INFO),*];
        }

        $($allow)*
        impl<$($params)* OutboxSink, OutboxState, OutboxWay>
            $crate::__private::LeavesBy<OutboxSink, OutboxState, OutboxWay> for $($event)*
        where
            OutboxState: 'static,
            OutboxWay: $crate::__private::Way,
            $($message: $crate::__private::VariantBy<OutboxSink, OutboxState, OutboxWay>,)*
            $($given)*
        {
            const ENTRIES: &'static [$crate::__private::Entry<OutboxState>] = &[$(
                <$message as $crate::__private::VariantBy<OutboxSink, OutboxState, OutboxWay>>::ENTRY
            ),*];
        }
    };
}

/// The entries of `X => K` in a router.
#[must_use]
pub const fn forwards<X, K, S: 'static, W>() -> Router<S>
where
    X: Leaves<W> + LeavesBy<K, S, W>,
{
    Router::new(X::ENTRIES, &[], X::INFOS)
}

/// How a relay hands messages to a sink in its state.
#[derive(Debug)]
pub(crate) struct Exit<S> {
    /// Asked for each topic.
    pub(crate) batch: fn(&S, &'static str) -> usize,
    pub(crate) check: fn(&S, &'static str) -> BoxFuture<'static, Result<(), HandlerError>>,
    pub(crate) examine: fn(Raw<'_>) -> Result<(), Undecodable>,
    pub(crate) deliver: fn(&S, Vec<Outgoing>) -> BoxFuture<'static, ()>,
}

impl<S> Clone for Exit<S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Exit<S> {}

impl<S> Exit<S> {
    /// Calls the sink.
    pub(crate) fn start(&self, messages: Vec<Handed>, state: &S) -> Answering {
        let messages = messages.into_iter().map(Outgoing);
        (self.deliver)(state, messages.collect())
    }

    const fn of<K: Sink + FromRef<S>>(examine: fn(Raw<'_>) -> Result<(), Undecodable>) -> Self {
        Self {
            batch: |state, _| K::from_ref(state).batch(),
            check: |state, topic| {
                let sink = K::from_ref(state);
                Box::pin(async move { sink.check(topic).await })
            },
            examine,
            deliver: |state, messages| {
                let sink = K::from_ref(state);
                Box::pin(async move { sink.deliver(messages).await })
            },
        }
    }
}
