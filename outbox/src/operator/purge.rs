//! Manual purges.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;

use super::bulk::{Bulk, Scope, Work};
use crate::{
    Error, Outbox,
    error::Context as _,
    operator::retention::{Purging, Queues, Retention, Step},
    store::{self, DatabasePool, DbTime, Entry, Session, Store},
};

/// Selects the rows to purge. Created by [`Outbox::purge`], with nothing selected.
#[must_use = "select what to purge, then call `.run().await`"]
pub struct Purge {
    store: Result<Arc<dyn Store>, Error>,
    ages: Retention,
    topic: Option<String>,
    entry: Entry,
}

/// Maximum time that a manual purge waits for one response from the database.
const TIMEOUT: Duration = Duration::from_secs(30);

impl Outbox {
    /// Deletes settled rows on demand, regardless of the relays' retention settings.
    ///
    /// For example, `outbox.purge(&pool).delivered(Duration::from_hours(7 * 24)).run().await?` deletes messages that were
    /// delivered at least a week ago. A purge never deletes pending or in-flight messages. It opens its own connection, using the
    /// pool's connect options.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let week = Duration::from_hours(7 * 24);
    /// outbox::Outbox::default().purge(pool).delivered(week).run().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn purge(&self, pool: &impl DatabasePool) -> Purge {
        Purge {
            store: store::reach(self.prepared(), pool),
            ages: Retention::new(),
            topic: None,
            entry: self.entry("purge"),
        }
    }
}

impl Purge {
    /// Selects messages that were delivered at least `age` ago.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).delivered(Duration::from_hours(24));
    /// println!("{} deleted", purge.run().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn delivered(mut self, age: Duration) -> Self {
        self.ages = self.ages.delivered(age);
        self
    }

    /// Selects messages that were dead-lettered at least `age` ago.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).dead(Duration::from_hours(90 * 24));
    /// println!("{} deleted", purge.run().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn dead(mut self, age: Duration) -> Self {
        self.ages = self.ages.dead(age);
        self
    }

    /// Selects the records of messages that were discarded at least `age` ago, regardless of their topic.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).discarded(Duration::from_hours(365 * 24));
    /// println!("{} deleted", purge.run().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn discarded(mut self, age: Duration) -> Self {
        self.ages = self.ages.discarded(age);
        self
    }

    /// Selects the [inbox](crate::inbox::Inbox) records of messages that were handled at least `age` ago. If one of those messages
    /// arrives again, it is handled again.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).inbox(Duration::from_hours(30 * 24));
    /// println!("{} deleted", purge.run().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn inbox(mut self, age: Duration) -> Self {
        self.ages = self.ages.inbox(age);
        self
    }

    /// Selects [journal](Outbox::journal) entries that were written at least `age` ago. Applies only if you set no topic.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).journal(Duration::from_hours(10 * 365 * 24));
    /// println!("{} deleted", purge.run().await?);
    /// # Ok(())
    /// # }
    /// ```
    pub fn journal(mut self, age: Duration) -> Self {
        self.ages = self.ages.journal(age);
        self
    }

    /// Restricts the purge to this topic and its subscribers, or to one subscriber such as `orders.placed@mailer`.
    /// Default: all topics.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).delivered(Duration::ZERO);
    /// purge.topic("orders.placed").run().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.topic = Some(topic.into());
        self
    }

    /// Returns the purge as a [`Bulk`] operation, which starts when you await it.
    ///
    /// ```no_run
    /// use std::time::Duration;
    ///
    /// # async fn example(pool: &impl outbox::DatabasePool) -> Result<(), outbox::Error> {
    /// let purge = outbox::Outbox::default().purge(pool).delivered(Duration::from_hours(24));
    /// println!("would delete {}", purge.run().dry_run(true).await?);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// [`Error::is_config`] if you selected nothing to purge.
    #[inline]
    pub fn run(self) -> Bulk {
        let ages = self.ages;
        let topic = self.topic;
        let entry = self.entry;
        let work = self.store.and_then(|store| {
            if !ages.purges() {
                return Err(Error::config(
                    "nothing is selected to purge; call at least one of `.delivered(age)`, `.dead(age)`, \
                     `.discarded(age)`, `.inbox(age)` or `.journal(age)`",
                ));
            }
            let by_hand = ByHand {
                store,
                entry: Entry {
                    topic: topic.clone(),
                    filter: Some(filter(&ages)),
                    ..entry
                },
                ages,
                topic,
                as_of: None,
                under_way: None,
            };
            Ok(Box::new(by_hand) as Box<dyn Work>)
        });
        Bulk::new(work, None)
    }
}

/// The selected minimum ages in seconds, as JSON for the journal.
fn filter(ages: &Retention) -> String {
    let ages = [
        ("delivered", ages.delivered),
        ("dead", ages.dead),
        ("discarded", ages.discarded),
        ("inbox", ages.inbox),
        ("journal", ages.journal),
    ];
    let ages = ages.into_iter().filter_map(|(what, age)| {
        let seconds = age?.as_secs();
        Some((format!("{what}_seconds"), seconds.into()))
    });
    serde_json::Value::Object(ages.collect()).to_string()
}

struct ByHand {
    store: Arc<dyn Store>,
    entry: Entry,
    ages: Retention,
    topic: Option<String>,
    as_of: Option<DbTime>,
    under_way: Option<(Box<dyn Session>, Purging)>,
}

impl ByHand {
    async fn begun(&mut self) -> Result<(&mut dyn Session, &mut Purging), Error> {
        let under_way = match self.under_way.take() {
            Some(under_way) => under_way,
            None => {
                let mut session = self.store.open(TIMEOUT.into()).await?;
                let queues = self.topic.as_deref().map_or(Queues::All, Queues::Topic);
                let purging = Purging::begin(&mut *session, self.ages, queues, self.as_of).await;
                let purging = purging.context("finding rows to purge")?;
                (session, purging)
            }
        };
        let (session, purging) = self.under_way.insert(under_way);
        Ok((&mut **session, purging))
    }
}

impl Work for ByHand {
    #[inline]
    fn scope(&mut self) -> Option<Scope<'_>> {
        Some(Scope {
            store: &*self.store,
            as_of: &mut self.as_of,
            entry: &mut self.entry,
        })
    }

    #[inline]
    fn count(&mut self, limit: Option<u64>) -> BoxFuture<'_, Result<u64, Error>> {
        Box::pin(async move {
            let (session, purging) = self.begun().await?;
            purging
                .count(session, limit)
                .await
                .context("counting rows to purge")
        })
    }

    #[inline]
    fn step(&mut self, limit: u64) -> BoxFuture<'_, Result<Step, Error>> {
        Box::pin(async move {
            let entry = self.entry.clone();
            let (session, purging) = self.begun().await?;
            let step = purging.step(session, limit, Some(&entry)).await;
            let step = step.context("purging messages")?;
            if step.changed > 0 {
                self.entry.next();
            }
            Ok(step)
        })
    }

    #[inline]
    fn end(&mut self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Some((session, _)) = self.under_way.take() {
                session.close().await;
            }
        })
    }
}

impl fmt::Debug for Purge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Purge")
            .field("ages", &self.ages)
            .field("topic", &self.topic)
            .finish_non_exhaustive()
    }
}
