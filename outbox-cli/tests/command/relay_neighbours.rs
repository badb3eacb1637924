//! `outbox relay` beside the relays of other services.

use outbox::Router;
use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{TASKS, Task},
    relay, try_relay,
    wait::{LONG, secs},
};

use crate::{
    outbox,
    relay::{Running, config, hooks, topics},
    waiting,
};

on_every_database! {
    all: [
        a_second_destination_needs_a_subscriber_or_a_shared_topic,
        a_revision_that_names_a_running_destination_is_refused,
        a_pattern_that_names_a_running_destination_waits_for_the_old_revision,
    ],
    sqlite: [
        revisions_of_one_file_start_side_by_side,
        a_killed_relay_restarts_and_reports_the_overlap,
        a_pattern_leaves_the_topic_of_a_relay_that_keeps_up,
        a_pattern_subscribes_to_the_topic_of_a_relay_that_keeps_up,
        a_revision_of_a_running_pattern_starts_beside_another_service,
        a_handler_replaces_a_forward,
    ],
}

async fn registered(db: &Db, relays: i64) {
    let count = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, count, |count| *count == relays).await;
}

/// Checks that a start, a dry run and a single run all refuse the file.
async fn refusal(db: &Db, text: &str, expected: &str) {
    let file = config(&format!("[relay]\nlisten = false\n{text}"));
    let path = file.path().to_str().expect("a path");
    for mode in [&[][..], &["--dry-run"], &["--once"]] {
        let ran = outbox(db, &[&["relay", "--config", path], mode].concat()).await;
        let shown = ran.shown();
        assert!(
            shown.contains(expected) && shown.contains("[exit code 2]"),
            "{shown}"
        );
    }
}

async fn a_second_destination_needs_a_subscriber_or_a_shared_topic(db: Db) {
    let ((billing, billed), (mailer, mailed)) = (hooks().await, hooks().await);
    let file = |name: &str, options: &str, hooks: &str| {
        format!(
            "name = '{name}'\n[forward]\n'orders.placed' = {{ to = 'http.hooks' {options} }}\n{hooks}"
        )
    };
    let first = Running::start(&db, &file("billing", "", &billing));
    registered(&db, 1).await;
    refusal(&db, &file("mailer", "", &mailer), "add `shared = true`").await;

    let shared = Running::start(&db, &file("mailer", ", shared = true", &mailer));
    registered(&db, 2).await;
    shared.stop().await;
    let second = Running::start(&db, &file("mailer", ", subscriber = 'mailer'", &mailer));
    registered(&db, 2).await;
    for _ in 0..10 {
        waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    }
    let counts = async || [topics(&billed).len(), topics(&mailed).len()];
    eventually(LONG, counts, |counts| *counts == [10, 10]).await;
    for relay in [first, second] {
        let log = relay.stop().await;
        assert!(!log.contains("shared = true"), "{log}");
    }
}

async fn a_revision_that_names_a_running_destination_is_refused(db: Db) {
    let (hooks, received) = hooks().await;
    let file = |rule: &str| format!("[forward]\n'orders.placed' = {rule}\n{hooks}");
    let old = Running::start(&db, &file("'http.hooks'"));
    registered(&db, 1).await;
    refusal(&db, &file("['http.hooks']"), "`subscriber = false`").await;

    let new = Running::start(&db, &file("[{ to = 'http.hooks', subscriber = false }]"));
    registered(&db, 2).await;
    for _ in 0..10 {
        waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    }
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
    for relay in [old, new] {
        relay.stop().await;
    }
    assert_eq!(topics(&received).len(), 10);
}

/// The topic has no rows when the new revision starts, so that one finds it only later.
async fn a_pattern_that_names_a_running_destination_waits_for_the_old_revision(db: Db) {
    let (hooks, received) = hooks().await;
    let file =
        |to: &str| format!("[forward]\n'lab.task' = 'http.hooks'\n'orders.*' = {to}\n{hooks}");
    waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    let old = Running::start(&db, &file("'http.hooks'"));
    eventually(LONG, || db.count("1 = 1"), |rows| *rows == 0).await;
    let new = Running::start(&db, &file("['http.hooks']"));
    registered(&db, 2).await;
    outbox(&db, &["pause", "orders.placed"]).await.ok();
    waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    let health = || new.page("/health");
    eventually(LONG, health, |page| page.contains("subscriber = false")).await;
    let subscribers = "SELECT count(*) FROM outbox_subscribers";
    assert_eq!(db.scalar(subscribers).await, 0);

    old.stop().await;
    outbox(&db, &["resume", "orders.placed"]).await.ok();
    eventually(LONG, async || topics(&received).len(), |count| *count == 2).await;
    eventually(LONG, health, |page| page.contains("live")).await;
    new.stop().await;
}

