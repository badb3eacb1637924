//! Lanes of ordered topics.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use sqlx::{Row as _, postgres::PgRow};
use uuid::Uuid;

use super::{
    super::{
        COUNTED, Claimed, DbTime, Entry, Executor, FirstInLine, Hand, KeptLane, Lanes, Line, On,
        OrderedClaim, OrderedRow, Place, Prepared, Restored, Restorer, Snapshot, micros,
        row::Columns as _, sql::statements,
    },
    Query,
    session::Connected,
    signals,
};
use crate::lane::{LaneKey, lane};

statements!("sql/lanes.sql": take, keep, leave, restore, lines, held, unwritten, next, in_hand, read, claim, lock,
    settled, plain, spread, first, pass_over, gather);

impl Statements {
    /// Assembles the statements that are built from shared parts.
    pub(super) fn joined(mut self) -> Self {
        let Self {
            held,
            unwritten,
            next,
            in_hand,
            ..
        } = &self;
        let whole = |parts: &[&Arc<str>]| parts.iter().map(|part| format!("{part}\n")).collect();
        let read: String = whole(&[held, unwritten, in_hand, &self.read]);
        let claim: String = whole(&[held, next, in_hand, &self.claim]);
        let lock: String = whole(&[held, next, &self.lock]);
        (self.read, self.claim, self.lock) = (read.into(), claim.into(), lock.into());
        self
    }
}

fn names(rows: &[PgRow]) -> Result<Vec<String>, sqlx::Error> {
    rows.iter().map(|row| row.text(0)).collect()
}

/// Binds the parameters of a statement that takes the next rows from lanes.
pub(super) fn next(outbox: &Prepared, sql: &Arc<str>, claim: &OrderedClaim) -> Query {
    let of = |name: fn(&Place) -> &String| claim.places.iter().map(name).cloned().collect();
    let (lanes, places): (Vec<_>, Vec<_>) = (of(|place| &place.lane), of(|place| &place.name));
    let limits = claim.places.iter().map(|place| i64::from(place.limit));
    let watermarks = claim.places.iter().map(|place| place.watermark);
    let watermarks = watermarks.map(|at| at.unwrap_or_default().micros());
    let number = |count: usize| i32::try_from(count).unwrap_or(i32::MAX);
    let Hand {
        rows, of_places, ..
    } = &claim.hand;
    // Postgres arrays start at 1, and a slice includes its upper bound.
    let (firsts, lasts): (Vec<_>, Vec<_>) = of_places
        .iter()
        .map(|rows| (number(rows.start + 1), number(rows.end)))
        .unzip();
    super::query(outbox, sql)
        .bind(lanes)
        .bind(claim.relay)
        .bind(places)
        .bind(limits.collect::<Vec<_>>())
        .bind(claim.held_by)
        .bind(watermarks.collect::<Vec<_>>())
        .bind(claim.cutoff.map(DbTime::micros))
        .bind(*claim.versions.start())
        .bind(*claim.versions.end())
        .bind(i64::from(claim.limit))
        .bind(rows)
        .bind(firsts)
        .bind(lasts)
        .bind(micros(claim.lease))
        .bind(claim.token)
}

