//! Requests of clients that carry an `Idempotency-Key`.

use super::{Earlier, Inbox, MessageId, spellings::Spellings};
use crate::{
    Enlist, Enlisted, Error, Publishing,
    fnv::hash_bytes,
    publish::answered,
    store::{self, ASKING_THE_INBOX, Handled, On},
};

/// A request with an idempotency key; made by [`Inbox::request`].
#[derive(Debug, Clone)]
pub struct Request {
    inbox: Inbox,
    key: MessageId,
    fingerprint: Option<String>,
}

/// What to do with a request.
#[derive(Debug)]
#[must_use = "a request that was answered before must not be carried out again"]
pub enum Requested {
    /// Carry it out, and [keep](Inbox::keep) the answer, in the same transaction.
    First,
    /// Give the same answer again.
    Again(Earlier),
    /// The first one is still being carried out: 409. On Postgres; on the other databases who comes second waits.
    Running,
    /// The key came with another request: 422.
    Different,
}

impl Inbox {
    /// A request that a client sends again with the same key until it has an answer: `Idempotency-Key` of HTTP.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(pool: sqlx::PgPool, key: Option<&str>, body: &str) -> Result<(u16, String), Box<dyn std::error::Error>> {
    /// use outbox::{Inbox, Requested};
    ///
    /// static REFUNDS: Inbox = Inbox::new("refunds");
    ///
    /// let mut tx = pool.begin().await?;
    /// Ok(match REFUNDS.request(key).fingerprint(body).receive(&mut tx).await? {
    ///     Requested::First => {
    ///         let answer = "refunded"; // and the refund itself, in `tx`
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
    /// What the request says: another one under the same key is refused as [`Requested::Different`].
    #[must_use]
    pub fn fingerprint(mut self, body: impl AsRef<[u8]>) -> Self {
        self.fingerprint = Some(fingerprint(body.as_ref()));
        self
    }

    /// Notes in the transaction open on `tx` that the request is carried out, and says whether it is to be.
    ///
    /// # Errors
    ///
    /// See [`Inbox::receive`]. A request without a key is [`Error::is_invalid`](crate::Error::is_invalid): 400.
    pub fn receive<'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Requested> {
        let enlisted = tx.enlist();
        Box::pin(async move {
            let (key, Enlisted(mut on)) = (self.key.spellings()?, enlisted?);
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
    /// This transaction now has the key's row.
    Won,
    /// Another open transaction has the key's row.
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
    let (outbox, consumer) = (inbox.outbox(), inbox.consumer);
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
