//! `outbox relay` beside the relays of other services, and `outbox services`.

use outbox::Router;
use outbox_tests::{
    Db, Recorder, eventually, on_every_database,
    recorder::{MIXED, TASKS, Task},
    relay, try_relay,
    wait::{LONG, secs},
};

use crate::{
    outbox,
    relay::{Running, config, file, hooks, topics},
    waiting,
};

on_every_database! {
    all: [
        a_copied_file_needs_a_subscriber_or_a_shared_topic,
        a_renamed_destination_starts_after_its_transfer,
        a_pattern_gets_the_first_message_of_a_new_topic,
        services_are_listed_and_forgotten,
    ],
    sqlite: [
        a_file_needs_a_name,
        revisions_of_one_file_start_side_by_side,
        a_new_pattern_does_not_take_the_topic_of_a_stopped_service,
        a_pattern_subscribes_to_the_topic_of_a_relay_that_keeps_up,
        a_pattern_leaves_one_subscriber_and_serves_its_others,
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
        assert!(ran.fails(2).contains(expected), "{}", ran.shown());
    }
}

/// Delivers the due messages, and returns the log.
async fn run_once(db: &Db, text: &str) -> String {
    let file = config(&format!("[relay]\n{text}"));
    let ran = outbox(
        db,
        &[
            "relay",
            "--once",
            "--config",
            file.path().to_str().expect("a path"),
        ],
    )
    .await;
    ran.ok();
    ran.err
}

async fn a_file_needs_a_name(db: Db) {
    let rules = format!("[forward]\n'orders.*' = 'http.hooks'\n{}", hooks().await.0);
    for (settings, expected) in [
        ("", "add `name = "),
        ("[relay]\nname = ''\n", "not a valid name"),
        (
            "[relay]\nname = 'a'\nshares_with = { b = ['Orders'] }\n",
            "neither a topic nor a pattern",
        ),
    ] {
        let file = file(&format!("{settings}{rules}"));
        let ran = outbox(
            &db,
            &["relay", "--config", file.path().to_str().expect("a path")],
        )
        .await;
        assert!(ran.fails(2).contains(expected), "{}", ran.shown());
    }
}

async fn a_copied_file_needs_a_subscriber_or_a_shared_topic(db: Db) {
    let ((billing, billed), (mailer, mailed)) = (hooks().await, hooks().await);
    let file = |settings: &str, options: &str, hooks: &str| {
        format!("{settings}\n[forward]\n'orders.*' = {{ to = 'http.hooks' {options} }}\n{hooks}")
    };
    // No topic exists yet, and the first service is not running.
    run_once(&db, &file("name = 'billing'", "", &billing)).await;
    let advice = r#"`shares_with = { "billing" = ["orders.*"] }`"#;
    refusal(&db, &file("name = 'mailer'", "", &mailer), advice).await;
    run_once(
        &db,
        &file(
            "name = 'spare'\nshares_with = { billing = ['orders.*'] }",
            "",
            &mailer,
        ),
    )
    .await;
    outbox(&db, &["services", "--forget", "spare"]).await.ok();

    run_once(
        &db,
        &file("name = 'mailer'", ", subscriber = 'mailer'", &mailer),
    )
    .await;
    for _ in 0..10 {
        waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    }
    run_once(&db, &file("name = 'billing'", "", &billing)).await;
    run_once(
        &db,
        &file("name = 'mailer'", ", subscriber = 'mailer'", &mailer),
    )
    .await;
    assert_eq!([topics(&billed).len(), topics(&mailed).len()], [10, 10]);
}

async fn a_renamed_destination_starts_after_its_transfer(db: Db) {
    let (hooks, received) = hooks().await;
    let old = format!("[forward]\n'orders.*' = ['http.hooks']\n{hooks}");
    let new = old.replace("http.hooks", "http.partner");
    waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    run_once(&db, &old).await;
    for topic in ["orders.placed", "orders.paid"] {
        waiting(&db, topic, &db.ago(secs(1))).await;
    }
    refusal(
        &db,
        &new,
        "`outbox unsubscribe 'orders.*@http.hooks' --to=http.partner`",
    )
    .await;
    refusal(
        &db,
        &old.replace("['http.hooks']", "'http.hooks'"),
        r#"`subscriber = "http.hooks"`"#,
    )
    .await;
    run_once(
        &db,
        &new.replace(
            "['http.partner']",
            "[{ to = 'http.partner', subscriber = 'http.hooks' }]",
        ),
    )
    .await;

    waiting(&db, "orders.placed", &db.ago(secs(1))).await;
    outbox(&db, &["pause", "orders.*@http.hooks"]).await.ok();
    outbox(
        &db,
        &[
            "unsubscribe",
            "orders.*@http.hooks",
            "--to=http.partner",
            "--yes",
        ],
    )
    .await
    .ok();
    outbox(&db, &["resume", "orders.*@http.partner"]).await.ok();
    refusal(&db, &old, "--to=http.hooks").await;
    run_once(&db, &new).await;
    assert_eq!((topics(&received).len(), db.count("1 = 1").await), (4, 0));
}

