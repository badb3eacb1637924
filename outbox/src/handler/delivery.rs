//! The metadata of one delivery, as its handler sees it.

use std::{
    borrow::Cow,
    collections::BTreeMap,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, OnceLock},
    time::{Duration, Instant, SystemTime},
};

use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::PoolUser;
use crate::{
    Outbox, Publish,
    cause::{CAUSATION_ID, CORRELATION_ID},
    handler::{lease::Lease, origin::Origin},
    publish::Publication,
    row::headers::{MESSAGE_ID, POSITION},
    store::{DbTime, LeaseId, Verdict},
};

/// One attempt to handle a message, with the message's id, key and headers. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Delivery(pub(super) Arc<DeliveryParts>);

#[derive(Debug)]
pub(crate) struct DeliveryParts {
    pub(crate) id: Uuid,
    /// The id of the published message, if it differs from `id`.
    pub(crate) message_id: Option<Uuid>,
    /// The id that the sender gave to a received message.
    pub(crate) source_id: Option<String>,
    pub(crate) topic: &'static str,
    pub(crate) key: Option<String>,
    pub(crate) attempt: u32,
    /// The headers that the publisher attached.
    pub(crate) headers: BTreeMap<String, String>,
    /// Set only for a message of an ordered topic.
    pub(crate) position: Option<Position>,
    /// `headers` plus those that the relay adds. Created on first use, because few handlers need it.
    pub(crate) all_headers: OnceLock<BTreeMap<String, String>>,
    pub(crate) created_at: SystemTime,
    /// Shared with the relay, which extends the deadline at each renewal.
    pub(crate) lease: Lease,
    /// Created on first use, because few handlers need it.
    pub(crate) cancellation: OnceLock<CancellationToken>,
    /// The data that `settle_in` needs to settle the message. `None` in a unit test and for a sink.
    pub(crate) settles: Option<Settles>,
    pub(crate) origin: Option<Origin>,
}

// parking_lot does not mark its locks as unwind safe. No user code runs while they are held, so a panic leaves nothing half changed.
impl RefUnwindSafe for DeliveryParts {}
impl UnwindSafe for DeliveryParts {}

/// The position of an ordered message among the messages of its key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Position {
    pub(crate) due_at: DbTime,
    /// Breaks ties between messages with the same due time.
    pub(crate) seq: i64,
}

/// The data that a handler needs to settle its message in its own transaction: the outbox, the fencing token, and what becomes
/// of the delivered row.
#[derive(Debug)]
pub(crate) struct Settles {
    pub(crate) outbox: Outbox,
    pub(crate) lease: LeaseId,
    pub(crate) success: Verdict,
    pub(crate) pool_user: PoolUser,
}

impl Position {
    /// Formats the position as a string that sorts in message order and is the same on every attempt.
    fn text(self, id: Uuid) -> String {
        let due_at = self.due_at.micros();
        let id = id.simple();
        // Consumers store positions, so the short form must never change. The `g` makes the long form sort after it.
        match u32::try_from(self.seq) {
            Ok(seq) => format!("{due_at:016x}-{seq:08x}-{id}"),
            Err(_) => format!("{due_at:016x}-g{:016x}-{id}", self.seq),
        }
    }
}

impl Delivery {
    pub(crate) fn new(parts: DeliveryParts) -> Self {
        Self(Arc::new(parts))
    }

    /// Returns a copy whose `settle_in` does nothing, for code that must not decide the message's outcome.
    pub(super) fn without_settling(&self) -> Self {
        let parts = &*self.0;
        Self::new(DeliveryParts {
            source_id: parts.source_id.clone(),
            key: parts.key.clone(),
            headers: parts.headers.clone(),
            all_headers: OnceLock::new(),
            lease: parts.lease.clone(),
            cancellation: OnceLock::from(self.cancellation().clone()),
            settles: None,
            origin: parts.origin.clone(),
            ..*parts
        })
    }

    /// Whether the message came from a source.
    pub(crate) fn is_received(&self) -> bool {
        self.0.source_id.is_some()
    }

    /// The id by which the message's publisher knows it, even if that is another service.
    pub(crate) fn published_id(&self) -> String {
        self.0
            .source_id
            .clone()
            .unwrap_or_else(|| self.message_id().to_string())
    }

