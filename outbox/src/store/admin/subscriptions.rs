//! The list of subscribers, and operators' changes to it.

use uuid::Uuid;

use super::{
    Access, Admin,
    statement::{File, sql_file},
};
use crate::store::{DbTime, Entry, by_text, row::Columns};

const SQL: &File = sql_file!("subscribers");

/// An entry in the list of subscribers.
#[derive(Debug)]
pub(crate) struct Subscribed {
    pub(crate) topic: String,
    pub(crate) name: String,
    pub(crate) since: DbTime,
}

impl Subscribed {
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            topic: row.text(0)?,
            name: row.text(1)?,
            since: row.time(2)?,
        })
    }
}

impl Admin {
    /// Lists all subscribers, ordered by topic and name.
    pub(crate) async fn subscribers(&self) -> Result<Vec<Subscribed>, sqlx::Error> {
        let rows = self.read(SQL.statement("list")).await?;
        rows.iter().map(Subscribed::read).collect()
    }

    /// Selects the rows among `ids` that were published in a period. Returns each row's id, with the id of the original message.
    pub(crate) async fn published_as(
        &self,
        ids: &[Uuid],
        time: (DbTime, Option<DbTime>),
    ) -> Result<Vec<(Uuid, Uuid)>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let found = by_text::published_as(&self.outbox, &mut db.on(), ids, time).await;
        db.end(found).await
    }

    /// Makes one change, and returns the number of subscribers or messages that it affected. An operator's change has a journal entry.
    pub(crate) async fn change_subscribers(
        &self,
        change: &Subscribing<'_>,
        entry: Option<&Entry>,
    ) -> Result<u64, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            let changed = by_text::change_subscribers(&self.outbox, &mut tx.on(), change).await?;
            tx.note_change(entry, changed).await
        }
        .await;
        tx.end(changed).await
    }
}

/// A change to a topic's subscribers, or to a subscriber's messages.
#[derive(Debug)]
pub(crate) enum Subscribing<'a> {
    /// Adds a subscriber. A topic's first subscriber also adds the unnamed handler, which may have been serving the topic until then,
    /// unless `all_have_names` is true.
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
    /// Copies rows to a subscriber. Each pair holds a row's id and the id of the original message.
    Copy {
        messages: &'a [(Uuid, Uuid)],
        to: &'a str,
    },
    /// Moves messages to a topic or to a subscriber.
    Move { ids: &'a [Uuid], to: &'a str },
    /// Deletes waiting messages.
    Drop { ids: &'a [Uuid] },
}
