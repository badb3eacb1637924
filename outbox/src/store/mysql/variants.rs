//! Finds the routes of a lane or a key's queue.
//!
//! The index is sorted by variant before it is sorted by time, and the servers cannot skip from one variant to the next within a
//! statement. So the variants are found first, and each is then searched with its own index descent.

use std::sync::Arc;

use serde_json::{Value, json};
use sqlx::{MySqlConnection, mysql::MySqlRow};

use super::super::{DbTime, Executor, LaneProbe, On, Prepared, row::Columns as _, sql::fill};
use crate::row::{
    lane::LaneKey,
    route::{Queue, Route, Variant, lane_column},
};

/// A lane and a blocked key. Without a lane, it stands for the rows that are in no lane.
pub(super) type Part = (Option<usize>, Option<LaneKey>);

/// Up to this distance between a lane's lowest and highest version, searching every variant in between is cheaper than finding out
/// which of them have rows.
const CLOSE_VERSIONS: i32 = 2;

/// Upper limit on the queues in one range scan. With many more, the optimizer runs out of its memory for ranges and reads every row.
const SCANNED_QUEUES: usize = 256;

/// Upper limit on the rows of blocked keys that one scan reads.
const SCANNED_ROWS: u64 = 30_000;

/// Returns the current time and the state of the queue, in a probe that lists no due times yet. Also returns routes that cover all
/// rows of these parts of the queue. Some of the routes may have no rows.
///
/// This takes one statement, unless a part has rows of very different variants.
pub(super) async fn survey<'q>(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    queue: Queue<&'q str>,
    parts: &[Part],
    cutoff: Option<DbTime>,
) -> Result<(LaneProbe, Vec<Route<&'q str>>), sqlx::Error> {
    let parts = Vec::from_iter(parts.iter().map(|part| (queue, *part)));
    survey_queues(outbox, connection, &parts, cutoff).await
}

/// [`survey`] for the parts of several queues. The probe describes the first queue.
pub(super) async fn survey_queues<'q>(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    parts: &[(Queue<&'q str>, Part)],
    cutoff: Option<DbTime>,
) -> Result<(LaneProbe, Vec<Route<&'q str>>), sqlx::Error> {
    let listed = Value::from_iter(parts.iter().map(|(queue, (lane, key))| {
        let key = key.map_or(0, LaneKey::column);
        json!([queue.topic, queue.subscriber, lane_column(*lane), key])
    }));
    let survey = super::query(&outbox.mysql().lanes.survey)
        .bind(cutoff.map(DbTime::micros))
        .bind(listed.to_string());
    let rows = survey.fetch_all(&mut *connection).await?;
    let mut routes = Vec::new();
    for (&(queue, (lane, blocked_key)), row) in parts.iter().zip(&rows) {
        let Some((lowest, highest)) = row.maybe_big(1)?.zip(row.maybe_big(2)?) else {
            continue;
        };
        let variants = match between(unpack(lowest), unpack(highest), lane.is_some()) {
            Some(variants) => variants,
            None => {
                Executor::borrowing(outbox, On::Mysql(&mut *connection))
                    .variants(queue, lane, blocked_key)
                    .await?
            }
        };
        routes.extend(variants.into_iter().map(|variant| Route {
            queue,
            lane,
            blocked_key,
            variant,
        }));
    }
    let mut probe = LaneProbe::default();
    if let Some(row) = rows.first() {
        (probe.now, probe.unavailable_until) = (row.time(0)?, row.maybe_time(3)?);
        (probe.is_paused, probe.has_subscribers) = (row.flag(4)?, row.flag(5)?);
    }
    Ok((probe, routes))
}

/// Returns the routes of these queues' blocked keys. In a queue with too many such rows, it skips over the large routes instead.
pub(super) async fn key_routes(
    outbox: &Prepared,
    connection: &mut MySqlConnection,
    queues: &[Queue<&str>],
) -> Result<Vec<Route<String>>, sqlx::Error> {
    let mut routes = Vec::new();
    let mut lists = Vec::from_iter(queues.chunks(SCANNED_QUEUES).map(<[_]>::to_vec));
    while let Some(mut queues) = lists.pop() {
        // Few different lengths keep the number of prepared statements low.
        let length = queues.len().next_power_of_two();
        let conditions = vec!["o.topic = ? AND o.subscriber = ?"; length].join(" OR ");
        let mut scan =
            super::query(&fill(&outbox.mysql().lanes.key_routes, "queues", &conditions).into());
        for queue in queues.iter().cycle().take(length) {
            scan = scan.bind(queue.topic).bind(queue.subscriber);
        }
        let (known, mut rows) = (routes.len(), vec![0; queues.len()]);
        for row in scan.bind(SCANNED_ROWS).fetch_all(&mut *connection).await? {
            let route = row.route(0)?;
            let queue = queues.iter().position(|it| *it == route.queue.borrowed());
            rows[queue.unwrap_or_default()] += row.rows(7)?;
            routes.push(route);
        }
        if rows.iter().sum::<u64>() == SCANNED_ROWS
            && let Some(largest) = (0..rows.len()).max_by_key(|n| rows[*n])
        {
            routes.truncate(known);
            let mut db = Executor::borrowing(outbox, On::Mysql(&mut *connection));
            routes.extend(db.routes_of_queue(queues.remove(largest)).await?);
            // Halve the rest, because many small queues can reach the limit too.
            lists.extend(queues.chunks(rows.len().div_ceil(2)).map(<[_]>::to_vec));
        }
    }
    routes.retain(|route| route.blocked_key.is_some());
    Ok(routes)
}

/// Runs a statement that binds a JSON array of routes.
pub(super) async fn for_routes(
    sql: &Arc<str>,
    connection: &mut MySqlConnection,
    routes: &[Route<&str>],
) -> Result<Vec<MySqlRow>, sqlx::Error> {
    if routes.is_empty() {
        return Ok(Vec::new());
    }
    let listed = Value::from_iter(routes.iter().map(|route| {
        json!([
            route.queue.topic,
            route.queue.subscriber,
            route.lane_column(),
            route.blocked_key_column(),
            route.variant.version,
            u8::from(route.variant.sealed),
            route.variant.share
        ])
    }));
    let query = super::query(sql).bind(listed.to_string());
    query.fetch_all(connection).await
}

/// The statement `survey` returns a variant as one number, because a subquery can return only one column.
fn unpack(packed: i64) -> Variant {
    Variant {
        version: i32::try_from(packed / 64).unwrap_or(i32::MAX),
        sealed: packed & 32 != 0,
        share: i16::try_from(packed % 32).unwrap_or(0),
    }
}

/// Lists all possible variants from `lowest` to `highest`. Returns `None` if there are too many.
fn between(lowest: Variant, highest: Variant, is_in_lane: bool) -> Option<Vec<Variant>> {
    if lowest == highest {
        return Some(vec![lowest]);
    }
    // Outside the lanes, each version can have rows in every share.
    if !is_in_lane || highest.version - lowest.version > CLOSE_VERSIONS {
        return None;
    }
    let versions = lowest.version..=highest.version;
    let all = versions.flat_map(|version| Variant { version, ..lowest }.all(false, true));
    let between = all.filter(|variant| (lowest..=highest).contains(variant));
    Some(between.collect())
}
