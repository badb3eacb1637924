//! Lanes of ordered topics.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use serde_json::json;
use sqlx::{SqliteConnection, sqlite::SqliteRow};
use uuid::Uuid;

use super::{
    super::{
        COUNTED, DbTime, Entry, Executor, FirstInLine, KeptLane, Lanes, Line, On, OrderedClaim,
        OrderedRow, Place, Prepared, Restored, Restorer, row::Columns as _, sql::statements,
    },
    Connected, Query,
    values::millis,
};
use crate::lane::{LaneKey, lane};

statements!("sql/lanes.sql":
    take, keep, leave, live, restore, lines, held, unread, dead, due, claim, settled, plain, spread,
    first, pass_over, gather,
);

#[async_trait]
impl Lanes for Connected {
    async fn take_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[String],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let take = super::query(&self.outbox.sqlite().lanes.take);
        self.hold(take, relay, lanes, hold).await
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let keep = super::query(&self.outbox.sqlite().lanes.keep);
        let lanes: Vec<_> = lanes.iter().map(|lane| lane.name.clone()).collect();
        self.hold(keep, relay, &lanes, hold).await
    }

    async fn leave_lanes(&mut self, relay: Uuid, lanes: &[String]) -> Result<(), sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.leave)
            .bind(json!(lanes).to_string())
            .bind(relay.to_string());
        self.write(vec![query]).await.map(drop)
    }

    async fn restore_lane(&mut self, lane: &str, _by: Restorer) -> Result<Restored, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.sqlite().lanes;
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        // One transaction, so that no lease is renewed between the two statements.
        let mut tx = self.begin().await?;
        let live = super::query(&statements.live).bind(lane.to_owned());
        let live = live.fetch_one(&mut *tx).await?.maybe_age(0)?;
        if let Some(wait) = live.filter(|wait| !wait.is_zero()) {
            return Ok(Restored::Wait(wait));
        }
        let restore = super::query(&statements.restore).bind(lane.to_owned());
        let restored = restore.execute(&mut *tx).await?.rows_affected();
        tx.commit().await?;
        Ok(Restored::Rows(restored))
    }

    async fn lines(&mut self, topic: &str) -> Result<Vec<Line>, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.lines).bind(topic.to_owned());
        let rows = query.fetch_all(&mut self.connection).await?;
        let lines = rows.iter().filter_map(|row| Line::read(row).transpose());
        lines.collect()
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let outbox = self.outbox.clone();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let first = next(&outbox, &mut tx, claim).await?;
        let ids: Vec<_> = first.iter().map(|found| found.id).collect();
        let query = super::query(&outbox.sqlite().lanes.claim)
            .bind(json!(ids).to_string())
            .bind(claim.token.to_string())
            .bind(millis(claim.lease));
        let rows = query.fetch_all(&mut *tx).await?;
        tx.commit().await?;
        let mut rows = OrderedRow::read(&rows, |_| Ok(claim.token))?;
        // Many rows can share a millisecond, so sort them in the order in which they were selected.
        let places = first.iter().enumerate();
        let places: HashMap<_, _> = places
            .map(|(n, found)| (found.id, (n, found.rowid.unwrap_or_default())))
            .collect();
        rows.sort_by_key(|found| places.get(&found.row.id).copied());
        for found in &mut rows {
            found.place = places.get(&found.row.id).map_or(0, |(_, rowid)| *rowid);
        }
        Ok(rows)
    }

    async fn spread(&mut self, topic: &'static str, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.sqlite().lanes;
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let settled = super::query(&statements.settled).bind(topic);
        settled.execute(&mut *tx).await?;
        let plain = super::query(&statements.plain).bind(topic).bind(limit);
        let mut lanes = BTreeMap::new();
        for row in plain.fetch_all(&mut *tx).await? {
            let key = LaneKey::of(row.maybe_text(1)?.as_deref());
            lanes.insert(row.id(0)?, lane(topic, key.lane()));
        }
        let spread = super::query(&statements.spread).bind(json!(lanes).to_string());
        let moved = spread.execute(&mut *tx).await?.rows_affected();
        tx.commit().await?;
        Ok(moved)
    }

    async fn first_in_line(&mut self, line: &str) -> Result<Option<FirstInLine>, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.first)
            .bind(line.to_owned())
            .bind(COUNTED);
        let row = query.fetch_optional(&mut self.connection).await?;
        row.as_ref().map(FirstInLine::read).transpose()
    }

    async fn pass_over(
        &mut self,
        line: &str,
        lane: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.pass_over)
            .bind(line.to_owned())
            .bind(lane.to_owned());
        self.change(query, entry).await
    }

    async fn gather(&mut self, topic: &str, limit: u32, entry: &Entry) -> Result<u64, sqlx::Error> {
        let query = super::query(&self.outbox.sqlite().lanes.gather)
            .bind(topic.to_owned())
            .bind(limit);
        self.change(query, entry).await
    }
}

