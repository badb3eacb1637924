//! Selects and claims the next rows of lanes and keys' queues.
//!
//! Rows are read as one JSON text where possible. Otherwise each value passes separately from SQLite's thread to the relay's, which
//! costs as much as the claim itself.

use std::{collections::HashMap, time::Duration};

use serde::Deserialize;
use serde_json::json;
use sqlx::{Row as _, SqliteConnection, sqlite::SqliteRow};
use uuid::Uuid;

use super::{
    super::{
        DbTime, GroupClaim, GroupRows, OrderedClaim, OrderedRow, Prepared,
        interface::claim::BytesLeft,
        portable::group_merge::{Head, MOST_UNMERGED, Reads},
        row::Columns as _,
    },
    lanes::read_lanes,
    packed::{Packed, unpacked},
    values::{millis, of_queue},
};
use crate::row::{
    lane::LaneKey,
    route::{Queue, lane_column},
};

/// The position of a row in the order of its queue: its due time in milliseconds, its `seq`, and its id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position(i64, i64, Uuid);

impl Position {
    /// Reads a row of the statement `unsorted`.
    fn read(row: &SqliteRow) -> Result<Self, sqlx::Error> {
        let seq = row.maybe_big(2)?.unwrap_or_default();
        Ok(Self(row.time(1)?.floor_millis(), seq, row.id(0)?))
    }
}

/// An element of the JSON text that the statement `due` returns.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
struct Next {
    due_at: i64,
    seq: i64,
    id: Uuid,
    version: i32,
    awaits_retry: u8,
    bytes: usize,
}

/// Returns the ids of the next rows across all places of the claim, in order, as a JSON array.
pub(super) async fn next(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &OrderedClaim,
) -> Result<String, sqlx::Error> {
    let statements = &outbox.sqlite().lanes;
    let held = of_queue(&statements.held, claim.queue).bind(claim.relay.to_string());
    let held = read_lanes(&held.fetch_all(&mut *tx).await?)?;
    // A row that is in no lane yet may have the same key as any later row.
    let unsorted = of_queue(&statements.unsorted, claim.queue).bind(1);
    let unsorted = unsorted.fetch_optional(&mut *tx).await?;
    let unsorted = unsorted.as_ref().map(Position::read).transpose()?;
    let scans: Vec<_> = claim
        .scans
        .iter()
        .filter(|scan| held.contains(&scan.number))
        .collect();
    let places = scans
        .iter()
        .map(|scan| (claim.queue, scan.number, scan.blocked_key));
    let depth = scans.iter().map(|scan| scan.limit).max().unwrap_or(0);
    let of_scans = due(outbox, tx, places.collect(), depth, claim.cutoff).await?;
    let mut rows = Vec::new();
    for (scan, mut first) in scans.into_iter().zip(of_scans) {
        first.sort_unstable();
        // Beyond the limit, the rows of one variant may be missing.
        first.truncate(scan.limit as usize);
        for next in first {
            let is_readable = claim.versions.contains(&next.version);
            let position = Position(next.due_at, next.seq, next.id);
            let is_ready = is_readable && next.awaits_retry == 0;
            if !is_ready || unsorted.is_some_and(|first| first < position) {
                break;
            }
            rows.push((position, next.bytes));
        }
    }
    rows.sort_unstable();
    rows.truncate(claim.limit as usize);
    let mut left = BytesLeft(claim.bytes);
    rows.retain(|(_, bytes)| left.takes(*bytes));
    Ok(json!(
        rows.iter()
            .map(|(Position(.., id), _)| id)
            .collect::<Vec<_>>()
    )
    .to_string())
}

/// Reads the first `depth` due rows of each variant in each place: a queue, a lane and a blocked key.
async fn due(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    places: Vec<(Queue, usize, Option<LaneKey>)>,
    depth: u32,
    cutoff: Option<DbTime>,
) -> Result<Vec<Vec<Next>>, sqlx::Error> {
    let listed = places.iter().map(|&(queue, lane, key)| {
        (
            queue.topic,
            queue.subscriber,
            lane_column(Some(lane)),
            key.map_or(0, LaneKey::column),
        )
    });
    let due = super::query(&outbox.sqlite().lanes.due)
        .bind(json!(Vec::from_iter(listed)).to_string())
        .bind(cutoff.map(DbTime::floor_millis))
        .bind(depth);
    let mut of_places: Vec<_> = places.iter().map(|_| Vec::new()).collect();
    for variant in due.fetch_all(tx).await? {
        of_places[variant.try_get::<u32, _>(0)? as usize]
            .append(&mut unpacked(variant.try_get(1)?)?);
    }
    Ok(of_places)
}

