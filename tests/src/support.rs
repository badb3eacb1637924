//! Helpers that the programs of the conformance suite share.

use outbox::{
    Relay,
    inbox::Inbox,
    relay::{Counts, Health, RelayHandle},
};
use uuid::Uuid;

use crate::{
    Db, Recorder, Row, each, eventually, relay,
    team::{PLAIN, Team},
    wait::{LONG, secs, within},
};

/// Waits until the row is deleted, which happens when it is delivered.
pub async fn delivered(db: &Db, id: Uuid) {
    eventually(LONG, || db.row(id), Option::is_none).await;
}

/// Waits until the outbox is empty.
pub async fn all_delivered(db: &Db) {
    // The limit applies to each step of progress, so that a large backlog on a busy machine does not exceed it. A fan-out
    // makes progress by adding rows.
    let mut left = db.count("1 = 1").await;
    while left > 0 {
        left = eventually(LONG, || db.count("1 = 1"), |rows| *rows != left).await;
    }
}

/// Waits until `rows` rows are left.
pub async fn rows_left(db: &Db, rows: i64) {
    eventually(LONG, || db.count("1 = 1"), |left| *left == rows).await;
}

/// Waits until `rows` rows have this topic, or this `topic@subscriber`.
pub async fn rows_at(db: &Db, place: &str, rows: i64) {
    let (topic, subscriber) = match place.split_once('@') {
        Some((topic, "")) => (topic, "(unnamed)"),
        named => named.unwrap_or((place, "")),
    };
    let condition = format!("topic = '{topic}' AND subscriber = '{subscriber}'");
    eventually(LONG, || db.count(&condition), |there| *there == rows).await;
}

/// Lets a relay deliver all due messages. A drain waits for no poll and no lease, so the limit only has to catch a hang, and it can
/// leave room for thousands of messages on a busy machine.
pub async fn drained<S: Send + Sync + 'static>(relay: &Relay<S>) -> Counts {
    within(LONG * 4, relay.drain()).await.expect("drains")
}

/// Waits until the row is in this state.
pub async fn in_state(db: &Db, id: Uuid, state: &str) -> Row {
    until(db, id, |row| row.state == state).await
}

/// Waits until the row satisfies the condition.
pub async fn until(db: &Db, id: Uuid, condition: impl Fn(&Row) -> bool) -> Row {
    let row = eventually(
        LONG,
        || db.row(id),
        |row| row.as_ref().is_some_and(&condition),
    )
    .await;
    row.expect("the row is there, or the wait had not ended")
}

/// Returns the row, which must exist.
pub async fn row(db: &Db, id: Uuid) -> Row {
    db.row(id).await.expect("the row is there")
}

/// Expires all leases, so that a relay which starts now need not wait for them. Not for ordered topics.
pub async fn expire_leases(db: &Db) {
    let past = db.ago(secs(1));
    db.execute(&format!(
        "UPDATE outbox SET leased_until = {past} WHERE state = 'processing'"
    ))
    .await;
}

/// Inserts a task whose last two claims expired without being settled.
pub async fn insert_expired(db: &Db, name: &str) -> Uuid {
    let (token, expired) = (db.uuid(Uuid::new_v4()), db.ago(secs(1)));
    let columns = [
        ("state", "'processing'"),
        ("attempts", "2"),
        ("unsettled", "2"),
        ("fencing_token", token.as_str()),
        ("leased_until", expired.as_str()),
    ];
    insert(db, name, &columns).await
}

/// Inserts a task by plain SQL, with these columns in addition to `payload`, and returns its id.
pub async fn insert(db: &Db, name: &str, columns: &[(&str, &str)]) -> Uuid {
    let id = Uuid::now_v7();
    let (mut names, mut values) = (String::new(), String::new());
    let topic = [("topic", "'lab.task'")];
    let default = columns.iter().all(|(column, _)| *column != "topic");
    let topic = topic.iter().filter(|_| default);
    for (column, value) in topic.chain(columns) {
        names.push_str(&format!(", \"{column}\""));
        values.push_str(&format!(", {value}"));
    }
    db.execute(&format!(
        "INSERT INTO outbox (id, payload{names}) \
         VALUES ({}, '{{\"name\":\"{name}\",\"number\":0}}'{values})",
        db.uuid(id)
    ))
    .await;
    id
}

/// Inserts the other records that a relay purges, dated 1980: a discard note, a journal entry and an inbox entry. Returns the query
/// that counts how many of them are left.
pub async fn old_traces(db: &Db) -> &'static str {
    let dead = insert(db, "old", &[("state", "'dead'")]).await;
    let discarded = each!(db, pool => db.outbox().dead_letters(pool).discard(dead, "old").await);
    assert!(discarded.expect("discards"));
    let mut tx = db.begin().await;
    let received = Inbox::new("old").receive("old", &mut tx).await;
    assert!(received.expect("receives").is_first());
    tx.commit().await;
    for (table, time) in [
        ("outbox_discarded", "discarded_at"),
        ("outbox_journal", "at"),
        ("outbox_inbox", "handled_at"),
    ] {
        db.execute(&format!("UPDATE {table} SET {time} = '1980-01-01'"))
            .await;
    }
    "SELECT (SELECT count(*) FROM outbox_discarded) + (SELECT count(*) FROM outbox_journal) \
     + (SELECT count(*) FROM outbox_inbox)"
}

/// The names of the messages that handlers received, sorted.
pub fn names(recorder: &Recorder) -> Vec<String> {
    let mut names: Vec<_> = recorder.calls().into_iter().map(|call| call.name).collect();
    names.sort();
    names
}

/// Waits until the relay's health reports a problem that contains this text.
pub async fn troubled(relay: &RelayHandle, text: &str) {
    let says = |health: &Health| match health {
        Health::Degraded(troubles) => troubles
            .iter()
            .any(|trouble| trouble.to_string().contains(text)),
        _ => false,
    };
    eventually(LONG, async || relay.health(), says).await;
}

/// The subscribers of all topics, as `topic@subscriber`.
pub async fn subscribers(db: &Db) -> Vec<String> {
    let listed = each!(db, pool => db.outbox().subscribers(pool).await).expect("lists");
    listed
        .into_iter()
        .map(|subscriber| subscriber.place)
        .collect()
}

/// Builds a relay with an unnamed handler and drops it. The topic's first named subscriber then also subscribes that handler.
pub async fn record_an_unnamed_handler(db: &Db) {
    drop(relay!(db, PLAIN, Team::succeeding()));
}

/// Pauses a topic, and returns whether that changed anything.
pub async fn pause(db: &Db, topic: &str) -> bool {
    let paused = each!(db, pool => db.outbox().pause(pool, topic, Some("a bad release")).await);
    paused.expect("pauses")
}

/// Resumes a topic, and returns whether it was paused.
pub async fn resume(db: &Db, topic: &str) -> bool {
    each!(db, pool => db.outbox().resume(pool, topic).await).expect("resumes")
}

/// With snapshot isolation, a transaction fails if it locks a row that is newer than its snapshot. Requires that error there, and
/// returns the result elsewhere.
pub async fn unless_snapshot_is_stale<T>(db: &Db, result: Result<T, outbox::Error>) -> Option<T> {
    if !db.has_snapshot_isolation().await {
        return Some(result.expect("succeeds"));
    }
    let error = result.map(drop).expect_err("the snapshot is stale");
    assert!(error.is_retryable(), "{error}");
    None
}
