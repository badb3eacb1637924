//! The lanes of ordered topics: which relay holds each lane, and the operations that only apply to lanes.
//!
//! Only the holder of a lane claims from it and from the queues of its keys. Those claims lock the lane's row in `outbox_lanes`. A
//! relay that takes the lane therefore waits for a running claim, and later claims of the previous holder find the row changed.
//!
//! The order within a lane is `available_at`, then `seq`, then `id`, regardless of the rows' versions and seals.

use std::{
    ops::{Range, RangeInclusive},
    time::Duration,
};

use async_trait::async_trait;
use uuid::Uuid;

use crate::{
    row::{lane::LaneKey, route::Queue},
    store::{Claimed, DbTime, GroupClaim, GroupRows, row::Columns},
};

/// Says which relays should acquire a released lane. They see that from its last holder, whom the lane's row keeps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    /// While the last holder has other lanes, this one is meant for a relay that has too few.
    Surplus,
    /// Any relay should acquire the lane at once. It looks like one that has never had a holder.
    Abandoned,
}

impl Release {
    /// The lane's `holder` after this relay has released it.
    pub(in crate::store) fn last_holder(self, relay: Uuid) -> Uuid {
        match self {
            Self::Surplus => relay,
            Self::Abandoned => Uuid::nil(),
        }
    }
}

/// The operations of the connection on which a relay claims from lanes. Lanes are identified by their index, from 0 to 15.
#[async_trait]
pub(crate) trait Lanes: Send {
    /// Acquires each of these lanes that no other relay holds, for `hold` from now. Returns their positions in `lanes`.
    async fn acquire_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error>;

    /// [`acquire_lanes`](Self::acquire_lanes) for one queue. Returns the lanes themselves.
    async fn take_lanes(
        &mut self,
        relay: Uuid,
        queue: Queue<&str>,
        lanes: &[usize],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error> {
        let asked: Vec<_> = lanes.iter().map(|lane| (queue, *lane)).collect();
        let taken = self.acquire_lanes(relay, &asked, hold).await?;
        Ok(taken.into_iter().map(|n| lanes[n]).collect())
    }

    /// Renews these lanes for `hold` from now, and returns the positions in `lanes` of those that were renewed. Any other lane has
    /// expired. A relay that takes it again must start from scratch, because another relay may have held it in between.
    async fn keep_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[KeptLane],
        hold: Duration,
    ) -> Result<Vec<usize>, sqlx::Error>;