/// Claims the next rows. The caller holds the write lock.
pub(super) async fn claim(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &OrderedClaim,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let ids = next(outbox, tx, claim).await?;
    let lease = (claim.relay, claim.token, claim.lease);
    take(outbox, tx, ids, lease, Some(claim.queue)).await
}

/// Claims the next rows of an order group. The caller holds the write lock.
pub(super) async fn claim_group(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    claim: &GroupClaim,
) -> Result<GroupRows, sqlx::Error> {
    let recorded = super::query(&outbox.sqlite().lanes.group)
        .bind(claim.group)
        .bind(claim.relay.to_string())
        .bind(claim.subscriber);
    let (Reads { cells, unmerged }, mut result) =
        claim.reads(&recorded.fetch_all(&mut *tx).await?)?;
    let places = cells
        .iter()
        .map(|cell| (claim.members[cell.member].queue, cell.lane, None));
    let depth = cells.iter().map(|cell| cell.depth).max().unwrap_or(0);
    let of_cells = due(outbox, tx, places.collect(), depth, claim.cutoff).await?;
    let mut heads = Vec::new();
    for (cell, rows) in cells.into_iter().zip(of_cells) {
        let versions = &claim.members[cell.member].versions;
        heads.extend(rows.into_iter().map(|next| {
            let head = Head {
                cell,
                position: (DbTime::from_millis(next.due_at), next.seq, next.id),
                is_ready: versions.contains(&next.version) && next.awaits_retry == 0,
            };
            (head, next.bytes)
        }));
    }
    claim.choose(&mut heads, &mut result);
    let mut left = BytesLeft(claim.bytes);
    heads.retain(|(_, bytes)| left.takes(*bytes));
    if heads.is_empty() {
        return Ok(result);
    }
    if let Some(lanes) = unmerged {
        let unmerged = super::query(&outbox.sqlite().lanes.unmerged)
            .bind(lanes)
            .bind(MOST_UNMERGED);
        result.add_unmerged(&unmerged.fetch_all(&mut *tx).await?)?;
    }
    let members: HashMap<_, _> = heads
        .iter()
        .map(|(head, _)| (head.position.2, head.cell.member))
        .collect();
    let ids = json!(Vec::from_iter(members.keys())).to_string();
    let rows = take(
        outbox,
        tx,
        ids,
        (claim.relay, claim.token, claim.lease),
        None,
    )
    .await?;
    result.rows = rows
        .into_iter()
        .map(|row| (members[&row.row.id], row))
        .collect();
    Ok(result)
}

/// Leases the rows with these ids, and returns them in order. Takes none if `queue` has to be fanned out instead.
async fn take(
    outbox: &Prepared,
    tx: &mut SqliteConnection,
    ids: String,
    (relay, token, lease): (Uuid, Uuid, Duration),
    queue: Option<Queue>,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let statements = &outbox.sqlite().lanes;
    let of_claim = |sql| super::query(sql).bind(ids.clone()).bind(token.to_string());
    let update = of_claim(&statements.claim)
        .bind(millis(lease))
        .bind(relay.to_string())
        .bind(queue.map(|queue| queue.topic))
        .bind(queue.map(|queue| queue.subscriber));
    let claimed = update.execute(&mut *tx).await?.rows_affected();
    let all = of_claim(&statements.claimed_at_once);
    let all = all.fetch_one(&mut *tx).await?;
    let rows: Vec<(Packed<'_>, u32, u32, u8, i64)> = match all.try_get_unchecked(0) {
        Ok(text) if all.rows(1)? == claimed => unpacked(text)?,
        // At least one row is too large for the combined text, or is not valid UTF-8.
        _ => {
            let rows = of_claim(&statements.claimed).fetch_all(&mut *tx).await?;
            return OrderedRow::read(&rows, |_| Ok(token));
        }
    };
    let now = all.time(2)?;
    let rows = rows
        .into_iter()
        .map(|(row, version, failed, sealed, seq)| OrderedRow {
            ends_early: false,
            version,
            failed,
            sealed: sealed != 0,
            seq,
            token,
            snapshot: None,
            row: row.claimed(now),
        });
    let mut rows = Vec::from_iter(rows);
    rows.sort_unstable_by_key(OrderedRow::position);
    Ok(rows)
}
