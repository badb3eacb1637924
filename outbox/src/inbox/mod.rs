//! The inbox deduplicates messages that may arrive more than once from a broker, another database or a client.

#[cfg(feature = "axum-0_8")]
mod axum;
mod fingerprint;
mod id;
mod newer;
mod request;
mod request_key;
mod result;
mod spellings;

use serde::Serialize;

#[cfg(feature = "axum-0_8")]
pub use self::axum::{Commit, Idempotency, RequestTransaction, Rollback, detached, idempotent};
pub use self::{
    id::MessageId,
    newer::Freshness,
    request::{Request, Requested},
    result::Earlier,
};
use crate::{
    Error, Outbox,
    error::Kind,
    publish::{Enlist, Enlisted, Publishing, answered},
    row::topic,
    store::{ASKING_THE_INBOX, Handled},
};

/// Records which messages a consumer has handled, so that it can skip duplicates. Each message gets a row, which is written in the
/// consumer's own transaction.
///
/// Use an inbox when you can't use [`Delivery::settle_in`](crate::Delivery::settle_in), because the handler writes to a different
/// database than the one that holds the outbox. If a message arrives twice at the same time, the second transaction waits for the
/// first to end.
///
/// [`Outbox::migrate_inbox`] creates the table. Ids are kept for 30 days by default. See
/// [`Retention::inbox`](crate::relay::Retention::inbox).
///
/// ```no_run
/// # #[cfg(feature = "postgres")]
/// # async fn example(pool: sqlx::PgPool, id: &str) -> Result<(), Box<dyn std::error::Error>> {
/// use outbox::inbox::Inbox;
///
/// static BILLING: Inbox = Inbox::new("billing");
///
/// let mut tx = pool.begin().await?;
/// if BILLING.receive(id, &mut tx).await?.is_first() {
///     sqlx::query("UPDATE accounts SET cents = cents - 100 WHERE id = 42").execute(&mut *tx).await?;
/// }
/// tx.commit().await?; // then acknowledge the message
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Inbox {
    consumer: &'static str,
    outbox: Option<Outbox>,
}

/// Whether a message was handled before.
#[derive(Debug)]
#[must_use = "a message that was handled before must not be handled again"]
pub enum Received {
    /// The message is new. Handle it in the same transaction.
    First,
    /// A committed transaction has already handled the message. Acknowledge it without handling it again.
    Again(Earlier),
}

impl Received {
    /// Returns true if the message is new, and you should handle it.
    pub fn is_first(&self) -> bool {
        matches!(self, Self::First)
    }
}

impl Inbox {
    /// Creates the inbox of this consumer. Consumers that share a database are independent: each handles a message once.
    ///
    /// The name follows the rules for topics: 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`.
    ///
    /// # Panics
    ///
    /// Panics if the name is invalid. In a `static`, this is a compile error.
    #[must_use]
    pub const fn new(consumer: &'static str) -> Self {
        assert!(
            topic::check(consumer).is_ok(),
            "an inbox's name has 1 to 255 lowercase ASCII letters, digits, `-`, `_` or `.`"
        );
        Self {
            consumer,
            outbox: None,
        }
    }

    /// Returns an inbox for the same consumer that uses the inbox table of `outbox` instead of the default outbox's.
    #[must_use]
    #[doc(alias = "for_outbox")]
    pub fn beside(&self, outbox: &Outbox) -> Self {
        Self {
            consumer: self.consumer,
            outbox: Some(outbox.clone()),
        }
    }

    fn outbox(&self) -> Outbox {
        self.outbox.clone().unwrap_or_default()
    }

    /// Records in the transaction `tx` that this consumer handles the message, and returns whether this is the first time. If another
    /// transaction is handling the same message, the call waits until that transaction ends.
    ///
    /// The id can be a `Uuid`, the text of a broker's header, or a `&Delivery`.
    ///
    /// # Errors
    ///
    /// * [`Error::is_invalid`] if the id is missing, empty or longer than 1,024 bytes.
    /// * [`Error::is_retryable`] if the isolation level is above READ COMMITTED and a concurrent transaction has handled the message.
    /// * [`Error::is_schema_mismatch`] if the inbox table does not exist.
    ///
    /// See [`Outbox::publish`] for other errors.
    pub fn receive<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageId>,
        tx: &'t mut T,
    ) -> Publishing<'t, Received> {
        let outbox = self.outbox();
        let consumer = self.consumer;
        let message = message.into();
        let enlisted = tx.enlist();
        Box::pin(async move {
            let message = message.spellings()?;
            let Enlisted(mut on) = enlisted?;
            let receive = message.receive(&outbox, &mut on, consumer);
            Ok(match answered(&outbox, ASKING_THE_INBOX, receive).await? {
                None => Received::First,
                Some(Handled { result, .. }) => Received::Again(Earlier::new(&outbox, result)),
            })
        })
    }

    /// Stores the result of a message that this consumer received in the same transaction. If the message arrives again,
    /// [`Earlier::result`] returns that result. If the outbox has a [seal](crate::docs::sealing), the result is sealed.
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] if the message was not received, or the result can't be serialized as JSON. See
    /// [`receive`](Self::receive) for other errors.
    pub fn keep_result<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageId>,
        result: &impl Serialize,
        tx: &'t mut T,
    ) -> Publishing<'t, ()> {
        let outbox = self.outbox();
        let consumer = self.consumer;
        let message = message.into();
        let enlisted = tx.enlist();
        let result = serde_json::to_string(result);
        Box::pin(async move {
            let message = message.spellings()?;
            let Enlisted(mut on) = enlisted?;
            let result = result.map_err(|source| {
                Error::new(Kind::Serialize {
                    topic: consumer,
                    source,
                })
            })?;
            let result = result::seal(&outbox, result)?;
            let keep = message.keep(&outbox, &mut on, consumer, &result);
            if answered(&outbox, ASKING_THE_INBOX, keep).await? {
                Ok(())
            } else {
                Err(Error::new(Kind::Inbox(
                    "can't keep a result for a message or request that was not received; call `receive` first",
                )))
            }
        })
    }
}