    /// Starts building a delivery for calling a handler in a unit test. By default it is the first attempt, with a random id, no
    /// headers, and a lease of 30 s that is not renewed.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::Delivery;
    ///
    /// #[outbox::handler]
    /// async fn confirm(order: OrderPlaced, delivery: Delivery) -> Result<(), String> {
    ///     if delivery.attempt() > 3 { Err(format!("order {} is late", order.id)) } else { Ok(()) }
    /// }
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() {
    /// let order = OrderPlaced { id: 42 };
    /// let fourth = Delivery::test(&order).attempt(4).build();
    /// assert!(confirm(order, fourth).await.is_err());
    /// # }
    /// ```
    pub fn test<M: Publish>(message: &M) -> TestDelivery {
        let publication = message.publication();
        TestDelivery(DeliveryParts {
            id: Uuid::now_v7(),
            message_id: None,
            source_id: None,
            topic: publication.message().topic(),
            key: publication.message().own_key(),
            attempt: 1,
            headers: BTreeMap::new(),
            position: None,
            all_headers: OnceLock::new(),
            created_at: SystemTime::now(),
            lease: Lease::new(tokio::time::Instant::now() + Duration::from_secs(30)),
            cancellation: OnceLock::new(),
            settles: None,
            origin: None,
        })
    }

    /// The message's id. It is the same on every attempt, so you can use it as an idempotency key.
    pub fn id(&self) -> Uuid {
        self.0.id
    }

    /// The id under which the message was published, which is the same for all subscribers.
    ///
    /// If the topic has several subscribers, each one gets a copy of the message with its own [`id`](Self::id). That way, a
    /// system that receives the message from two subscribers does not mistake one copy for a duplicate of the other. A named
    /// subscriber's id is derived from this id and the subscriber's name, unless the copy comes from a replay.
    pub fn message_id(&self) -> Uuid {
        // A test delivery gets the id through its header.
        let of_test = || self.0.headers.get(MESSAGE_ID)?.parse().ok();
        self.0.message_id.or_else(of_test).unwrap_or(self.0.id)
    }

    /// The id under which the message that caused this one was published. It is the header `outbox-causation-id`.
    ///
    /// A message has a cause if a handler published it after calling [`begin`](Self::begin) or [`settle_in`](Self::settle_in), or
    /// with [`Publication::caused_by`].
    pub fn causation_id(&self) -> Option<Uuid> {
        self.0.headers.get(CAUSATION_ID)?.parse().ok()
    }

    /// The id that this message shares with the messages that led to it, and with those that it causes.
    ///
    /// It is the header `outbox-correlation-id`, which the first publisher can set to any text, such as the id of a request. Without
    /// that header, it is the [`message_id`](Self::message_id) of the first message.
    pub fn correlation_id(&self) -> Cow<'_, str> {
        match self.0.headers.get(CORRELATION_ID) {
            Some(id) => Cow::Borrowed(id),
            None => Cow::Owned(self.message_id().to_string()),
        }
    }

