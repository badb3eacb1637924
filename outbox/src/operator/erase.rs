//! Erasing the personal data in a key's messages.

use std::{
    collections::BTreeSet,
    fmt,
    future::{Future, IntoFuture},
    pin::Pin,
    sync::Arc,
};

use uuid::Uuid;

use super::search::Search;
use crate::{
    Error, Outbox,
    error::Context as _,
    row::route::{Queue, UNROUTED},
    store::{self, Admin, DatabasePool, Entry, Phase, Store, Target},
};

/// An operation that erases the personal data in a key's messages when you await it. Created by [`Outbox::erase`].
#[must_use = "nothing is erased unless you `.await` this"]
pub struct Erase {
    store: Result<Arc<dyn Store>, Error>,
    topic: String,
    key: String,
    entry: Entry,
    waiting: bool,
    dry_run: bool,
}

/// The result of [`Outbox::erase`]: what was erased or, in a dry run, what would be.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// The number of dead letters and retained delivered messages that were erased.
    pub messages: u64,
    /// The number of pending messages that were discarded. Zero unless you set [`Erase::waiting`].
    pub discarded: u64,
    /// The number of records of discarded messages that were erased.
    pub notes: u64,
    /// The number of journal entries that were erased.
    pub journal: u64,
    /// The number of digests of received records that were erased.
    pub digests: u64,
    /// The ids of the messages that still have the key: those that are pending or in flight, and the [`unrouted`](Self::unrouted)
    /// ones. The erasure is complete only if this is empty. Call `erase` again once the messages are settled, because they may then
    /// be kept or dead-lettered with their contents.
    pub left: Vec<Uuid>,
    /// Those of [`left`](Self::left) that a source stored as [unrouted](crate::source::UNROUTED). Such a record may belong to any
    /// topic, where the key may mean another person. To remove them, erase the key's waiting messages in that topic.
    pub unrouted: Vec<Uuid>,
}

/// The order in which the states are searched. It follows a message's life cycle, so a message that changes state during the
/// search is still found. The first two states are repeated for messages that were released or redriven in the meantime.
const ALONG: [Phase; 6] = [
    Phase::Waiting,
    Phase::Leased,
    Phase::Dead,
    Phase::Delivered,
    Phase::Waiting,
    Phase::Leased,
];

const ERASING: &str = "erasing messages";

impl Outbox {
    /// Erases the personal data in all messages of a topic that have this key, including the copies for its subscribers.
    ///
    /// From dead letters and retained delivered messages, it removes the payload, headers, key, dedup key and error texts. From
    /// the records of discarded messages, it removes the key and error texts. From the journal, it removes replaced payloads.
    /// Ids, topics and times are kept. An erased message is never redriven or replayed. The operation scans every message of the
    /// topic.
    ///
    /// Pending messages are not erased unless you set [`waiting`](Erase::waiting). The result lists their ids in
    /// [`left`](Erased::left).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default().operated_by("ann").because("request 4711");
    /// let erased = outbox.erase(pool, "mail.due", "customer-7").await?;
    /// println!("{} messages; not erased: {:?}", erased.messages, erased.left);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the topic name is invalid, [`Error::is_connection`] if the database is unreachable, and
    /// [`Error::is_schema_mismatch`] if the tables are missing. Data that was erased before the error stays erased; repeat the
    /// call to erase the rest.
    pub fn erase(
        &self,
        pool: &impl DatabasePool,
        topic: impl Into<String>,
        key: impl Into<String>,
    ) -> Erase {
        let topic = topic.into();
        Erase {
            store: Error::check_topic_or_subscriber(&topic)
                .and_then(|()| store::reach(self.prepared(), pool)),
            entry: Entry {
                topic: Some(topic.clone()),
                ..self.entry("erase")
            },
            topic,
            key: key.into(),
            waiting: false,
            dry_run: false,
        }
    }
}

