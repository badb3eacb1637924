//! A message together with its publish options.

use std::{
    collections::BTreeMap,
    fmt,
    sync::Arc,
    time::{Duration, SystemTime},
};

use uuid::Uuid;

use super::{Enlist, Publish, Publishing, envelope::Addressed};
use crate::{
    Error, Message, Outbox, Published, cause,
    error::Kind,
    publish::trace_context,
    store::{Due, Envelope},
    version::Lineage,
};

/// A message together with its publish options. Create it with `message.publication()`.
///
/// The message's type is erased, so one batch can contain publications of different types.
#[derive(Clone)]
#[must_use = "a publication does nothing until it is published"]
pub struct Publication<'m> {
    message: Held<'m>,
    pub(super) addressed: Addressed,
    pub(super) outbox: Option<Outbox>,
}

#[derive(Clone)]
enum Held<'m> {
    Borrowed(&'m dyn AnyMessage),
    /// The message that an event enum has made from its variant.
    Owned(Arc<dyn AnyMessage>),
}

impl Held<'_> {
    fn get(&self) -> &dyn AnyMessage {
        match self {
            Self::Borrowed(message) => *message,
            Self::Owned(message) => &**message,
        }
    }
}

/// Creates a publication that owns its message.
pub fn owned_publication<M: Message>(message: M) -> Publication<'static> {
    Publication::of(Held::Owned(Arc::new(message)))
}

/// A message with its type erased.
pub(crate) trait AnyMessage: Send + Sync {
    #[cfg(feature = "testing")]
    fn contents(&self) -> Result<super::Contents, Error>;

    fn own_key(&self) -> Option<String>;

    fn envelope(
        &self,
        addressed: Addressed,
        limit: usize,
        is_read_here: bool,
    ) -> Result<Envelope, Error>;
    fn topic(&self) -> &'static str;
    fn needs_seal(&self) -> bool;
}

impl<M: Message> AnyMessage for M {
    #[cfg(feature = "testing")]
    fn contents(&self) -> Result<super::Contents, Error> {
        super::Contents::of(self, usize::MAX)
    }

    fn own_key(&self) -> Option<String> {
        M::key(self).map(Into::into)
    }

    fn envelope(
        &self,
        addressed: Addressed,
        limit: usize,
        is_read_here: bool,
    ) -> Result<Envelope, Error> {
        Envelope::of(self, addressed, limit, is_read_here)
    }

    fn topic(&self) -> &'static str {
        M::TOPIC
    }

    fn needs_seal(&self) -> bool {
        Lineage::of::<M>().needs_seal
    }
}