    /// The message's topic.
    pub fn topic(&self) -> &'static str {
        self.0.topic
    }

    /// The outbox that the message comes from, if its relay serves [many](crate::docs::many_outboxes).
    pub fn origin(&self) -> Option<&Origin> {
        self.0.origin.as_ref()
    }

    /// The message's key; see [`Message::key`](crate::Message::key).
    pub fn key(&self) -> Option<&str> {
        self.0.key.as_deref()
    }

    /// The number of this attempt, starting at 1. Attempts that ended because the relay crashed are counted too.
    pub fn attempt(&self) -> u32 {
        self.0.attempt
    }

    /// The value of the header with this name, if the message has it.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers().get(name).map(String::as_str)
    }

    /// All headers that the publisher attached. The relay adds `outbox-position` in an ordered topic, and `outbox-message-id` if
    /// [`message_id`](Self::message_id) differs from [`id`](Self::id).
    pub fn headers(&self) -> &BTreeMap<String, String> {
        if self.0.position.is_none() && self.0.message_id.is_none() {
            return self.published_headers();
        }
        self.0.all_headers.get_or_init(|| {
            let mut headers = self.0.headers.clone();
            let position = self.0.position.map(|position| position.text(self.0.id));
            headers.extend(position.map(|position| (POSITION.to_owned(), position)));
            headers.extend(
                self.0
                    .message_id
                    .map(|id| (MESSAGE_ID.to_owned(), id.to_string())),
            );
            headers
        })
    }

    /// The publisher's headers, without any that the relay adds.
    pub(crate) fn published_headers(&self) -> &BTreeMap<String, String> {
        &self.0.headers
    }

    /// The position of a message of an [ordered topic](crate::docs::order) among the messages of its key.
    ///
    /// Comparing two positions byte by byte gives the order of their messages. The position does not change when the message is
    /// retried or redriven. Forwarded messages carry it in the header `outbox-position`. See
    /// [`Inbox::receive_newer_by_publisher_clock`](crate::inbox::Inbox::receive_newer_by_publisher_clock).
    pub fn position(&self) -> Option<&str> {
        self.header(POSITION)
    }

    /// When the message was published, by the database's clock.
    pub fn created_at(&self) -> SystemTime {
        self.0.created_at
    }

    /// The time at which the lease expires. Until then, no other relay delivers this message. Each renewal extends the deadline.
    ///
    /// ```
    /// use std::time::{Duration, Instant};
    ///
    /// /// Whether a step of this length finishes before another relay can reclaim the message.
    /// fn has_time(delivery: &outbox::Delivery, step: Duration) -> bool {
    ///     Instant::now() + step < delivery.lease_deadline()
    /// }
    /// ```
    pub fn lease_deadline(&self) -> Instant {
        self.0.lease.deadline().into_std()
    }

    /// A token that is cancelled when the lease is lost, the handler times out, or the relay's shutdown timeout is reached.
    ///
    /// The relay drops the handler's future immediately afterwards. That does not stop tasks that the handler has spawned, so
    /// they should watch this token.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// #[outbox::handler]
    /// async fn render(order: OrderPlaced, delivery: outbox::Delivery) {
    ///     let stop = delivery.cancellation().clone();
    ///     let rendering = tokio::task::spawn_blocking(move || {
    ///         for page in 0..order.id {
    ///             if stop.is_cancelled() {
    ///                 return; // the message will be delivered again
    ///             }
    ///             println!("page {page}");
    ///         }
    ///     });
    ///     let _ = rendering.await;
    /// }
    /// ```
    pub fn cancellation(&self) -> &CancellationToken {
        self.0.cancellation.get_or_init(CancellationToken::new)
    }
}

impl Publication<'_> {
    /// Records that the message of `delivery` caused this one, and passes on its [correlation id](Delivery::correlation_id).
    ///
    /// A handler of single messages does not need this call once it has called [`Delivery::begin`] or [`Delivery::settle_in`]. Use it
    /// in other handlers, in batch handlers, and in tasks that a handler has spawned.
    pub fn caused_by(self, delivery: &Delivery) -> Self {
        self.header(CAUSATION_ID, delivery.published_id())
            .header(CORRELATION_ID, delivery.correlation_id())
    }
}

/// Builds the [`Delivery`] of a unit test; see [`Delivery::test`].
#[derive(Debug)]
pub struct TestDelivery(DeliveryParts);

impl TestDelivery {
    /// Sets the message's id.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// let delivery = outbox::Delivery::test(&OrderPlaced { id: 42 }).id(uuid::Uuid::nil()).build();
    /// assert!(delivery.id().is_nil());
    /// ```
    #[must_use]
    pub fn id(mut self, id: Uuid) -> Self {
        self.0.id = id;
        self
    }

    /// Sets the attempt number. The first attempt is 1.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// let delivery = outbox::Delivery::test(&OrderPlaced { id: 42 }).attempt(3).build();
    /// assert_eq!(delivery.attempt(), 3);
    /// ```
    #[must_use]
    pub fn attempt(mut self, attempt: u32) -> Self {
        self.0.attempt = attempt;
        self
    }

    /// Adds a header.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// let delivery = outbox::Delivery::test(&OrderPlaced { id: 42 }).header("tenant", "a").build();
    /// assert_eq!(delivery.header("tenant"), Some("a"));
    /// ```
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.0.headers.insert(name.into(), value.into());
        self
    }

    /// Builds the delivery.
    ///
    /// ```
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// let delivery = outbox::Delivery::test(&OrderPlaced { id: 42 }).attempt(2).build();
    /// assert_eq!(delivery.topic(), "orders.placed");
    /// ```
    pub fn build(self) -> Delivery {
        Delivery::new(self.0)
    }
}
