//! Finds rows by their dedup keys on MySQL and MariaDB, without blocking other publishers.
//!
//! A statement that locks an entry of the index `dedup`, or that runs into one, also locks the gap before it. Messages without a key are
//! in that index too, and the table is nearly empty, so the gap can cover several topics. Therefore a key is looked up without a lock, and
//! a row that is found is locked by its id. The lookup misses rows that are newer than the snapshot, so the index still decides races.
//!
//! At REPEATABLE READ, a read without a lock starts the transaction's snapshot. With `innodb_snapshot_isolation`, MariaDB then fails the
//! transaction as soon as it locks a row that has changed since, including a row of the application. An application that never read
//! anything would get errors only because it uses a dedup key. So there the lookup finds nothing, and the INSERT itself returns
//! the row that has the key. The price is that a taken key locks the gap before it, which READ COMMITTED avoids.

use std::collections::BTreeMap;

use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{Envelope, On, Prepared, interface::publish::Existing},
    publish::existing_of,
    read, transaction,
};
use crate::{Error, lifecycle::MessageState};

const DOING: &str = "looking for dedup keys";

/// A row that has a dedup key in the transaction's snapshot.
#[derive(Debug, Deserialize)]
pub(super) struct Seen {
    pub(super) id: Uuid,
    topic: String,
    dedup_key: String,
    pub(super) state: String,
    pub(super) subscriber: String,
    message_id: Option<Uuid>,
    pub(super) copies: Option<usize>,
}

/// Returns the rows that have these `[topic, dedup_key, 1 to find copies too]` in the transaction's snapshot.
///
/// With `verifies`, it also checks that the transaction is open. The check undoes the lookup's effect on the snapshot where it can, so
/// that the caller's later reads see what commits while it waits for a key.
pub(super) async fn seen(
    outbox: &Prepared,
    on: &mut On<'_>,
    keys: &Value,
    verifies: bool,
) -> Result<Vec<Seen>, Error> {
    if verifies {
        transaction::set_savepoint(on).await?;
    }
    let sql = &outbox.by_text().seen_by_key;
    let rows = on.ask(DOING, sql, &keys.to_string()).await?;
    if verifies {
        transaction::roll_back_to_savepoint(on).await?;
    }
    rows.iter().map(|row| read(row)).collect()
}

/// Implements [`Writer::taken_keys`](super::super::interface::publish::Writer::taken_keys). Clears `has_to_verify` once it has checked the transaction.
pub(in crate::store) async fn taken_keys(
    outbox: &Prepared,
    on: &mut On<'_>,
    chunk: &[&Envelope],
    has_to_verify: &mut bool,
) -> Result<Vec<Existing>, Error> {
    let mut keys = BTreeMap::<_, bool>::new();
    for row in chunk {
        if let Some(key) = &row.dedup_key {
            *keys.entry((row.topic, key)).or_default() |= row.has_period();
        }
    }
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let keys = keys
        .into_iter()
        .map(|((topic, key), has_period)| json!([topic, key, u8::from(has_period)]));
    let verifies = std::mem::take(has_to_verify);
    let rows = seen(outbox, on, &Value::from_iter(keys), verifies).await?;
    let (published, copies): (Vec<_>, Vec<_>) =
        rows.iter().partition(|row| row.subscriber.is_empty());
    let mut taken = held(&copies);
    if !published.is_empty() {
        let ids = Value::from_iter(published.iter().map(|row| on.id(row.id))).to_string();
        for row in on.ask(DOING, &outbox.by_text().lock_seen, &ids).await? {
            taken.push(existing_of(&row)?);
        }
    }
    Ok(taken)
}

/// Returns one copy for each key that these copies hold; see [`Envelope::has_period`]. They are not locked, because that would wait for
/// their handlers.
fn held(copies: &[&Seen]) -> Vec<Existing> {
    let mut by_key = BTreeMap::<_, Vec<&Seen>>::new();
    for copy in copies {
        let key = (&copy.topic, &copy.dedup_key);
        by_key.entry(key).or_default().push(copy);
    }
    let chosen = by_key.into_values().filter_map(|mut copies| {
        let subscribers = copies.iter().filter_map(|copy| copy.copies).max();
        copies.retain(|copy| copy.state != "dead");
        let is_whole = subscribers.is_some_and(|subscribers| copies.len() >= subscribers);
        let delivered = copies.iter().find(|copy| copy.state == "delivered");
        delivered.or(copies.first()).filter(|_| is_whole).copied()
    });
    let existing = chosen.map(|copy| Existing {
        id: copy.message_id.unwrap_or(copy.id),
        topic: copy.topic.clone(),
        dedup_key: Some(copy.dedup_key.clone()),
        state: MessageState::parse(&copy.state).unwrap_or(MessageState::Pending),
        is_only_seen: true,
    });
    existing.collect()
}
