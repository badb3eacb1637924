//! Operators' pauses, which stop relays from claiming from one subscriber, one topic, or all topics.

use std::time::SystemTime;

use super::{
    Access, Admin, Executor,
    statement::{File, Statement, sql_file},
};
use crate::{
    row::route::Queue,
    store::{Dialect, Entry, Written, fault::is_duplicate, notify::wake::Signals, row::Columns},
};

const SQL: &File = sql_file!("pauses");

/// The `topic` of the row that pauses all topics. No real topic can contain this character.
pub(crate) const ALL: &str = "*";

impl Admin {
    /// Lists all pauses, in no particular order.
    pub(crate) async fn pauses(&self) -> Result<Vec<Paused>, sqlx::Error> {
        self.executor(Access::Read).await?.pauses().await
    }

    /// Pauses a queue, and journals that. Returns false, and keeps the existing reason, if the queue already has its own pause.
    pub(crate) async fn pause(
        &self,
        queue: Queue<&str>,
        reason: Option<&str>,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let paused = async {
            let pause = SQL.statement("pause").bind_queue(&queue).bind(reason);
            let is_new = tx.insert_new(pause).await?;
            if is_new {
                tx.note(entry).await?;
            }
            Ok(is_new)
        }
        .await;
        tx.end(paused).await
    }

    /// Ends the pauses and outages of a queue, and journals that. A topic includes its subscribers. Returns false if there was
    /// nothing to end.
    pub(crate) async fn resume(
        &self,
        queue: Queue<&str>,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let resumed = async {
            let pauses = tx.end_pauses(queue).await?;
            let has_changed = pauses + tx.end_outages(queue).await? > 0;
            if has_changed {
                tx.note(entry).await?;
                tx.notify().await?;
            }
            Ok(has_changed)
        }
        .await;
        let resumed = tx.end(resumed).await;
        self.outbox.tell_relays(Written::default());
        resumed
    }
}

impl Executor<'_> {
    pub(super) async fn pauses(self) -> Result<Vec<Paused>, sqlx::Error> {
        let rows = self.only(SQL.statement("list")).await?;
        rows.iter().map(Paused::read).collect()
    }

    /// Returns the number of pauses that were ended.
    async fn end_pauses(&mut self, queue: Queue<&str>) -> Result<u64, sqlx::Error> {
        let topic = Queue::published(queue.topic);
        // Lock the topic's pause first. Another transaction may be replacing it by the rows that this one has to delete.
        let lock = SQL.statement("lock").bind_queue(&topic);
        let is_topic_paused = !self.rows(lock).await?.is_empty();
        let Some(name) = queue.name() else {
            let end = SQL.statement("end_of_topic").bind(queue.topic);
            return self.change(end).await;
        };
        let mut ended = 0;
        if is_topic_paused {
            let subscribers = self.subscribers_of(queue.topic).await?;
            // A misspelled name must not end the topic's pause.
            if subscribers.iter().any(|listed| listed.name == name) {
                for listed in subscribers.iter().filter(|listed| listed.name != name) {
                    self.copy_pause(topic, listed.queue()).await?;
                }
                ended += self.end_pause(topic).await?;
            }
        }
        Ok(ended + self.end_pause(queue).await?)
    }

    /// Deletes the queue's own pause, and returns the number of rows.
    pub(super) async fn end_pause(&mut self, queue: Queue<&str>) -> Result<u64, sqlx::Error> {
        self.change(SQL.statement("end").bind_queue(&queue)).await
    }

    /// If `from` has its own pause, gives `to` one with the same reason and time, unless it already has one. Both are queues of the
    /// same topic.
    pub(super) async fn copy_pause(
        &mut self,
        from: Queue<&str>,
        to: Queue<&str>,
    ) -> Result<(), sqlx::Error> {
        let copy = SQL.statement("copy").bind_queue(&from).bind(to.subscriber);
        self.insert_new(copy).await.map(drop)
    }

    /// Runs an INSERT, and returns false if its row already exists. On MySQL the statement fails in that case, because an
    /// upsert there reports one affected row either way. The failure does not end the transaction.
    pub(super) async fn insert_new(&mut self, insert: Statement) -> Result<bool, sqlx::Error> {
        match self.change(insert).await {
            Err(error) if self.dialect == Dialect::Mysql && is_duplicate(&error) => Ok(false),
            inserted => inserted.map(|rows| rows > 0),
        }
    }

    /// Makes Postgres notify listening relays at the commit.
    pub(super) async fn notify(&mut self) -> Result<(), sqlx::Error> {
        let settings = self.outbox.settings();
        if settings.wake && self.dialect == Dialect::Postgres {
            let channel = Signals::of(&settings.table).channel();
            self.change(SQL.statement("notify").bind(&*channel)).await?;
        }
        Ok(())
    }
}

/// Returns the pause that applies to a queue: its own, otherwise its topic's, otherwise the pause of all topics.
pub(crate) fn pause_of<'p>(pauses: &'p [Paused], queue: Queue<&str>) -> Option<&'p Paused> {
    let candidates = [queue, Queue::published(queue.topic), Queue::published(ALL)];
    let own = |queue: Queue<&str>| {
        pauses
            .iter()
            .find(|pause| Queue::parse(&pause.topic) == queue)
    };
    candidates.into_iter().find_map(own)
}

/// A paused topic, from which no relay claims messages.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Paused {
    /// The topic, a subscriber such as `orders.placed@mailer`, or `*` if [all topics](crate::Outbox::pause_all) are paused.
    pub topic: String,
    /// The reason for the pause, if the operator gave one.
    pub reason: Option<String>,
    /// When the topic was paused, by the database's clock.
    pub paused_at: SystemTime,
}

impl Paused {
    /// Reads topic, subscriber, reason and time.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: row.queue(0)?.to_string(),
            reason: row.maybe_text(2)?,
            paused_at: row.time(3)?.into(),
        })
    }
}
