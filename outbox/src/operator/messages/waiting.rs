//! Pages of a topic's waiting messages.

use std::{fmt, str::FromStr};

use super::{Messages, queue_named, stories};
use crate::{
    Error,
    error::Context as _,
    operator::Story,
    store::{DbTime, WaitingPosition},
};

/// One page of waiting messages. Returned by [`Messages::waiting`].
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WaitingPage {
    /// The messages. A relay may have claimed some of them while the page was read.
    pub messages: Vec<Story>,
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<WaitingCursor>,
}

/// A position in a list of waiting messages. It stays valid when messages are delivered or deleted.
///
/// `Display` and `FromStr` convert it to and from text that is safe in a URL, and contains no key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitingCursor(WaitingPosition);

/// The start of the year 10000, in microseconds. Not every database accepts later times.
const END_OF_TIME: i64 = 253_402_300_800_000_000;

impl Messages {
    /// Lists the messages of a topic that are due, delayed, in backoff or blocked, earliest due time first. A topic includes the copies
    /// for its subscribers. To select one subscriber, pass a name such as `orders.placed@mailer`.
    ///
    /// The cost of a page does not depend on its position or on the size of the backlog, but grows with the number of blocked keys.
    /// A message that fails while you are paging gets a new due time, and can appear again.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let mut page = outbox.messages(pool).waiting("orders.placed", None).await?;
    /// while page.next.is_some() {
    ///     page = outbox.messages(pool).waiting("orders.placed", page.next).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`get`](Self::get).
    pub async fn waiting(
        self,
        topic: &str,
        after: Option<WaitingCursor>,
    ) -> Result<WaitingPage, Error> {
        let store = self.store?;
        let queue = queue_named(topic);
        let after = after.map_or(WaitingPosition::START, |cursor| cursor.0);
        // One extra row shows whether there is another page.
        let rows =
            store
                .admin()
                .waiting_page(queue.borrowed(), after, self.limit.saturating_add(1));
        let mut rows = rows.await.context("listing waiting messages")?;
        let has_more = rows.len() > self.limit as usize;
        rows.truncate(self.limit as usize);
        let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
        Ok(WaitingPage {
            messages: stories(&*store, &ids).await?,
            next: rows.pop().filter(|_| has_more).map(WaitingCursor),
        })
    }
}

impl fmt::Display for WaitingCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let WaitingPosition { due_at, seq, id } = self.0;
        write!(f, "{}.{seq}.{}", due_at.micros(), id.simple())
    }
}

impl FromStr for WaitingCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let mut parts = text.splitn(3, '.');
            let micros = parts.next()?.parse().ok();
            Some(Self(WaitingPosition {
                due_at: DbTime::from_micros(
                    micros.filter(|micros| (0..END_OF_TIME).contains(micros))?,
                ),
                seq: parts.next()?.parse().ok()?,
                id: parts.next()?.parse().ok()?,
            }))
        };
        parse().ok_or_else(|| {
            Error::config(
                "the cursor of the waiting messages is not valid; start again from the first page",
            )
        })
    }
}
