//! The journal: which operator did what, when, and why.

use std::{fmt, sync::Arc};

use uuid::Uuid;

use crate::{
    Error, Outbox,
    error::Context as _,
    store::{self, DatabasePool, Entry, JournalEntry, JournalPage, Signature, Store},
};

/// A query for the journal of operator actions, created by [`Outbox::journal`].
#[must_use = "call `.list().await`"]
pub struct Journal {
    store: Result<Arc<dyn Store>, Error>,
    page: JournalPage,
}

/// Default number of entries in a page.
const PAGE: u32 = 100;

impl Outbox {
    /// Returns a copy of this outbox that records its changes in the [journal](Self::journal) under this operator name.
    ///
    /// If you set a name and the journal entry cannot be written, the change fails, so the database role needs the INSERT
    /// privilege on the journal table. Without a name, changes are journaled only if the role has that privilege.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default().operated_by("ann").because("ticket 4711");
    /// outbox.dead_letters(pool).topic("orders.placed").redrive_all().await?;
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn operated_by(&self, name: impl Into<String>) -> Self {
        self.signed(Signature {
            operator: Some(told(&name.into())),
            ..self.signature()
        })
    }

    /// Returns a copy of this outbox that records this reason in each [journal](Self::journal) entry that it writes.
    ///
    /// ```
    /// let outbox = outbox::Outbox::default().operated_by("ann").because("ticket 4711");
    /// ```
    #[must_use]
    #[doc(alias = "reason")]
    pub fn because(&self, reason: impl Into<String>) -> Self {
        self.signed(Signature {
            reason: Some(told(&reason.into())),
            ..self.signature()
        })
    }

    /// Returns a copy of this outbox that marks its [journal](Self::journal) entries as those of one request, such as a submitted form.
    /// If the request arrives again, [`JournalEntry::is_of_request`] shows what it has already changed.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid, request: u32) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default().operated_by("ann").for_request(request);
    /// let entries = outbox.journal(pool).message(id).list().await?;
    /// if !entries.iter().any(|entry| entry.is_of_request(request)) {
    ///     outbox.dead_letters(pool).redrive(id).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    #[must_use]
    pub fn for_request(&self, request: u32) -> Self {
        self.signed(Signature {
            request: Some(request),
            ..self.signature()
        })
    }

    /// Queries the journal of operator actions, such as redrives, discards, corrections, payload views, pauses and
    /// purges. Each entry is written in the same transaction as its change, and is kept after the messages are deleted.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for entry in outbox.journal(pool).topic("orders.placed").list().await? {
    ///     println!("{:?} {} {}: {:?}", entry.operator, entry.action, entry.count, entry.reason);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn journal(&self, pool: &impl DatabasePool) -> Journal {
        Journal {
            store: store::reach(self.prepared(), pool),
            page: JournalPage {
                limit: PAGE,
                ..JournalPage::default()
            },
        }
    }

    /// Creates a journal entry with this outbox's operator name and reason.
    pub(crate) fn entry(&self, action: &'static str) -> Entry {
        Entry::new(&self.signature(), action)
    }
}

impl Journal {
    /// Selects only entries for this topic and its subscribers, or for one subscriber such as `orders.placed@mailer`. Entries without a
    /// topic are included, because they may concern this one: for example, a discard by error alone, or a pause of all topics.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let pauses = outbox::Outbox::default().journal(pool).topic("orders.placed").list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.page.topic = Some(topic.into());
        self
    }

    /// Selects only entries that name this message by id. Entries of bulk operations do not name individual messages.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let of_message = outbox::Outbox::default().journal(pool).message(id).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn message(mut self, id: Uuid) -> Self {
        self.page.message = Some(id);
        self
    }

    /// Sets the maximum number of entries to list. Default: 100.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let latest = outbox::Outbox::default().journal(pool).limit(10).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn limit(mut self, entries: u32) -> Self {
        self.page.limit = entries;
        self
    }

    /// Selects only entries older than this one. Pass the last entry of a page to get the next page.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let mut page = outbox.journal(pool).list().await?;
    /// while let Some(last) = page.last() {
    ///     println!("{} entries", page.len());
    ///     page = outbox.journal(pool).before(last).list().await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn before(self, entry: &JournalEntry) -> Self {
        self.before_id(entry.id)
    }

    /// Like [`before`](Self::before), but takes the entry's [id](JournalEntry::id), which you can pass in a link or an argument. The
    /// entry does not have to exist any more.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, last: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let older = outbox::Outbox::default().journal(pool).before_id(last).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn before_id(mut self, id: Uuid) -> Self {
        self.page.before = Some(id);
        self
    }

    /// Leaves [`JournalEntry::replaced`] empty. Otherwise, each correction in the list holds a whole payload.
    pub fn without_payloads(mut self) -> Self {
        self.page.omits_payloads = true;
        self
    }

    /// Lists the selected entries, newest first.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let entries = outbox::Outbox::default().journal(pool).list().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the table is missing.
    pub async fn list(self) -> Result<Vec<JournalEntry>, Error> {
        let entries = self.store?.admin().journal(&self.page).await;
        entries.context("reading the journal")
    }
}

/// Replaces NUL characters, which not every database can store.
pub(crate) fn told(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal")
            .field("topic", &self.page.topic)
            .field("message", &self.page.message)
            .field("limit", &self.page.limit)
            .finish_non_exhaustive()
    }
}