    /// Releases these lanes, so that other relays can take them.
    ///
    /// The hold ends in 1970 rather than now, so that a lane stays free if the clock is set back.
    async fn release_lanes(
        &mut self,
        relay: Uuid,
        lanes: &[LaneId<'_>],
        release: Release,
    ) -> Result<(), sqlx::Error>;

    /// [`release_lanes`](Self::release_lanes) for one queue.
    async fn leave_lanes(
        &mut self,
        relay: Uuid,
        queue: Queue<&str>,
        lanes: &[usize],
    ) -> Result<(), sqlx::Error> {
        let lanes: Vec<_> = lanes.iter().map(|lane| (queue, *lane)).collect();
        self.release_lanes(relay, &lanes, Release::Surplus).await
    }

    /// Recovers lanes: returns the rows that earlier claims left in each lane and in its keys' queues to their positions in the order.
    /// A lane's rows are recovered at once, and none is recovered while any of their leases is still valid. A locked row is an error.
    /// `by` and the result have one entry for each lane.
    async fn recover_lanes(
        &mut self,
        lanes: &[LaneId<'_>],
        by: &[Recoverer],
    ) -> Result<Vec<Recovered>, sqlx::Error>;

    /// [`recover_lanes`](Self::recover_lanes) for one lane. A locked row becomes a wait, during which the relay serves its other lanes.
    async fn recover_lane(
        &mut self,
        queue: Queue<&str>,
        lane: usize,
        by: Recoverer,
    ) -> Result<Recovered, sqlx::Error> {
        match self.recover_lanes(&[(queue, lane)], &[by]).await {
            Err(error) if crate::store::is_retryable(&error) => {
                Ok(Recovered::Wait(Duration::from_millis(500)))
            }
            recovered => recovered?.pop().ok_or(sqlx::Error::RowNotFound),
        }
    }

    /// Lists the blocked keys that have a pending message or a dead letter in these queues.
    async fn blocked_keys(
        &mut self,
        queues: &[Queue<&str>],
    ) -> Result<Vec<BlockedKey>, sqlx::Error>;

    /// Finds out which of these lanes have rows to claim. Each lane comes with the watermark of its unwritten rows. `cutoff` replaces
    /// the clock as in [`Claims::probe`](crate::store::Claims::probe).
    async fn probe_lanes(
        &mut self,
        queue: Queue<&str>,
        lanes: &[(usize, Option<DbTime>)],
        cutoff: Option<DbTime>,
    ) -> Result<LaneProbe, sqlx::Error>;

    /// Claims due rows in order, and waits for a row that is locked. Within each lane or key's queue, the claim stops at a row whose
    /// version the relay does not read, at a row whose retry is not due yet, and at a dead letter in a key's queue.
    ///
    /// It also takes no row that comes after a due row of the queue that is in no lane yet, because that row may have the same key.
    async fn claim_in_order(
        &mut self,
        claim: &OrderedClaim,
    ) -> Result<Vec<OrderedRow>, sqlx::Error>;

    /// Claims from several topics of an order group. By default, none of them is merged, so that each is claimed by itself.
    async fn claim_group(&mut self, _: &GroupClaim) -> Result<GroupRows, sqlx::Error> {
        Ok(GroupRows::default())
    }

    /// Assigns lanes to the earliest due rows that have none, such as those from plain SQL, whatever their variant. First makes such
    /// rows pending again if their lease has expired. Skips locked rows. Returns the number of rows that got a lane.
    async fn spread(&mut self, queue: Queue<&str>, limit: u32) -> Result<u64, sqlx::Error>;
}

/// A queue, and the index of one of its lanes.
pub(crate) type LaneId<'q> = (Queue<&'q str>, usize);

/// Encodes lanes as a statement parameter: `[["topic", "subscriber", lane], ...]`.
#[cfg(any(feature = "mysql", feature = "sqlite"))]
pub(in crate::store) fn listed_lanes(lanes: &[LaneId<'_>]) -> String {
    let columns = |(queue, lane): &LaneId<'_>| {
        serde_json::json!([
            queue.topic,
            queue.subscriber,
            crate::row::route::lane_column(Some(*lane))
        ])
    };
    serde_json::Value::from_iter(lanes.iter().map(columns)).to_string()
}

/// Reads `topic`, `subscriber` and `lane` from each row, and returns the positions of those lanes in `lanes`.
#[cfg(any(feature = "postgres", feature = "sqlite"))]
pub(in crate::store) fn positions(
    lanes: &[LaneId<'_>],
    rows: &[impl Columns],
) -> Result<Vec<usize>, sqlx::Error> {
    let mut found = std::collections::HashSet::new();
    for row in rows {
        found.insert((
            row.queue(0)?,
            crate::row::route::lane_of_column(row.small(2)?),
        ));
    }
    let is_found = |n: &usize| found.contains(&(lanes[*n].0.owned(), Some(lanes[*n].1)));
    Ok((0..lanes.len()).filter(is_found).collect())
}

/// The result of probing lanes.
#[derive(Debug, Default)]
pub(crate) struct LaneProbe {
    /// The time up to which rows count as due.
    pub(crate) now: DbTime,
    /// An operator has paused the queue, its topic, or all topics.
    pub(crate) is_paused: bool,
    /// The queue holds published messages, and their topic has subscribers.
    pub(crate) has_subscribers: bool,
    /// The time until which the queue's handlers are unavailable. It may be in the past.
    pub(crate) unavailable_until: Option<DbTime>,
    /// The earliest time at which a row without a lane is due, or its lease expires.
    pub(crate) unsorted: Option<DbTime>,
    /// One entry for each lane that was probed, in the same order.
    pub(crate) lanes: Vec<FirstInLane>,
}

/// The earliest due times of the pending rows of a lane, apart from the queues of its blocked keys.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct FirstInLane {
    /// Among the rows that a claim has to update.
    pub(crate) written: Option<DbTime>,
    /// Among the rows that a claim only reads, from the watermark on. Only Postgres has such rows.
    pub(crate) unwritten: Option<DbTime>,
}

/// Describes which transactions' rows a statement could see.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Snapshot {
    /// When the statement began.
    pub(crate) at: DbTime,
    /// All transactions with a lower id had ended.
    pub(crate) oldest: i64,
    /// The statement's own transaction id. Higher ids were assigned after the statement began, which is not true of all ids from a
    /// snapshot's `xmax` upward.
    pub(crate) own: i64,
}

