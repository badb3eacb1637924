//! Claims the next rows of lanes, of keys' queues, or of an order group.
//!
//! The next rows are in several routes, which have to be found before they can be read. Those statements read one snapshot. Otherwise a
//! transaction could commit between two of them, and the claim would see its later message but not its earlier one. The selected rows
//! are then locked by id.
//!
//! A publisher locks the row of a taken dedup key, in any order. A claim that waited for one row while it held another could deadlock with
//! it, and the server would abort the publisher. Skipping the row would let the next message of its key overtake it. So a claim ends before
//! the first locked row, and waits only if it has nothing else, and holds no lock.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use futures_util::TryStreamExt as _;
use serde_json::{Value, json};
use sqlx::{MySqlConnection, Row as _, mysql::MySqlRow};
use uuid::Uuid;

use super::{
    super::{
        DbTime, GroupClaim, GroupRows, OrderedClaim, OrderedRow, Position, Prepared,
        interface::claim::BytesLeft,
        portable::group_merge::{Head, MOST_UNMERGED, Reads},
        row::Columns as _,
        sql::fill,
    },
    claim::{bytes_of, lease_locked},
    session::leave_snapshot,
    values::{BindRange as _, hex},
    variants::{for_routes, survey, survey_queues},
};
use crate::row::{
    lane::LaneKey,
    route::{Route, lane_column},
};

/// Upper limit on the routes that one statement reads.
const ROUTES_AT_ONCE: usize = 32;

/// Reads the three columns of a position.
pub(super) fn position(row: &MySqlRow, first: usize) -> Result<Position, sqlx::Error> {
    let seq = row.maybe_big(first + 1)?.unwrap_or_default();
    Ok((row.time(first)?, seq, row.id(first + 2)?))
}

/// What the next rows are locked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Claim,
    FanOut,
}

/// A lane, or the queue of one of its keys.
type Place = (usize, Option<LaneKey>);

/// A row that the snapshot has shown to be next.
#[derive(Clone, Copy)]
struct Selected {
    id: Uuid,
    place: Place,
    is_copy: bool,
}

/// What became of a selected row.
enum Locked {
    Row(MySqlRow),
    /// It was cancelled or erased after the snapshot, or the relay no longer holds its lane.
    Gone,
    AwaitsRetry,
}

/// Claims the next rows. `tx` must come from `begin_snapshot`.
pub(super) async fn claim(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let (locked, is_cut) = lock_next(outbox, &mut *tx, claim, Purpose::Claim).await?;
    let mut rows = take(outbox, tx, &locked, (claim.relay, claim.token, claim.lease)).await?;
    if let Some(last) = rows.last_mut() {
        last.ends_early = is_cut;
    }
    Ok(rows)
}

/// Claims the next rows of an order group. `tx` must come from `begin_snapshot`.
pub(super) async fn claim_group(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &GroupClaim,
) -> Result<GroupRows, sqlx::Error> {
    let recorded = super::query(&outbox.mysql().lanes.group)
        .bind(claim.relay)
        .bind(json!(["", claim.subscriber]).to_string())
        .bind(claim.group)
        .bind(claim.subscriber)
        .bind(claim.subscriber);
    let (Reads { cells, unmerged }, mut result) =
        claim.reads(&recorded.fetch_all(&mut *tx).await?)?;
    let queue_of = |member: usize| claim.members[member].queue;
    let parts: Vec<_> = cells
        .iter()
        .map(|cell| (queue_of(cell.member), (Some(cell.lane), None)))
        .collect();
    let (probe, routes) = survey_queues(outbox, &mut *tx, &parts, claim.cutoff).await?;
    let cells: HashMap<_, _> = cells
        .into_iter()
        .map(|cell| ((queue_of(cell.member), Some(cell.lane)), cell))
        .collect();
    let cell_of = |route: &Route| cells[&(route.queue, route.lane)];
    let found = due(
        outbox,
        &mut *tx,
        &routes,
        |route| cell_of(route).depth,
        probe.now,
    )
    .await?;
    let heads = found.into_iter().map(|(position, route)| {
        let cell = cell_of(route);
        let is_ready = claim.members[cell.member]
            .versions
            .contains(&route.variant.version);
        (
            Head {
                cell,
                position,
                is_ready,
            },
            (),
        )
    });
    let mut heads = Vec::from_iter(heads);
    claim.choose(&mut heads, &mut result);

    if let Some(lanes) = unmerged.filter(|_| !heads.is_empty()) {
        let unmerged = super::query(&outbox.mysql().lanes.unmerged)
            .bind(lanes)
            .bind(MOST_UNMERGED);
        result.add_unmerged(&unmerged.fetch_all(&mut *tx).await?)?;
    }

    let selected = heads.iter().map(|(head, ())| Selected {
        id: head.position.2,
        place: (head.cell.lane, None),
        is_copy: !queue_of(head.cell.member).is_published(),
    });
    let holder = (claim.relay, claim.subscriber);
    let locked = lock(
        outbox,
        &mut *tx,
        &Vec::from_iter(selected),
        holder,
        claim.bytes,
        Purpose::Claim,
    )
    .await?;
    for (left_behind, ()) in &heads[locked.len()..] {
        result.has_more[left_behind.cell.lane] = true;
    }
    let mut rows = Vec::new();
    let mut members = HashMap::new();
    for ((Head { cell, position, .. }, ()), locked) in heads.into_iter().zip(locked) {
        match locked {
            Locked::Row(row) => {
                rows.push(row);
                members.insert(position.2, cell.member);
            }
            Locked::Gone => result.is_whole[cell.lane] = false,
            Locked::AwaitsRetry => {
                result.unreadable.push(cell.member);
                return Ok(result);
            }
        }
    }
    let rows = take(outbox, tx, &rows, (claim.relay, claim.token, claim.lease)).await?;
    result.rows = rows
        .into_iter()
        .map(|row| (members[&row.row.id], row))
        .collect();
    Ok(result)
}

