//! `outbox pause` and `outbox resume`.

use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::TASKS,
    relay,
    wait::{LONG, secs},
};

use crate::{outbox, waiting};

on_every_database![
    a_topic_is_paused_and_resumed,
    pausing_an_unknown_topic_prints_a_warning,
    resuming_an_unpaused_topic_lists_the_paused_ones,
    the_resume_hint_shows_the_reason_for_the_pause,
    all_topics_are_paused_and_resumed,
    a_timed_outage_is_shown_and_ended_by_resume,
];

async fn a_topic_is_paused_and_resumed(db: Db) {
    assert_eq!(
        outbox(&db, &["pause", "lab.task"]).await.ok(),
        "lab.task is paused; run `outbox resume lab.task` to resume it\n"
    );
    outbox(&db, &["pause", "lab.task"]).await.fails(3);
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_pauses").await, 1);
    assert_eq!(
        outbox(&db, &["resume", "lab.task"]).await.ok(),
        "lab.task is resumed\n"
    );
    outbox(&db, &["resume", "lab.task"]).await.fails(3);
    let ran = outbox(&db, &["pause", "Not A Topic"]).await;
    assert!(ran.fails(2).contains("lowercase"), "{}", ran.shown());
}

async fn pausing_an_unknown_topic_prints_a_warning(db: Db) {
    let relay = relay!(db, TASKS, Recorder::succeeding()).spawn();
    let relays = || db.scalar("SELECT count(*) FROM outbox_relays");
    eventually(LONG, relays, |relays| *relays == 1).await;
    waiting(&db, "orders.placed", &db.ahead(secs(60))).await;
    for known in ["orders.placed", "lab.task"] {
        let ran = outbox(&db, &["pause", known]).await;
        assert_eq!((ran.code, &*ran.err), (0, ""), "{}", ran.shown());
    }
    let ran = outbox(&db, &["pause", "ordrs.placed"]).await;
    ran.ok();
    let warning = "unknown topic ordrs.placed: ";
    assert!(ran.err.starts_with(warning), "{}", ran.shown());
    relay.shutdown().await.expect("stops");
}

async fn resuming_an_unpaused_topic_lists_the_paused_ones(db: Db) {
    let ran = outbox(&db, &["resume", "ordrs.placed"]).await;
    let none = "ordrs.placed was not paused; paused topics: none\n";
    assert!(ran.fails(3).ends_with(none), "{}", ran.shown());
    for topic in ["orders.placed", "mails.due"] {
        outbox(&db, &["pause", topic]).await.ok();
    }
    let ran = outbox(&db, &["resume", "ordrs.placed"]).await;
    let both = "; paused topics: mails.due, orders.placed\n";
    assert!(ran.fails(3).ends_with(both), "{}", ran.shown());
}

async fn the_resume_hint_shows_the_reason_for_the_pause(db: Db) {
    for (topic, reason) in [
        ("orders.placed", &["--reason", "a bad release"][..]),
        ("mails.due", &[]),
        ("nobodys", &["--reason", "nothing waits"]),
    ] {
        let args = [&["pause", topic], reason].concat();
        outbox(&db, &args).await.ok();
    }
    waiting(&db, "orders.placed", &db.ago(secs(5))).await;
    waiting(&db, "mails.due", &db.ahead(secs(60))).await;
    let stats = outbox(&db, &["stats"]).await;
    let hints = stats.ok().lines();
    let hints: Vec<_> = hints
        .filter(|line| line.contains("outbox resume"))
        .collect();
    assert_eq!(
        hints,
        [
            "mails.due is paused (no reason given); to resume, run outbox resume mails.due",
            "orders.placed is paused (a bad release); to resume, run outbox resume orders.placed",
        ]
    );
}

async fn all_topics_are_paused_and_resumed(db: Db) {
    outbox(&db, &["pause", "mails.due"]).await.ok();
    let args = ["--as", "ann", "pause", "--all", "--reason", "release 42"];
    assert_eq!(
        outbox(&db, &args).await.ok(),
        "all topics are paused; run `outbox resume --all` to resume them\n"
    );
    let ran = outbox(&db, &args).await;
    assert!(ran.fails(3).contains("already paused"), "{}", ran.shown());
    waiting(&db, "orders.placed", &db.ago(secs(5))).await;
    let stats = outbox(&db, &["stats"]).await;
    for told in [
        "paused: release 42",
        "\nall topics  ",
        "\nmails.due   ",
        "\nall topics are paused (release 42); to resume, run outbox resume --all\n",
    ] {
        assert!(stats.ok().contains(told), "{told}: {}", stats.shown());
    }
    let json = outbox(&db, &["stats", "--json"]).await;
    let json: serde_json::Value = serde_json::from_str(json.ok()).expect("JSON");
    assert_eq!(json["all_paused"]["reason"], "release 42");
    assert_eq!(json["paused"][0]["topic"], "mails.due");

    let ran = outbox(&db, &["resume", "orders.placed"]).await;
    let told = "but all topics are paused; run `outbox resume --all` to resume them\n";
    assert!(ran.fails(3).ends_with(told), "{}", ran.shown());
    assert_eq!(
        outbox(&db, &["resume", "--all"]).await.ok(),
        "all topics are resumed, except those paused by name: mails.due\n"
    );
    outbox(&db, &["resume", "mails.due"]).await.ok();
    let ran = outbox(&db, &["resume", "--all"]).await;
    assert!(ran.fails(3).contains("is not in effect"));
    outbox(&db, &["pause", "--all"]).await.ok();
    assert_eq!(
        outbox(&db, &["resume", "--all"]).await.ok(),
        "all topics are resumed\n"
    );
    let journal = outbox(&db, &["journal", "--limit", "20"]).await;
    let of_ann = journal.ok().lines().find(|line| line.contains("ann"));
    assert!(
        of_ann.is_some_and(|line| line.contains("all topics") && line.contains("release 42")),
        "{}",
        journal.shown()
    );
    outbox(&db, &["pause"]).await.fails(2);
    outbox(&db, &["pause", "mails.due", "--all"]).await.fails(2);
}

async fn a_timed_outage_is_shown_and_ended_by_resume(db: Db) {
    waiting(&db, "orders.placed", &db.ago(secs(5))).await;
    db.execute(&format!(
        "INSERT INTO outbox_outages (topic, subscriber, handler, reason, since, until) \
         VALUES ('orders.placed', '', 'charge', '429', {}, {})",
        db.ago(secs(60)),
        db.ahead(secs(600))
    ))
    .await;
    let stats = outbox(&db, &["stats"]).await;
    for told in [
        "unavailable until 2",
        ", reported by charge: 429\n",
        "\norders.placed resumes automatically at the time shown; to resume it now:",
        " outbox resume orders.placed\n",
    ] {
        assert!(stats.ok().contains(told), "{told}: {}", stats.shown());
    }
    assert!(!stats.ok().contains("PAUSED"), "{}", stats.shown());
    outbox(&db, &["resume", "orders.placed"]).await.ok();
    let stats = outbox(&db, &["stats"]).await;
    assert!(!stats.ok().contains("unavailable"), "{}", stats.shown());
}