/// A lane that a relay wants to renew.
#[derive(Debug)]
pub(crate) struct KeptLane {
    pub(crate) queue: Queue,
    pub(crate) lane: usize,
    /// The token with which the lane was recovered, or `None` until it has been recovered.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres claims without writing rows")
    )]
    pub(crate) token: Option<Uuid>,
}

impl KeptLane {
    pub(in crate::store) fn ids(lanes: &[Self]) -> Vec<LaneId<'static>> {
        lanes.iter().map(|held| (held.queue, held.lane)).collect()
    }
}

/// Identifies the caller that recovers a lane.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "only Postgres claims without writing rows")
)]
pub(crate) struct Recoverer {
    /// A random token. Once the lane is recovered, claims with an earlier token find nothing.
    pub(crate) token: Uuid,
    /// The token with which the caller held the lane earlier. None of the rows claimed under it is still in flight.
    pub(crate) before: Option<Uuid>,
}

impl Recoverer {
    /// A caller that recovers a lane without holding it.
    pub(crate) fn passing() -> Self {
        Self {
            token: Uuid::new_v4(),
            before: None,
        }
    }
}

/// The result of recovering a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Recovered {
    /// The number of rows that were returned to their positions.
    Rows(u64),
    /// Another relay may still be handling rows of the lane, for this long.
    Wait(Duration),
}

#[cfg(any(feature = "postgres", feature = "sqlite"))]
impl Recovered {
    /// Reads the time left on the longest lease, and the number of claimed rows.
    pub(in crate::store) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(match row.maybe_age(0)?.filter(|wait| !wait.is_zero()) {
            Some(wait) => Self::Wait(wait),
            None => Self::Rows(row.rows(1)?),
        })
    }
}

/// The queue of a blocked key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct BlockedKey {
    /// The position of its queue in the request.
    pub(crate) queue: usize,
    pub(crate) key: LaneKey,
    /// Whether a dead letter blocks the key, in which case it stays blocked until an operator acts.
    pub(crate) is_dead: bool,
    /// The time until the first message in the queue is retried.
    pub(crate) wait: Duration,
}

#[cfg(any(feature = "postgres", feature = "sqlite"))]
impl BlockedKey {
    /// Reads `blocked_key`, whether the key's queue has a dead letter, the wait and the position. Returns `None` if `blocked_key` is 0.
    pub(in crate::store) fn read(row: &impl Columns) -> Result<Option<Self>, sqlx::Error> {
        let key = row.maybe_big(0)?.and_then(LaneKey::of_column);
        key.map(|key| {
            Ok(Self {
                queue: row.rows(3)? as usize,
                key,
                is_dead: row.flag(1)?,
                wait: row.maybe_age(2)?.unwrap_or_default(),
            })
        })
        .transpose()
    }
}

/// The parameters of a claim from lanes that the relay holds.
#[derive(Debug)]
pub(crate) struct OrderedClaim {
    pub(crate) relay: Uuid,
    pub(crate) queue: Queue,
    pub(crate) scans: Vec<Scan>,
    /// Upper limit on the rows from all `scans` together, at least 1. The rows that were published first are taken.
    pub(crate) limit: u32,
    /// See [`Claim::bytes`](crate::store::Claim::bytes).
    pub(crate) bytes: u32,
    /// The versions that the relay reads.
    pub(crate) versions: RangeInclusive<i32>,
    /// The fencing token. It is chosen at random for each call, so that no row gets the same token twice.
    pub(crate) token: Uuid,
    /// The token with which the lanes were recovered.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres claims without writing rows")
    )]
    pub(crate) held_by: Uuid,
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres claims without writing rows")
    )]
    pub(crate) in_flight: InFlightRows,
    pub(crate) lease: Duration,
    /// Replaces the clock as the time up to which rows are due.
    pub(crate) cutoff: Option<DbTime>,
    /// No probe came before this claim, so it must return nothing if the queue is paused or has an outage.
    #[cfg_attr(
        not(any(feature = "mysql", feature = "postgres")),
        expect(dead_code, reason = "SQLite has no claims without a probe")
    )]
    pub(crate) is_unprobed: bool,
}