/// Locks the next rows across all places of the claim, and returns them in order. Their first column is the id. Also returns whether
/// rows were left behind. `tx` must come from `begin_snapshot`.
pub(super) async fn lock_next(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
    purpose: Purpose,
) -> Result<(Vec<MySqlRow>, bool), sqlx::Error> {
    let selected = select(outbox, &mut *tx, claim, purpose).await?;
    let holder = (claim.relay, claim.queue.subscriber);
    let locked = lock(outbox, tx, &selected, holder, claim.bytes, purpose).await?;
    let is_cut = locked.len() < selected.len();
    let mut rows = Vec::new();
    let mut stopped = HashSet::new();
    for (Selected { place, .. }, locked) in selected.into_iter().zip(locked) {
        match locked {
            Locked::Row(row) if !stopped.contains(&place) => rows.push(row),
            Locked::AwaitsRetry => _ = stopped.insert(place),
            _ => {}
        }
    }
    Ok((rows, is_cut))
}

/// Returns the rows to claim from the lanes and keys' queues, in order.
async fn select(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    claim: &OrderedClaim,
    purpose: Purpose,
) -> Result<Vec<Selected>, sqlx::Error> {
    let mut parts = vec![(None, None)];
    let mut room = HashMap::new();
    for scan in &claim.scans {
        parts.push((Some(scan.number), scan.blocked_key));
        room.insert((scan.number, scan.blocked_key), scan.limit.min(claim.limit));
    }
    let (probe, routes) = survey(outbox, &mut *tx, claim.queue, &parts, claim.cutoff).await?;
    let is_unavailable = probe
        .unavailable_until
        .is_some_and(|until| until > probe.now);
    let needs_fan_out = purpose == Purpose::Claim && probe.has_subscribers;
    if needs_fan_out || (claim.is_unprobed && (probe.is_paused || is_unavailable)) {
        return Ok(Vec::new());
    }
    let place_of = |route: &Route| route.lane.map(|lane| (lane, route.blocked_key));
    let of_keys: Vec<_> = routes
        .iter()
        .copied()
        .filter(|route| route.blocked_key.is_some())
        .collect();
    let lines = for_routes(&outbox.mysql().lanes.lines, &mut *tx, &of_keys).await?;
    for (route, line) in of_keys.iter().zip(&lines) {
        if line.flag(0)? {
            // A dead letter blocks the key.
            room.extend(place_of(route).map(|place| (place, 0)));
        }
    }
    let is_readable = |route: &Route| claim.versions.contains(&route.variant.version);
    let depth = |route: &Route| match place_of(route) {
        Some(place) if is_readable(route) => room[&place],
        _ => 1,
    };
    let mut selected = Vec::new();
    for ((.., id), route) in due(outbox, tx, &routes, depth, probe.now).await? {
        // A row that is in no lane yet may have the same key as any later row.
        let Some(place) = place_of(route) else {
            break;
        };
        let room = room.entry(place).or_default();
        if *room > 0 && is_readable(route) {
            let is_copy = !claim.queue.is_published();
            selected.push(Selected { id, place, is_copy });
            *room -= 1;
        } else {
            *room = 0;
        }
    }
    selected.truncate(claim.limit as usize);
    Ok(selected)
}

