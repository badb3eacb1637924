//! Messages from plain SQL and from Rust share one order.

use std::sync::{Arc, Mutex};

use outbox::State;
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, change},
    eventually, on_every_database, relay,
    wait::{HARDLY_EVER, LONG, secs},
};
use uuid::Uuid;

on_every_database! {
    all: [
        a_published_message_waits_for_an_earlier_plain_row_with_two_relays,
        a_published_message_waits_for_a_backlog_of_plain_rows,
        plain_rows_of_two_versions_keep_their_order,
        plain_rows_with_equal_times_and_random_ids_keep_their_order,
        a_plain_row_keeps_its_dedup_key_in_a_lane,
    ],
    postgres: [a_published_message_waits_for_a_plain_row_that_a_killed_relay_had_claimed]
    sqlite: [a_published_message_waits_for_a_plain_row_that_a_killed_relay_had_claimed]
}

/// The start of an INSERT that sets the topic, the key, the payload and `more` columns.
fn insert(db: &Db, more: &str) -> String {
    let key = db.pick("key", "`key`", "key");
    format!("INSERT INTO outbox (topic, {key}, payload{more}) VALUES")
}

/// The topic, the key and the payload of a change, as SQL literals.
fn values(topic: &str, account: &str, number: u32) -> String {
    format!(r#"'{topic}', '{account}', '{{"account":"{account}","number":{number}}}'"#)
}

async fn a_published_message_waits_for_an_earlier_plain_row_with_two_relays(db: Db) {
    let judge = Judge::content();
    let first = relay!(db, ACCOUNTS, judge).spawn();
    let second = relay!(db, ACCOUNTS, judge).spawn();
    let holders = format!(
        "SELECT count(DISTINCT holder) FROM outbox_lanes WHERE topic = 'lab.account' AND held_until > {}",
        db.now()
    );
    eventually(LONG * 2, || db.scalar(&holders), |holders| *holders == 2).await;
    for account in (0..32).map(|n| format!("account {n}")) {
        let row = values("lab.account", &account, 1);
        db.execute(&format!("{} ({row})", insert(&db, ""))).await;
        change(&db, &[&account], 2..=2).await;
    }
    eventually(LONG, async || judge.count(), |count| *count == 64).await;
    first.shutdown().await.expect("stops");
    second.shutdown().await.expect("stops");
    for (account, done) in judge.done() {
        assert_eq!(done, [1, 2], "{account}");
    }
}

/// The backlog is larger than the number of rows that get their lanes at a time. Its key is not in the lane of `a`, so that
/// lane has only the published message until the whole backlog has its lanes.
async fn a_published_message_waits_for_a_backlog_of_plain_rows(db: Db) {
    let others = (1..=1_200).map(|n| values("lab.account", "42", n));
    let rows: Vec<_> = others.chain([values("lab.account", "a", 1)]).collect();
    db.execute(&format!("{} ({})", insert(&db, ""), rows.join("), (")))
        .await;
    change(&db, &["a"], 2..=2).await;
    let judge = Judge::content();
    let counts = relay!(db, ACCOUNTS, judge).drain().await.expect("drains");
    assert_eq!(counts.delivered, 1_202, "{counts:?}");
    assert_eq!(judge.done()["a"], [1, 2]);
}

/// A relay from before the topic was ordered has claimed the second message, and has then been killed. The claim that takes the
/// first message would also take the third, unless it stops at the claimed row.
async fn a_published_message_waits_for_a_plain_row_that_a_killed_relay_had_claimed(db: Db) {
    change(&db, &["a"], 1..=1).await;
    db.execute(&format!(
        "{} ({}, 'processing', 1, 1, {}, {})",
        insert(
            &db,
            ", state, attempts, unsettled, fencing_token, leased_until"
        ),
        values("lab.account", "a", 2),
        db.uuid(Uuid::new_v4()),
        db.ahead(HARDLY_EVER)
    ))
    .await;
    change(&db, &["a"], 3..=3).await;
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.count(), |count| *count >= 1).await;
    db.execute(&format!(
        "UPDATE outbox SET leased_until = {} WHERE lane = 0",
        db.ago(secs(1))
    ))
    .await;
    eventually(LONG, async || judge.count(), |count| *count == 3).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.done()["a"], [1, 2, 3]);
}

#[outbox::message(topic = "lab.entry", ordered)]
struct OldEntry {
    #[outbox(key)]
    account: String,
    number: u32,
}

#[outbox::message(topic = "lab.entry", version = 2, from = OldEntry, ordered)]
struct Entry {
    #[outbox(key)]
    account: String,
    number: u32,
}

impl From<OldEntry> for Entry {
    fn from(OldEntry { account, number }: OldEntry) -> Self {
        Self { account, number }
    }
}

type Numbers = Arc<Mutex<Vec<u32>>>;

#[outbox::handler]
async fn record(entry: Entry, State(numbers): State<Numbers>) {
    numbers.lock().expect("not poisoned").push(entry.number);
}

static ENTRIES: outbox::Router<Numbers> = outbox::router![record];

/// In the index, the first row comes after all the others, because its version is higher.
async fn plain_rows_of_two_versions_keep_their_order(db: Db) {
    let row = |number| {
        let version = if number == 0 { 2 } else { 1 };
        format!("({}, {version})", values("lab.entry", "a", number))
    };
    let rows: Vec<_> = (0..=1_101).map(row).collect();
    db.execute(&format!("{} {}", insert(&db, ", version"), rows.join(", ")))
        .await;
    let numbers = Numbers::default();
    relay!(db, ENTRIES, numbers).drain().await.expect("drains");
    let numbers = numbers.lock().expect("not poisoned").clone();
    assert_eq!(numbers, Vec::from_iter(0..=1_101));
}

async fn plain_rows_with_equal_times_and_random_ids_keep_their_order(db: Db) {
    let mut tx = db.begin().await;
    for number in 1..=50 {
        let (row, id) = (values("lab.account", "a", number), db.uuid(Uuid::new_v4()));
        let time = db.pick("now()", "'2020-01-01 00:00:00'", "1577836800000");
        let insert = insert(&db, ", id, available_at");
        tx.execute(&format!("{insert} ({row}, {id}, {time})")).await;
    }
    tx.commit().await;
    let judge = Judge::content();
    relay!(db, ACCOUNTS, judge).drain().await.expect("drains");
    assert_eq!(judge.done()["a"], Vec::from_iter(1..=50));
}

async fn a_plain_row_keeps_its_dedup_key_in_a_lane(db: Db) {
    let skip = db.pick(
        "ON CONFLICT DO NOTHING",
        "ON DUPLICATE KEY UPDATE `attempts` = `attempts`",
        "ON CONFLICT DO NOTHING",
    );
    let row = values("lab.account", "a", 1);
    let once = format!("{} ({row}, 'once') {skip}", insert(&db, ", dedup_key"));
    let judge = Judge::content();
    let relay = relay!(db, ACCOUNTS, judge; keep_delivered(true));
    for _ in 0..2 {
        db.execute(&once).await;
        relay.drain().await.expect("drains");
    }
    assert_eq!(judge.done()["a"], [1]);
    assert_eq!(db.count("1 = 1").await, 1);
}