async fn revisions_of_one_file_start_side_by_side(db: Db) {
    let (old, new) = (hooks().await.0, hooks().await.0);
    let forward = "[forward]\n'orders.placed' = 'http.hooks'\n";
    let first = Running::start(&db, &format!("{forward}{old}"));
    registered(&db, 1).await;
    for revision in [
        format!("{forward}{old}"),
        format!("{forward}{new}"),
        format!("name = 'first name'\n{forward}{old}"),
    ] {
        let second = Running::start(&db, &revision);
        registered(&db, 2).await;
        let log = second.stop().await;
        assert!(!log.contains("shared = true"), "{log}");
    }
    first.stop().await;
}

async fn a_killed_relay_restarts_and_reports_the_overlap(db: Db) {
    let forward = "[forward]\n'lab.task' = 'http.hooks'\n'lab.*' = 'http.hooks'\n";
    let text = format!("{forward}{}", hooks().await.0);
    let killed = Running::start(&db, &text);
    registered(&db, 1).await;
    killed.kill().await;
    let long_ago = db.ago(secs(3_600));
    db.execute(&format!("UPDATE outbox_relays SET seen_at = {long_ago}"))
        .await;
    let other = relay!(db, TASKS, Recorder::succeeding()).spawn();
    registered(&db, 2).await;

    let restarted = Running::start(&db, &text);
    let health = || restarted.page("/health");
    eventually(LONG, health, |page| {
        page.contains("degraded") && page.contains("run_task")
    })
    .await;
    other.shutdown().await.expect("stops");
    eventually(LONG, health, |page| page.contains("live")).await;
    restarted.stop().await;
}

async fn a_pattern_leaves_the_topic_of_a_relay_that_keeps_up(db: Db) {
    let other = relay!(db, TASKS, Recorder::succeeding()).spawn();
    registered(&db, 1).await;
    let text = format!("[forward]\n'lab.*' = 'http.hooks'\n{}", hooks().await.0);
    refusal(&db, &text, "\" = false").await;
    other.shutdown().await.expect("stops");
}

async fn a_revision_of_a_running_pattern_starts_beside_another_service(db: Db) {
    let forward = "[forward]\n'orders.placed' = 'http.hooks'\n'lab.*' = 'http.hooks'\n";
    let first = Running::start(&db, &format!("{forward}{}", hooks().await.0));
    registered(&db, 1).await;
    let other = relay!(db, TASKS, Recorder::succeeding()).spawn();
    registered(&db, 2).await;
    let second = Running::start(&db, &format!("{forward}{}", hooks().await.0));
    registered(&db, 3).await;
    first.stop().await;
    assert!(second.stop().await.contains("already delivers"));
    other.shutdown().await.expect("stops");
}

#[outbox::handler(subscriber = "audit")]
async fn audit(_: Task) {}

async fn a_pattern_subscribes_to_the_topic_of_a_relay_that_keeps_up(db: Db) {
    static AUDITS: Router = outbox::router![audit];
    let other = relay!(db, AUDITS, ()).spawn();
    registered(&db, 1).await;
    let (hooks, received) = hooks().await;
    let relay = Running::start(
        &db,
        &format!("[forward]\n'lab.*' = ['http.hooks']\n{hooks}"),
    );
    registered(&db, 2).await;
    db.publish_all(&["a", "b", "c"].map(Task::named)).await;
    eventually(LONG, async || topics(&received).len(), |count| *count == 3).await;
    relay.stop().await;
    other.shutdown().await.expect("stops");
}

async fn a_handler_replaces_a_forward(db: Db) {
    let text = format!("[forward]\n'lab.task' = 'http.hooks'\n{}", hooks().await.0);
    let forward = Running::start(&db, &text);
    registered(&db, 1).await;
    let refused = try_relay!(db, TASKS, Recorder::succeeding()).map(drop);
    assert!(
        refused
            .expect_err("competes")
            .to_string()
            .contains("http.hooks")
    );
    let handler = relay!(db, TASKS, Recorder::succeeding(); shared_topic("lab.task")).spawn();
    registered(&db, 2).await;
    forward.stop().await;
    let rolled_back = Running::start(&db, &text);
    registered(&db, 2).await;
    rolled_back.stop().await;
    handler.shutdown().await.expect("stops");
}
