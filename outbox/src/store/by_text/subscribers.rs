//! Fans messages out to subscribers, and maintains the list of subscribers.

use serde_json::json;
use uuid::Uuid;

#[cfg(any(feature = "mysql", feature = "sqlite"))]
use super::super::subscribers::{Fresh, InOrder};
use super::{
    super::{
        DbTime, Dialect, On, Prepared, Subscribing,
        admin::pauses::{ALL, WITH_ALL},
    },
    Worded,
    pauses::{pause_of, reason},
};
#[cfg(any(feature = "mysql", feature = "sqlite"))]
use crate::lane::topic_of;
use crate::subscriber::{FENCE, place};

/// Moves these messages to the first subscriber, and gives each other subscriber a copy. `from` is the topic or lane that they are in.
/// Returns `None`, and leaves the messages waiting, if the topic has no subscribers.
#[cfg(any(feature = "mysql", feature = "sqlite"))]
pub(crate) async fn hand_out(
    outbox: &Prepared,
    on: &mut On<'_>,
    from: &str,
    messages: &[Fresh],
) -> Result<Option<u64>, sqlx::Error> {
    let names = subscribers_of(outbox, on, topic_of(from)).await?;
    let Some((first, others)) = names.split_first() else {
        return Ok(None);
    };
    if messages.is_empty() {
        return Ok(Some(0));
    }
    end_replacing(outbox, on, messages).await?;
    let copies = messages.iter().flat_map(|(id, _)| {
        let place = |name: &String| place(from, name);
        others
            .iter()
            .map(move |name| (*id, copy_of(*id), place(name)))
    });
    let copies = copies.map(|(id, copy, place)| json!([on.id(id), on.id(copy), place, id, 1]));
    let copies: Vec<_> = copies.collect();
    if !copies.is_empty() {
        ask(on, &outbox.by_text().copy, &json!(copies)).await?;
    }
    let (to, ids) = (place(from, first), messages.iter().map(|(id, _)| *id));
    let ids: Vec<_> = ids.collect();
    if messages.iter().any(|(_, has_dedup_key)| *has_dedup_key) {
        drop_repeated(outbox, on, &to, &ids).await?;
    }
    move_to(outbox, on, &to, &ids).await?;
    Ok(Some(messages.len() as u64))
}

/// Fans out the next rows of an ordered topic. Returns their number, including those that were moved to a blocked key's queue.
#[cfg(any(feature = "mysql", feature = "sqlite"))]
pub(crate) async fn hand_out_in_order(
    outbox: &Prepared,
    on: &mut On<'_>,
    next: InOrder,
) -> Result<u64, sqlx::Error> {
    let mut messages = 0;
    for (line, ids) in next.held_up {
        move_to(outbox, on, &line, &ids).await?;
        messages += ids.len() as u64;
    }
    for (lane, fresh) in next.fresh {
        let handed_out = hand_out(outbox, on, &lane, &fresh).await?;
        messages += handed_out.unwrap_or_default();
    }
    Ok(messages)
}

/// Clears the dedup keys of the messages that were published with `replace`. Otherwise, a subscriber that still has an earlier message
/// with the same dedup key would not get the newer one.
pub(crate) async fn end_replacing(
    outbox: &Prepared,
    on: &mut On<'_>,
    messages: &[(Uuid, bool)],
) -> Result<(), sqlx::Error> {
    let keyed = messages.iter().filter(|(_, has_dedup_key)| *has_dedup_key);
    let ids: Vec<_> = keyed.map(|(id, _)| on.id(*id)).collect();
    if !ids.is_empty() {
        ask(on, &outbox.by_text().end_replacing, &json!(ids)).await?;
    }
    Ok(())
}

/// Deletes each of these messages whose dedup key the subscriber `to` still has.
pub(crate) async fn drop_repeated(
    outbox: &Prepared,
    on: &mut On<'_>,
    to: &str,
    ids: &[Uuid],
) -> Result<(), sqlx::Error> {
    ask_for(on, &outbox.by_text().drop_repeated, to, ids).await
}

