//! Lets the messages of an ordered topic continue: skips the dead letter that blocks a key, or gives up the order.

use std::time::Duration;

use uuid::Uuid;

use super::DeadLetters;
use crate::{
    Error, Outbox,
    error::Context as _,
    row::{
        lane::{LANES, LaneKey},
        route::Queue,
    },
    store::{self, DatabasePool, Entry, Recovered, Recoverer, Session, Target},
};

/// Maximum time to wait for one response from the database.
pub(super) const TIMEOUT: Duration = Duration::from_secs(30);

/// Maximum number of rows that `unorder` moves in one chunk.
const CHUNK: u32 = 1_000;

const SKIPPING: &str = "skipping a dead letter";

impl Outbox {
    /// Skips the dead letter that blocks a key, so that the messages behind it are delivered. The skipped message remains a dead
    /// letter. Returns `false` if no dead letter was blocking the key.
    ///
    /// To unblock the key for a subscriber, pass the topic and subscriber, such as `accounts.changed@audit`. To skip only a
    /// message that you have looked at, use [`DeadLetters::pass_over`].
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
    /// See [`blocked`](Self::blocked_keys).
    #[doc(alias = "skip")]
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
        let passed = session.pass_over(Queue::parse(topic), key, &entry).await;
        let passed = passed.context(SKIPPING)?;
        session.close().await;
        Ok(passed > 0)
    }

    /// Makes the waiting messages of a topic and of its subscribers unordered, and returns how many were changed. The database no
    /// longer records the topic as ordered. To change only one subscriber's messages, pass a name such as `accounts.changed@audit`.
    ///
    /// Use it when you remove `ordered` from a message type, because a relay without it cannot deliver the messages that were
    /// published as ordered. First stop the publishers and relays that still have `ordered`.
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
    /// The errors of [`blocked`](Self::blocked_keys), and [`Error::is_config`] if a relay has some of the messages in flight, or was
    /// killed with messages in flight and their lease has not expired yet.
    pub async fn unorder(&self, pool: &impl DatabasePool, topic: &str) -> Result<u64, Error> {
        const DOING: &str = "making messages unordered";
        let mut session = self.session(pool, topic).await?;
        let queues = self.queues(pool, topic).await?;
        for queue in &queues {
            if let Err(error) = recover(&mut *session, queue.borrowed()).await {
                session.close().await;
                return Err(error);
            }
        }
        let mut entry = Entry {
            topic: Some(topic.to_owned()),
            ..self.entry("unorder")
        };
        let mut moved = 0;
        for queue in &queues {
            loop {
                let rows = session.gather(queue.borrowed(), CHUNK, &entry).await;
                match rows.context(DOING)? {
                    0 => break,
                    rows => moved += rows,
                }
                entry.next();
            }
        }
        session.close().await;
        if Queue::parse(topic).is_published() {
            let store = store::reach(self.prepared(), pool)?;
            store.admin().forget_order(topic).await.context(DOING)?;
        }
        Ok(moved)
    }

    /// Takes a topic out of its [order group](crate::docs::order). Returns `false` if it was in none.
    ///
    /// The topic stays ordered by itself. Call this before you start relays whose message type has another group or none, because they
    /// refuse to start otherwise. A relay that starts with the old group records it again.
    ///
    /// # Errors
    ///
    /// See [`blocked`](Self::blocked_keys).
    pub async fn ungroup(&self, pool: &impl DatabasePool, topic: &str) -> Result<bool, Error> {
        Error::check_topic(topic)?;
        let entry = Entry {
            topic: Some(topic.to_owned()),
            ..self.entry("ungroup")
        };
        let store = store::reach(self.prepared(), pool)?;
        let left = store.admin().leave_group(topic, &entry).await;
        left.context("taking a topic out of its order group")
    }

    /// The queues that a name stands for: a single subscriber, or a topic and all its subscribers.
    async fn queues(
        &self,
        pool: &impl DatabasePool,
        name: &str,
    ) -> Result<Vec<Queue<String>>, Error> {
        let mut queues = vec![Queue::parse(name).owned()];
        for subscriber in self.subscribers(pool).await? {
            if subscriber.topic == name {
                queues.push(Queue::of_subscriber(name, &subscriber.name).owned());
            }
        }
        Ok(queues)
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

impl DeadLetters {
    /// Skips this dead letter, so that the later messages of its key are delivered. The message remains a dead letter. Returns `false`,
    /// and changes nothing, if the message is not a dead letter that blocks its key.
    ///
    /// Unlike [`Outbox::pass_over`], this call never skips another message that has begun to block the key in the meantime.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool, id: uuid::Uuid) -> Result<(), outbox::Error> {
    /// let is_skipped = outbox::Outbox::default().dead_letters(pool).pass_over(id).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`list`](Self::list).
    #[doc(alias = "skip")]
    pub async fn pass_over(self, id: Uuid) -> Result<bool, Error> {
        let store = self.store?;
        let row = store.admin().message(&Target::Id(id)).await;
        let Some(row) = row.context(SKIPPING)? else {
            return Ok(false);
        };
        let entry = Entry {
            topic: Some(row.route.queue.to_string()),
            message: Some(id),
            key: row.key,
            ..Entry::new(&self.signature, "pass-over")
        };
        let passed = store.admin().pass_over_message(id, &entry).await;
        passed.context(SKIPPING)
    }
}

/// Makes the messages that crashed relays left in flight in a queue's lanes pending again. Fails if a relay may still be working
/// on them.
pub(super) async fn recover(session: &mut dyn Session, queue: Queue<&str>) -> Result<(), Error> {
    for lane in 0..LANES {
        let recovered = session
            .recover_lane(queue, lane, Recoverer::passing())
            .await;
        let recovered = recovered.context("checking for messages in flight")?;
        if let Recovered::Wait(wait) = recovered {
            return Err(Error::config(format!(
                "a relay has messages of `{queue}` in flight; stop the relay or, if it was killed, try again in {} s",
                wait.as_secs() + 1
            )));
        }
    }
    Ok(())
}
