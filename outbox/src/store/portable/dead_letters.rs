//! Lists, redrives and discards dead letters.

mod filter;
mod reasons;

use std::time::Duration;

use uuid::Uuid;

pub(crate) use self::filter::Filter;
use self::{filter::Search, reasons::merge};
use super::{
    Access, Admin, Executor, one,
    statement::{File, Statement, Value, sql_file},
};
use crate::{
    row::{
        lane::LaneKey,
        route::{Queue, Route},
    },
    store::{
        DbTime, DeadLetter, DeadReason, Dialect, Discarded, Entry, Written, retry::retry,
        row::Columns,
    },
};

pub(super) const SQL: &File = sql_file!("dead_letters");

/// The number of rows that one statement reads for a filter by reason, which the database can only approximate.
const CANDIDATES: u32 = 200;

/// Changes to many rows happen in chunks, each in its own transaction. A chunk skips rows that another transaction has locked.
/// Every change writes a journal entry in the same transaction.
impl Admin {
    /// Lists dead letters, newest first.
    pub(crate) async fn dead_letters(&self, page: &Page) -> Result<Vec<DeadLetter>, sqlx::Error> {
        let batch = if page.filter.is_by_reason() {
            CANDIDATES
        } else {
            page.limit
        };
        let mut letters = Vec::new();
        let mut cursor = page.after;
        let search = self.search_dead(&page.filter).await?;
        loop {
            let list = after(search.statement("list"), cursor).bind(batch);
            let rows = self.read(list).await?;
            for row in &rows {
                cursor = Some(Cursor::of_listed(row)?);
                if page.filter.accepts(row)? {
                    let letter = DeadLetter {
                        is_erased: row.flag(10)?,
                        ..DeadLetter::read(row)?
                    };
                    let key = row.maybe_big(11)?.and_then(LaneKey::of_column);
                    letters.push((letter, Some(row.queue(1)?).zip(key)));
                }
            }
            if rows.len() < batch as usize || letters.len() >= page.limit as usize {
                letters.truncate(page.limit as usize);
                return self.with_waiting_behind(letters).await;
            }
        }
    }

    /// Counts the dead letters that match the filter, up to `limit`.
    pub(crate) async fn count_dead(
        &self,
        filter: &Filter,
        limit: Option<u64>,
    ) -> Result<u64, sqlx::Error> {
        let search = self.search_dead(filter).await?;
        if filter.is_by_reason() {
            return self.scan(&search, limit.unwrap_or(u64::MAX), drop).await;
        }
        one(self.read(search.statement("count").bind(limit)).await?)?.rows(0)
    }

    /// Groups the newest `limit` matching dead letters by topic and reason.
    pub(crate) async fn dead_reasons(
        &self,
        filter: &Filter,
        limit: u32,
    ) -> Result<Vec<DeadReason>, sqlx::Error> {
        let search = self.search_dead(filter).await?;
        if filter.is_by_reason() {
            let mut reasons = Vec::new();
            self.scan(&search, u64::from(limit), |reason| reasons.push(reason))
                .await?;
            return Ok(merge(&reasons));
        }
        let rows = self.read(search.statement("reasons").bind(limit)).await?;
        let reasons: Result<Vec<_>, _> = rows
            .iter()
            .map(|row| DeadReason::read(row, filter.hides_details))
            .collect();
        Ok(merge(&reasons?))
    }

