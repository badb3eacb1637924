//! Cancelling and rescheduling pending messages in the caller's transaction.

use std::time::{Duration, SystemTime};

use uuid::Uuid;

use crate::{
    Error, Message, Outbox, Published,
    lifecycle::MessageState,
    publish::{Enlist, Enlisted, Publishing, answered, check_delay},
    store::{self, Amended, Amendment, Due, Entry, Fate, Target},
};

/// Identifies a published message, either by id or by topic and dedup key.
///
/// You can pass a `Uuid` or a `&Published` wherever a `MessageRef` is expected.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MessageRef(pub(super) Target);

impl MessageRef {
    /// Refers to the message of type `M` that was published with this [dedup key](crate::publish::Publication::dedup_key),
    /// or by [`replace`](crate::publish::Publication::replace) with this key.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// use outbox::{Outbox, operator::MessageRef};
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let message = MessageRef::dedup_key::<OrderPlaced>("order-42");
    /// Outbox::default().cancel(message, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedup_key<M: Message>(key: impl Into<String>) -> Self {
        Self::dedup_key_of(M::TOPIC, key)
    }

    /// Refers to the message that was published to this topic with this dedup key.
    ///
    /// ```no_run
    /// use outbox::{Outbox, operator::MessageRef};
    ///
    /// # async fn example(tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let message = MessageRef::dedup_key_of("orders.placed", "order-42");
    /// Outbox::default().cancel(message, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn dedup_key_of(topic: impl Into<String>, key: impl Into<String>) -> Self {
        Self(Target::DedupKey {
            topic: topic.into(),
            key: key.into(),
        })
    }
}

impl From<Uuid> for MessageRef {
    fn from(id: Uuid) -> Self {
        Self(Target::Id(id))
    }
}

/// Refers to the stored message. If the publish was a duplicate, that is the original message.
impl From<&Published> for MessageRef {
    fn from(published: &Published) -> Self {
        match published.fate {
            Fate::New => published.id.into(),
            Fate::Duplicate { id, .. } => id.into(),
        }
    }
}