impl Connected {
    /// Applies an operator's change and writes its journal entry. Returns the number of changed rows.
    async fn change(&mut self, query: Query, entry: &Entry) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let changed = query.execute(&mut *tx).await?.rows_affected();
        Executor::borrowing(&outbox, On::Sqlite(&mut tx))
            .note_change(Some(entry), changed)
            .await?;
        tx.commit().await.map(|()| changed)
    }

    async fn hold(
        &mut self,
        query: Query,
        relay: Uuid,
        lanes: &[String],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let query = query
            .bind(json!(lanes).to_string())
            .bind(relay.to_string())
            .bind(millis(hold));
        let rows = self.write(vec![query]).await?;
        rows.iter().map(|row| row.text(0)).collect()
    }

    /// Runs statements as one transaction.
    async fn write(&mut self, statements: Vec<Query>) -> Result<Vec<SqliteRow>, sqlx::Error> {
        let write_lock = Arc::clone(&self.write_lock);
        let _held = write_lock.acquire().await;
        let mut tx = self.begin().await?;
        let mut rows = Vec::new();
        for statement in statements {
            rows.extend(statement.fetch_all(&mut *tx).await?);
        }
        tx.commit().await?;
        Ok(rows)
    }
}

/// A due row, with the values that determine its order.
pub(super) struct Next {
    due_at: DbTime,
    rowid: Option<i64>,
    pub(super) id: Uuid,
    row: SqliteRow,
}

impl Next {
    fn read(row: SqliteRow) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            due_at: row.time(1)?,
            rowid: row.maybe_big(2)?,
            row,
        })
    }

    fn waits(&self) -> Result<bool, sqlx::Error> {
        Ok(self.row.maybe_big(3)? == Some(1))
    }

    pub(super) fn key(&self) -> Result<Option<String>, sqlx::Error> {
        self.row.maybe_text(4)
    }

    fn place(&self) -> (DbTime, Option<i64>, Uuid) {
        (self.due_at, self.rowid, self.id)
    }
}

/// Returns the next rows across all places of the claim.
pub(super) async fn next(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &OrderedClaim,
) -> Result<Vec<Next>, sqlx::Error> {
    let mut rows = Vec::new();
    for place in &claim.places {
        rows.append(&mut due(outbox, &mut *tx, claim, place).await?);
    }
    rows.sort_unstable_by_key(Next::place);
    rows.truncate(claim.limit as usize);
    Ok(rows)
}

/// Returns the rows that can be claimed from one lane or key's queue.
async fn due(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &OrderedClaim,
    place: &Place,
) -> Result<Vec<Next>, sqlx::Error> {
    let statements = &outbox.sqlite().lanes;
    let held = super::query(&statements.held)
        .bind(place.lane.clone())
        .bind(claim.relay.to_string());
    if held.fetch_optional(&mut *tx).await?.is_none() {
        return Ok(Vec::new());
    }
    if place.is_line() {
        let dead = super::query(&statements.dead).bind(place.name.clone());
        if dead.fetch_optional(&mut *tx).await?.is_some() {
            return Ok(Vec::new());
        }
    }
    let unread = super::query(&statements.unread)
        .bind(place.name.clone())
        .bind(*claim.versions.start())
        .bind(*claim.versions.end());
    let unread = unread.fetch_optional(&mut *tx).await?;
    let unread = unread.map(|row| row.maybe_big(0)).transpose()?.flatten();
    let mut due = Vec::new();
    for version in claim.versions.clone() {
        let query = super::query(&statements.due)
            .bind(place.name.clone())
            .bind(version)
            .bind(claim.cutoff.map(DbTime::floor_millis))
            .bind(unread)
            .bind(place.limit);
        for row in query.fetch_all(&mut *tx).await? {
            due.push(Next::read(row)?);
        }
    }
    due.sort_unstable_by_key(Next::place);
    due.truncate(place.limit as usize);
    for found in &due {
        if found.waits()? {
            return Ok(Vec::new());
        }
    }
    Ok(due)
}
