//! The list of subscribers, and operators' changes to it.

use uuid::Uuid;

use super::{
    Access, Admin,
    statement::{File, sql_file},
};
use crate::store::{DbTime, Entry, by_text, row::Columns};

const SQL: &File = sql_file!("subscribers");

/// An entry of the list.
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

    /// Returns those of these rows that were published in a period, each with the id under which its message was published.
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

/// A change of who subscribes to what, or of what a subscriber has.
#[derive(Debug)]
pub(crate) enum Subscribing<'a> {
    /// The first one to join a topic brings in the handler without a name, which may have been there before. Not so if all
    /// have names.
    Join {
        topic: &'a str,
        name: &'a str,
        all_have_names: bool,
    },
    /// This one leaves; all, if there is no name. With the last one the topic is as it was before.
    Leave {
        topic: &'a str,
        name: Option<&'a str>,
        /// The handler without a name stays, even alone: relays may have some of its messages in hand, which come before what is
        /// published next.
        in_order: bool,
    },
    /// Gives a subscriber these rows, each with the id that the message was published by.
    Copy {
        messages: &'a [(Uuid, Uuid)],
        to: &'a str,
    },
    /// Moves messages to a topic, or to the place of a subscriber.
    Move { ids: &'a [Uuid], to: &'a str },
    /// Deletes messages that wait.
    Drop { ids: &'a [Uuid] },
}
