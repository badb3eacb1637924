//! Lists the blocked keys of a topic, completely or in pages.

use std::{collections::BTreeMap, fmt, str::FromStr, time::SystemTime};

use uuid::Uuid;

use super::{Blocker, story::Around};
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

/// A blocked key of an ordered topic: its first message failed, and the later ones wait behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedKey {
    /// The topic or, if the key is blocked for a subscriber, the topic and subscriber, such as `accounts.changed@audit`.
    pub topic: String,
    /// The blocked key.
    pub key: Option<String>,
    /// The id of the key's first message in this topic, which has failed or waits for another topic of its order group.
    pub id: Uuid,
    /// Whether that message is a dead letter. If so, the key stays blocked until an operator redrives, discards or
    /// [skips](Outbox::pass_over) the message. Otherwise, see [`blocker`](Self::blocker).
    pub is_dead: bool,
    /// The failed message's last error or, in an order group, the message of another topic that it waits for.
    pub error: String,
    /// The time of the last failure, by the database's clock.
    pub failed_at: Option<SystemTime>,
    /// The number of waiting messages with this key. Counting stops at 10,000.
    pub waiting: u64,
    /// The message that the key waits for: the message `id` or, in an order group, an earlier message of another topic.
    pub blocker: Blocker,
}

/// One page of blocked keys. Returned by [`Outbox::blocked_keys_page`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedKeysPage {
    /// The keys of this page, earliest failure first. A key is left out while all its messages are in flight.
    pub keys: Vec<BlockedKey>,
    /// The number of keys on all pages together.
    pub total: u64,
    /// The start of the next page, or `None` if this is the last page.
    pub next: Option<BlockedKeysCursor>,
}

/// A position in a list of blocked keys. It stays valid when keys fail again or are unblocked.
///
/// `Display` and `FromStr` convert it to and from text that is safe in a URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlockedKeysCursor(u128);

impl Outbox {
    /// Lists the keys of an ordered topic that are blocked by a failed or postponed message, for the topic's handler or any of its
    /// subscribers, earliest failure first. If there may be thousands, use [`blocked_keys_page`](Self::blocked_keys_page).
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// for blocked in outbox.blocked_keys(pool, "accounts.changed").await? {
    ///     println!("{:?}: {} waiting, {}", blocked.key, blocked.waiting, blocked.error);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the topic name is invalid, [`Error::is_connection`] if the database is unreachable, and
    /// [`Error::is_schema_mismatch`] if the table is missing.
    pub async fn blocked_keys(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
    ) -> Result<Vec<BlockedKey>, Error> {
        Ok(self
            .blocked_keys_page(pool, topic, None, u32::MAX)
            .await?
            .keys)
    }

    /// Like [`blocked`](Self::blocked_keys), but returns at most `limit` keys. A limit of 0 counts as 1. To continue, pass
    /// [`BlockedKeysPage::next`] as `after`. Keys are divided into pages by their hashes, so a key that fails again stays on its page.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let page = outbox::Outbox::default().blocked_keys_page(pool, "accounts.changed", None, 100).await?;
    /// println!("{} of {} blocked keys", page.keys.len(), page.total);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`blocked`](Self::blocked_keys).
    pub async fn blocked_keys_page(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        after: Option<BlockedKeysCursor>,
        limit: u32,
    ) -> Result<BlockedKeysPage, Error> {
        Error::check_topic_or_subscriber(topic)?;
        let store = store::reach(self.prepared(), pool)?;
        let queues = store.admin().key_queues(Queue::parse(topic)).await;
        let mut queues = Vec::from_iter(queues.context(LISTING)?);
        let total = queues.len() as u64;
        let limit = limit.max(1) as usize;
        queues.retain(|queue| after.is_none_or(|after| position(queue) > after.0));
        queues.sort_by_cached_key(position);
        let next = (queues.len() > limit).then(|| BlockedKeysCursor(position(&queues[limit - 1])));
        queues.truncate(limit);

        let around = Around::of(&*store).await?;
        let mut keys = Vec::new();
        for chunk in queues.chunks(CHUNK) {
            let described = Box::pin(describe(store.admin(), chunk, &around)).await;
            keys.extend(described.context(LISTING)?);
        }
        keys.sort_by_key(|key| key.failed_at);
        Ok(BlockedKeysPage { keys, total, next })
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
) -> Result<Vec<BlockedKey>, sqlx::Error> {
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
        BlockedKey {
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

impl fmt::Display for BlockedKeysCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl FromStr for BlockedKeysCursor {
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