impl<'m> Publication<'m> {
    /// Creates a publication without options. `message.publication()` is the usual way to write this.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// outbox::publish::Publication::new(&order).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn new<M: Message>(message: &'m M) -> Self {
        Self::of(Held::Borrowed(message))
    }

    pub(crate) fn message(&self) -> &dyn AnyMessage {
        self.message.get()
    }

    fn of(message: Held<'m>) -> Self {
        let addressed = Addressed {
            id: None,
            key: None,
            dedup_key: None,
            dedup_period: Duration::ZERO,
            dedup_window: None,
            headers: BTreeMap::new(),
            due: Due::In(Duration::ZERO),
            expires_in: None,
            replaces: false,
        };
        Self {
            message,
            addressed,
            outbox: None,
        }
    }

    /// Delays delivery by at least this long, up to 100 years. The delay counts from the publish, not from the start of the
    /// transaction, and uses the database's clock.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().delay(Duration::from_mins(1)).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn delay(mut self, delay: Duration) -> Self {
        self.addressed.due = Due::In(delay);
        self
    }

    /// Delays delivery until this time. If the time is in the past, the message is due immediately. You can pass a `SystemTime` or any
    /// type that converts into one, such as chrono's `DateTime`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::{Duration, SystemTime};
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let tomorrow = SystemTime::now() + Duration::from_hours(24);
    /// OrderPlaced { id: 42 }.publication().at(tomorrow).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn at(mut self, time: impl Into<SystemTime>) -> Self {
        self.addressed.due = Due::At(time.into());
        self
    }

    /// Sets how long after it is first due the message expires, by the database's clock. No attempt starts after that time. The
    /// duration must be greater than zero and at most 100 years.
    ///
    /// An expired message becomes a dead letter whose reason begins with `expired`, or is deleted if its type has `then = "delete"`.
    /// See [Publish](crate::docs::publishing) and its [limits](crate::docs::message_limits).
    ///
    /// Default: the duration in `#[outbox::message(expires = "10m")]`, or no expiry if the type has none.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().expires_in(Duration::from_mins(10)).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn expires_in(mut self, duration: Duration) -> Self {
        self.addressed.expires_in = Some(duration);
        self
    }

    /// Publishes only if no other message of this topic has the dedup key. Otherwise the result is
    /// [`Fate::Duplicate`](crate::publish::Fate::Duplicate). The key is limited to 1,024 bytes.
    ///
    /// A message has its key until it is delivered, also as a dead letter, and for at least `period` after that, up to 100 years. To
    /// stop a repeated request, choose a period that is longer than a client retries. `Duration::ZERO` frees the key with the delivery,
    /// even if delivered messages are kept. On a topic with subscribers, it frees the key as soon as they have their copies. If only the
    /// latest message counts, call [`replace`](Self::replace) instead.
    ///
    /// The period also applies to an [id](Self::id) that you choose. See [Publish](crate::docs::publishing) and its
    /// [limits](crate::docs::message_limits).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// for _ in 0..2 {
    ///     let once = order.publication().dedup_key("order-42", Duration::from_hours(24));
    ///     println!("{}", once.publish(tx).await?.is_duplicate()); // false, then true
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedup_key(mut self, key: impl Into<String>, period: Duration) -> Self {
        self.addressed.dedup_key = Some(key.into());
        self.addressed.dedup_period = period;
        self
    }

    /// Remembers the [id](Self::id) that you chose for at least this long after the message's delivery, up to 100 years. During that
    /// time, publishing the id again is a [`Fate::Duplicate`](crate::publish::Fate::Duplicate).
    ///
    /// The payload and the headers are not kept. A message with a [dedup key](Self::dedup_key) has the key's period instead, and the
    /// publish fails if you set both.
    ///
    /// Default: the id is forgotten when the delivered message is deleted.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use std::time::Duration;
    ///
    /// # async fn example(id: uuid::Uuid, tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().id(id).dedup_window(Duration::from_hours(24)).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedup_window(mut self, window: Duration) -> Self {
        self.addressed.dedup_window = Some(window);
        self
    }

    /// Attaches a header, replacing any earlier header with the same name. Headers do not count towards the payload's size limit.
    ///
    /// The publish drops `outbox-message-id` and `outbox-position`, which the relay sets. It fails for the reserved names
    /// `outbox-expires` and `outbox-replaces`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().header("tenant", "a").publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn header(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.addressed.headers.insert(name.into(), value.into());
        self
    }

    /// Gives the message this id instead of a new UUIDv7. If the table already has a message with this id, or a subscriber's copy of
    /// one, the result is [`Fate::Duplicate`](crate::publish::Fate::Duplicate).
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// // Choose the id before the transaction, so that a retry after an unconfirmed commit publishes no second message.
    /// let id = uuid::Uuid::now_v7();
    /// OrderPlaced { id: 42 }.publication().id(id).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn id(mut self, id: Uuid) -> Self {
        self.addressed.id = Some(id);
        self
    }

    /// Overrides the key that the message's type defines. The key is limited to 1,024 bytes.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().key("customer-7").publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn key(mut self, key: impl Into<String>) -> Self {
        self.addressed.key = Some(key.into());
        self
    }

    /// Publishes to this outbox instead of the default one.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let billing = outbox::Outbox::builder().table("billing.outbox").build()?;
    /// OrderPlaced { id: 42 }.publication().to(&billing).publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn to(mut self, outbox: &Outbox) -> Self {
        self.outbox = Some(outbox.clone());
        self
    }

    /// Writes the message as part of the transaction `tx`.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let order = OrderPlaced { id: 42 };
    /// order.publication().key("customer-7").header("tenant", "a").publish(tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`Outbox::publish`].
    #[rustfmt::skip] // The compiler quotes the next line to a caller who passes `&pool`.
    pub fn publish // takes `&mut tx`. If you have a pool, begin with `let mut tx = pool.begin().await?;` and commit afterwards
    <'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Published> {
        let outbox = self.outbox.clone().unwrap_or_default();
        let envelope = self.envelope(&outbox).map(|envelope| vec![envelope]);
        let written = super::write(outbox, envelope, tx.enlist());
        Box::pin(async move {
            let mut written = written.await?;
            // One envelope in, one result out.
            Ok(written.swap_remove(0))
        })
    }

    /// Checks that [`to`](Self::to) does not contradict the outbox whose method is publishing the message.
    pub(super) fn bound_for(self, outbox: &Outbox) -> Result<Self, Error> {
        let Some(named) = self.outbox.as_ref().map(Outbox::settings) else {
            return Ok(self);
        };
        let used = outbox.settings();
        let difference = if !named.table.is_same_as(&used.table) {
            format!("the table `{}` instead of `{}`", named.table, used.table)
        } else if named.has_seal_of(used) {
            return Ok(self);
        } else if named.seal.is_some() {
            "an outbox whose seal this one does not have".to_owned()
        } else {
            "an outbox without this one's seal".to_owned()
        };
        Err(Error::config(format!(
            "the `to` of a publication of `{}` names {difference}; call `publish` or `publish_all` on the outbox that it names, or \
             remove `.to(..)`",
            self.message.get().topic()
        )))
    }

    /// Builds the envelope for this outbox, and seals it if the outbox has a seal.
    pub(super) fn envelope(self, outbox: &Outbox) -> Result<Envelope, Error> {
        self.unsealed(outbox)?.sealed(outbox)
    }

    pub(crate) fn unsealed(mut self, outbox: &Outbox) -> Result<Envelope, Error> {
        super::header_hook::inject(self.message.get().topic(), &mut self.addressed.headers)?;
        trace_context::inject(&mut self.addressed.headers);
        cause::inject(&mut self.addressed.headers);
        let settings = outbox.settings();
        if settings.captured && self.addressed.due != Due::In(Duration::ZERO) {
            return Err(Error::config(
                "a message of an outbox with `captured(true)` can't be delayed, because change data capture reads it immediately",
            ));
        }
        if settings.captured
            && self.addressed.dedup_key.is_some()
            && self.addressed.dedup_period.is_zero()
        {
            return Err(Error::config(
                "a dedup key of an outbox with `captured(true)` can't have a period of zero, because the message counts as delivered \
                 immediately; pass a longer period",
            ));
        }
        if settings.seal.is_none() && self.message.get().needs_seal() {
            return Err(Error::config(format!(
                "messages of `{}` are `sealed`, but this outbox has no seal; publish them to an outbox from \
                 `Outbox::builder().seal(..)`",
                self.message.get().topic()
            )));
        }
        let envelope = self.message.get().envelope(
            self.addressed,
            settings.max_payload,
            !settings.captured,
        )?;
        let bytes = envelope.headers.as_ref().map_or(0, String::len);
        if bytes > settings.max_headers {
            return Err(Error::new(Kind::HeadersTooLarge {
                topic: envelope.topic,
                bytes,
                limit: settings.max_headers,
            }));
        }
        Ok(envelope)
    }
}

impl Publish for Publication<'_> {
    fn publication(&self) -> Publication<'_> {
        self.clone()
    }
}

impl fmt::Debug for Publication<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publication")
            .field("topic", &self.message.get().topic())
            .finish_non_exhaustive()
    }
}
