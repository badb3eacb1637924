//! The list of subscribers, and operators' changes to it and to the subscribers' messages.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    joining::Subscription,
    statement::{File, sql_file},
};
use crate::{
    row::route::Queue,
    store::{DbTime, Entry, row::Columns},
};

pub(super) const SQL: &File = sql_file!("subscribers");

/// An entry in the list of subscribers.
#[derive(Debug)]
pub(crate) struct Subscribed {
    pub(crate) topic: String,
    /// Empty for the unnamed handler.
    pub(crate) name: String,
    /// Later than that of every subscriber that the topic had when this one joined.
    pub(crate) since: DbTime,
}

impl Subscribed {
    /// The queue that holds this subscriber's copies.
    pub(crate) fn queue(&self) -> Queue<&str> {
        Queue::of_subscriber(&self.topic, &self.name)
    }

    /// Reads topic, subscriber and time.
    pub(super) fn read_all(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let listed = rows.iter().map(|row| {
            let queue = row.queue(0)?;
            Ok(Self {
                name: queue.name().unwrap_or_default().to_owned(),
                topic: queue.topic,
                since: row.time(2)?,
            })
        });
        listed.collect()
    }
}

/// A row that a replay may copy to a subscriber, or that a transfer may move there.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) id: Uuid,
    /// The id under which the message was published.
    pub(crate) message: Uuid,
    pub(crate) created_at: DbTime,
    /// The due time and `seq`, by which a lane is ordered.
    pub(crate) position: (DbTime, i64),
    /// The fan-out that made this row also made one for every subscriber that had joined by this time.
    pub(crate) subscribers_as_of: Option<DbTime>,
    /// Whether the contents are gone, because the row is erased or only remembered.
    pub(crate) is_erased: bool,
    /// Whether the subscriber has a row of the same message that it has yet to handle.
    pub(crate) is_waiting_there: bool,
}

impl Candidate {
    /// Reads the columns in the order of the fields.
    fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            message: row.id(1)?,
            created_at: row.time(2)?,
            position: (row.time(3)?, row.maybe_big(4)?.unwrap_or_default()),
            subscribers_as_of: row.maybe_time(5)?,
            is_erased: row.flag(6)?,
            is_waiting_there: row.flag(7)?,
        })
    }
}

/// A change to a topic's subscribers, or to a subscriber's messages.
#[derive(Debug)]
pub(crate) enum Subscribing<'a> {
    /// Adds a subscriber. A topic's first subscriber also adds the unnamed handler if the topic has had one, unless `all_have_names`
    /// is true.
    Join {
        topic: &'a str,
        name: &'a str,
        all_have_names: bool,
    },
    /// Removes a subscriber, or all subscribers if `name` is `None`. When the last one is removed, the topic returns to normal
    /// delivery.
    Leave {
        topic: &'a str,
        name: Option<&'a str>,
        /// Keeps the unnamed handler subscribed even if it is the only one left. Relays may have some of its messages in flight, and
        /// those must be handled before newly published ones.
        in_order: bool,
    },
    /// Copies rows to a subscriber of their topic, under new ids.
    Copy {
        ids: &'a [Uuid],
        to: Queue<&'a str>,
        /// Whether the copies keep the rows' due times, which are their positions. Otherwise they are due now.
        in_order: bool,
    },
    /// Moves rows to another queue of their topic. They keep their lanes and keys' queues.
    Move { ids: &'a [Uuid], to: Queue<&'a str> },
    /// Deletes waiting messages.
    Drop { ids: &'a [Uuid] },
}

impl Admin {
    pub(crate) async fn subscribers(&self) -> Result<Vec<Subscribed>, sqlx::Error> {
        self.executor(Access::Read).await?.subscribers().await
    }

    /// Describes those of these rows that still exist, as candidates for the subscriber `to`, in no particular order.
    pub(crate) async fn candidates(
        &self,
        ids: &[Uuid],
        to: Queue<&str>,
    ) -> Result<Vec<Candidate>, sqlx::Error> {
        if ids.is_empty() {
            return Ok(Vec::new());
        }
        let describe = SQL.statement("candidates").bind(ids).bind(to.subscriber);
        let rows = self.read(describe).await?;
        rows.iter().map(Candidate::read).collect()
    }

