//! Dead letters: which messages failed for good, why, and how they get another chance.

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

/// The dead letters of an outbox, or some of them; made by [`Outbox::dead_letters`].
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

/// How many entries a page has, unless it is told.
const PAGE: u32 = 100;

/// How many are counted by their reasons, unless it is told.
const COUNTED: u32 = 10_000;

/// How many messages are redriven per second, unless it is told.
const REDRIVES: u32 = 2_000;

impl Outbox {
    /// The dead letters of this outbox: `outbox.dead_letters(&pool).list().await?` lists them,
    /// `outbox.dead_letters(&pool).redrive(letter.id).await?` gives one another chance, and
    /// `outbox.dead_letters(&pool).topic("orders.placed").redrive_all().await?` all of a topic.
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

/// What is done. An id that is given is taken whatever else was chosen.
impl DeadLetters {
    /// Lists dead letters, the latest first.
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
    /// [`Error::is_connection`]; [`Error::is_schema_mismatch`] without the table.
    pub async fn list(self) -> Result<Vec<DeadLetter>, Error> {
        let (store, page) = self.page(PAGE).await?;
        let letters = store.admin().dead_letters(&page).await;
        letters.context("listing dead letters")
    }

    /// The dead letter of this id, without its contents; `None` if no dead message has it. [`Outbox::story`] tells of messages
    /// in any state.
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

    /// Why they are dead: those that are chosen, counted by topic and last error, the most frequent first. The latest 10,000
    /// are counted, or as many as [`limit`](Self::limit) says.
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

    /// A dead letter with its payload and headers; `None` if no dead message has this id. That somebody looked at them stands
    /// in the [journal](Outbox::journal).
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

    /// Makes a dead message pending again, due at once, with all its attempts; its errors stay.
    /// Returns false, and changes nothing, if no dead message has this id.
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

    /// As [`redrive`](Self::redrive), with this message in place of the one that died: for a payload that
    /// its handler could not take. Its id, key and headers stay, and so do its errors. The row gets
    /// the message's version. Returns false if no dead message of this id is of the message's topic and version,
    /// or of an earlier version that it is made of.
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
    /// Before anything is written: [`Error::is_invalid`], [`Error::is_too_large`]. After
    /// that, see [`list`](Self::list).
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

    /// As [`redrive_with`](Self::redrive_with), for callers who have no more than the text: it has to be JSON
    /// within the outbox's limit of size, and nested no more deeply than what is [published](Outbox::publish). Whether it is a message of its topic the relay finds out; if it is
    /// not, it is a dead letter again, with the path of the wrong field.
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
        // The byte-order mark of a file is no part of its text.
        let json = json.strip_prefix('\u{feff}').unwrap_or(json);
        let depth = check_json(json, self.max_payload).map_err(refused)?;
        self.correct(id, json.to_owned(), depth, None).await
    }

    /// Redrives all that is chosen, the oldest first, 2,000 a second unless it is told another pace, as far as it
    /// is dead when this begins: what dies again meanwhile stays dead.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let redriven = outbox.dead_letters(pool).topic("orders.placed").redrive_all().await?;
    /// println!("{redriven} are due again");
    /// # Ok(())
    /// # }
    /// ```
    pub fn redrive_all(self) -> Bulk {
        self.sweep(Action::Redrive).per_second(REDRIVES)
    }

    /// Deletes a dead message, and writes down why in the list of [`discarded`](Self::discarded) messages, with
    /// its errors and without its payload. Returns false, and changes nothing, if no dead message has this id.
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

    /// Discards all that is chosen, as far as it is dead when this begins, the oldest first.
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

    /// Lists what was discarded, the latest first. Of the choice, only the topic counts.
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
                    "would stand unencrypted in place of a sealed one; correct it by an outbox that has the seal".to_owned(),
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

/// In a lane only the payload tells.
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