#[async_trait]
impl Lanes for Connected {
    async fn take_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[String],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.take)
            .bind(lanes.to_vec())
            .bind(relay)
            .bind(micros(hold));
        names(&self.run(query).await?)
    }

    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<String>, sqlx::Error> {
        let lanes = lanes.iter().map(|lane| (lane.name.clone(), lane.token));
        let (names_of_lanes, tokens): (Vec<_>, Vec<_>) = lanes.unzip();
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.keep)
            .bind(names_of_lanes)
            .bind(relay)
            .bind(micros(hold))
            .bind(tokens);
        names(&self.run(query).await?)
    }

    async fn leave_lanes(&mut self, relay: Uuid, lanes: &[String]) -> Result<(), sqlx::Error> {
        let leave = super::query(&self.outbox, &self.outbox.postgres().lanes.leave)
            .bind(lanes.to_vec())
            .bind(relay);
        let mut statements = vec![leave];
        if self.outbox.settings().wake {
            // Notify listening relays, so that they take the lanes immediately.
            statements.push(signals::notify(&self.outbox, signals::LOOK.to_owned()));
        }
        self.run_all(statements).await.map(drop)
    }

    async fn restore_lane(&mut self, lane: &str, by: Restorer) -> Result<Restored, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.restore)
            .bind(lane.to_owned())
            .bind(by.token)
            .bind(by.before);
        let row = self.run_for_one(query).await?;
        let lasts = row.maybe_age(0)?.filter(|wait| !wait.is_zero());
        Ok(match lasts {
            Some(wait) => Restored::Wait(wait),
            None => Restored::Rows(row.maybe_big(1)?.unwrap_or_default().unsigned_abs()),
        })
    }

    async fn lines(&mut self, topic: &str) -> Result<Vec<Line>, sqlx::Error> {
        let query =
            super::query(&self.outbox, &self.outbox.postgres().lanes.lines).bind(topic.to_owned());
        let rows = self.run(query).await?;
        rows.iter()
            .filter_map(|row| Line::read(row).transpose())
            .collect()
    }

    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        if claim.is_simple() {
            return self.read_in_order(claim).await;
        }
        let query = next(&self.outbox, &self.outbox.postgres().lanes.claim, claim);
        let found = self.run(query).await?;
        OrderedRow::read(&found, |row| found[row].id(10))
    }

    async fn spread(&mut self, topic: &'static str, limit: u32) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let statements = &outbox.postgres().lanes;
        let mut tx = self.begin().await?;
        super::query(&outbox, &statements.settled)
            .bind(topic)
            .execute(&mut *tx)
            .await?;
        let plain = super::query(&outbox, &statements.plain)
            .bind(topic)
            .bind(i64::from(limit));
        let (mut ids, mut lanes) = (Vec::new(), Vec::new());
        for row in plain.fetch_all(&mut *tx).await? {
            ids.push(row.id(0)?);
            let key = LaneKey::of(row.maybe_text(1)?.as_deref());
            lanes.push(lane(topic, key.lane()));
        }
        let spread = super::query(&outbox, &statements.spread)
            .bind(ids)
            .bind(lanes);
        let moved = spread.fetch_all(&mut *tx).await?.len();
        tx.commit().await?;
        Ok(moved as u64)
    }

    async fn first_in_line(&mut self, line: &str) -> Result<Option<FirstInLine>, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.first)
            .bind(line.to_owned())
            .bind(i64::from(COUNTED));
        let rows = self.run(query).await?;
        rows.first().map(FirstInLine::read).transpose()
    }

    async fn pass_over(
        &mut self,
        line: &str,
        lane: &str,
        entry: &Entry,
    ) -> Result<u64, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.pass_over)
            .bind(line.to_owned())
            .bind(lane.to_owned());
        self.change(query, entry).await
    }

    async fn gather(&mut self, topic: &str, limit: u32, entry: &Entry) -> Result<u64, sqlx::Error> {
        let query = super::query(&self.outbox, &self.outbox.postgres().lanes.gather)
            .bind(topic.to_owned())
            .bind(i64::from(limit));
        self.change(query, entry).await
    }
}

impl Connected {
    /// Claims rows without updating them. Only the lanes' rows in `outbox_duties` record the claim.
    async fn read_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error> {
        let query = next(&self.outbox, &self.outbox.postgres().lanes.read, claim)
            .bind(&claim.hand.from_watermarks);
        let (mut rows, mut snapshot) = (Vec::with_capacity(claim.limit as usize), None);
        self.run_for_each(query, |row| {
            if row.maybe_id(0)?.is_none() {
                let (at, oldest, own) = (row.time(6)?, row.try_get(8)?, row.try_get(9)?);
                snapshot = Some(Snapshot { at, oldest, own });
                return Ok(());
            }
            rows.push(OrderedRow {
                version: claim.versions.start().unsigned_abs(),
                failed: u32::try_from(row.rows(8)?).unwrap_or(u32::MAX),
                place: 0,
                token: Uuid::nil(),
                snapshot: None,
                row: Claimed {
                    address: Some(row.try_get_unchecked(7)?),
                    ..Claimed::of(row, DbTime::default())?
                },
            });
            Ok(())
        })
        .await?;
        for row in &mut rows {
            row.row.claimed_at = snapshot.ok_or(sqlx::Error::RowNotFound)?.at;
            row.snapshot = snapshot;
        }
        rows.sort_by_cached_key(|row| row.row.place());
        Ok(rows)
    }

    /// Applies an operator's change and writes its journal entry. Returns the number of changed rows.
    async fn change(&mut self, query: Query, entry: &Entry) -> Result<u64, sqlx::Error> {
        let outbox = self.outbox.clone();
        let mut tx = self.begin().await?;
        let changed = query.fetch_all(&mut *tx).await?.len() as u64;
        Executor::borrowing(&outbox, On::Postgres(&mut tx))
            .note_change(Some(entry), changed)
            .await?;
        tx.commit().await.map(|()| changed)
    }
}
