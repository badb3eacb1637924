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
    DeadLetter, DeadReason, Discarded, Error, Inspected, Invalid, Message, MessageState, Outbox,
    error::{Context as _, Kind},
    lane::{is_in_order, topic_of},
    publish::{Contents, check_json},
    seal::Sealer,
    store::{
        self, Action, Corrected, Cursor, DatabasePool, Depth, Entry, Filter, Handle, MessageRow,
        MessageVersion, Page, PayloadType, Signature, Store, Target,
    },
    subscriber::published_to,
    version::Lineage,
};

/// A selection of an outbox's dead letters, created by [`Outbox::dead_letters`].
#[must_use = "call `.list().await`, `.redrive(id).await` or `.redrive_all().await`"]
pub struct DeadLetters {
    store: Result<Arc<dyn Store>, Error>,
    pool: Handle,
    signature: Signature,
    max_payload: usize,
    seal: Option<Sealer>,
    pub(super) filter: Filter,
    pub(super) older_than: Option<Duration>,
    pub(super) younger_than: Option<Duration>,
    pub(super) after: Option<Cursor>,
    pub(super) limit: Option<u32>,
}

const READING: &str = "reading a dead letter";
const REDRIVING: &str = "redriving a dead letter";

/// Default number of entries in a page.
const PAGE: u32 = 100;

/// Default number of dead letters that `reasons` counts.
const COUNTED: u32 = 10_000;

/// Default number of messages redriven per second.
const REDRIVES: u32 = 2_000;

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
        let row = self.store?.admin().message(&Target::Id(id)).await;
        Ok(row.context(READING)?.and_then(MessageRow::into_letter))
    }

    /// Counts the selected dead letters by topic and last error, most frequent first. Only the newest 10,000 are counted, unless
    /// you set a different [`limit`](Self::limit).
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
        let inspected = row.into_letter().zip(contents);
        Ok(inspected.map(|(letter, contents)| Inspected {
            letter,
            payload: contents.payload,
            headers: contents.headers,
        }))
    }

    /// Makes a dead letter pending again and due immediately. Its attempt count is reset, and its errors are kept. Returns
    /// `false`, and changes nothing, if no dead letter has this id.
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

    /// Like [`redrive`](Self::redrive), but replaces the payload with `message`. Use it when the handler could not process the
    /// original payload. The id, key, headers and errors are kept, and the version becomes that of `message`.
    ///
    /// Returns `false` unless a dead letter with this id has the topic of `M`, and either the version of `M` or an earlier
    /// version that converts to it.
    ///
    /// ```no_run
    /// # #[outbox::message(topic = "orders.placed")]
    /// # #[derive(Debug, Clone, PartialEq)]
    /// # struct OrderPlaced { id: i64 }
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).redrive_with(id, &OrderPlaced { id: 42 }).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_invalid`] or [`Error::is_too_large`] if the message is rejected; nothing is written in that case. For other
    /// errors, see [`list`](Self::list).
    pub async fn redrive_with<M: Message>(self, id: Uuid, message: &M) -> Result<bool, Error> {
        let contents = Contents::of(message, self.max_payload)?;
        let made = PayloadType {
            topic: M::TOPIC,
            version: contents.version,
            oldest: MessageVersion::new(M::TOPIC, Lineage::of::<M>().oldest())?,
        };
        self.correct(id, contents.payload, contents.depth, Some(made))
            .await
    }

    /// Like [`redrive_with`](Self::redrive_with), but takes JSON text, for callers that do not have the message type.
    ///
    /// The text must be valid JSON within the same size and nesting limits as a [published](Outbox::publish) message. Only the
    /// relay can check it against the topic's message type. If it does not match, the message is dead-lettered again, and the
    /// error has the path of the invalid field.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.dead_letters(pool).redrive_with_json(id, r#"{"id": 42}"#).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`redrive_with`](Self::redrive_with).
    pub async fn redrive_with_json(self, id: Uuid, json: &str) -> Result<bool, Error> {
        // Text that was read from a file may start with a byte-order mark, which is not part of the JSON.
        let json = json.strip_prefix('\u{feff}').unwrap_or(json);
        let depth = check_json(json, self.max_payload).map_err(refused)?;
        self.correct(id, json.to_owned(), depth, None).await
    }

    /// Redrives all selected dead letters, oldest first, at a default rate of 2,000 per second.
    ///
    /// Only messages that are dead letters when the operation starts are redriven. A message that is dead-lettered again while it
    /// runs is not redriven a second time.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let redriven = outbox.dead_letters(pool).topic("orders.placed").redrive_all().await?;
    /// println!("redrove {redriven} messages");
    /// # Ok(())
    /// # }
    /// ```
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

    async fn correct(
        self,
        id: Uuid,
        payload: String,
        depth: Depth,
        made: Option<PayloadType>,
    ) -> Result<bool, Error> {
        let store = self.store?;
        let database = self.pool.depth_exceeded(depth.levels).await?;
        depth.check(database).map_err(refused)?;
        let row = store.admin().message(&Target::Id(id)).await;
        let row = row.context(READING)?;
        let Some(row) = row.filter(|row| row.state == MessageState::Dead) else {
            return Ok(false);
        };
        let made = made
            .map(|made| made.tagged(row.version.tag()))
            .transpose()?;
        let payload = match (is_sealed(&*store, &row).await?, &self.seal) {
            (false, _) => payload,
            (true, Some(seal)) => seal.seal(published_to(topic_of(&row.place)), &payload)?,
            (true, None) => {
                return Err(refused(
                    "would replace a sealed (encrypted) payload with plain text; correct it through an outbox that has the seal".to_owned(),
                ));
            }
        };
        let corrected = Corrected { payload, made };
        let entry = Entry::new(&self.signature, "correct");
        let redriven = store.admin().redrive(id, Some(&corrected), entry).await;
        redriven.context(REDRIVING)
    }

    async fn page(self, limit: u32) -> Result<(Arc<dyn Store>, Page), Error> {
        let (after, limit) = (self.after, self.limit.unwrap_or(limit));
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

    fn sweep(self, action: Action) -> Bulk {
        let limit = self.limit.map(u64::from);
        let sweep = self.store.map(|store| {
            let ages = (self.older_than, self.younger_than);
            let sweep = Sweep::new(store, self.filter, ages, action, &self.signature);
            Box::new(sweep) as Box<dyn Work>
        });
        Bulk::new(sweep, limit)
    }
}

/// Whether the row's payload is sealed. Rows of ordered topics do not record that in their version tag, so the payload is read.
async fn is_sealed(store: &dyn Store, row: &MessageRow) -> Result<bool, Error> {
    if !is_in_order(&row.place) {
        return Ok(row.version.tag().is_sealed);
    }
    let contents = store.admin().contents(row.id).await.context(READING)?;
    Ok(contents.is_some_and(|contents| contents.sealed_with.is_some()))
}

fn refused(reason: String) -> Error {
    Error::new(Kind::Correction(Invalid::new("payload", reason)))
}

impl fmt::Debug for DeadLetters {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DeadLetters")
            .field("filter", &self.filter)
            .field("limit", &self.limit)
            .finish_non_exhaustive()
    }
}
