//! Pauses and resumes one topic or all topics.

use std::time::Duration;

use serde_json::json;

use super::super::{
    Dialect, On, Prepared, Unavailable,
    admin::pauses::{ALL, ENVIRONMENT, Pausing, WITH_ALL, told, wait_of},
    fault::is_duplicate,
    micros,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pause {
    /// The topic is paused only because all topics are.
    WithAll,
    /// The topic was paused by an operator, or has a fan-out guard.
    ByItself,
}

/// Makes one change in the open transaction. Returns false if there was nothing to change.
pub(crate) async fn change_pauses(
    outbox: &Prepared,
    on: &mut On<'_>,
    change: &Pausing<'_>,
) -> Result<bool, sqlx::Error> {
    match *change {
        Pausing::Pause { topic, reason } => {
            match pause_of(outbox, on, topic).await? {
                Some(Pause::WithAll) => end(outbox, on, topic).await?,
                Some(Pause::ByItself) => return Ok(false),
                None => {}
            }
            pause(outbox, on, topic, reason).await
        }
        Pausing::Resume { topic } => {
            // Every transaction that locks both rows locks the one for all topics first, to avoid deadlocks.
            pause_of(outbox, on, ALL).await?;
            if pause_of(outbox, on, topic).await? != Some(Pause::ByItself) {
                return Ok(false);
            }
            end(outbox, on, topic).await?;
            // If all topics were paused while this topic had its own pause, it got no `WITH_ALL` row, so it needs one now.
            if pause_of(outbox, on, ALL).await?.is_some() {
                pause(outbox, on, topic, Some(WITH_ALL)).await?;
            }
            Ok(true)
        }
        Pausing::EndWait { topic } => {
            let wait = wait_of(topic);
            let waits = pause_of(outbox, on, &wait).await?.is_some();
            end(outbox, on, &wait).await?;
            Ok(waits)
        }
        Pausing::Adopt { environment } => {
            end(outbox, on, ENVIRONMENT).await?;
            pause(outbox, on, ENVIRONMENT, Some(environment)).await
        }
        Pausing::PauseAll { topics, reason } => {
            if !pause(outbox, on, ALL, reason).await? {
                return Ok(false);
            }
            for topic in topics {
                // Loop, because another operator may be ending this topic's pause at the same time.
                while pause_of(outbox, on, topic).await?.is_none() {
                    pause(outbox, on, topic, Some(WITH_ALL)).await?;
                }
            }
            Ok(true)
        }
        Pausing::ResumeAll => {
            if pause_of(outbox, on, ALL).await?.is_none() {
                return Ok(false);
            }
            end(outbox, on, ALL).await?;
            let sql = outbox.by_text().end_pauses.of(on.dialect());
            on.texts(sql, &json!([WITH_ALL]).to_string()).await?;
            Ok(true)
        }
    }
}

/// Keeps all relays from calling the handlers of a topic for `left`. Never shortens an existing wait.
pub(crate) async fn wait(
    outbox: &Prepared,
    on: &mut On<'_>,
    unavailable: &Unavailable,
    left: Duration,
) -> Result<(), sqlx::Error> {
    let left = match on.dialect() {
        Dialect::Sqlite => micros(left) / 1_000,
        _ => micros(left),
    };
    let asked = json!([wait_of(&unavailable.topic), told(unavailable), left]);
    let sql = outbox.by_text().wait.of(on.dialect());
    on.texts(sql, &asked.to_string()).await.map(drop)
}

/// Pauses a topic. Returns false if it was already paused.
async fn pause(
    outbox: &Prepared,
    on: &mut On<'_>,
    topic: &str,
    reason: Option<&str>,
) -> Result<bool, sqlx::Error> {
    let (statements, asked) = (outbox.by_text(), json!([topic, reason]).to_string());
    if on.dialect() != Dialect::Mysql {
        let paused = on.texts(statements.pause.of(on.dialect()), &asked).await?;
        return Ok(!paused.is_empty());
    }
    match on.texts(&statements.pause_first, &asked).await {
        Err(error) if is_duplicate(&error) => Ok(false),
        paused => paused.map(|_| true),
    }
}

/// Reads a topic's pause, and locks it until the transaction ends.
pub(super) async fn pause_of(
    outbox: &Prepared,
    on: &mut On<'_>,
    topic: &str,
) -> Result<Option<Pause>, sqlx::Error> {
    let sql = outbox.by_text().lock_pause.of(on.dialect());
    let row = on.texts(sql, &json!([topic]).to_string()).await?;
    let pause = |row: &String| match reason(row).as_deref() {
        Some(WITH_ALL) => Pause::WithAll,
        _ => Pause::ByItself,
    };
    Ok(row.first().map(pause))
}

/// Reads why a topic is paused.
pub(super) fn reason(row: &str) -> Option<String> {
    let [reason]: [Option<String>; 1] = serde_json::from_str(row).unwrap_or_default();
    reason
}

async fn end(outbox: &Prepared, on: &mut On<'_>, topic: &str) -> Result<(), sqlx::Error> {
    let sql = outbox.by_text().end_pause.of(on.dialect());
    on.texts(sql, &json!([topic]).to_string()).await.map(drop)
}