/// Reads the positions of the first `depth` rows of each route that are due at `now`, and sorts them.
async fn due<'r>(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    routes: &'r [Route],
    depth: impl Fn(&Route) -> u32,
    now: DbTime,
) -> Result<Vec<(Position, &'r Route)>, sqlx::Error> {
    let mut found = Vec::new();
    for routes in routes.chunks(ROUTES_AT_ONCE) {
        // Few different lengths keep the number of prepared statements low. The copies that fill the statement up read nothing.
        let length = routes.len().next_power_of_two();
        let copies = (0..length).map(|n| fill(&outbox.mysql().lanes.due, "route", &n.to_string()));
        let mut query = super::query(&Vec::from_iter(copies).join(" UNION ALL ").into());
        for n in 0..length {
            query = query
                .bind_route(&routes[n % routes.len()])
                .bind(now.micros())
                .bind(routes.get(n).map_or(0, &depth));
        }
        for row in query.fetch_all(&mut *tx).await? {
            found.push((position(&row, 0)?, &routes[row.rows(3)? as usize]));
        }
    }
    found.sort_unstable_by_key(|(position, _)| *position);
    Ok(found)
}

/// Leaves the snapshot, and locks the selected rows for the relay that holds their lanes. `subscriber` is that of the copies. The result
/// follows the selection, and ends at the limit in bytes, or before a row that another transaction has locked.
async fn lock(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    selected: &[Selected],
    (relay, subscriber): (Uuid, &str),
    bytes: u32,
    purpose: Purpose,
) -> Result<Vec<Locked>, sqlx::Error> {
    let (sql, bytes_of): (_, fn(&MySqlRow) -> usize) = match purpose {
        Purpose::Claim => (&outbox.mysql().lanes.lock, bytes_of),
        Purpose::FanOut => (&outbox.mysql().subscribers.lock, |_| 0),
    };
    let mut locked = Vec::new();
    let mut stopped = HashSet::new();
    let mut left = BytesLeft(bytes);
    let mut has_row = false;
    let mut waits = false;
    while let rest @ [_, ..] = &selected[locked.len()..] {
        if !has_row {
            // This also releases the rows behind a missing one.
            leave_snapshot(&mut *tx).await?;
            left = BytesLeft(bytes);
        }
        let (asked, clause) = if waits {
            (&rest[..1], "")
        } else {
            (rest, "SKIP LOCKED")
        };
        let listed = asked.iter().map(|row| {
            let (lane, key) = row.place;
            json!([
                hex(row.id),
                lane_column(Some(lane)),
                key.map_or(0, LaneKey::column),
                u8::from(row.is_copy)
            ])
        });
        let query = super::query(&fill(sql, "unless_locked", clause).into())
            .bind(Value::from_iter(listed).to_string())
            .bind(subscriber)
            .bind(relay);
        let mut rows = HashMap::new();
        let mut found = query.fetch(&mut *tx);
        while let Some(row) = found.try_next().await? {
            // Rows arrive in the order of the list. In any other order, the claim would only end earlier.
            let id = row.id(0)?;
            if row.flag(row.len() - 1)? {
                rows.insert(id, Locked::AwaitsRetry);
            } else if left.takes(bytes_of(&row)) {
                rows.insert(id, Locked::Row(row));
            }
        }
        for Selected { id, place, .. } in asked {
            // Without a wait, a locked row cannot be told from one that is gone.
            let Some(row) = rows.remove(id).or(waits.then_some(Locked::Gone)) else {
                break;
            };
            match row {
                Locked::Row(_) => has_row |= !stopped.contains(place),
                Locked::AwaitsRetry => _ = stopped.insert(place),
                Locked::Gone => {}
            }
            locked.push(row);
        }
        if has_row && !waits {
            break;
        }
        waits = !waits;
    }
    Ok(locked)
}

/// Leases the locked rows, and returns them in order.
async fn take(
    outbox: &Prepared,
    tx: &mut MySqlConnection,
    locked: &[MySqlRow],
    (relay, token, lease): (Uuid, Uuid, Duration),
) -> Result<Vec<OrderedRow>, sqlx::Error> {
    let mut rows = OrderedRow::read(locked, |_| Ok(token))?;
    let locked = rows.iter_mut().map(|found| &mut found.row).collect();
    lease_locked(outbox, tx, locked, (relay, token, lease)).await?;
    Ok(rows)
}
