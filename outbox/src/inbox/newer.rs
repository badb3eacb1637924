//! Skips messages that arrive after a newer one of their key. The inbox keeps a mark for each key, and compares marks byte by byte.

use super::{Inbox, MessageId};
use crate::{
    Error,
    publish::{Enlist, Enlisted, Publishing, answered},
    store::{self, ASKING_THE_INBOX},
};

/// Whether a message is newer than all messages that were received for its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "an older message must not overwrite what a newer one has written"]
pub enum Freshness {
    /// The message is the newest so far.
    Newer,
    /// This message, or a newer one, has already been received.
    Older,
}

impl Inbox {
    /// Records the latest version of a key, and returns whether this message is the newest for that key. Use it to skip stale messages
    /// from a broker that does not preserve order.
    ///
    /// `version` is a number from the payload that the publisher raises with each change of the entity, such as its row's revision.
    ///
    /// ```no_run
    /// # #[cfg(feature = "postgres")]
    /// # async fn example(pool: sqlx::PgPool, account: &str, cents: i64, revision: i64) -> Result<(), Box<dyn std::error::Error>> {
    /// use outbox::inbox::{Freshness, Inbox};
    ///
    /// static BALANCES: Inbox = Inbox::new("balances");
    ///
    /// let mut tx = pool.begin().await?;
    /// if BALANCES.receive_newer(account, revision, &mut tx).await? == Freshness::Newer {
    ///     sqlx::query("UPDATE balances SET cents = $1 WHERE account = $2").bind(cents).bind(account).execute(&mut *tx).await?;
    /// }
    /// tx.commit().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if this inbox has a [position](Self::receive_newer_by_publisher_clock) for the key. See
    /// [`receive`](Self::receive) for other errors.
    pub fn receive_newer<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        key: impl Into<MessageId>,
        version: i64,
        tx: &'t mut T,
    ) -> Publishing<'t, Freshness> {
        // With the offset and a fixed width, the marks sort as their numbers do. Generated consumers write the same text.
        let mark = format!("{}{:020}", store::VERSION_MARK, version.abs_diff(i64::MIN));
        self.advance(key.into(), Ok(mark), tx)
    }

    /// Like [`receive_newer`](Self::receive_newer), for messages without a version of their own. Take `position` from
    /// [`Delivery::position`](crate::Delivery::position) or from the header `outbox-position`. Only messages of ordered topics have one.
    ///
    /// Positions come from the clock of the publisher's database. After that clock steps back, a newer message can count as stale.
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if this inbox has a version for the key. See [`receive`](Self::receive) for other errors.
    pub fn receive_newer_by_publisher_clock<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        key: impl Into<MessageId>,
        position: impl Into<MessageId>,
        tx: &'t mut T,
    ) -> Publishing<'t, Freshness> {
        self.advance(key.into(), position.into().checked(), tx)
    }

    fn advance<'t, Via, T: Enlist<Via> + ?Sized>(
        &self,
        key: MessageId,
        mark: Result<String, Error>,
        tx: &'t mut T,
    ) -> Publishing<'t, Freshness> {
        let outbox = self.outbox();
        // A consumer's name can't contain `/`, so this name never collides with one.
        let keys = format!("{}/keys", self.consumer);
        let enlisted = tx.enlist();
        Box::pin(async move {
            let (key, mark) = (key.spellings()?, mark?);
            let Enlisted(mut on) = enlisted?;
            let advance = async {
                let mut is_newer = true;
                for row in key.rows(&outbox, &mut on, &keys).await? {
                    is_newer &=
                        store::advance(outbox.prepared(), &mut on, &keys, row, &mark).await?;
                }
                Ok(is_newer)
            };
            Ok(if answered(&outbox, ASKING_THE_INBOX, advance).await? {
                Freshness::Newer
            } else {
                Freshness::Older
            })
        })
    }
}
