//! Pausing and resuming topics. No relay claims from a paused topic.

use crate::{
    Error, Outbox,
    error::Context as _,
    operator::{journal::told, services::Subscriptions},
    row::route::Queue,
    store::{self, ALL, Admin, DatabasePool, Entry},
};

const PAUSING: &str = "pausing a topic";
const RESUMING: &str = "resuming a topic";

impl Outbox {
    /// Pauses a topic: relays stop claiming its messages, in all versions.
    ///
    /// Each relay notices the pause within one poll interval, and still delivers the messages that it has already claimed. You
    /// can keep publishing to the topic; the messages wait. Returns `false`, and keeps the existing reason, if the topic was
    /// already paused.
    ///
    /// You can pause a topic that has no messages. Pausing a topic pauses all its subscribers, including those that subscribe
    /// later. To pause only one, pass a name such as `orders.placed@mailer`. `orders.*@mailer` pauses that subscriber on each topic that
    /// it has now and that matches the pattern.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.pause(pool, "orders.placed", Some("a bad release")).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if the topic name is invalid or a pattern matches nothing,
    /// [`Error::is_connection`] if the database is unreachable, and
    /// [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn pause(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        reason: Option<&str>,
    ) -> Result<bool, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let mut has_paused = false;
        for queue in queues(store.admin(), topic).await? {
            let mut entry = self.pausing(reason);
            entry.topic = Some(queue.clone());
            let reason = entry.reason.as_deref();
            let paused = store
                .admin()
                .pause(Queue::parse(&queue), reason, &entry)
                .await;
            has_paused |= paused.context(PAUSING)?;
        }
        Ok(has_paused)
    }

    /// Resumes a paused topic. Relays continue within one poll interval, or immediately if they receive commit notifications.
    /// Returns `false` if the topic was not paused.
    ///
    /// This also ends the wait of handlers that reported an outage [until a given time](crate::HandlerError::until): they try
    /// again immediately.
    ///
    /// Resuming a topic also resumes all its subscribers. If you resume one subscriber while its whole topic is paused, the topic's
    /// pause is replaced by a pause for each of its other subscribers, and no longer covers those that subscribe later.
    ///
    /// While [all topics are paused](Self::pause_all), the topic stays paused with them.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// if !outbox.resume(pool, "orders.placed").await? {
    ///     println!("the topic was not paused");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`pause`](Self::pause).
    pub async fn resume(&self, pool: &impl DatabasePool, topic: &str) -> Result<bool, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let mut has_resumed = false;
        for queue in queues(store.admin(), topic).await? {
            let mut entry = self.entry("resume");
            entry.topic = Some(queue.clone());
            let resumed = store.admin().resume(Queue::parse(&queue), &entry).await;
            has_resumed |= resumed.context(RESUMING)?;
        }
        Ok(has_resumed)
    }

    /// Pauses all topics, for example during a release.
    ///
    /// This works like [`pause`](Self::pause), and also covers relays that start later and topics that get their first message
    /// later. Returns `false`, and keeps the existing reason, if all topics were already paused.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.pause_all(pool, Some("release 42")).await?;
    /// // ... deploy and verify ...
    /// outbox.resume_all(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn pause_all(
        &self,
        pool: &impl DatabasePool,
        reason: Option<&str>,
    ) -> Result<bool, Error> {
        let entry = self.pausing(reason);
        let store = store::reach(self.prepared(), pool)?;
        let all = Queue::published(ALL);
        let reason = entry.reason.as_deref();
        let paused = store.admin().pause(all, reason, &entry).await;
        paused.context(PAUSING)
    }

    /// Ends the pause of [all topics](Self::pause_all). Relays continue as they do after [`resume`](Self::resume).
    ///
    /// Topics that were paused individually, before or during that pause, stay paused. Returns `false` if there was no pause of
    /// all topics.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// outbox.resume_all(pool).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// See [`pause_all`](Self::pause_all).
    pub async fn resume_all(&self, pool: &impl DatabasePool) -> Result<bool, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let entry = self.entry("resume");
        let resumed = store.admin().resume(Queue::published(ALL), &entry).await;
        resumed.context(RESUMING)
    }

    /// Creates the journal entry for a pause.
    fn pausing(&self, reason: Option<&str>) -> Entry {
        let mut entry = self.entry("pause");
        entry.reason = reason.map(told).or(entry.reason);
        entry
    }
}

/// The queues that a topic, a subscriber or a pattern stands for.
async fn queues(admin: &Admin, text: &str) -> Result<Vec<String>, Error> {
    let Some(subscriptions) = Subscriptions::parse(text)? else {
        Error::check_topic_or_subscriber(text)?;
        return Ok(vec![text.to_owned()]);
    };
    let listed = admin.subscribers().await.context("listing subscribers")?;
    let name = &subscriptions.name;
    let topics = subscriptions.topics(admin).await?.into_iter();
    let queues = topics.map(|topic| {
        // An unnamed handler that is alone claims the published messages.
        let is_alone = name.is_empty() && listed.iter().all(|listed| listed.topic != topic);
        if is_alone {
            topic
        } else {
            format!("{topic}@{name}")
        }
    });
    Ok(queues.collect())
}