async fn a_pattern_gets_the_first_message_of_a_new_topic(db: Db) {
    let (hooks, received) = hooks().await;
    let text = format!("[forward]\n'lab.*' = ['http.hooks']\n'lab.ordered-task' = false\n{hooks}");
    run_once(&db, &text).await;
    let recorder = Recorder::succeeding();
    let handlers = relay!(db, MIXED, recorder).spawn();
    db.publish_all(&Task::numbered(3)).await;
    recorder.started(3).await;
    handlers.shutdown().await.expect("stops");
    run_once(&db, &text).await;
    assert_eq!(topics(&received), ["lab.task"; 3]);
    assert_eq!(
        db.scalar("SELECT count(*) FROM outbox_subscribers WHERE topic <> 'lab.task'")
            .await,
        0
    );

    let log = Running::start(&db, &text.replace("lab.*", "orders.*"));
    eventually(LONG, || log.page("/ready"), |page| page.contains("true")).await;
    assert!(
        log.stop()
            .await
            .contains("new topics still get the subscriber lab.*@http.hooks")
    );
}

async fn revisions_of_one_file_start_side_by_side(db: Db) {
    let (old, new) = (hooks().await.0, hooks().await.0);
    let forward = "[forward]\n'orders.placed' = 'http.hooks'\n";
    let first = Running::start(&db, &format!("{forward}{old}"));
    registered(&db, 1).await;
    for revision in [
        format!("{forward}'orders.paid' = 'http.hooks'\n{new}"),
        format!("{forward}{new}").replace("http.hooks", "http.partner"),
    ] {
        assert!(!run_once(&db, &revision).await.contains("WARN"));
    }
    first.stop().await;
}

async fn a_new_pattern_does_not_take_the_topic_of_a_stopped_service(db: Db) {
    drop(relay!(db, TASKS, Recorder::succeeding()));
    let text = format!("[forward]\n'lab.*' = 'http.hooks'\n{}", hooks().await.0);
    refusal(&db, &text, "to `false` in [forward]").await;
    run_once(
        &db,
        &text.replace("[forward]", "[forward]\n'lab.task' = false"),
    )
    .await;
}

#[outbox::handler(subscriber = "audit")]
async fn audit(_: Task) {}

static AUDITS: Router = outbox::router![audit];

async fn a_pattern_subscribes_to_the_topic_of_a_relay_that_keeps_up(db: Db) {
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

async fn a_pattern_leaves_one_subscriber_and_serves_its_others(db: Db) {
    let (hooks, received) = hooks().await;
    let text = format!(
        "[forward]\n'lab.*' = [{{ to = 'http.hooks', subscriber = 'audit' }}, 'http.hooks']\n{hooks}"
    );
    run_once(&db, &text).await;
    drop(relay!(db, AUDITS, ()));
    db.publish(&Task::named("first")).await;
    let log = run_once(&db, &text).await;
    assert!(log.contains(r#"leaves it to the service "lab""#), "{log}");
    assert_eq!(
        (
            topics(&received).len(),
            db.count("subscriber = 'audit'").await
        ),
        (1, 1)
    );
}

async fn a_handler_replaces_a_forward(db: Db) {
    let text = format!("[forward]\n'lab.task' = 'http.hooks'\n{}", hooks().await.0);
    run_once(&db, &text).await;
    let refused = try_relay!(db, TASKS, Recorder::succeeding()).map(drop);
    assert!(
        refused
            .expect_err("competes")
            .to_string()
            .contains("\"forwarder\" delivers")
    );
    drop(relay!(db, TASKS, Recorder::succeeding(); shares_with("forwarder", "lab.task")));
    run_once(&db, &text).await;
}

async fn services_are_listed_and_forgotten(db: Db) {
    assert!(outbox(&db, &["services"]).await.ok().contains("no service"));
    let shop = relay!(db, TASKS, Recorder::succeeding(), "shop").spawn();
    registered(&db, 1).await;
    drop(relay!(db, AUDITS, (), "a\u{202e}udit"; shares_with("shop", "*")));
    run_once(
        &db,
        &format!(
            "[forward]\n'orders.*' = ['http.hooks']\n'orders.drafted' = false\n{}",
            hooks().await.0
        ),
    )
    .await;
    let listed = outbox(&db, &["services"]).await;
    let lines = Vec::from_iter(
        listed
            .ok()
            .lines()
            .map(|line| Vec::from_iter(line.split_whitespace()).join(" ")),
    );
    assert!(
        !lines[1].contains('\u{202e}')
            && lines[1].contains("udit 0 delivers lab.task@audit command::"),
        "{lines:?}"
    );
    assert_eq!(
        lines[2],
        "forwarder 0 delivers orders.*@http.hooks except orders.drafted http"
    );
    assert_eq!(
        lines[3],
        "shop 1 delivers lab.task outbox_tests::recorder::run_task"
    );
    let json: serde_json::Value = outbox(&db, &["services", "--json"])
        .await
        .ok()
        .parse()
        .expect("JSON");
    assert_eq!(
        (&json[0]["shares_with"][0], &json[2]["role"]),
        (&"shop".into(), &"deliver".into())
    );

    let mistyped = outbox(&db, &["services", "--forget", "shop", "orders.*"]).await;
    assert!(
        mistyped
            .shown()
            .contains("no topic of a service shop matches"),
        "{}",
        mistyped.shown()
    );
    let forgotten = outbox(&db, &["services", "--forget", "shop"]).await;
    forgotten.ok();
    for advice in [
        "`outbox unsubscribe lab.task@`",
        "still serves these topics",
    ] {
        assert!(forgotten.err.contains(advice), "{}", forgotten.shown());
    }
    shop.shutdown().await.expect("stops");
}
