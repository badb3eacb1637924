//! Messages that may come more than once, from a broker, another database or a client, and are handled once.

#[cfg(feature = "axum-0_8")]
mod axum;
mod id;
mod request;
mod spellings;

use serde::{Serialize, de::DeserializeOwned};

#[cfg(feature = "axum-0_8")]
pub use self::axum::{Idempotency, RequestTransaction, Rollback, idempotent};
pub use self::{
    id::MessageId,
    request::{Request, Requested},
};
use crate::{
    Enlist, Enlisted, Error, Outbox, Publishing,
    error::Kind,
    publish::answered,
    store::{self, ASKING_THE_INBOX, Handled},
    topic,
};

/// What a consumer has handled before: a row for each message, written in the consumer's own transaction.
///
/// A message that comes twice at the same time waits for the first one's end. It is needed where
/// [`Delivery::settle_in`](crate::Delivery::settle_in) can't be: where the effect is in another database than the message's
/// outbox. [`Outbox::migrate_inbox`] makes its table; it remembers for 30 days, see
/// [`Retention::inbox`](crate::Retention::inbox).
///
/// ```no_run
/// # #[cfg(feature = "postgres")]
/// # async fn example(pool: sqlx::PgPool, id: &str) -> Result<(), Box<dyn std::error::Error>> {
/// use outbox::Inbox;
///
/// static BILLING: Inbox = Inbox::new("billing");
///
/// let mut tx = pool.begin().await?;
/// if BILLING.receive(id, &mut tx).await?.is_first() {
///     sqlx::query("UPDATE accounts SET cents = cents - 100 WHERE id = 42").execute(&mut *tx).await?;
/// }
/// tx.commit().await?; // and then acknowledge it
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
    /// Handle it, in the same transaction.
    First,
    /// It was handled before, and that has committed: acknowledge it.
    Again(Earlier),
}

impl Received {
    /// Whether to handle it.
    pub fn is_first(&self) -> bool {
        matches!(self, Self::First)
    }
}

/// What came of a message when it was handled.
#[derive(Debug)]
pub struct Earlier(Option<String>);

impl Earlier {
    /// The answer that was [kept](Inbox::keep), if one was.
    ///
    /// # Errors
    ///
    /// If it is no `T`.
    pub fn result<T: DeserializeOwned>(&self) -> Result<Option<T>, serde_json::Error> {
        self.0.as_deref().map(serde_json::from_str).transpose()
    }
}

/// Whether a message of a key comes after all that were received of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "an older message must not overwrite what a newer one has written"]
pub enum Freshness {
    /// It is the newest so far.
    Newer,
    /// It was received before, or one that was published after it.
    Older,
}

impl Inbox {
    /// The inbox of this consumer. Each consumer of a database gets each message once. The name is made like a topic's: 1 to
    /// 255 lowercase ASCII letters, digits, `-`, `_` or `.`.
    ///
    /// # Panics
    ///
    /// For another name. In a `static` that is a compile error.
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

    /// The same beside the tables of this outbox.
    #[must_use]
    pub fn beside(&self, outbox: &Outbox) -> Self {
        Self {
            consumer: self.consumer,
            outbox: Some(outbox.clone()),
        }
    }

    fn outbox(&self) -> Outbox {
        self.outbox.clone().unwrap_or_default()
    }

    /// Notes in the transaction open on `tx` that this consumer handles the message, and says whether it is the first time.
    /// Who asks while another transaction handles the same message waits until that one ends.
    ///
    /// The id is a `Uuid`, the text of a broker's header, or a `&Delivery`.
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] for an id that is missing, empty or longer than 1,024 bytes. [`Error::is_retryable`] at an isolation
    /// level above READ COMMITTED, if another transaction has handled it meanwhile. [`Error::is_schema_mismatch`] without the
    /// table. See [`Outbox::publish`] for the others.
    pub fn receive<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageId>,
        tx: &'t mut T,
    ) -> Publishing<'t, Received> {
        let (outbox, consumer) = (self.outbox(), self.consumer);
        let (message, enlisted) = (message.into(), tx.enlist());
        Box::pin(async move {
            let (message, Enlisted(mut on)) = (message.spellings()?, enlisted?);
            let receive = message.receive(&outbox, &mut on, consumer, None);
            Ok(match answered(&outbox, ASKING_THE_INBOX, receive).await? {
                None => Received::First,
                Some(Handled { result, .. }) => Received::Again(Earlier(result)),
            })
        })
    }

    /// Keeps what this consumer answers to a message that it has received in the same transaction: who sends it again gets
    /// the same answer from [`Earlier::result`].
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] if the message was not received, or the answer can't be JSON. See [`receive`](Self::receive).
    pub fn keep<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        message: impl Into<MessageId>,
        result: &impl Serialize,
        tx: &'t mut T,
    ) -> Publishing<'t, ()> {
        let (outbox, consumer) = (self.outbox(), self.consumer);
        let (message, enlisted) = (message.into(), tx.enlist());
        let result = serde_json::to_string(result);
        Box::pin(async move {
            let (message, Enlisted(mut on)) = (message.spellings()?, enlisted?);
            let result = result.map_err(|source| {
                Error::new(Kind::Serialize {
                    topic: consumer,
                    source,
                })
            })?;
            let keep = message.keep(&outbox, &mut on, consumer, &result);
            match answered(&outbox, ASKING_THE_INBOX, keep).await? {
                true => Ok(()),
                false => Err(Error::new(Kind::Inbox(
                    "an answer can't be kept for a message that was not received before: call `receive` first",
                ))),
            }
        })
    }

    /// Notes how far a key has come, and says whether this message is the newest of it: for consumers behind a broker that
    /// keeps no order. `position` is what [`Delivery::position`](crate::Delivery::position) or the header `outbox-position`
    /// says, which messages of ordered topics have.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(pool: sqlx::PgPool, account: &str, cents: i64, position: &str) -> Result<(), Box<dyn std::error::Error>> {
    /// use outbox::{Freshness, Inbox};
    ///
    /// static BALANCES: Inbox = Inbox::new("balances");
    ///
    /// let mut tx = pool.begin().await?;
    /// if BALANCES.receive_newer(account, position, &mut tx).await? == Freshness::Newer {
    ///     sqlx::query("UPDATE balances SET cents = $1 WHERE account = $2").bind(cents).bind(account).execute(&mut *tx).await?;
    /// }
    /// tx.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`receive`](Self::receive).
    pub fn receive_newer<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        key: impl Into<MessageId>,
        position: impl Into<MessageId>,
        tx: &'t mut T,
    ) -> Publishing<'t, Freshness> {
        // No consumer has such a name.
        let (outbox, keys) = (self.outbox(), format!("{}/keys", self.consumer));
        let (key, position, enlisted) = (key.into(), position.into(), tx.enlist());
        Box::pin(async move {
            let (key, position) = (key.spellings()?, position.checked()?);
            let Enlisted(mut on) = enlisted?;
            let advance = async {
                let mut is_newer = true;
                let mut rows = key.rows(&outbox, &mut on, &keys).await?;
                if !rows.contains(&key.sent()) {
                    rows.push(key.sent());
                }
                for row in rows {
                    is_newer &=
                        store::advance(outbox.prepared(), &mut on, &keys, row, &position).await?;
                }
                Ok(is_newer)
            };
            Ok(match answered(&outbox, ASKING_THE_INBOX, advance).await? {
                true => Freshness::Newer,
                false => Freshness::Older,
            })
        })
    }
}