impl Erase {
    /// Also discards pending messages, keeping none of their contents. They are never delivered. Default: `false`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().erase(pool, "mail.due", "customer-7").waiting(true).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn waiting(mut self, waiting: bool) -> Self {
        self.waiting = waiting;
        self
    }

    /// Counts what would be erased, without erasing it. Default: `false`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let would_be = outbox::Outbox::default().erase(pool, "mail.due", "customer-7").dry_run(true).await?;
    /// println!("{would_be:?}");
    /// # Ok(())
    /// # }
    /// ```
    pub fn dry_run(mut self, dry_run: bool) -> Self {
        self.dry_run = dry_run;
        self
    }

    async fn run(mut self) -> Result<Erased, Error> {
        let store = std::mem::replace(&mut self.store, Err(Error::config("")))?;
        let store = store.admin();
        // Unrouted records come first, because a relay may move them to the topic at any time.
        let unrouted = self.unrouted(store).await?;
        let mut erased = self.rows(store).await?;
        erased.left.retain(|id| !unrouted.contains(id));
        erased.left.extend(&unrouted);
        erased.unrouted = Vec::from_iter(unrouted);
        let topic = &*self.topic;
        let key = &*self.key;
        (erased.notes, erased.journal) = if self.dry_run {
            store.count_to_erase(topic, key).await.context(ERASING)?
        } else {
            let notes = store.erase_notes(topic, key, &self.entry).await;
            let notes = notes.context(ERASING)?;
            if notes > 0 {
                self.entry.next();
            }
            let journal = store.erase_journal(topic, key, &self.entry).await;
            (notes, journal.context(ERASING)?)
        };
        if erased.journal > 0 {
            self.entry.next();
        }
        let topic = Queue::parse(topic).topic;
        let digests = if self.dry_run {
            store.count_digests(topic, key).await
        } else {
            store.erase_digests(topic, key, &mut self.entry).await
        };
        erased.digests = digests.context("erasing the digests of received records")?;
        Ok(erased)
    }

    /// Finds the unrouted records of the key, unless those are the ones to erase.
    async fn unrouted(&self, store: &Admin) -> Result<BTreeSet<Uuid>, Error> {
        let mut found = BTreeSet::new();
        if self.topic != UNROUTED {
            let mut search = Search::new(store, UNROUTED, Some(&self.key), &ALONG[..3]).await?;
            while let Some((_, ids)) = search.next().await? {
                found.extend(ids);
            }
        }
        Ok(found)
    }

    async fn rows(&mut self, store: &Admin) -> Result<Erased, Error> {
        let mut erased = Erased::default();
        let mut unerased = BTreeSet::new();
        let along = if self.dry_run {
            &ALONG[..4]
        } else {
            &ALONG[..]
        };
        let mut search = Search::new(store, &self.topic, Some(&self.key), along).await?;
        while let Some((phase, ids)) = search.next().await? {
            let key = &*self.key;
            let entry = &self.entry;
            let found = ids.len() as u64;
            let changed = match phase {
                _ if ids.is_empty() => continue,
                Phase::Dead | Phase::Delivered => {
                    let changed = if self.dry_run {
                        found
                    } else {
                        store.erase(&ids, key, entry).await.context(ERASING)?
                    };
                    erased.messages += changed;
                    changed
                }
                Phase::Waiting if self.waiting => {
                    let changed = if self.dry_run {
                        found
                    } else {
                        let discarded = store.erase_waiting(&ids, key, entry).await;
                        discarded.context(ERASING)?
                    };
                    erased.discarded += changed;
                    if changed < found {
                        // A relay has claimed or fanned out some of these messages.
                        unerased.extend(ids);
                    }
                    changed
                }
                Phase::Waiting | Phase::Leased => {
                    unerased.extend(ids);
                    0
                }
            };
            if changed > 0 {
                self.entry.next();
            }
        }
        erased.left = self.remaining(store, unerased).await.context(ERASING)?;
        Ok(erased)
    }

    /// Returns those of these messages, and of their subscribers' copies, that still have the key. The others were delivered in the
    /// meantime, or were erased in a later phase.
    async fn remaining(
        &self,
        store: &Admin,
        ids: BTreeSet<Uuid>,
    ) -> Result<Vec<Uuid>, sqlx::Error> {
        let mut left = BTreeSet::new();
        for id in ids {
            // A fan-out replaces a message by its copies in one transaction, so reading in this order cannot miss both.
            let message = store.message(&Target::Id(id)).await?;
            let copies = match &message {
                Some(row) if row.id == id && row.message_id != Some(id) => Vec::new(),
                _ => store.copies(id).await?,
            };
            let rows = message.into_iter().chain(copies);
            let rows = rows.filter(|row| row.key.as_deref() == Some(&*self.key));
            left.extend(rows.map(|row| row.id));
        }
        Ok(Vec::from_iter(left))
    }
}

impl IntoFuture for Erase {
    type Output = Result<Erased, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Result<Erased, Error>> + Send>>;

    // Inlined, so that only a program that awaits this future compiles it.
    #[inline]
    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

/// Omits the key, which must not appear in logs.
impl fmt::Debug for Erase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Erase")
            .field("topic", &self.topic)
            .field("waiting", &self.waiting)
            .field("dry_run", &self.dry_run)
            .finish_non_exhaustive()
    }
}