macro_rules! outcome {
    ($(#[$doc:meta])* $name:ident { $(#[$done_doc:meta])* $done:ident $(, $(#[$partly_doc:meta])* $partly:ident)? }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $name {
            $(#[$done_doc])*
            $done,
            /// Too late: a relay has claimed the message, and its handler may be running. With subscribers, this also means that only
            /// some of the copies are still pending. No copy was changed.
            Running,
            /// Too late: the message was delivered, and its row is retained.
            Delivered,
            /// The message is a dead letter; see [`Outbox::dead_letters`].
            Dead,
            /// The message does not exist: it was never published, or is no longer stored, for example after a delivery or a purge.
            Gone,
            $($(#[$partly_doc])* $partly,)?
        }

        impl From<Amended> for $name {
            fn from(amended: Amended) -> Self {
                match amended {
                    Amended::Done => Self::$done,
                    $(Amended::Partly => Self::$partly,)?
                    Amended::Not(None) => Self::Gone,
                    Amended::Not(Some(MessageState::Dead)) => Self::Dead,
                    Amended::Not(Some(MessageState::Delivered)) => Self::Delivered,
                    // `amend` turns `Ordered` into an error before this conversion.
                    _ => Self::Running,
                }
            }
        }
    };
}

outcome! {
    /// The outcome of [`Outbox::cancel`].
    Cancellation {
        /// The message is cancelled: once the transaction commits, no relay will handle it.
        Cancelled,
        /// A cancel by a dedup key has deleted the subscribers' waiting copies, but was too late for at least one subscriber. If you need
        /// all or none, roll the transaction back.
        PartlyCancelled
    }
}

outcome! {
    /// The outcome of [`Outbox::reschedule`] or [`Outbox::reschedule_at`].
    Rescheduling {
        /// The message is rescheduled: once the transaction commits, it is due at the new time.
        Rescheduled
    }
}

impl Outbox {
    /// Deletes a pending message (due, delayed or in backoff) as part of the transaction `tx`.
    ///
    /// No relay can claim the message while the transaction is open, and a rollback leaves the message unchanged. If a relay is
    /// claiming the message at that moment, this call waits for the claim and then returns [`Cancellation::Running`].
    ///
    /// If the message has been copied for [subscribers](crate::docs::subscribers), a cancel by id deletes all copies or none, even if you
    /// pass the id of one copy. It returns [`Cancellation::Running`] if only some of the copies are still pending. A cancel by a dedup
    /// key deletes every waiting copy with that key, also of an earlier message, and then returns [`Cancellation::PartlyCancelled`]
    /// instead.
    ///
    /// If the topic is [ordered](crate::docs::order), its deliveries may wait until the transaction ends, so keep it short.
    ///
    /// It also waits for a handler that has called [`Delivery::begin`](crate::Delivery::begin) on the message, until that transaction
    /// ends. [Multi-step processes](crate::docs::processes) shows a lock order that avoids a deadlock with such a handler.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn cancel(pool: &sqlx::PgPool, reminder: uuid::Uuid) -> Result<(), Box<dyn std::error::Error>> {
    /// use outbox::{Outbox, operator::Cancellation};
    ///
    /// let mut tx = pool.begin().await?;
    /// // UPDATE invoices SET paid = true ...
    /// match Outbox::default().cancel(reminder, &mut tx).await? {
    ///     Cancellation::Cancelled | Cancellation::Gone => tx.commit().await?,
    ///     too_late => println!("too late to cancel the reminder: {too_late:?}"),
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_not_in_transaction`] if `tx` has no open transaction; nothing is sent in that case.
    ///
    /// After a database error, roll the transaction back: [`Error::is_timeout`] if the publish timeout passes,
    /// [`Error::is_retryable`] if running the transaction again may succeed (at REPEATABLE READ, when a relay has claimed the
    /// message), [`Error::is_schema_mismatch`] if the table is missing, and [`Error::is_connection`].
    pub fn cancel<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageRef>,
        tx: &'t mut T,
    ) -> Publishing<'t, Cancellation> {
        self.amend(message.into(), Amendment::Cancel, tx.enlist())
    }

    /// Makes a pending message due after `delay`, as part of the transaction `tx`, like [`cancel`](Self::cancel).
    ///
    /// The delay counts from the current time on the database's clock, not from the start of the transaction, and can be at most
    /// 100 years. A delay of zero makes the message due immediately, even if it is in backoff. The attempt count does not change.
    ///
    /// The published id or the dedup key reschedules the copies of all subscribers, or none. To reschedule a single copy, pass that
    /// copy's id, or its dedup key with a topic such as `orders.placed@mailer`.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(reminder: uuid::Uuid, tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.reschedule(reminder, Duration::from_hours(1), tx).await?;
    /// outbox.reschedule(reminder, Duration::ZERO, tx).await?; // due immediately, even in backoff
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`cancel`](Self::cancel), and [`Error::is_config`] if the delay exceeds 100 years or the message belongs to
    /// an ordered topic.
    pub fn reschedule<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageRef>,
        delay: Duration,
        tx: &'t mut T,
    ) -> Publishing<'t, Rescheduling> {
        let amendment = Amendment::Reschedule(Due::In(delay));
        self.amend(message.into(), amendment, tx.enlist())
    }

    /// Like [`reschedule`](Self::reschedule), but takes a point in time. A time in the past makes the message due immediately.
    ///
    /// ```no_run
    /// use std::time::{Duration, SystemTime};
    ///
    /// # async fn example(reminder: uuid::Uuid, tx: &mut impl outbox::publish::Enlist) -> Result<(), outbox::Error> {
    /// let tomorrow = SystemTime::now() + Duration::from_hours(24);
    /// outbox::Outbox::default().reschedule_at(reminder, tomorrow, tx).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`reschedule`](Self::reschedule).
    pub fn reschedule_at<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageRef>,
        time: impl Into<SystemTime>,
        tx: &'t mut T,
    ) -> Publishing<'t, Rescheduling> {
        let amendment = Amendment::Reschedule(Due::At(time.into()));
        self.amend(message.into(), amendment, tx.enlist())
    }

    /// The journal entry for a cancel or reschedule by a named operator. Calls without an operator name are application logic,
    /// and are not journaled.
    fn amendment(&self, target: &Target, amendment: Amendment) -> Option<Entry> {
        let signature = self.signature();
        signature.operator.as_ref()?;
        let mut entry = Entry::new(
            &signature,
            match amendment {
                Amendment::Cancel => "cancel",
                Amendment::Reschedule(_) => "reschedule",
            },
        );
        match target {
            Target::Id(id) => entry.message = Some(*id),
            Target::DedupKey { topic, key } => {
                entry.topic = Some(topic.clone());
                entry.filter = Some(serde_json::json!({ "dedup_key": key }).to_string());
            }
        }
        Some(entry)
    }

    fn amend<'t, O: From<Amended> + 't>(
        &self,
        MessageRef(target): MessageRef,
        amendment: Amendment,
        enlisted: Result<Enlisted<'t>, Error>,
    ) -> Publishing<'t, O> {
        let outbox = self.clone();
        Box::pin(async move {
            if let Amendment::Reschedule(due) = amendment {
                check_delay(due)?;
            }
            let Enlisted(on) = enlisted?;
            let entry = outbox.amendment(&target, amendment);
            let amend = store::amend(outbox.prepared(), on, &target, amendment, entry.as_ref());
            match answered(&outbox, amendment.operation(), amend).await? {
                Amended::Ordered => Err(Error::config(
                    "cannot reschedule a message of an ordered topic, because later messages of its key would overtake it",
                )),
                amended => Ok(O::from(amended)),
            }
        })
    }
}
