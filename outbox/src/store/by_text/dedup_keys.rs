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

use serde_json::{Value, json};

use super::{
    super::{Envelope, On, Prepared, publish::Existing},
    publish::existing_of,
    transaction,
};
use crate::Error;

const DOING: &str = "looking for dedup keys";

/// Returns the ids of the rows that have these `[topic, dedup_key, subscriber]` in the transaction's snapshot.
///
/// With `verifies`, it also checks that the transaction is open. The check undoes the lookup's effect on the snapshot where it can, so
/// that the caller's later reads see what commits while it waits for a key.
pub(super) async fn seen(
    outbox: &Prepared,
    on: &mut On<'_>,
    keys: &Value,
    verifies: bool,
) -> Result<Vec<String>, Error> {
    if verifies {
        transaction::set_savepoint(on).await?;
    }
    let sql = &outbox.by_text().seen_by_key;
    let ids = on.ask(DOING, sql, &keys.to_string()).await?;
    if verifies {
        transaction::roll_back_to_savepoint(on).await?;
    }
    Ok(ids)
}

/// Implements [`Writer::taken_keys`](super::super::publish::Writer::taken_keys). Clears `has_to_verify` once it has checked the transaction.
pub(in crate::store) async fn taken_keys(
    outbox: &Prepared,
    on: &mut On<'_>,
    chunk: &[&Envelope],
    has_to_verify: &mut bool,
) -> Result<Vec<Existing>, Error> {
    let keys: Vec<_> = chunk
        .iter()
        .filter_map(|row| Some(json!([row.topic, row.dedup_key.as_deref()?, ""])))
        .collect();
    if keys.is_empty() {
        return Ok(Vec::new());
    }
    let ids = seen(outbox, on, &keys.into(), std::mem::take(has_to_verify)).await?;
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    let ids = Value::from(ids).to_string();
    let locked = on.ask(DOING, &outbox.by_text().lock_seen, &ids).await?;
    locked.iter().map(|row| existing_of(row)).collect()
}
