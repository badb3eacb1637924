#![doc = include_str!("../README.md")]

mod interest;
mod question;
mod source;
mod subject;

use std::{
    collections::HashMap, error::Error as _, fmt, iter, str::FromStr as _, sync::Arc,
    time::Duration,
};

use async_nats::{
    Client, HeaderMap, HeaderName, HeaderValue,
    header::NATS_MESSAGE_ID,
    jetstream::{
        self, Context, ErrorCode,
        context::{
            ContextBuilder, GetStreamByNameErrorKind, PublishAckFuture, PublishError,
            PublishErrorKind,
        },
        publish::PublishAck,
    },
};
use futures_util::future::join_all;
use outbox::{
    HandlerError,
    sink::{Outgoing, SendsBytes, Sink},
};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use self::interest::Interest;
pub use self::source::{NatsReader, NatsSource};

const BROKER: &str = "NATS";

/// Maximum number of messages in one batch. Their acknowledgements are awaited together.
const BATCH: usize = 500;

/// The highest limit on unacknowledged messages that the client supports.
const UNLIMITED: usize = u32::MAX as usize;

/// How long the sink waits for an acknowledgement. The client's default of 5 s would take a stream with a slow disk for an outage.
const TO_ACKNOWLEDGE: Duration = Duration::from_secs(10);

const NOT_CONNECTED: &str = "NATS is unreachable, or rejected the client's credentials";

const NOT_READING: &str =
    "the client's send buffer is full, because NATS is unreachable or has stopped reading";

/// The header that carries the message's topic.
const TOPIC: &str = "outbox-topic";

/// The header that carries the published id, which is the same for all subscribers.
const MESSAGE_ID: &str = "outbox-message-id";

/// A sink that sends messages to NATS JetStream. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Nats {
    client: Client,
    jetstream: Context,
    subject: Arc<dyn Fn(&str) -> String + Send + Sync>,
    check_stream: bool,
    allow_loss: bool,
    interest: Arc<Interest>,
    /// The stream of each subject, as the startup check found it.
    streams: Arc<Mutex<HashMap<String, String>>>,
    is_denied: Arc<dyn Fn(&str) -> bool + Send + Sync>,
}

impl Nats {
    /// Creates a sink that uses the given client. The client reconnects automatically.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), async_nats::ConnectError> {
    /// let options = async_nats::ConnectOptions::new().retry_on_initial_connect();
    /// let client = options.connect("nats://127.0.0.1:4222").await?;
    /// let nats = outbox_nats::Nats::new(client);
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn new(client: Client) -> Self {
        // The relay already limits the messages in flight. With a second limit here, concurrent calls could deadlock, each waiting
        // for the others' acknowledgements.
        let jetstream = ContextBuilder::new()
            .timeout(TO_ACKNOWLEDGE)
            .max_ack_inflight(UNLIMITED);
        Self {
            jetstream: jetstream.build(client.clone()),
            client,
            subject: Arc::new(str::to_owned),
            check_stream: true,
            allow_loss: false,
            interest: Arc::default(),
            streams: Arc::default(),
            is_denied: Arc::new(|_| false),
        }
    }

    /// Sets the function that maps a topic to a NATS subject. By default, the subject is the topic.
    ///
    /// ```no_run
    /// # fn example(nats: outbox_nats::Nats) {
    /// let nats = nats.subject(|topic| format!("shop.{topic}"));
    /// # }
    /// ```
    #[must_use]
    pub fn subject(mut self, subject: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.subject = Arc::new(subject);
        self
    }

    /// Sets whether the relay checks at startup that a stream stores each subject. Default: `true`.
    ///
    /// Turn the check off if the subject is imported from another account, because NATS does not list that account's
    /// streams. A message is still delivered only when a stream has acknowledged it.
    ///
    /// ```no_run
    /// # fn example(nats: outbox_nats::Nats) {
    /// let nats = nats.check_stream(false);
    /// # }
    /// ```
    #[must_use]
    pub fn check_stream(mut self, check: bool) -> Self {
        self.check_stream = check;
        self
    }

    /// Sets whether to send to a stream with interest retention that has no durable consumer for the subject. Default: `false`, with
    /// which the messages wait in the outbox until there is one, and the relay does not start if the user may not ask for the consumers.
    ///
    /// Such a stream acknowledges messages and discards them. Allow this only if a topic is meant to have no listener at times.
    ///
    /// ```no_run
    /// # fn example(nats: outbox_nats::Nats) {
    /// let nats = nats.allow_loss(true);
    /// # }
    /// ```
    #[must_use]
    pub fn allow_loss(mut self, allow: bool) -> Self {
        self.allow_loss = allow;
        self
    }

