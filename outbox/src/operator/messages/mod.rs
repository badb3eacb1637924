//! Reading and changing stored messages by their own ids. The submodules list, find, retry and cancel them in bulk.

mod cancel;
mod retry;
mod scan;
mod waiting;

use std::{fmt, sync::Arc};

use uuid::Uuid;

pub use self::{
    scan::{Scan, Scanned},
    waiting::{WaitingCursor, WaitingPage},
};
use super::{journal::told, story::stories};
use crate::{
    Error, Outbox,
    error::Context as _,
    operator::Story,
    row::route::Queue,
    store::{self, DatabasePool, Entry, Signature, Store, WaitingChange},
};

/// An operator's access to the stored messages, created by [`Outbox::messages`].
///
/// Each [subscriber's](crate::docs::subscribers) copy counts as a message of its own here: an id refers to exactly one row, and
/// [`Story::copies`] is empty in all results.
#[must_use = "call a method such as `.waiting(topic, None).await`"]
pub struct Messages {
    store: Result<Arc<dyn Store>, Error>,
    signature: Signature,
    limit: u32,
}

/// The number of ids that a bulk operation lists at a time. A page is much longer than a chunk, because each page visits all routes.
const PAGE: u32 = 5_000;

impl Outbox {
    /// Gives access to the stored messages: page through the waiting ones, find messages in all topics, run one now or cancel it.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default().operated_by("ann");
    /// for story in outbox.messages(pool).waiting("orders.placed", None).await?.messages {
    ///     outbox.messages(pool).run_now(story.id).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn messages(&self, pool: &impl DatabasePool) -> Messages {
        Messages {
            store: store::reach(self.prepared(), pool),
            signature: self.signature(),
            limit: 100,
        }
    }
}

impl Messages {
    /// Limits the number of messages that [`waiting`](Self::waiting) and [`scan`](Self::scan) return. Default: 100. A limit of 0
    /// counts as 1.
    pub fn limit(mut self, messages: u32) -> Self {
        self.limit = messages.max(1);
        self
    }

    /// Returns the messages with these ids, in the same order. Ids that are not in the message table are left out.
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn get(self, ids: &[Uuid]) -> Result<Vec<Story>, Error> {
        stories(&*self.store?, ids).await
    }

    /// Ends the delay or backoff of a waiting message, and records `run-now` in the [journal](Outbox::journal). Returns `false`, and
    /// changes nothing, if no message with this id is waiting, or if the message is already due.
    ///
    /// The attempt count does not change, and pauses and outages still apply. In an [ordered topic](crate::docs::order), the message
    /// keeps its position, so this call only ends the backoff of a message that blocks its key. In other topics, the message's expiry
    /// counts from now, as after [`Outbox::reschedule`].
    ///
    /// # Errors
    ///
    /// See [`get`](Self::get).
    pub async fn run_now(self, id: Uuid) -> Result<bool, Error> {
        self.change(id, WaitingChange::RunNow).await
    }

    /// Deletes a waiting message, and records `cancel` in the [journal](Outbox::journal). Returns `false`, and changes nothing, if no
    /// message with this id is waiting, for example because a relay has it in flight.
    ///
    /// Unlike [`Outbox::cancel`], this call uses its own transaction, and leaves the copies of other subscribers unchanged. If the
    /// message blocks its key, the key's later messages continue.
    ///
    /// # Errors
    ///
    /// See [`get`](Self::get).
    pub async fn cancel(self, id: Uuid) -> Result<bool, Error> {
        self.change(id, WaitingChange::Cancel).await
    }

    async fn change(self, id: Uuid, change: WaitingChange) -> Result<bool, Error> {
        let (action, operation) = match change {
            WaitingChange::RunNow => ("run-now", "making a message due"),
            WaitingChange::Cancel => ("cancel", "cancelling a message"),
        };
        let entry = Entry {
            message: Some(id),
            ..Entry::new(&self.signature, action)
        };
        let changed = self.store?.admin().change_waiting(id, change, &entry).await;
        changed.context(operation)
    }
}

impl fmt::Debug for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Messages")
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}

/// Parses the name of a topic or a subscriber. An invalid name is taken as a topic, because plain SQL can store any text as one.
fn queue_named(name: &str) -> Queue<String> {
    match Queue::parse(name) {
        queue if queue.is_valid() => queue.owned(),
        _ => Queue::published(&told(name)).owned(),
    }
}
