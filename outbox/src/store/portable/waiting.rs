//! Lists a topic's waiting rows in pages, and changes a single waiting row for an operator.

use std::time::Duration;

use uuid::Uuid;

use super::{
    Access, Admin, Executor,
    statement::{File, sql_file},
};
use crate::{
    row::route::Queue,
    store::{
        DbTime, Dialect, Entry, Written,
        retry::retry,
        row::{Columns as _, Row},
    },
};

const SQL: &File = sql_file!("waiting");

/// The position of a waiting row among the rows of its topic.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WaitingPosition {
    pub(crate) due_at: DbTime,
    pub(crate) seq: i64,
    pub(crate) id: Uuid,
}

/// An operator's change to one waiting row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WaitingChange {
    RunNow,
    Cancel,
}

impl WaitingPosition {
    /// A position before all rows, because the table allows no time before 1970.
    pub(crate) const START: Self = Self::at(DbTime::from_micros(-1));

    /// A position before all rows that are due later than this.
    pub(crate) const fn at(due_at: DbTime) -> Self {
        Self {
            due_at,
            seq: 0,
            id: Uuid::nil(),
        }
    }

    fn read(row: &Row) -> Result<Self, sqlx::Error> {
        Ok(Self {
            due_at: row.time(0)?,
            seq: row.maybe_big(1)?.unwrap_or_default(),
            id: row.id(2)?,
        })
    }
}

impl Admin {
    /// Lists the next waiting rows of a topic and its subscribers, or of one subscriber.
    pub(crate) async fn waiting_page(
        &self,
        queue: Queue<&str>,
        after: WaitingPosition,
        limit: u32,
    ) -> Result<Vec<WaitingPosition>, sqlx::Error> {
        let mut db = self.executor(Access::Read).await?;
        let page = async {
            if db.dialect == Dialect::Mysql {
                return db.merge_routes(queue, after, limit).await;
            }
            let values = vec![
                queue.subscriber.into(),
                after.due_at.into(),
                after.seq.into(),
                after.id.into(),
                limit.into(),
            ];
            let rows = db
                .over_routes(SQL, "page", Some(queue.topic), values)
                .await?;
            rows.iter()
                .map(WaitingPosition::read)
                .collect::<Result<Vec<_>, _>>()
        }
        .await;
        db.end(page).await
    }

    /// Changes the row with this id, and journals the change. Returns false if the change does not apply to the row.
    pub(crate) async fn change_waiting(
        &self,
        id: Uuid,
        change: WaitingChange,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let changed = retry!(
            Duration::ZERO,
            "sweep",
            self.try_change_waiting(id, change, entry)
        );
        self.outbox.tell_relays(Written::default());
        changed
    }

    async fn try_change_waiting(
        &self,
        id: Uuid,
        change: WaitingChange,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            // Relays also lock the lane before the row.
            if tx.dialect == Dialect::Postgres && change == WaitingChange::Cancel {
                tx.take_from_lanes(&[id]).await?;
            }
            let Some(row) = tx.rows(SQL.statement("lock").bind(id)).await?.pop() else {
                return Ok(false);
            };
            let name = match (change, row.small(2)?) {
                (WaitingChange::Cancel, _) => "cancel",
                (WaitingChange::RunNow, 0) => "run_now",
                (WaitingChange::RunNow, _) => "retry_now",
            };
            if tx.change(SQL.statement(name).bind(id).waking()).await? == 0 {
                return Ok(false);
            }
            let entry = Entry {
                key: row.maybe_text(3)?,
                ..entry.clone()
            };
            tx.note_in(Some(row.queue(0)?.borrowed()), &entry).await?;
            Ok(true)
        }
        .await;
        tx.end(changed).await
    }
}

impl Executor<'_> {
    /// On MySQL, merges the next waiting rows of each range.
    async fn merge_routes(
        &mut self,
        queue: Queue<&str>,
        after: WaitingPosition,
        limit: u32,
    ) -> Result<Vec<WaitingPosition>, sqlx::Error> {
        let mut ranges = self.ranges(Some(queue.topic)).await?;
        ranges.retain(|range| {
            range
                .routes()
                .iter()
                .any(|route| queue.includes(&route.queue))
        });
        let mut page = Vec::new();
        for range in ranges {
            let next = range.statement(SQL, ["page", "page_in_range"]);
            let next = next.bind(after.due_at).bind(after.seq).bind(after.id);
            for row in self.rows(next.bind(limit).bind(queue.subscriber)).await? {
                page.push(WaitingPosition::read(&row)?);
            }
            page.sort();
            // A row can move to another route between two statements.
            page.dedup();
            page.truncate(limit as usize);
        }
        Ok(page)
    }
}