    /// Renews the lanes of a subscriber that an operator's call holds, and returns the number of those that had not expired.
    pub(crate) async fn keep_lanes(
        &self,
        queue: Queue<&str>,
        holder: Uuid,
        hold: Duration,
    ) -> Result<u64, sqlx::Error> {
        let keep = SQL.statement("keep_lanes").bind_queue(&queue);
        let mut db = self.executor(Access::Write).await?;
        let kept = db.change(keep.bind(holder).bind(hold)).await;
        db.end(kept).await
    }

    /// Makes one change, and returns the number of subscribers or messages that it affected. An operator's change has a journal entry.
    pub(crate) async fn change_subscribers(
        &self,
        change: &Subscribing<'_>,
        entry: Option<&Entry>,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            let changed = tx.change_subscribers(change).await?;
            tx.note_change(entry, changed).await
        }
        .await;
        tx.end(changed).await
    }
}

impl Executor<'_> {
    /// Lists all subscribers, ordered by topic and name.
    pub(in crate::store) async fn subscribers(self) -> Result<Vec<Subscribed>, sqlx::Error> {
        Subscribed::read_all(&self.only(SQL.statement("list")).await?)
    }

    pub(super) async fn all_subscribers(&mut self) -> Result<Vec<Subscribed>, sqlx::Error> {
        Subscribed::read_all(&self.rows(SQL.statement("list")).await?)
    }

    pub(super) async fn subscribers_of(
        &mut self,
        topic: &str,
    ) -> Result<Vec<Subscribed>, sqlx::Error> {
        Subscribed::read_all(&self.rows(SQL.statement("of_topic").bind(topic)).await?)
    }

    async fn change_subscribers(&mut self, change: &Subscribing<'_>) -> Result<u64, sqlx::Error> {
        match *change {
            Subscribing::Join {
                topic,
                name,
                all_have_names,
            } => {
                let wanted = [Subscription {
                    topic,
                    name,
                    all_have_names,
                }];
                Ok(self.join(&wanted).await?.len() as u64)
            }
            Subscribing::Leave {
                topic,
                name,
                in_order,
            } => self.leave(topic, name, in_order).await,
            Subscribing::Copy { ids, to, in_order } => {
                let copied = self.replay(ids, to.subscriber, in_order).await?;
                self.notify().await.map(|()| copied)
            }
            Subscribing::Move { ids, to } => {
                let change = SQL.statement("move").bind(ids).bind(to.subscriber);
                let moved = self.change(change).await?;
                if to.is_published() {
                    self.change(SQL.statement("as_published").bind(ids)).await?;
                }
                self.notify().await.map(|()| moved)
            }
            Subscribing::Drop { ids } => self.change(SQL.statement("drop").bind(ids)).await,
        }
    }

    async fn leave(
        &mut self,
        topic: &str,
        name: Option<&str>,
        in_order: bool,
    ) -> Result<u64, sqlx::Error> {
        self.lock_topics(&[topic]).await?;
        let listed = self.subscribers_of(topic).await?.into_iter();
        let (mut gone, mut left): (Vec<_>, Vec<_>) =
            listed.partition(|listed| name.is_none_or(|name| listed.name == name));
        if !in_order && left.iter().all(|listed| listed.name.is_empty()) {
            // If the unnamed handler is the only one, it needs no subscription.
            gone.append(&mut left);
        }
        // A fan-out locks the rows in this order too.
        gone.sort_by(|one, other| one.name.cmp(&other.name));
        for listed in &gone {
            let queue = listed.queue();
            self.change(SQL.statement("unsubscribe").bind_queue(&queue))
                .await?;
            if left.is_empty() && listed.name.is_empty() {
                // The unnamed handler goes back to the topic itself, and stays paused if it was.
                self.copy_pause(queue, Queue::published(topic)).await?;
            }
            self.end_pause(queue).await?;
        }
        Ok(gone.len() as u64)
    }
}
