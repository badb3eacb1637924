//! The command shows the library's diagnosis, and its suggestions work.

use outbox_tests::{Db, wait::secs};

use crate::{outbox, settled, waiting};

/// The value of `blocked_key` for the key `a`, whose lane is 1.
const HASH: &str = "-5808556873153909620";

#[tokio::test]
async fn a_key_behind_a_dead_letter_of_its_group_is_shown_as_dead() {
    let db = Db::sqlite().await;
    db.execute("INSERT INTO outbox_topics (topic, ordered, order_group) VALUES ('placed', true, 'orders'), ('paid', true, 'orders')").await;
    db.execute(&format!(
        "INSERT INTO outbox (topic, key, payload, state, lane, blocked_key, available_at) \
         VALUES ('placed', 'a', '1', 'dead', 1, {HASH}, {}), ('paid', 'a', '1', 'pending', 1, {HASH}, {})",
        db.ago(secs(7_200)),
        db.ago(secs(60))
    ))
    .await;
    let keys = outbox(&db, &["keys", "paid"]).await;
    for text in ["a    dead ", "outbox pass-over placed a"] {
        assert!(keys.ok().contains(text), "{}", keys.shown());
    }
    db.remove().await;
}

#[tokio::test]
async fn the_suggested_command_ends_an_ordered_backoff() {
    let db = Db::sqlite().await;
    let id = waiting(&db, "paid", &db.ago(secs(60))).await.to_string();
    db.execute(&format!(
        "UPDATE outbox SET key = 'a', lane = 1, blocked_key = {HASH}, attempts = 1, retry_at = {}",
        db.ahead(secs(3_600))
    ))
    .await;
    let hint = format!("outbox reschedule {id} --now");
    assert!(outbox(&db, &["show", &id]).await.ok().contains(&hint));
    outbox(&db, &["reschedule", &id, "--now"]).await.ok();
    assert!(!outbox(&db, &["show", &id]).await.ok().contains(&hint));
    db.remove().await;
}

#[tokio::test]
async fn an_unexplained_backlog_is_late() {
    let db = Db::sqlite().await;
    waiting(&db, "paid", &db.ago(secs(7_230))).await;
    let routes = r#"[{"topic":"paid","subscriber":"","version":1,"sealed":false,"share":0}]"#;
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, seen_at) VALUES ({}, '{routes}', {})",
        db.uuid(uuid::Uuid::now_v7()),
        db.ahead(secs(600))
    ))
    .await;
    let stats = outbox(&db, &["stats"]).await;
    assert!(stats.ok().contains("late: the oldest"), "{}", stats.shown());
    db.remove().await;
}

#[tokio::test]
async fn a_listed_reason_can_be_redriven() {
    let db = Db::sqlite().await;
    for error in ["order 1: 404", "order 2: 404", "order 2: 500"] {
        settled(&db, "dead", "paid", "a", error).await;
    }
    let reason = "order <id>: 404";
    let reasons = outbox(&db, &["dead", "reasons"]).await;
    assert!(reasons.ok().contains(reason), "{}", reasons.shown());
    let redrive = ["dead", "redrive", "--with-reason", reason, "--yes"];
    assert_eq!(outbox(&db, &redrive).await.ok(), "2 messages redriven\n");
    db.remove().await;
}

#[tokio::test]
async fn keys_that_differ_only_in_spaces_look_different() {
    let db = Db::sqlite().await;
    let id = settled(&db, "dead", "paid", "cust-3 ", "no")
        .await
        .to_string();
    db.execute("UPDATE outbox SET lane = 8, blocked_key = 7")
        .await;
    let shows = async |args: &[&str]| _ = outbox(&db, args).await.has(r#""cust-3 ""#);
    shows(&["keys", "paid"]).await;
    shows(&["dead", "list"]).await;
    shows(&["dead", "show", &id]).await;
    shows(&["show", &id]).await;
    outbox(&db, &["dead", "redrive", "--key", "cust-3 ", "--yes"])
        .await
        .ok();
    shows(&["journal"]).await;
    db.remove().await;
}