    async fn search_dead<'f>(&self, filter: &'f Filter) -> Result<Search<'f>, sqlx::Error> {
        if filter.topic.is_none() {
            return Ok(Search::by_time(filter));
        }
        let mut db = self.executor(Access::Read).await?;
        let search = Search::prepare(&mut db, filter).await;
        db.end(search).await
    }

    /// Passes the newest `limit` dead letters that match a filter by reason to `found`, and returns their number.
    async fn scan(
        &self,
        search: &Search<'_>,
        limit: u64,
        mut found: impl FnMut(DeadReason),
    ) -> Result<u64, sqlx::Error> {
        let filter = search.filter;
        let mut cursor = None;
        let mut count = 0;
        loop {
            let list = after(search.statement("list"), cursor).bind(CANDIDATES);
            let rows = self.read(list).await?;
            for row in &rows {
                cursor = Some(Cursor::of_listed(row)?);
                if count < limit && filter.accepts(row)? {
                    found(DeadReason::of_listed(row, filter.hides_details)?);
                    count += 1;
                }
            }
            if rows.len() < CANDIDATES as usize || count == limit {
                return Ok(count);
            }
        }
    }

    /// Makes a dead letter pending again, optionally with a correction. Returns false if no dead letter has this id, if it is erased,
    /// or if its route or its number of redrives has changed since the correction was prepared.
    pub(crate) async fn redrive(
        &self,
        id: Uuid,
        corrected: Option<&Corrected>,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        let redriven = self
            .change_one(id, &Action::Redrive, corrected, entry)
            .await;
        self.outbox.tell_relays(Written::default());
        redriven
    }

    /// Deletes a dead letter and records the reason. Returns false if no dead letter has this id.
    pub(crate) async fn discard(
        &self,
        id: Uuid,
        reason: &str,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        let discard = Action::Discard(reason.to_owned());
        self.change_one(id, &discard, None, entry).await
    }

    /// Dead-letters a waiting message. Returns false if no waiting row has this id.
    pub(crate) async fn give_up(
        &self,
        id: Uuid,
        text: &str,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        retry!(Duration::ZERO, "sweep", self.try_give_up(id, text, entry))
    }

    async fn try_give_up(&self, id: Uuid, text: &str, entry: &Entry) -> Result<bool, sqlx::Error> {
        let ids = &[id][..];
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            if tx.dialect == Dialect::Postgres {
                tx.take_from_lanes(ids).await?;
            }
            if tx
                .change(SQL.statement("give_up").bind(ids).bind(text))
                .await?
                == 0
            {
                return Ok(false);
            }
            let row = one(tx.rows(SQL.statement("named").bind(id).bind(false)).await?)?;
            let entry = Entry {
                message: Some(id),
                key: row.maybe_text(7)?,
                ..entry.clone()
            };
            tx.note_in(Some(row.route(0)?.queue.borrowed()), &entry)
                .await?;
            Ok(true)
        }
        .await;
        tx.end(changed).await
    }

    /// Redrives or discards one chunk of dead letters, oldest first. A sweep is long, so a deadlock does not end it.
    pub(crate) async fn sweep(
        &self,
        filter: &Filter,
        action: &Action,
        chunk: Chunk,
        entry: &Entry,
    ) -> Result<ChunkResult, sqlx::Error> {
        let swept = retry!(
            Duration::ZERO,
            "sweep",
            self.try_sweep(filter, action, chunk, entry)
        )?;
        if matches!(action, Action::Redrive) {
            self.outbox.tell_relays(Written::default());
        }
        Ok(swept)
    }

    /// Lists discarded messages, newest first.
    pub(crate) async fn discarded(&self, page: &Page) -> Result<Vec<Discarded>, sqlx::Error> {
        let list = of_topic(SQL.statement("discarded"), page.filter.topic.as_deref());
        let rows = self.read(after(list, page.after).bind(page.limit)).await?;
        rows.iter().map(Discarded::read).collect()
    }

    async fn change_one(
        &self,
        id: Uuid,
        action: &Action,
        corrected: Option<&Corrected>,
        entry: Entry,
    ) -> Result<bool, sqlx::Error> {
        retry!(
            Duration::ZERO,
            "sweep",
            self.try_change_one(id, action, corrected, &entry)
        )
    }

    async fn try_change_one(
        &self,
        id: Uuid,
        action: &Action,
        corrected: Option<&Corrected>,
        entry: &Entry,
    ) -> Result<bool, sqlx::Error> {
        let mut tx = self.executor(Access::Transaction).await?;
        let changed = async {
            let replaces_payload = corrected.is_some_and(|corrected| corrected.payload.is_some());
            let named = SQL.statement("named").bind(id).bind(replaces_payload);
            let Some(row) = tx.rows(named).await?.pop() else {
                return Ok(false);
            };
            let route = row.route(0)?;
            let is_erased = row.flag(9)?;
            if let Some(corrected) = corrected {
                let redrives = row.count(10)?;
                let is_stale = corrected.redrives.is_some_and(|seen| seen != redrives);
                if is_erased || is_stale || corrected.route != route {
                    return Ok(false);
                }
                tx.change(corrected.statement(id)).await?;
            }
            let new_topic = corrected.and_then(|corrected| corrected.topic.as_deref());
            if action.apply(&mut tx, &[id], corrected).await? == 0 {
                return Ok(false);
            }
            let entry = Entry {
                message: Some(id),
                key: row.maybe_text(7)?,
                replaced: row.maybe_text(8)?,
                ..entry.clone()
            };
            // The entry goes with the message's new topic, where `erase` looks for the replaced payload.
            let queue = new_topic.map_or(route.queue.borrowed(), Queue::published);
            tx.note_in(Some(queue), &entry).await?;
            Ok(true)
        }
        .await;
        tx.end(changed).await
    }

    async fn try_sweep(
        &self,
        filter: &Filter,
        action: &Action,
        chunk: Chunk,
        entry: &Entry,
    ) -> Result<ChunkResult, sqlx::Error> {
        let batch = if filter.is_by_reason() {
            u64::from(CANDIDATES)
        } else {
            chunk.limit
        };
        // Only the matches are locked. Another sweep would skip any further row that this one has locked, and leave it behind.
        let search = self.search_dead(filter).await?;
        let candidates = after(search.statement("sweep"), chunk.after).bind(batch);
        let mut matches = Vec::new();
        let mut next = None;
        for row in self.read(candidates).await? {
            if matches.len() as u64 == chunk.limit {
                break;
            }
            let cursor = *next.insert(Cursor::of_listed(&row)?);
            if filter.accepts(&row)? {
                matches.push(cursor);
            }
        }
        if matches.is_empty() {
            return Ok(ChunkResult { changed: 0, next });
        }
        let mut tx = self.executor(Access::Transaction).await?;
        let swept = async {
            let ids = Vec::from_iter(matches.iter().map(|letter| letter.id));
            let locked = Cursor::read(&tx.rows(SQL.statement("lock").bind(&*ids)).await?)?;
            // A row with another time was redriven in between, and may have died of another error.
            let unchanged = matches.iter().filter(|letter| locked.contains(letter));
            let ids = Vec::from_iter(unchanged.map(|letter| letter.id));
            let changed = action.apply(&mut tx, &ids, None).await?;
            tx.note_change(Some(entry), changed).await?;
            Ok(ChunkResult { changed, next })
        }
        .await;
        tx.end(swept).await
    }
}

