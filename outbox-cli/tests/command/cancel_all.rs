//! `outbox cancel --topic --all`.

use outbox_tests::{
    Db, Gate,
    accounts::{ACCOUNTS, Judge, block_keys, change},
    eventually, on_every_database, relay,
    wait::{LONG, millis, secs},
};

use crate::{Ran, outbox, settled, waiting};

on_every_database! {
    all: [a_backlog_is_cancelled_without_its_delayed_messages],
    unpooled: [blocking_messages_are_cancelled_last, a_message_in_flight_is_spared],
    sqlite: [nothing_is_deleted_without_all_and_a_confirmation],
}

async fn cancel(db: &Db, topic: &str, options: &[&str]) -> Ran {
    let args = ["cancel", "--all", "--yes", "--topic", topic];
    outbox(db, &[&args, options].concat()).await
}

async fn a_backlog_is_cancelled_without_its_delayed_messages(db: Db) {
    let later = db.ahead(secs(3_600));
    db.insert_tasks("a", 450).await;
    let delayed = waiting(&db, "a", &later).await;
    db.execute(&format!(
        "INSERT INTO outbox (topic, subscriber, payload, attempts, available_at) \
         VALUES ('a', '', '1', 1, {later}), ('a', 'mailer', '1', 1, {later}), ('a', 'search', '1', 1, {later})"
    ))
    .await;
    waiting(&db, "a.b", db.now()).await;
    for state in ["dead", "delivered"] {
        settled(&db, state, "a", "k", "refused").await;
    }
    cancel(&db, "a", &["--dry-run"])
        .await
        .has("453 messages would be cancelled");
    assert_eq!(
        cancel(&db, "a@mailer", &[]).await.ok(),
        "1 message cancelled\n"
    );
    cancel(&db, "a", &["--as", "ann"])
        .await
        .has("452 messages cancelled");
    let entry = &outbox(&db, &["journal", "--json"]).await.json()["entries"][0];
    assert_eq!(
        ["action", "topic", "operator"].map(|name| &entry[name]),
        ["cancel", "a", "ann"]
    );
    assert_eq!(entry["count"], 452);

    assert!(
        cancel(&db, "a", &[])
            .await
            .fails(3)
            .contains("--include-delayed")
    );
    assert!(db.row(delayed).await.is_some());
    cancel(&db, "a", &["--include-delayed"]).await.ok();
    assert!(db.row(delayed).await.is_none());
    assert_eq!(db.count("true").await, 3);
}

async fn blocking_messages_are_cancelled_last(db: Db) {
    block_keys(&db, 2_100).await;
    cancel(&db, "lab.account", &["--limit", "4200"]).await.ok();
    assert_eq!(db.count("attempts = 1").await, 2_100);
    cancel(&db, "lab.account", &[]).await.has("1,050 messages");
    assert_eq!(db.count("state = 'pending'").await, 0);
}

async fn a_message_in_flight_is_spared(db: Db) {
    let gate = Gate::closed();
    let judge = Judge::gated(&gate, millis(0));
    change(&db, &["a"], 1..=1).await;
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    eventually(LONG, async || judge.is_running("a"), |runs| *runs).await;
    cancel(&db, "lab.account", &[]).await.fails(3);
    gate.open();
    relay.shutdown().await.expect("stops");
    assert_eq!(judge.count(), 1);

    change(&db, &["a", "b"], 2..=3).await;
    cancel(&db, "lab.account", &[]).await.has("4 messages");
    assert_eq!(db.count("true").await, 0);
}

async fn nothing_is_deleted_without_all_and_a_confirmation(db: Db) {
    let id = waiting(&db, "a", db.now()).await.to_string();
    for (args, hint) in [
        (&["--topic", "a", "--yes"][..], "--all"),
        (&["--topic", "a", "--all"], "add --yes"),
        (&["--all", "--yes"], "--topic"),
        (&["--topic", "*", "--all", "--yes"], "topic"),
        (
            &["--topic", "a", "--dedup-key", "k", "--all", "--yes"],
            "cannot be used",
        ),
        (
            &["--topic", "a", "--dedup-key", "k", "--dry-run"],
            "cannot be used",
        ),
        (&[&id, "--dry-run"], "cannot be used"),
    ] {
        let ran = outbox(&db, &[&["cancel"], args].concat()).await;
        assert!(ran.fails(2).contains(hint), "{}", ran.shown());
    }
    assert_eq!(db.count("true").await, 1);
}
