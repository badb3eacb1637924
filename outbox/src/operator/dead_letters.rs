//! Listing, inspecting, redriving and discarding dead letters.

use std::{fmt, sync::Arc, time::Duration};

use uuid::Uuid;

use super::{
    bulk::{Bulk, Work},
    journal::told,
    story::open,
    sweep::Sweep,
};
use crate::{
    Error, Outbox,
    error::Context as _,
    lifecycle::MessageState,
    seal::Sealer,
    store::{
        self, Action, Admin, Cursor, DatabasePool, DeadLetter, DeadReason, Discarded, Entry,
        Filter, Handle, Inspected, MessageRow, Page, Signature, Store, Target,
    },
};

/// A selection of an outbox's dead letters, created by [`Outbox::dead_letters`].
#[must_use = "call `.list().await`, `.redrive(id).await` or `.redrive_all().await`"]
pub struct DeadLetters {
    pub(super) store: Result<Arc<dyn Store>, Error>,
    pub(super) pool: Handle,
    pub(super) signature: Signature,
    pub(super) max_payload: usize,
    pub(super) max_headers: usize,
    pub(super) seal: Option<Sealer>,
    pub(super) filter: Filter,
    pub(super) older_than: Option<Duration>,
    pub(super) younger_than: Option<Duration>,
    pub(super) after: Option<Cursor>,
    pub(super) limit: Option<u32>,
}

pub(super) const READING: &str = "reading a dead letter";
pub(super) const REDRIVING: &str = "redriving a dead letter";

/// Default number of entries in a page.
const PAGE: u32 = 100;

/// Default number of dead letters that `reasons` counts.
const COUNTED: u32 = 10_000;

/// Default number of messages redriven per second.
pub(super) const REDRIVES: u32 = 2_000;

impl Outbox {
    /// Gives access to this outbox's dead letters.
    ///
    /// List them with `outbox.dead_letters(&pool).list().await?`, retry one with
    /// `outbox.dead_letters(&pool).redrive(letter.id).await?`, or retry all of a topic with
    /// `outbox.dead_letters(&pool).topic("orders.placed").redrive_all().await?`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for letter in outbox.dead_letters(pool).topic("orders.placed").list().await? {
    ///     println!("{} after {} attempts: {:?}", letter.id, letter.attempts, letter.errors.last());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn dead_letters(&self, pool: &impl DatabasePool) -> DeadLetters {
        DeadLetters {
            store: store::reach(self.prepared(), pool),
            pool: pool.handle(),
            signature: self.signature(),
            max_payload: self.settings().max_payload,
            max_headers: self.settings().max_headers,
            seal: self.settings().seal.clone(),
            filter: Filter::default(),
            older_than: None,
            younger_than: None,
            after: None,
            limit: None,
        }
    }
}

/// Operations. Methods that take an id ignore the filters.
impl DeadLetters {
    /// Lists the selected dead letters, newest first.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for letter in outbox.dead_letters(pool).list().await? {
    ///     println!("{} {}", letter.topic, letter.id);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the table is missing.
    pub async fn list(self) -> Result<Vec<DeadLetter>, Error> {
        let (store, page) = self.page(PAGE).await?;
        let letters = store.admin().dead_letters(&page).await;
        letters.context("listing dead letters")
    }

    /// Returns the dead letter with this id, without its payload and headers, or `None` if there is none. To look up a message in
    /// any state, use [`Outbox::story`].
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let letter = outbox::Outbox::default().dead_letters(pool).find(id).await?;
    /// println!("{:?}", letter.map(|letter| letter.errors));
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn find(self, id: Uuid) -> Result<Option<DeadLetter>, Error> {
        let store = self.store?;
        match store
            .admin()
            .message(&Target::Id(id))
            .await
            .context(READING)?
        {
            Some(row) => letter_of(store.admin(), row).await,
            None => Ok(None),
        }
    }

