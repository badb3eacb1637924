//! Client requests that carry an `Idempotency-Key`.

use super::{Earlier, Inbox, MessageId, spellings::Spellings};
use crate::{
    Error,
    publish::{Enlist, Enlisted, Publishing, answered},
    row::fnv::hash_bytes,
    store::{self, ASKING_THE_INBOX, Handled, On},
};

/// A request with an idempotency key. Create it with [`Inbox::request`].
#[derive(Debug, Clone)]
pub struct Request {
    inbox: Inbox,
    key: MessageId,
    fingerprint: Option<String>,
}

/// What to do with a request.
#[derive(Debug)]
#[must_use = "a request that was already answered must not be processed again"]
pub enum Requested {
    /// The request is new. Process it and [keep](Inbox::keep) the result, both in the same transaction.
    First,
    /// The request was already processed. Respond with the stored result.
    Again(Earlier),
    /// The first request with this key is still in progress. Respond with 409. This occurs only on Postgres: on other databases, the
    /// second request waits for the first.
    Running,
    /// The key was already used for a different request. Respond with 422.
    Different,
}

impl Inbox {
    /// Describes a request that a client retries with the same key until it gets a response, as with HTTP's `Idempotency-Key`.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(pool: sqlx::PgPool, key: Option<&str>, body: &str) -> Result<(u16, String), Box<dyn std::error::Error>> {
    /// use outbox::inbox::{Inbox, Requested};
    ///
    /// static REFUNDS: Inbox = Inbox::new("refunds");
    ///
    /// let mut tx = pool.begin().await?;
    /// Ok(match REFUNDS.request(key).fingerprint(body).receive(&mut tx).await? {
    ///     Requested::First => {
    ///         let answer = "refunded"; // make the refund itself in `tx` too
    ///         REFUNDS.keep(key, &answer, &mut tx).await?;
    ///         tx.commit().await?;
    ///         (200, answer.to_owned())
    ///     }
    ///     Requested::Again(earlier) => (200, earlier.result()?.unwrap_or_default()),
    ///     Requested::Running => (409, "try again later".to_owned()),
    ///     Requested::Different => (422, "this key was sent with another request".to_owned()),
    /// })
    /// # }
    /// ```
    pub fn request(&self, key: impl Into<MessageId>) -> Request {
        Request {
            inbox: self.clone(),
            key: key.into(),
            fingerprint: None,
        }
    }
}

impl Request {
    /// Sets the content that identifies the request. A request with the same key and different content gets [`Requested::Different`].
    #[must_use]
    pub fn fingerprint(mut self, body: impl AsRef<[u8]>) -> Self {
        self.fingerprint = Some(fingerprint(body.as_ref()));
        self
    }

    /// Records the request in the transaction `tx`, and returns whether you should process it.
    ///
    /// # Errors
    ///
    /// See [`Inbox::receive`]. A request without a key fails with [`Error::is_invalid`](crate::Error::is_invalid), to which you should
    /// respond with 400.
    pub fn receive<'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Requested> {
        let enlisted = tx.enlist();
        Box::pin(async move {
            let key = self.key.spellings()?;
            let Enlisted(mut on) = enlisted?;
            let fingerprint = self.fingerprint.as_deref();
            Ok(
                match claim(&self.inbox, &mut on, &key, fingerprint).await? {
                    Claim::Won => Requested::First,
                    Claim::Running => Requested::Running,
                    Claim::Finished(row) if row.fingerprint.as_deref() != fingerprint => {
                        Requested::Different
                    }
                    Claim::Finished(row) => Requested::Again(Earlier(row.result)),
                },
            )
        })
    }
}

/// The result of claiming an idempotency key.
pub(super) enum Claim {
    /// This transaction holds the key's row.
    Won,
    /// Another open transaction holds the key's row.
    Running,
    /// A request with this key has committed.
    Finished(Handled),
}

pub(super) async fn claim(
    inbox: &Inbox,
    on: &mut On<'_>,
    key: &Spellings,
    fingerprint: Option<&str>,
) -> Result<Claim, Error> {
    let outbox = inbox.outbox();
    let consumer = inbox.consumer;
    let prepared = outbox.prepared();
    let claim = async {
        let is_free = store::is_free(prepared, on, consumer, &key.canonical).await?;
        if is_free {
            let earlier = key.receive(&outbox, on, consumer, fingerprint).await?;
            return Ok(earlier.map_or(Claim::Won, Claim::Finished));
        }
        // The holder of the lock may be just another repeat of a finished request.
        let row = key.rows(&outbox, on, consumer).await?[0];
        let earlier = store::handled(prepared, on, consumer, row).await?;
        Ok(earlier.map_or(Claim::Running, Claim::Finished))
    };
    answered(&outbox, ASKING_THE_INBOX, claim).await
}

/// Stored rows contain this text, so its format must not change.
pub(super) fn fingerprint(request: &[u8]) -> String {
    format!("{:x}-{:016x}", request.len(), hash_bytes(request))
}