/// Moves these messages by setting their `topic` column to `to`.
pub(crate) async fn move_to(
    outbox: &Prepared,
    on: &mut On<'_>,
    to: &str,
    ids: &[Uuid],
) -> Result<(), sqlx::Error> {
    ask_for(on, &outbox.by_text().move_to, to, ids).await
}

async fn ask_for(
    on: &mut On<'_>,
    sql: &Worded,
    place: &str,
    ids: &[Uuid],
) -> Result<(), sqlx::Error> {
    let ids: Vec<_> = ids.iter().map(|id| on.id(*id)).collect();
    ask(on, sql, &json!([place, ids])).await.map(drop)
}

/// Selects the rows among `ids` that were published in a period. Returns each row's id, with the id of the original message.
pub(crate) async fn published_as(
    outbox: &Prepared,
    on: &mut On<'_>,
    ids: &[Uuid],
    time: (DbTime, Option<DbTime>),
) -> Result<Vec<(Uuid, Uuid)>, sqlx::Error> {
    let dialect = on.dialect();
    let bound = |time: DbTime| match dialect {
        Dialect::Sqlite => time.ceil_millis(),
        Dialect::Mysql | Dialect::Postgres => time.micros(),
    };
    let (since, until) = (bound(time.0), time.1.map(bound));
    let listed: Vec<_> = ids.iter().map(|id| on.id(*id)).collect();
    let asked = json!([since, listed, until]);
    let rows = ask(on, &outbox.by_text().published_as, &asked).await?;
    let rows = rows.iter().map(|row| {
        let row = serde_json::from_str(row);
        row.map_err(|error| sqlx::Error::Decode(error.into()))
    });
    rows.collect()
}

/// Creates the id of a copy. It begins with the same timestamp as the message's id, so that the two sort next to each other.
pub(crate) fn copy_of(id: Uuid) -> Uuid {
    let mut bytes = *Uuid::new_v4().as_bytes();
    bytes[..8].copy_from_slice(&id.as_bytes()[..8]);
    Uuid::from_bytes(bytes)
}

/// Makes one change in the open transaction, and returns the number of subscribers or messages that it affected.
pub(crate) async fn change_subscribers(
    outbox: &Prepared,
    on: &mut On<'_>,
    change: &Subscribing<'_>,
) -> Result<u64, sqlx::Error> {
    let statements = outbox.by_text();
    match *change {
        Subscribing::Join {
            topic,
            name,
            all_have_names,
        } => join(outbox, on, topic, name, all_have_names).await,
        Subscribing::Leave {
            topic,
            name,
            in_order,
        } => {
            pause_of(outbox, on, ALL).await?;
            ask(on, &statements.lock_pause, &json!([topic])).await?;
            let before = subscribers_of(outbox, on, topic).await?;
            ask(on, &statements.unsubscribe, &json!([topic, name])).await?;
            let mut after = subscribers_of(outbox, on, topic).await?;
            if after == [""] && !in_order {
                // If the unnamed handler is the only one, it needs no subscription.
                ask(on, &statements.unsubscribe, &json!([topic, ""])).await?;
                after.clear();
            }
            let gone: Vec<_> = before.iter().filter(|name| !after.contains(name)).collect();
            end_pauses(outbox, on, topic, &gone, after.is_empty()).await?;
            Ok(gone.len() as u64)
        }
        Subscribing::Copy { messages, to } => {
            let copies = messages
                .iter()
                .map(|(id, message)| json!([on.id(*id), on.id(copy_of(*id)), to, message, 0]));
            let copies: Vec<_> = copies.collect();
            ask(on, &statements.copy, &json!(copies)).await?;
            Ok(messages.len() as u64)
        }
        Subscribing::Move { ids, to } => {
            let ids = idle(outbox, on, ids).await?;
            let moved = ask(on, &statements.move_to, &json!([to, ids])).await?;
            Ok(changed(on, &ids, &moved))
        }
        Subscribing::Drop { ids } => {
            let ids = idle(outbox, on, ids).await?;
            let dropped = ask(on, &statements.drop_waiting, &json!(ids)).await?;
            Ok(changed(on, &ids, &dropped))
        }
    }
}

