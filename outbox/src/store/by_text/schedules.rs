//! Reads and advances the progress of schedules.

use std::collections::HashMap;

use serde_json::json;

use super::{
    super::{DbTime, Dialect, LastTicks, NextTick, On, Prepared, Ticked, insert},
    read,
};

/// Reads how far these schedules have advanced, in the open transaction.
pub(crate) async fn last_ticks(
    outbox: &Prepared,
    on: &mut On<'_>,
    schedules: &[&str],
) -> Result<LastTicks, sqlx::Error> {
    let (statements, dialect) = (outbox.by_text(), on.dialect());
    let asked = json!(schedules).to_string();
    let rows = on.texts(statements.last_ticks.of(dialect), &asked).await?;
    let mut ticks = LastTicks {
        now: DbTime::default(),
        last: HashMap::new(),
    };
    let mut first = Vec::new();
    for row in rows {
        let row: (String, Option<i64>, i64) =
            read(&row).map_err(|error| sqlx::Error::Decode(Box::new(error)))?;
        let (name, last, now) = row;
        ticks.now = time(dialect, now);
        match last {
            Some(last) => _ = ticks.last.insert(name, time(dialect, last)),
            None => first.push(name),
        }
    }
    // SQLite's clock advances between the rows of a statement, and the caller recognizes a new schedule by `last == now`.
    let new = first.iter().map(|name| (name.clone(), ticks.now));
    ticks.last.extend(new);
    if !first.is_empty() {
        let asked = json!(first).to_string();
        on.texts(statements.first_ticks.of(dialect), &asked).await?;
    }
    Ok(ticks)
}

/// Advances a schedule and publishes its messages, unless another relay has advanced it first.
pub(crate) async fn tick(
    outbox: &Prepared,
    mut on: On<'_>,
    tick: &NextTick<'_>,
) -> Result<Ticked, sqlx::Error> {
    let (statements, dialect) = (outbox.by_text(), on.dialect());
    let [from, to] = [tick.from, tick.to].map(|time| match dialect {
        Dialect::Sqlite => time.ceil_millis(),
        _ => time.micros(),
    });
    let asked = json!([tick.schedule, from, to]).to_string();
    let is_mysql = dialect == Dialect::Mysql;
    if is_mysql && on.texts(&statements.lock_tick, &asked).await?.is_empty() {
        return Ok(Ok(false));
    }
    let moved = on.texts(statements.tick.of(dialect), &asked).await?;
    if moved.is_empty() && !is_mysql {
        return Ok(Ok(false));
    }
    if tick.messages.is_empty() {
        return Ok(Ok(true));
    }
    match insert(outbox, on, tick.messages).await {
        Ok(_) => Ok(Ok(true)),
        // Return a database error as the outer error, so that the caller can decide whether to retry.
        Err(error) => error.into_driver().map_or_else(|error| Ok(Err(error)), Err),
    }
}

fn time(dialect: Dialect, time: i64) -> DbTime {
    match dialect {
        Dialect::Sqlite => DbTime::from_micros(time.saturating_mul(1_000)),
        _ => DbTime::from_micros(time),
    }
}