    /// Counts the selected dead letters by topic and last error, most frequent first. Only the newest 10,000 are counted, unless
    /// you set a different [`limit`](Self::limit).
    ///
    /// Errors that differ only in ids count as one reason, which [`with_reason`](Self::with_reason) selects. So do more than 20
    /// errors that differ only in one number, such as an amount. [Limits of operations](crate::docs::operating_limits) has the details.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for reason in outbox::Outbox::default().dead_letters(pool).reasons().await? {
    ///     println!("{} of {}: {:?}", reason.count, reason.topic, reason.error);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn reasons(self) -> Result<Vec<DeadReason>, Error> {
        let (store, page) = self.page(COUNTED).await?;
        let reasons = store.admin().dead_reasons(&page.filter, page.limit).await;
        reasons.context("counting dead letters")
    }

    /// Returns the dead letter with this id, including its payload and headers, or `None` if there is none. The access is
    /// recorded in the [journal](Outbox::journal).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// if let Some(inspected) = outbox.dead_letters(pool).inspect(id).await? {
    ///     println!("{}", inspected.payload);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn inspect(self, id: Uuid) -> Result<Option<Inspected>, Error> {
        let store = self.store?;
        let row = store.admin().message(&Target::Id(id)).await;
        let row = row.context(READING)?;
        let Some(row) = row.filter(|row| row.state == MessageState::Dead) else {
            return Ok(None);
        };
        let contents = open(store.admin(), &self.signature, &row).await?;
        let inspected = letter_of(store.admin(), row).await?.zip(contents);
        Ok(inspected.map(|(letter, contents)| Inspected {
            letter,
            payload: contents.payload,
            headers: contents.headers,
        }))
    }

    /// Makes a dead letter pending again and due immediately. Its attempt count is reset, its errors are kept, and it no longer
    /// expires. Returns `false`, and changes nothing, if no dead letter has this id, or if it was [erased](Outbox::erase).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// if !outbox.dead_letters(pool).redrive(id).await? {
    ///     println!("no dead letter has this id");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn redrive(self, id: Uuid) -> Result<bool, Error> {
        let entry = Entry::new(&self.signature, "redrive");
        let redriven = self.store?.admin().redrive(id, None, entry).await;
        redriven.context(REDRIVING)
    }

    /// Redrives all selected dead letters, oldest first, at a default rate of 2,000 per second.
    ///
    /// Only messages that are dead letters when the operation starts are redriven. A message that is dead-lettered again while it
    /// runs is not redriven a second time. [Erased](Outbox::erase) messages are skipped.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let redriven = outbox.dead_letters(pool).topic("orders.placed").redrive_all().await?;
    /// println!("redrove {redriven} messages");
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn redrive_all(self) -> Bulk {
        self.sweep(Action::Redrive).per_second(REDRIVES)
    }

    /// Deletes a dead letter and adds it to the list of [`discarded`](Self::discarded) messages, with the reason and its errors
    /// but without its payload. Returns `false`, and changes nothing, if no dead letter has this id.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).discard(id, "paid by hand").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn discard(self, id: Uuid, reason: &str) -> Result<bool, Error> {
        let reason = told(reason);
        let entry = Entry {
            reason: Some(reason.clone()),
            ..Entry::new(&self.signature, "discard")
        };
        let discarded = self.store?.admin().discard(id, &reason, entry).await;
        discarded.context("discarding a dead letter")
    }

    /// Turns a waiting message into a dead letter, with the reason as its last error. Returns `false`, and changes nothing, if no
    /// message with this id is waiting, for example because a relay has it in flight. For a subscriber's copy, pass the copy's id.
    ///
    /// In an [ordered topic](crate::docs::order), this dead letter does not block its key. Later messages continue, and a redrive
    /// delivers it out of order.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).add(id, "the customer no longer exists").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn add(self, id: Uuid, reason: &str) -> Result<bool, Error> {
        let reason = told(reason);
        let text = format!("dead-lettered by an operator: {reason}");
        let entry = Entry {
            reason: Some(reason),
            ..Entry::new(&self.signature, "dead-letter")
        };
        let added = self.store?.admin().give_up(id, &text, &entry).await;
        added.context("dead-lettering a message")
    }

    /// Discards all selected dead letters, oldest first. Messages that are dead-lettered after the operation starts are not
    /// discarded.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).topic("orders.test").discard_all("left over from a test").await?;
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn discard_all(self, reason: &str) -> Bulk {
        let reason = told(reason);
        self.sweep(Action::Discard(reason))
    }

    /// Lists discarded messages, newest first. Of the filters, only [`topic`](Self::topic) applies.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for note in outbox.dead_letters(pool).discarded().await? {
    ///     println!("{}: {}", note.letter.id, note.reason);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    pub async fn discarded(self) -> Result<Vec<Discarded>, Error> {
        let (store, page) = self.page(PAGE).await?;
        let discarded = store.admin().discarded(&page).await;
        discarded.context("listing discarded messages")
    }

    pub(super) async fn page(self, limit: u32) -> Result<(Arc<dyn Store>, Page), Error> {
        let after = self.after;
        let limit = self.limit.unwrap_or(limit);
        let store = self.store?;
        let mut filter = self.filter;
        if self.older_than.is_some() || self.younger_than.is_some() {
            let now = store
                .admin()
                .clock()
                .await
                .context(super::sweep::ASKING_FOR_THE_TIME)?;
            filter.aged(now, self.older_than, self.younger_than);
        }
        let page = Page {
            filter,
            after,
            limit,
        };
        Ok((store, page))
    }

    #[inline]
    fn sweep(self, action: Action) -> Bulk {
        let limit = self.limit.map(u64::from);
        let sweep = self.filter.check().and(self.store).map(|store| {
            let ages = (self.older_than, self.younger_than);
            let sweep = Sweep::new(store, self.filter, ages, action, &self.signature);
            Box::new(sweep) as Box<dyn Work>
        });
        Bulk::new(sweep, limit)
    }
}

/// Describes a row as a dead letter, if it is one.
async fn letter_of(admin: &Admin, row: MessageRow) -> Result<Option<DeadLetter>, Error> {
    let queue = row.key_queue();
    let letters = Vec::from_iter(row.into_letter().map(|letter| (letter, queue)));
    let counted = admin.with_waiting_behind(letters).await;
    Ok(counted.context(READING)?.pop())
}

impl fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetters")
            .field("filter", &self.filter)
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}