    /// Sets the function that knows whether the server has just denied a publish to a subject. The client reports that only to its event
    /// callback, which the ready-made relay owns. Not part of the public API.
    #[doc(hidden)]
    #[must_use]
    pub fn denials(mut self, is_denied: impl Fn(&str) -> bool + Send + Sync + 'static) -> Self {
        self.is_denied = Arc::new(is_denied);
        self
    }
}

impl SendsBytes for Nats {}

impl Sink for Nats {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    /// A stream keeps one order across its subjects. It is unknown if the startup check is off, or could not reach the server.
    fn destination(&self, topic: &str) -> String {
        let subject = (self.subject)(topic);
        self.streams()
            .get(&subject)
            .map(|stream| format!("stream `{stream}`"))
            .unwrap_or_default()
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let subject = (self.subject)(topic);
        if self.check_stream {
            self.find_stream(&subject).await?;
        }
        if self.allow_loss {
            return Ok(());
        }
        // A new client may still be connecting.
        let _ = timeout(TO_ACKNOWLEDGE, question::connected(&self.client)).await;
        self.interest.check(&self.jetstream, &subject).await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let Some(subject) = messages.first().map(|first| (self.subject)(first.topic())) else {
            return;
        };
        if !self.allow_loss
            && let Err(why) = self.interest.check(&self.jetstream, &subject).await
        {
            return messages
                .into_iter()
                .for_each(|message| message.unavailable(&why));
        }
        let mut sent = Vec::with_capacity(messages.len());
        let mut messages = messages.into_iter();
        let was_connected = self.is_connected();
        while let Some(message) = messages.next() {
            match self.send(&message).await {
                Ok(acknowledged) => sent.push(self.finish(message, Ok(acknowledged))),
                Err(error) if error.kind() == PublishErrorKind::TimedOut => {
                    let unsent = iter::once(message).chain(messages.by_ref());
                    unsent.for_each(|message| message.unavailable(NOT_READING));
                }
                // Without a connection the client can only guess the server's size limit.
                Err(_) if !was_connected => message.unavailable(NOT_CONNECTED),
                Err(error) => sent.push(self.finish(message, Err(error))),
            }
        }
        join_all(sent).await;
    }
}

impl Nats {
    fn streams(&self) -> MutexGuard<'_, HashMap<String, String>> {
        self.streams.lock()
    }

    fn is_connected(&self) -> bool {
        question::is_connected(&self.client)
    }

    /// Fails unless a stream stores the subject, and notes its name.
    async fn find_stream(&self, subject: &str) -> Result<(), HandlerError> {
        let request = || self.jetstream.stream_by_subject(subject);
        let asked = question::ask(&self.client, "STREAM.NAMES", request);
        let error = match timeout(TO_ACKNOWLEDGE, asked).await {
            Ok(Ok(Ok(stream))) => {
                self.streams().insert(subject.to_owned(), stream);
                return Ok(());
            }
            Ok(Ok(Err(error))) => error,
            Ok(Err(_)) if self.allow_loss => return Ok(()),
            Ok(Err(denied)) => return Err(interest::refusal(denied)),
            Err(_) if self.is_connected() => {
                let why = format!("NATS did not answer within {TO_ACKNOWLEDGE:?}");
                return Err(HandlerError::unavailable(why));
            }
            Err(_) => return Err(HandlerError::unavailable(NOT_CONNECTED)),
        };
        Err(match error.kind() {
            GetStreamByNameErrorKind::NotFound => HandlerError::dead_letter(format!(
                "no stream stores the subject `{subject}`; create one, or set `check_stream` to false if the subject is \
                 imported from another account"
            )),
            GetStreamByNameErrorKind::InvalidSubject => HandlerError::dead_letter(format!(
                "`{subject}` is not a valid NATS subject; map the topic to a valid one with `Nats::subject`"
            )),
            _ if !self.is_connected() => HandlerError::unavailable(NOT_CONNECTED),
            _ => HandlerError::unavailable(error),
        })
    }

    /// Passes a message to the client, which sends it in the background.
    async fn send(&self, message: &Outgoing) -> Result<PublishAckFuture, PublishError> {
        let subject = (self.subject)(message.topic());
        let payload = message.body().to_owned().into();
        self.jetstream
            .publish_with_headers(subject, headers(message), payload)
            .await
    }

    /// Waits for the stream's answer. A message that is too large is sent again, for as long as it can lose headers.
    async fn finish(
        &self,
        mut message: Outgoing,
        mut sent: Result<PublishAckFuture, PublishError>,
    ) {
        loop {
            match async { sent?.await }.await {
                Err(error) if is_too_large(&error) && message.shrink_headers() => {
                    sent = self.send(&message).await
                }
                Err(error) if error.kind() == PublishErrorKind::TimedOut => {
                    return self.timed_out(message);
                }
                answer => return answered(message, answer),
            }
        }
    }

    /// The message may have been stored. If so, the stream recognizes the retry by its id and drops it.
    fn timed_out(&self, message: Outgoing) {
        let subject = (self.subject)(message.topic());
        let denied = format!("the user has no permission to publish to `{subject}`");
        if (self.is_denied)(&subject) {
            message.unavailable(format!("NATS refused the message: {denied}"));
        } else if self.is_connected() {
            message.unanswered(format!(
                "NATS did not acknowledge the message within {TO_ACKNOWLEDGE:?}; usually the server is frozen, the stream has no \
                 leader, or {denied} or to subscribe to its inbox (`_INBOX.>` by default)"
            ));
        } else {
            message.unanswered(NOT_CONNECTED);
        }
    }
}

