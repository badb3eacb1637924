//! Payload nesting is limited to the depth that the relay can parse and the database can store.

use outbox_tests::{Db, on_every_database};
use serde_json::{Value, value::RawValue};
use uuid::Uuid;

use super::{Deep, Notes, Raw, drain, letters};
use crate::support::{delivered, insert, row};

on_every_database! {
    all: [
        payload_depth_is_limited_to_what_a_relay_can_decode,
        a_corrected_payload_has_the_same_limits,
        raw_payload_depth_is_limited_to_what_the_database_can_store,
    ],
    // MariaDB cannot store such a row.
    postgres: [a_row_nested_too_deeply_is_dead_lettered_with_the_reason],
    sqlite: [a_row_nested_too_deeply_is_dead_lettered_with_the_reason],
}

/// Returns JSON arrays nested `depth` levels deep.
fn lists(depth: usize) -> String {
    format!("{}{}", "[".repeat(depth), "]".repeat(depth))
}

fn nested(depth: usize) -> Deep {
    // The message itself is the first level. Each list holds other items besides the next list, including strings that look like
    // lists.
    let mut value = Value::Null;
    for level in 1..depth {
        value = match level % 2 {
            0 => serde_json::json!([value, "[[[", []]),
            _ => serde_json::json!({"\"]{": value}),
        };
    }
    Deep { value }
}

/// The maximum depth of a payload that a relay can read.
async fn deepest(db: &Db) -> usize {
    match db {
        Db::Postgres(_) | Db::Sqlite(_) => 127,
        Db::Mysql(_) => match db.scalar("SELECT VERSION() LIKE '%MariaDB%'").await {
            1 => 31,
            _ => 100,
        },
    }
}

fn assert_too_deep(error: &outbox::Error, depth: usize, limit: usize) {
    let text = error.to_string();
    assert!(error.is_invalid() && error.invalid().is_some(), "{error}");
    for number in [depth, limit] {
        assert!(text.contains(&format!(" {number} ")), "{number}: {error}");
    }
}

async fn payload_depth_is_limited_to_what_a_relay_can_decode(db: Db) {
    let (limit, notes) = (deepest(&db).await, Notes::default());
    let mut tx = db.begin().await;
    let mut published = Vec::new();
    for depth in [1, 2, 30, 31, 32, 99, 100, 101, 126, 127, 128, 129, 1_000] {
        let message = nested(depth);
        match db.outbox().publish(&message, &mut tx).await {
            Ok(_) => published.push((depth, message.value.to_string())),
            Err(error) => {
                assert!(depth > limit, "{depth}: {error}");
                assert_too_deep(&error, depth, limit);
            }
        }
    }
    tx.commit().await;
    assert_eq!(published.last().expect("some").0, limit);
    assert_eq!(drain(&db, &notes).await, published.len() as u64);
    let mut seen = notes.take();
    seen.sort_by_key(String::len);
    assert!(published.iter().map(|(_, text)| text).eq(&seen));
}

async fn a_corrected_payload_has_the_same_limits(db: Db) {
    let (limit, notes) = (deepest(&db).await, Notes::default());
    let id: Uuid = insert(
        &db,
        "dead",
        &[("topic", "'payloads.deep'"), ("state", "'dead'")],
    )
    .await;
    let before = row(&db, id).await;
    let text = |depth| serde_json::to_string(&nested(depth)).expect("it serializes");
    for depth in [limit + 1, 128, 5_000] {
        let typed = letters(&db)
            .redrive_with(id, &nested(depth.min(1_000)))
            .await;
        assert_too_deep(&typed.expect_err("too deep"), depth.min(1_000), limit);
        let json = match depth {
            5_000 => lists(depth),
            _ => text(depth),
        };
        let error = letters(&db).redrive_with_json(id, &json).await;
        assert_too_deep(&error.expect_err("too deep"), depth, limit);
    }
    assert_eq!(row(&db, id).await, before, "nothing was written");
    assert!(
        letters(&db)
            .redrive_with_json(id, &text(limit))
            .await
            .expect("redrives")
    );
    assert_eq!(drain(&db, &notes).await, 1);
    assert_eq!(notes.take(), [nested(limit).value.to_string()]);
}

async fn raw_payload_depth_is_limited_to_what_the_database_can_store(db: Db) {
    let raw = |depth: usize| Raw {
        value: RawValue::from_string(lists(depth - 1)).expect("JSON"),
    };
    let (most, notes) = (db.pick("1000", "31", "1000"), Notes::default());
    let most = match deepest(&db).await {
        100 => 100,
        _ => most.parse().expect("a number"),
    };
    let mut tx = db.begin().await;
    // The parser's depth limit does not apply to a part that is left unparsed.
    let kept = db
        .outbox()
        .publish(&raw(most), &mut tx)
        .await
        .expect("it can be stored");
    let error = db.outbox().publish(&raw(100_000), &mut tx).await;
    let error = error.expect_err("no database takes this");
    assert!(
        error.is_invalid() && error.to_string().contains(" 100000 "),
        "{error}"
    );
    tx.commit().await;
    assert_eq!(drain(&db, &notes).await, 1);
    delivered(&db, kept.id).await;
    assert_eq!(notes.take(), [lists(most - 1)]);
}

async fn a_row_nested_too_deeply_is_dead_lettered_with_the_reason(db: Db) {
    let id = Uuid::now_v7();
    let (row_id, payload) = (db.uuid(id), serde_json::to_string(&nested(128)));
    let payload = payload.expect("it serializes");
    db.execute(&format!(
        "INSERT INTO outbox (id, topic, payload) VALUES ({row_id}, 'payloads.deep', '{payload}')"
    ))
    .await;
    assert_eq!(drain(&db, &Notes::default()).await, 0);
    let dead = row(&db, id).await;
    let texts = dead.texts();
    assert!(
        texts[0].contains("nested more than 127 levels deep"),
        "{texts:?}"
    );
}
