//! Lists the blocked keys of a topic, completely or in pages.

use std::{collections::BTreeMap, fmt, str::FromStr};

use uuid::Uuid;

use super::{Blocker, HeldUpKey, story::Around};
use crate::{
    Error, Outbox,
    error::Context as _,
    operator::Standing,
    row::{fnv::hash_64, route::Queue},
    store::{self, Admin, DatabasePool, FirstInQueue, KeyQueue, MessageRow},
};

const LISTING: &str = "listing blocked keys";

/// The number of keys whose messages, with all their errors, are read at a time.
const CHUNK: usize = 1_000;

/// One page of blocked keys. Returned by [`Outbox::held_up_page`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeldUpPage {
    /// The keys of this page, earliest failure first. A key is left out while all its messages are in flight.
    pub keys: Vec<HeldUpKey>,
    /// The number of keys on all pages together.
    pub total: u64,
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<HeldUpCursor>,
}

/// A position in a list of blocked keys. It stays valid when keys fail again or are unblocked.
///
/// `Display` and `FromStr` convert it to and from text that is safe in a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeldUpCursor(u128);

impl Outbox {
    /// Lists the keys of an ordered topic that are blocked by a failed or postponed message, for the topic's handler or any of its
    /// subscribers, earliest failure first. If there may be thousands, use [`held_up_page`](Self::held_up_page).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for held_up in outbox.held_up(pool, "accounts.changed").await? {
    ///     println!("{:?}: {} waiting, {}", held_up.key, held_up.waiting, held_up.error);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the topic name is invalid, [`Error::is_connection`] if the database is unreachable, and
    /// [`Error::is_schema_mismatch`] if the table is missing.
    #[doc(alias = "blocked_keys")]
    pub async fn held_up(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
    ) -> Result<Vec<HeldUpKey>, Error> {
        Ok(self.held_up_page(pool, topic, None, u32::MAX).await?.keys)
    }

    /// Like [`held_up`](Self::held_up), but returns at most `limit` keys. A limit of 0 counts as 1. To continue, pass
    /// [`HeldUpPage::next`] as `after`. Keys are divided into pages by their hashes, so a key that fails again stays on its page.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let page = outbox::Outbox::default().held_up_page(pool, "accounts.changed", None, 100).await?;
    /// println!("{} of {} blocked keys", page.keys.len(), page.total);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`held_up`](Self::held_up).
    pub async fn held_up_page(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        after: Option<HeldUpCursor>,
        limit: u32,
    ) -> Result<HeldUpPage, Error> {
        Error::check_topic_or_subscriber(topic)?;
        let store = store::reach(self.prepared(), pool)?;
        let queues = store.admin().key_queues(Queue::parse(topic)).await;
        let mut queues = Vec::from_iter(queues.context(LISTING)?);
        let total = queues.len() as u64;
        let limit = limit.max(1) as usize;
        queues.retain(|queue| after.is_none_or(|after| position(queue) > after.0));
        queues.sort_by_cached_key(position);
        let next = (queues.len() > limit).then(|| HeldUpCursor(position(&queues[limit - 1])));
        queues.truncate(limit);

        let around = Around::of(&*store).await?;
        let mut keys = Vec::new();
        for chunk in queues.chunks(CHUNK) {
            let described = Box::pin(describe(store.admin(), chunk, &around)).await;
            keys.extend(described.context(LISTING)?);
        }
        keys.sort_by_key(|key| key.failed_at);
        Ok(HeldUpPage { keys, total, next })
    }
}

fn position((queue, key): &KeyQueue) -> u128 {
    (u128::from(hash_64(&queue.subscriber)) << 64) | u128::from(key.column().cast_unsigned())
}

/// Describes those of these keys that are still blocked.
async fn describe(
    admin: &Admin,
    queues: &[KeyQueue],
    around: &Around<'_>,
) -> Result<Vec<HeldUpKey>, sqlx::Error> {
    let firsts = admin.first_in_queues(queues).await?;
    let ids: Vec<_> = firsts.values().map(|first| first.id).collect();
    let rows = admin.messages(&ids).await?.into_iter();
    let blocking: Vec<_> = rows
        .filter_map(|row| Some((*firsts.get(&row.key_queue()?)?, row)))
        .collect();
    let predecessors = predecessors(admin, &blocking).await?;
    let keys = blocking.into_iter().map(|(first, row)| {
        let last = row.errors.last();
        let predecessor = predecessors.get(&row.id);
        let error = match predecessor {
            Some(earlier) => {
                let by = earlier.id;
                let topic = earlier.route.queue.to_string();
                Standing::WaitingInGroup { by, topic }.to_string()
            }
            None => last.map(|last| last.text.clone()).unwrap_or_default(),
        };
        HeldUpKey {
            topic: row.route.queue.to_string(),
            id: row.id,
            is_dead: first.is_dead,
            failed_at: last.map(|last| last.at),
            error,
            waiting: first.waiting,
            blocker: Blocker::of(predecessor.unwrap_or(&row), around),
            key: row.key,
        }
    });
    Ok(keys.collect())
}

/// Finds the messages in other topics of an order group for which these rows wait, by the id of the waiting row.
async fn predecessors(
    admin: &Admin,
    blocking: &[(FirstInQueue, MessageRow)],
) -> Result<BTreeMap<Uuid, MessageRow>, sqlx::Error> {
    let mut by_queue = BTreeMap::<_, BTreeMap<_, _>>::new();
    for (first, row) in blocking.iter().filter(|(first, _)| !first.is_dead) {
        let keys = by_queue.entry(row.route.queue.borrowed()).or_default();
        keys.insert(row.key.as_deref().unwrap_or_default(), first);
    }
    let mut found = BTreeMap::new();
    for (queue, firsts) in by_queue {
        let keys: Vec<_> = firsts.keys().copied().collect();
        let until = firsts
            .values()
            .map(|first| first.position.0)
            .max()
            .unwrap_or_default();
        let mut successors = BTreeMap::new();
        for earlier in admin.first_in_group(queue, &keys, until).await? {
            if let Some(first) = firsts.get(&*earlier.key)
                && earlier.position < first.position
            {
                successors.insert(earlier.id(), first.id);
            }
        }
        let ids: Vec<_> = successors.keys().copied().collect();
        if !ids.is_empty() {
            let rows = admin.messages(&ids).await?.into_iter();
            found.extend(rows.map(|row| (successors[&row.id], row)));
        }
    }
    Ok(found)
}

impl fmt::Display for HeldUpCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for HeldUpCursor {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match u128::from_str_radix(text, 16) {
            Ok(position) if text.len() == 32 => Ok(Self(position)),
            _ => Err(Error::config(
                "the cursor of the blocked keys is not valid; start again from the first page",
            )),
        }
    }
}