fn answered(message: Outgoing, answer: Result<PublishAck, PublishError>) {
    match answer {
        // In NATS 2.10.14 to 2.10.29, a replicated stream remembers a message's id even if it fails to store the message, and
        // reports the retry as a duplicate with sequence number 0. Stored messages are numbered from 1.
        Ok(ack) if ack.sequence == 0 => message.unavailable(format!(
            "the stream `{}` reported a duplicate but has not stored the message; the stream may be full, and will not \
             accept the message until its duplicate window has passed",
            ack.stream
        )),
        Ok(_) => message.ack(),
        Err(error) => refused(message, error),
    }
}

fn refused(message: Outgoing, error: PublishError) {
    match error.kind() {
        // The message may have been stored.
        PublishErrorKind::BrokenPipe => message.unanswered(error),
        _ if is_too_large(&error) => message.fail(HandlerError::dead_letter(error)),
        _ => message.unavailable(error),
    }
}

/// Whether the message exceeds the size limit of the server or of the stream.
fn is_too_large(error: &PublishError) -> bool {
    let refused = error.source();
    let refused = refused.and_then(|source| source.downcast_ref::<jetstream::Error>());
    error.kind() == PublishErrorKind::MaxPayloadExceeded
        || refused.is_some_and(|refused| {
            [
                ErrorCode::STREAM_MESSAGE_EXCEEDS_MAXIMUM,
                ErrorCode::STREAM_HEADER_EXCEEDS_MAXIMUM,
            ]
            .contains(&refused.error_code())
        })
}

fn headers(message: &Outgoing) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let mut skipped = 0;
    for (name, value) in message.headers() {
        // Some clients look up headers case-insensitively.
        let is_reserved = name.eq_ignore_ascii_case(TOPIC)
            || name.eq_ignore_ascii_case(MESSAGE_ID)
            || ["", "key", "version"].contains(&name.as_str())
            || is_transport_header(name)
            || message.content_type().is_some() && name.eq_ignore_ascii_case("content-type");
        if let Ok(name) = HeaderName::from_str(name)
            && !is_reserved
        {
            headers.insert(name, one_line(value));
        } else if name != MESSAGE_ID {
            skipped += 1;
        }
    }
    message.set_skipped_headers(skipped);
    headers.insert(NATS_MESSAGE_ID, message.id().to_string());
    headers.insert(MESSAGE_ID, message.message_id().to_string());
    headers.insert(TOPIC, one_line(message.topic()));
    headers.insert("version", message.version().to_string());
    if let Some(key) = message.key() {
        headers.insert("key", one_line(key));
    }
    if let Some(content_type) = message.content_type() {
        headers.insert("content-type", one_line(content_type));
    }
    headers
}

fn is_transport_header(name: &str) -> bool {
    name.get(..5)
        .is_some_and(|start| start.eq_ignore_ascii_case("nats-"))
}

/// Percent-encodes line breaks, which would otherwise end the header.
fn one_line(text: &str) -> HeaderValue {
    let text = text.replace('\r', "%0D").replace('\n', "%0A");
    HeaderValue::from_str(&text).unwrap_or_default()
}

impl fmt::Debug for Nats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Nats").finish_non_exhaustive()
    }
}
