//! Blocked keys: keys of an ordered topic whose messages wait behind a failed message.

use std::time::{Duration, SystemTime};

use uuid::Uuid;

use crate::{
    Error, Failure, Outbox,
    error::Context as _,
    lane::{LANES, LaneKey, lane},
    store::{self, DatabasePool, Entry, Restored, Restorer, Session},
};

/// Maximum time to wait for one response from the database.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of rows that `unorder` moves in one chunk.
const CHUNK: u32 = 1_000;

/// A blocked key of an ordered topic: its first message failed, and the later ones wait behind it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HeldUpKey {
    /// The topic or, if the key is blocked for a subscriber, the topic and subscriber, such as `accounts.changed@audit`.
    pub topic: String,
    /// The blocked key.
    pub key: Option<String>,
    /// The id of the message that failed.
    pub id: Uuid,
    /// Whether the failed message is a dead letter. If so, the key stays blocked until an operator redrives, discards or
    /// [skips](Outbox::pass_over) the message. Otherwise the message is retried automatically.
    pub is_dead: bool,
    /// The failed message's last error.
    pub error: String,
    /// The time of the last failure, by the database's clock.
    pub failed_at: Option<SystemTime>,
    /// The number of waiting messages with this key. Counting stops at 10,000.
    pub waiting: u64,
}

impl Outbox {
    /// Lists the keys of an ordered topic that are blocked by a failed message, for the topic's handler or any of its
    /// subscribers.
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
    pub async fn held_up(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
    ) -> Result<Vec<HeldUpKey>, Error> {
        const DOING: &str = "listing blocked keys";
        let mut session = self.session(pool, topic).await?;
        let subscribers = self.subscribers(pool).await?.into_iter();
        let subscribers = subscribers.filter(|subscriber| subscriber.topic == topic);
        let places = subscribers.map(|subscriber| subscriber.place);
        let mut keys = Vec::new();
        for topic in [topic.to_owned()].into_iter().chain(places) {
            for line in session.lines(&topic).await.context(DOING)? {
                let first = session.first_in_line(&line.key.line(&topic)).await;
                // The key may have been unblocked since it was listed.
                let Some(first) = first.context(DOING)? else {
                    continue;
                };
                let last = Failure::read_all(&first.errors).pop();
                keys.push(HeldUpKey {
                    topic: topic.clone(),
                    key: first.key,
                    id: first.id,
                    is_dead: first.is_dead,
                    failed_at: last.as_ref().map(|failure| failure.at),
                    error: last.map(|failure| failure.text).unwrap_or_default(),
                    waiting: first.waiting,
                });
            }
        }
        session.close().await;
        keys.sort_by_key(|key| key.failed_at);
        Ok(keys)
    }

    /// Skips the dead letter that blocks a key, so that the messages behind it are delivered. The skipped message remains a dead
    /// letter. Returns `false` if no dead letter was blocking the key.
    ///
    /// To unblock the key for a subscriber, pass the topic and subscriber, such as `accounts.changed@audit`.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.pass_over(pool, "accounts.changed", "42").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`held_up`](Self::held_up).
    pub async fn pass_over(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        key: &str,
    ) -> Result<bool, Error> {
        let mut session = self.session(pool, topic).await?;
        let entry = Entry {
            topic: Some(topic.to_owned()),
            key: Some(key.to_owned()),
            ..self.entry("pass-over")
        };
        let key = LaneKey::of(Some(key));
        let (line, lane) = (key.line(topic), lane(topic, key.lane()));
        let passed = session.pass_over(&line, &lane, &entry).await;
        let passed = passed.context("skipping a dead letter")?;
        session.close().await;
        Ok(passed > 0)
    }

    /// Makes a topic's waiting messages unordered, and returns how many were changed.
    ///
    /// Use it for a rollback to older relays, which do not support ordered topics and cannot deliver these messages otherwise.
    /// Stop the newer relays first.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.unorder(pool, "accounts.changed").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`held_up`](Self::held_up), and [`Error::is_config`] if a relay has some of the messages in flight, or was
    /// killed with messages in flight and their lease has not expired yet.
    pub async fn unorder(&self, pool: &impl DatabasePool, topic: &str) -> Result<u64, Error> {
        const DOING: &str = "making messages unordered";
        let mut session = self.session(pool, topic).await?;
        let mut moved = 0;
        if let Err(error) = restore(&mut *session, topic).await {
            session.close().await;
            return Err(error);
        }
        let mut entry = Entry {
            topic: Some(topic.to_owned()),
            ..self.entry("unorder")
        };
        loop {
            match session.gather(topic, CHUNK, &entry).await.context(DOING)? {
                0 => break,
                rows => moved += rows,
            }
            entry.next();
        }
        session.close().await;
        Ok(moved)
    }

    async fn session(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
    ) -> Result<Box<dyn Session>, Error> {
        Error::check_topic_or_subscriber(topic)?;
        store::reach(self.prepared(), pool)?
            .open(TIMEOUT.into())
            .await
    }
}

/// Makes the messages that crashed relays left in flight in a topic's lanes pending again. Fails if a relay may still be working
/// on them.
pub(super) async fn restore(session: &mut dyn Session, topic: &str) -> Result<(), Error> {
    for number in 0..LANES {
        let lane = lane(topic, number);
        let restored = session.restore_lane(&lane, Restorer::passing()).await;
        let restored = restored.context("checking for messages in flight")?;
        if let Restored::Wait(wait) = restored {
            return Err(Error::config(format!(
                "a relay has messages of `{topic}` in flight; stop the relay or, if it was killed, try again in {} s",
                wait.as_secs() + 1
            )));
        }
    }
    Ok(())
}