/// The rows that a relay has in flight in the lanes that it claims from.
#[derive(Debug, Default)]
#[cfg_attr(
    not(feature = "postgres"),
    expect(dead_code, reason = "only Postgres claims without writing rows")
)]
pub(crate) struct InFlightRows {
    /// Their ids, grouped by lane.
    pub(crate) rows: Vec<Uuid>,
    /// For each of the claim's `scans`, the range of `rows` that belongs to its lane. If a lane has several entries in `scans`, only
    /// one of them gets the range.
    pub(crate) of_scans: Vec<Range<usize>>,
    /// The ids of the rows at or after their lane's watermark.
    pub(crate) from_watermarks: Vec<Uuid>,
}

impl OrderedClaim {
    /// Whether the claim reads only from lanes whose rows are unchanged since they were published, and has room for
    /// every row that it finds.
    #[cfg(feature = "postgres")]
    pub(in crate::store) fn is_simple(&self) -> bool {
        let all = self.scans.iter().map(|scan| scan.limit).sum::<u32>();
        let is_simple = |scan: &Scan| !scan.was_written && scan.blocked_key.is_none();
        all <= self.limit && self.scans.iter().all(is_simple)
    }
}

/// A lane, or a key's queue, from which a claim takes rows.
#[derive(Debug)]
pub(crate) struct Scan {
    /// Whether it holds waiting rows that were claimed or moved after they were published.
    #[cfg_attr(
        not(feature = "postgres"),
        expect(dead_code, reason = "only Postgres claims without writing rows")
    )]
    pub(crate) was_written: bool,
    /// Where the scan starts. Apart from the rows of `was_written`, no row waits before this time.
    pub(crate) watermark: Option<DbTime>,
    /// The index of the lane.
    pub(crate) number: usize,
    /// Set if the rows come from the queue of this key, rather than from the lane itself.
    pub(crate) blocked_key: Option<LaneKey>,
    /// At least 1.
    pub(crate) limit: u32,
}

/// A claimed row, and the version of its payload.
#[derive(Debug)]
pub(crate) struct OrderedRow {
    pub(crate) version: u32,
    /// The last attempt that is known to have failed, or 0 if there is none.
    pub(crate) failed: u32,
    pub(crate) sealed: bool,
    /// Orders rows with the same due time.
    pub(crate) seq: i64,
    /// The fencing token with which the row is settled.
    pub(crate) token: Uuid,
    /// The claim's snapshot, if it scanned its lanes from their watermarks.
    pub(crate) snapshot: Option<Snapshot>,
    /// The claim has left due rows behind this one, although it may not have reached a limit.
    pub(crate) ends_early: bool,
    pub(crate) row: Claimed,
}

impl OrderedRow {
    /// Reads the columns of [`Claimed::read`], followed by `version`, the last failed attempt, `sealed` and `seq`, and sorts the rows.
    /// `token` returns the fencing token of the row at an index.
    pub(in crate::store) fn read(
        rows: &[impl Columns],
        token: impl Fn(usize) -> Result<Uuid, sqlx::Error>,
    ) -> Result<Vec<Self>, sqlx::Error> {
        let rows = rows.iter().enumerate().map(|(n, row)| {
            Ok::<_, sqlx::Error>(Self {
                version: row.count(Claimed::NOW + 1)?,
                failed: row.count(Claimed::NOW + 2)?,
                sealed: row.flag(Claimed::NOW + 3)?,
                seq: row.maybe_big(Claimed::NOW + 4)?.unwrap_or_default(),
                token: token(n)?,
                snapshot: None,
                ends_early: false,
                row: Claimed::of(row, row.time(Claimed::NOW)?)?,
            })
        });
        let mut rows = rows.collect::<Result<Vec<_>, _>>()?;
        rows.sort_by_cached_key(Self::position);
        Ok(rows)
    }

    /// The sort key for the order within a lane.
    pub(crate) fn position(&self) -> (DbTime, i64, Uuid) {
        (self.row.due_at, self.seq, self.row.id)
    }

    /// The number of claims since the last failure that ended without an outcome.
    pub(crate) fn crashes(&self) -> u32 {
        self.row.attempts.saturating_sub(1 + self.failed)
    }
}
