//! Client requests that carry an `Idempotency-Key`.

use serde::Serialize;

use super::{Earlier, Inbox, MessageId, fingerprint::Content, request_key::RequestKey};
use crate::{
    Error,
    publish::{Enlist, Enlisted, Publishing, answered},
    store::{self, ASKING_THE_INBOX, Handled, On},
};

/// A request with an idempotency key. Create it with [`Inbox::request`].
#[derive(Debug, Clone)]
pub struct Request {
    inbox: Inbox,
    client: String,
    key: MessageId,
    content: Option<Content>,
}

/// What to do with a request.
#[derive(Debug)]
#[must_use = "a request that was already answered must not be processed again"]
pub enum Requested {
    /// The request is new. Process it and [keep](Inbox::keep) the result, both in the same transaction.
    First,
    /// The request was already processed. Respond with the stored result.
    Again(Earlier),
    /// The first request with this key is still in progress. Respond with 409. On other databases than Postgres, the second request
    /// waits for the first instead.
    ///
    /// You also get this if version 0.1 has recorded the same key and content without a client, because that result may be another
    /// client's.
    Running,
    /// The key was already used for a different request. Respond with 422.
    Different,
}

impl Inbox {
    /// Describes a request that a client retries with the same key until it gets a response, as with HTTP's `Idempotency-Key`.
    ///
    /// Each client has its own keys. Pass an id that stays the same across retries, such as that of the authenticated user, and not a
    /// token that can be renewed. The inbox stores only a hash of the client and the key.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(pool: sqlx::PgPool, user: &str, key: Option<&str>, body: &str) -> Result<(u16, String), Box<dyn std::error::Error>> {
    /// use outbox::inbox::{Inbox, Requested};
    ///
    /// static REFUNDS: Inbox = Inbox::new("refunds");
    ///
    /// let mut tx = pool.begin().await?;
    /// Ok(match REFUNDS.request(user, key).fingerprint(body).receive(&mut tx).await? {
    ///     Requested::First => {
    ///         let answer = "refunded"; // make the refund itself in `tx` too
    ///         REFUNDS.keep(user, key, &answer, &mut tx).await?;
    ///         tx.commit().await?;
    ///         (200, answer.to_owned())
    ///     }
    ///     Requested::Again(earlier) => (200, earlier.result()?.unwrap_or_default()),
    ///     Requested::Running => (409, "try again later".to_owned()),
    ///     Requested::Different => (422, "this key was sent with another request".to_owned()),
    /// })
    /// # }
    /// ```
    pub fn request(&self, client: &str, key: impl Into<MessageId>) -> Request {
        Request {
            inbox: self.clone(),
            client: client.to_owned(),
            key: key.into(),
            content: None,
        }
    }

    /// Stores the result of a [request](Self::request) that was received in the same transaction. If this client repeats the request,
    /// [`Earlier::result`] returns that result.
    ///
    /// # Errors
    ///
    /// See [`keep_result`](Self::keep_result).
    pub fn keep<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        client: &str,
        key: impl Into<MessageId>,
        result: &impl Serialize,
        tx: &'t mut T,
    ) -> Publishing<'t, ()> {
        match RequestKey::new(client, key.into()) {
            Ok(key) => self.keep_result(key.row, result, tx),
            Err(error) => Box::pin(async { Err(error) }),
        }
    }
}

impl Request {
    /// Sets the content that identifies the request. A request with the same key and different content gets [`Requested::Different`].
    #[must_use]
    pub fn fingerprint(mut self, body: impl AsRef<[u8]>) -> Self {
        self.content = Some(Content::of(body.as_ref()));
        self
    }

    /// Records the request in the transaction `tx`, and returns whether you should process it.
    ///
    /// # Errors
    ///
    /// See [`Inbox::receive`]. A request without a key or a client fails with [`Error::is_invalid`](crate::Error::is_invalid), to which
    /// you should respond with 400.
    pub fn receive<'t, Via, T: Enlist<Via> + ?Sized>(
        self,
        tx: &'t mut T,
    ) -> Publishing<'t, Requested> {
        let enlisted = tx.enlist();
        Box::pin(async move {
            let key = RequestKey::new(&self.client, self.key)?;
            let Enlisted(mut on) = enlisted?;
            let content = self.content.as_ref();
            let is_same = |row: &Handled| match content {
                Some(content) => content.is_in(row, &key),
                None => row.fingerprint.is_none(),
            };
            let claim = claim(&self.inbox, &mut on, &key, content, false, is_same);
            Ok(match claim.await? {
                Claim::Won => Requested::First,
                Claim::Running | Claim::OfUnknownClient => Requested::Running,
                Claim::Finished { row, .. } if !is_same(&row) => Requested::Different,
                Claim::Finished { row, .. } => {
                    Requested::Again(Earlier::new(&self.inbox.outbox(), row.result))
                }
            })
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
    Finished {
        row: Handled,
        /// Whether this transaction now holds the key.
        #[cfg_attr(
            not(feature = "axum-0_8"),
            expect(dead_code, reason = "only the middleware runs a request again")
        )]
        is_held: bool,
    },
    /// Version 0.1 has recorded the same request without its client. Running it could repeat it, and a replay could leak the response.
    OfUnknownClient,
}

/// `is_first` says whether the transaction has run no statement yet, and `is_same` whether a row was stored for this very request.
pub(super) async fn claim(
    inbox: &Inbox,
    on: &mut On<'_>,
    key: &RequestKey,
    content: Option<&Content>,
    is_first: bool,
    is_same: impl Fn(&Handled) -> bool + Send,
) -> Result<Claim, Error> {
    let outbox = inbox.outbox();
    let consumer = inbox.consumer;
    let prepared = outbox.prepared();
    let claim = async move {
        let is_held = store::is_free(prepared, on, consumer, &key.row, is_first).await?;
        store::verify_on_sqlite(prepared, on).await?;
        let candidates = [std::slice::from_ref(&key.row), &key.named, &key.unnamed].concat();
        let stored = store::stored_spellings(prepared, on, consumer, &candidates).await?;
        for name in candidates.iter().filter(|name| stored.contains(name)) {
            if *name == key.row && is_held {
                // `receive` reads this row, and locks it.
                break;
            }
            match store::handled(prepared, on, consumer, name).await? {
                // The holder of the lock may be just another repeat of a finished request.
                Some(row) if !key.unnamed.contains(name) => {
                    return Ok(Claim::Finished {
                        row,
                        is_held: false,
                    });
                }
                Some(row) if is_same(&row) => return Ok(Claim::OfUnknownClient),
                _ => {}
            }
        }
        if !is_held {
            return Ok(Claim::Running);
        }
        let fingerprint = content.map(|content| content.fingerprint(key));
        let fingerprint = fingerprint.as_deref();
        let earlier = store::receive(prepared, on, consumer, &key.row, fingerprint).await?;
        Ok(earlier.map_or(Claim::Won, |row| Claim::Finished { row, is_held }))
    };
    answered(&outbox, ASKING_THE_INBOX, claim).await
}
