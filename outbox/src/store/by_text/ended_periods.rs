//! Frees dedup keys whose period has ended. A relay does that too, but none may have run since.

use std::collections::HashSet;

use serde_json::{Value, json};
use uuid::Uuid;

use super::{
    super::{Dialect, On, Prepared, interface::publish::Existing},
    unreadable,
};
use crate::Error;

const DOING: &str = "freeing dedup keys whose period has ended";

/// Returns the ids of those of these delivered rows that no longer have their keys. A role that may not free a key frees none.
pub(in crate::store) async fn free_ended(
    outbox: &Prepared,
    on: &mut On<'_>,
    delivered: &[&Existing],
) -> Result<HashSet<Uuid>, Error> {
    match try_to_free(outbox, on, delivered).await {
        // On MySQL, a denied statement leaves the transaction usable.
        Err(error) if on.dialect() == Dialect::Mysql && error.is_denied() => Ok(HashSet::new()),
        freed => freed,
    }
}

async fn try_to_free(
    outbox: &Prepared,
    on: &mut On<'_>,
    delivered: &[&Existing],
) -> Result<HashSet<Uuid>, Error> {
    let statements = outbox.by_text();
    let dialect = on.dialect();
    let keys = delivered
        .iter()
        .map(|row| json!([on.id(row.id), row.topic, row.dedup_key]));
    let keys = Value::from_iter(keys).to_string();
    let mut freed = HashSet::new();
    for id in on
        .ask(DOING, statements.free_ended.of(dialect), &keys)
        .await?
    {
        if dialect == Dialect::Mysql {
            let free = statements.free_dedup_key.of(dialect);
            on.ask(DOING, free, &json!([id]).to_string()).await?;
        }
        freed.insert(id.parse().map_err(|_| unreadable())?);
    }
    Ok(freed)
}