/// On MySQL, filters out the messages that are in flight, because a statement there does not return the rows that it changed. On the
/// other databases, returns all ids.
async fn idle(
    outbox: &Prepared,
    on: &mut On<'_>,
    ids: &[Uuid],
) -> Result<Vec<String>, sqlx::Error> {
    let ids: Vec<_> = ids.iter().map(|id| on.id(*id)).collect();
    match on.dialect() {
        Dialect::Mysql => {
            let asked = json!(ids).to_string();
            on.texts(&outbox.by_text().idle, &asked).await
        }
        _ => Ok(ids),
    }
}

/// Returns the number of changed rows.
fn changed(on: &On<'_>, asked: &[String], answers: &[String]) -> u64 {
    let rows = match on.dialect() {
        Dialect::Mysql => asked.len(),
        _ => answers.len(),
    };
    rows as u64
}

/// Ends the pauses of the subscribers that have left, and the topic's fan-out guard if none remains. If an operator had paused the
/// unnamed handler, that pause moves to the topic.
async fn end_pauses(
    outbox: &Prepared,
    on: &mut On<'_>,
    topic: &str,
    gone: &[&String],
    is_last: bool,
) -> Result<(), sqlx::Error> {
    let statements = outbox.by_text();
    let mut paused = None;
    for name in gone {
        let place = json!([place(topic, name)]);
        let row = ask(on, &statements.lock_pause, &place).await?;
        if let Some(row) = row.first() {
            ask(on, &statements.end_pause, &place).await?;
            if name.is_empty() {
                paused = Some(reason(row));
            }
        }
    }
    if gone.is_empty() || !is_last {
        return Ok(());
    }
    let paused = match paused {
        None if pause_of(outbox, on, ALL).await?.is_some() => Some(Some(WITH_ALL.to_owned())),
        paused => paused,
    };
    match paused {
        Some(reason) => ask(on, &statements.change_pause, &json!([topic, reason])).await?,
        None => ask(on, &statements.end_pause, &json!([topic])).await?,
    };
    Ok(())
}

async fn join(
    outbox: &Prepared,
    on: &mut On<'_>,
    topic: &str,
    name: &str,
    all_have_names: bool,
) -> Result<u64, sqlx::Error> {
    let statements = outbox.by_text();
    let is_listed = |names: &[String]| names.iter().any(|listed| listed == name);
    let listed = subscribers_of(outbox, on, topic).await?;
    // If the unnamed handler is the only one, it needs no subscription.
    if is_listed(&listed) || (name.is_empty() && listed.is_empty()) {
        return Ok(0);
    }
    let fence = json!([topic, FENCE]);
    ask(on, &statements.pause, &fence).await?;
    let reason = ask(on, &statements.lock_pause, &json!([topic])).await?;
    // The lock is held, so any subscriber that joined concurrently has committed and is visible.
    let listed = subscribers_of(outbox, on, topic).await?;
    if is_listed(&listed) {
        return Ok(0);
    }
    let mut new = vec![name];
    if listed.is_empty() && !all_have_names && !name.is_empty() {
        new.push("");
    }
    let rows: Vec<_> = new.iter().map(|name| json!([topic, name])).collect();
    ask(on, &statements.subscribe, &json!(rows)).await?;
    let reason = reason.first().and_then(|row| self::reason(row));
    if reason.as_deref() != Some(FENCE) {
        // An operator has paused the topic, or all topics. Carry that pause over to each new subscriber.
        for name in &new {
            let paused = json!([place(topic, name), reason]);
            ask(on, &statements.pause, &paused).await?;
        }
        ask(on, &statements.change_pause, &fence).await?;
    }
    Ok(new.len() as u64)
}

/// Lists the subscribers of a topic. Call this after selecting the messages, so that every subscriber that joined before a message was
/// published gets that message.
pub(crate) async fn subscribers_of(
    outbox: &Prepared,
    on: &mut On<'_>,
    topic: &str,
) -> Result<Vec<String>, sqlx::Error> {
    ask(on, &outbox.by_text().subscribers, &json!([topic])).await
}

async fn ask(
    on: &mut On<'_>,
    sql: &Worded,
    asked: &serde_json::Value,
) -> Result<Vec<String>, sqlx::Error> {
    let sql = sql.of(on.dialect());
    on.texts(sql, &asked.to_string()).await
}
