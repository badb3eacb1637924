//! Finds the routes of a lane or a key's queue.
//!
//! The index is sorted by variant before it is sorted by time, and the servers cannot skip from one variant to the next within a
//! statement. So the variants are found first, and each is then searched with its own index descent.

use std::sync::Arc;

use serde_json::{Value, json};
use sqlx::{MySqlConnection, mysql::MySqlRow};

use super::super::{DbTime, Executor, LaneProbe, On, Prepared, row::Columns as _};
use crate::row::{
    lane::LaneKey,
    route::{Queue, Route, Variant, lane_column},
};

/// A lane and a blocked key. Without a lane, it stands for the rows that are in no lane.
pub(super) type Part = (Option<usize>, Option<LaneKey>);

/// Up to this distance between a lane's lowest and highest version, searching every variant in between is cheaper than finding out
/// which of them have rows.
const CLOSE_VERSIONS: i32 = 2;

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
    let parts: Vec<_> = parts.iter().map(|part| (queue, *part)).collect();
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
        probe.now = row.time(0)?;
        probe.unavailable_until = row.maybe_time(3)?;
        probe.is_paused = row.flag(4)?;
        probe.has_subscribers = row.flag(5)?;
    }
    Ok((probe, routes))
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