/// Binds the cursor as the next two parameters.
pub(super) fn after(statement: Statement, cursor: Option<Cursor>) -> Statement {
    statement
        .bind(cursor.map(|cursor| cursor.at))
        .bind(cursor.map(|cursor| cursor.id))
}

/// Binds a filter by topic as the next three parameters: the name as it was given, and its topic and subscriber.
///
/// A row matches if its topic is the name, which includes all subscribers of that topic, or if it has both parts. The name is
/// compared first because plain SQL can write any topic, even one that contains `@`.
pub(super) fn of_topic(statement: Statement, name: Option<&str>) -> Statement {
    let queue = Queue::parse(name.unwrap_or_default());
    statement.bind(name).bind_queue(&queue)
}

/// A position in a list. The next page or chunk starts after this entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) at: DbTime,
    pub(crate) id: Uuid,
}

impl Cursor {
    /// Reads the cursors of a sweep's rows: id and time.
    pub(super) fn read(rows: &[impl Columns]) -> Result<Vec<Self>, sqlx::Error> {
        let cursors = rows.iter().map(|row| {
            Ok(Self {
                id: row.id(0)?,
                at: row.time(1)?,
            })
        });
        cursors.collect()
    }

    /// Reads the position of a row of the statement `list` or `sweep`.
    fn of_listed(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            at: row.time(9)?,
        })
    }
}

/// A page of a list that is sorted newest first.
#[derive(Debug)]
pub(crate) struct Page {
    pub(crate) filter: Filter,
    /// The last entry of the previous page.
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u32,
}

/// The change to make to dead letters.
#[derive(Debug)]
pub(crate) enum Action {
    Redrive,
    Discard(String),
}

impl Action {
    /// A row with an invalid topic is dead-lettered even before it is due. `keeps_delay` stops a redrive from delivering it early.
    pub(super) fn redrive(ids: &[Uuid], keeps_delay: bool) -> Statement {
        SQL.statement("redrive")
            .bind(ids)
            .bind(keeps_delay)
            .waking()
    }

    /// Applies the action to each of these rows that is a dead letter, and returns the number of changed rows.
    async fn apply(
        &self,
        tx: &mut Executor<'_>,
        ids: &[Uuid],
        corrected: Option<&Corrected>,
    ) -> Result<u64, sqlx::Error> {
        match self {
            _ if ids.is_empty() => Ok(0),
            Self::Redrive if let Some(corrected) = corrected => {
                tx.change(Self::redrive(ids, corrected.topic.is_some()))
                    .await
            }
            Self::Redrive => {
                let mut messages = ids.to_vec();
                let records = tx.request_conversions(&mut messages).await?;
                Ok(records + tx.change(Self::redrive(&messages, false)).await?)
            }
            Self::Discard(reason) => {
                let statement = |name| SQL.statement(name).bind(ids).bind(&**reason);
                // Postgres does both in one statement. Elsewhere the first one locks the rows until the second one deletes them.
                if tx.dialect != Dialect::Postgres {
                    tx.change(statement("note")).await?;
                }
                tx.change(statement("discard")).await
            }
        }
    }
}

/// The next rows of a sweep.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Chunk {
    pub(crate) after: Option<Cursor>,
    pub(crate) limit: u64,
}

/// The result of one chunk of a sweep.
#[derive(Debug)]
pub(crate) struct ChunkResult {
    pub(crate) changed: u64,
    /// Where the next chunk starts, or `None` if no rows are left.
    pub(crate) next: Option<Cursor>,
}

/// A validated correction of a dead letter. `None` keeps what the row has.
#[derive(Debug)]
pub(crate) struct Corrected {
    /// The route that the row had when the correction was validated and sealed.
    pub(crate) route: Route<String>,
    /// The number of redrives that the row must have.
    pub(crate) redrives: Option<u32>,
    pub(crate) payload: Option<String>,
    pub(crate) version: Option<i32>,
    /// A JSON object. `{}` removes the headers.
    pub(crate) headers: Option<String>,
    pub(crate) topic: Option<String>,
}

impl Corrected {
    fn statement(&self, id: Uuid) -> Statement {
        SQL.statement("correct")
            .bind(id)
            .bind(self.payload.as_deref())
            .bind(Value::Int(self.version))
            .bind(self.headers.as_deref())
            .bind(self.topic.as_deref())
    }
}
