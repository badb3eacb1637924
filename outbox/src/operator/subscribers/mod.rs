//! Listing subscribers, ending subscriptions, and transferring messages between subscribers.

mod ending;
mod endings;
mod entries;

use std::time::SystemTime;

use self::{
    ending::{Ending, Fate},
    endings::Endings,
};
use super::{
    bulk::{Bulk, Work},
    services::Subscriptions,
};
use crate::{
    Error, Outbox,
    error::Context as _,
    row::route::Queue,
    store::{self, DatabasePool},
};

/// A subscriber of a topic. Each subscriber receives its own copy of every message.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Subscriber {
    /// The topic.
    pub topic: String,
    /// The subscriber's name; empty for the unnamed handler.
    pub name: String,
    /// The topic name under which the subscriber appears in statistics, dead letters and pauses, such as `orders.placed@mailer`.
    pub place: String,
    /// When the subscription began. The subscriber receives the messages published from then on, and some that were published
    /// shortly before.
    pub since: SystemTime,
}

impl Outbox {
    /// Lists the subscribers of all topics, sorted by topic and name. Topics that have only a single unnamed handler are not
    /// listed.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// for subscriber in outbox::Outbox::default().subscribers(pool).await? {
    ///     println!("{} subscribes to {}", subscriber.name, subscriber.topic);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_connection`] if the database is unreachable, and [`Error::is_schema_mismatch`] if the tables are missing.
    pub async fn subscribers(&self, pool: &impl DatabasePool) -> Result<Vec<Subscriber>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        let listed = store.admin().subscribers().await;
        let listed = listed.context("listing subscribers")?.into_iter();
        let subscribers = listed.map(|subscribed| Subscriber {
            place: subscribed.queue().to_string(),
            topic: subscribed.topic,
            name: subscribed.name,
            since: subscribed.since.into(),
        });
        Ok(subscribers.collect())
    }

    /// Removes a subscriber that you have retired, such as `orders.placed@mailer`, and deletes its pending messages. Returns how
    /// many messages were deleted. `orders.*@mailer` stands for that subscriber on all topics that match the pattern.
    ///
    /// The subscriber's dead letters and in-flight messages are kept. A service that still has the handler subscribes again when
    /// it starts, with each `drain`, and when a relay of many outboxes next works in this one.
    ///
    /// If only the unnamed handler remains, the topic goes back to having no subscribers, as after
    /// [`unsubscribe_all`](Self::unsubscribe_all). On an ordered topic, the unnamed handler remains a subscriber.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let outbox = outbox::Outbox::default();
    /// let waiting = outbox.unsubscribe(pool, "orders.placed@mailer").dry_run(true).await?;
    /// println!("{waiting} messages would be deleted");
    /// outbox.unsubscribe(pool, "orders.placed@mailer").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`Bulk`], and [`Error::is_config`] if `subscriber` is not of the form `topic@name`.
    pub fn unsubscribe(&self, pool: &impl DatabasePool, subscriber: &str) -> Bulk {
        Bulk::new(self.end(pool, subscriber, None), None)
    }

    /// Transfers a subscriber's messages to the subscriber `name` of the same topic, which replaces it. Use this to
    /// [rename a subscriber](crate::docs::services#rename-a-subscriber), after you have stopped the old build and before you start the new one.
    /// `orders.*@mailer` stands for that subscriber on all topics that match the pattern. Returns the number of messages affected: pending
    /// messages, dead letters and retained delivered messages.
    ///
    /// If the new subscriber already exists, it got its own copies of the messages that were fanned out since it subscribed, so the
    /// old subscriber's pending copies of those are deleted.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().transfer(pool, "orders.placed@mailer", "post").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`unsubscribe`](Self::unsubscribe), and [`Error::is_config`] if a relay is delivering the messages of an ordered topic
    /// or of an unnamed handler.
    pub fn transfer(&self, pool: &impl DatabasePool, subscriber: &str, name: &str) -> Bulk {
        Bulk::new(self.end(pool, subscriber, Some(name)), None)
    }

    /// Ends all subscriptions to a topic, so that its messages go to a single unnamed handler again.
    ///
    /// The unnamed handler's pending copies move back to the plain topic. The undelivered copies of named subscribers are kept,
    /// and are delivered if those subscribers subscribe again.
    ///
    /// ```no_run
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// outbox::Outbox::default().unsubscribe_all(pool, "orders.placed").await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// The errors of [`unsubscribe`](Self::unsubscribe), and [`Error::is_config`] if the topic is ordered and a relay is
    /// delivering its messages.
    pub fn unsubscribe_all(&self, pool: &impl DatabasePool, topic: &str) -> Bulk {
        let work = Error::check_topic(topic).and_then(|()| {
            let store = store::reach(self.prepared(), pool)?;
            let from = Queue::of_subscriber(topic, "");
            Ok(Box::new(Ending::new(self, store, from, Fate::Returned)) as Box<dyn Work>)
        });
        Bulk::new(work, None)
    }

    #[inline]
    fn end(
        &self,
        pool: &impl DatabasePool,
        subscriber: &str,
        to: Option<&str>,
    ) -> Result<Box<dyn Work>, Error> {
        let store = store::reach(self.prepared(), pool)?;
        if let Some(from) = Subscriptions::parse(subscriber)? {
            Fate::of(Queue::of_subscriber("topic", &from.name), to)?;
            return Ok(Box::new(Endings::new(self, store, from, to)));
        }
        Error::check_subscriber(subscriber)?;
        let from = Queue::parse(subscriber);
        Ok(Box::new(Ending::new(
            self,
            store,
            from,
            Fate::of(from, to)?,
        )))
    }
}
