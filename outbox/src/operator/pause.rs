//! Pausing and resuming topics. No relay claims from a paused topic.

use std::{collections::BTreeSet, time::SystemTime};

use crate::{
    Error, Outbox, Paused, Unavailable,
    error::Context as _,
    operator::journal::told,
    store::{self, ALIVE, Admin, DatabasePool, Entry, Pausing, has_subscribers, is_own_reason},
    subscriber::{is_of_topic, place, published_to},
    topic,
};

impl Outbox {
    /// Pauses a topic: relays stop claiming its messages, in all versions.
    ///
    /// Each relay notices the pause within one poll interval, and still delivers the messages that it has already claimed. You
    /// can keep publishing to the topic; the messages wait. Returns `false`, and keeps the existing reason, if the topic was
    /// already paused.
    ///
    /// You can pause a topic that has no messages. Pausing a topic with subscribers pauses all of them. To pause only one, pass a
    /// name such as `orders.placed@mailer`.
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
    /// [`Error::is_config`] if the topic name is invalid, [`Error::is_connection`] if the database is unreachable, and
    /// [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn pause(
        &self,
        pool: &impl DatabasePool,
        topic: &str,
        reason: Option<&str>,
    ) -> Result<bool, Error> {
        Error::check_topic_or_subscriber(topic)?;
        let mut entry = self.pausing(reason)?;
        entry.topic = Some(topic.to_owned());
        let store = store::reach(self.prepared(), pool)?;
        let (admin, reason) = (store.admin(), entry.reason.clone());
        let reason = reason.as_deref();
        let pause = Pausing::Pause { topic, reason };
        if change(admin, pause, &entry).await? {
            return Ok(true);
        }
        if !is_fenced(admin, topic).await.context(PAUSING)? {
            return Ok(false);
        }
        let subscribers = admin.subscribers().await.context(PAUSING)?.into_iter();
        let mut any = false;
        for subscriber in subscribers.filter(|subscriber| subscriber.topic == topic) {
            let place = place(topic, &subscriber.name);
            entry.next();
            entry.topic = Some(place.clone());
            let pause = Pausing::Pause {
                topic: &place,
                reason,
            };
            any |= change(admin, pause, &entry).await?;
        }
        Ok(any)
    }

    /// Resumes a paused topic. Relays continue within one poll interval, or immediately if they receive commit notifications.
    /// Returns `false` if the topic was not paused.
    ///
    /// This also ends the wait of handlers that reported an outage [until a given time](crate::HandlerError::until): they try
    /// again immediately.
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
        Error::check_topic_or_subscriber(topic)?;
        let mut entry = self.entry("resume");
        entry.topic = Some(topic.to_owned());
        let store = store::reach(self.prepared(), pool)?;
        let admin = store.admin();
        let paused = admin.paused().await.context(RESUMING)?;
        let mut any = false;
        for waits in unavailable(admin, &paused).await.context(RESUMING)? {
            if is_of_topic(topic, &waits.topic) {
                let end = Pausing::EndWait {
                    topic: &waits.topic,
                };
                any |= change(admin, end, &entry).await?;
                entry.next();
            }
        }
        if !has_subscribers(&paused, topic) {
            return Ok(change(admin, Pausing::Resume { topic }, &entry).await? || any);
        }
        for paused in paused.iter().filter(|paused| paused.is_by_person()) {
            if paused.topic != topic && published_to(&paused.topic) == topic {
                entry.next();
                entry.topic = Some(paused.topic.clone());
                let resume = Pausing::Resume {
                    topic: &paused.topic,
                };
                any |= change(admin, resume, &entry).await?;
            }
        }
        Ok(any)
    }

    /// Pauses all topics, for example during a release.
    ///
    /// This works like [`pause`](Self::pause), and also covers relays that start later and topics that get their first message
    /// later. Returns `false`, and keeps the existing reason, if all topics were already paused.
    ///
    /// For older relays, the pause covers only the topics that have messages, or that a running relay serves, at the time of this
    /// call.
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
        let entry = self.pausing(reason)?;
        let store = store::reach(self.prepared(), pool)?;
        let admin = store.admin();
        let counts = admin.stats(Some(1)).await.context(PAUSING)?;
        let relays = admin.relays(ALIVE).await.context(PAUSING)?;
        let served = relays.into_iter().flat_map(|relay| relay.routes);
        let known = counts.into_iter().map(|count| count.topic);
        let known = known.chain(served.map(|(topic, _)| topic));
        // Sorted, so that concurrent calls lock the topics in the same order and cannot deadlock.
        let topics: BTreeSet<_> = known.filter(|known| topic::check(known).is_ok()).collect();
        let topics = Vec::from_iter(topics);
        let pause = Pausing::PauseAll {
            topics: &topics,
            reason: entry.reason.as_deref(),
        };
        change(admin, pause, &entry).await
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
        change(store.admin(), Pausing::ResumeAll, &entry).await
    }

    /// Creates the journal entry for a pause. Fails if the reason is reserved for internal pauses.
    fn pausing(&self, reason: Option<&str>) -> Result<Entry, Error> {
        let mut entry = self.entry("pause");
        entry.reason = reason.map(told).or(entry.reason);
        match &entry.reason {
            Some(reason) if is_own_reason(reason) => Err(Error::config(format!(
                "the pause reason {reason:?} is reserved for the library's internal pauses; use a different reason"
            ))),
            _ => Ok(entry),
        }
    }
}

const PAUSING: &str = "pausing a topic";
const RESUMING: &str = "resuming a topic";

async fn change(admin: &Admin, change: Pausing<'_>, entry: &Entry) -> Result<bool, Error> {
    let doing = match change {
        Pausing::Pause { .. } | Pausing::PauseAll { .. } => PAUSING,
        _ => RESUMING,
    };
    admin.change_pauses(&change, entry).await.context(doing)
}

/// Whether the topic has a fan-out guard, the internal pause that exists while it has subscribers.
pub(crate) async fn is_fenced(admin: &Admin, topic: &str) -> Result<bool, sqlx::Error> {
    Ok(has_subscribers(&admin.paused().await?, topic))
}

/// Finds, among the pauses, the topics whose handlers reported an outage until a given time.
pub(crate) async fn unavailable(
    admin: &Admin,
    paused: &[Paused],
) -> Result<Vec<Unavailable>, sqlx::Error> {
    let mut waits = paused
        .iter()
        .filter_map(|paused| paused.unavailable(SystemTime::UNIX_EPOCH));
    if waits.next().is_none() {
        return Ok(Vec::new());
    }
    let now = admin.clock().await?.into();
    Ok(paused
        .iter()
        .filter_map(|paused| paused.unavailable(now))
        .collect())
}
