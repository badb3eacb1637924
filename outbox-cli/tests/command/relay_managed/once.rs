//! `outbox relay --once`, and destinations that are down.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use axum::http::StatusCode;
use outbox_tests::{
    Db, Proxy, accounts, on_every_database,
    process::free_port,
    recorder::{OrderedTask, Task},
    wait::{millis, secs},
};

use super::{FORWARD, shows};
use crate::{
    Ran, outbox,
    relay::{Running, config, hooks, topics},
    waiting,
};

on_every_database! {
    all: [once_delivers_what_is_due_and_exits, a_destination_that_is_down_affects_neither_once_nor_readiness],
    unpooled: [once_continues_after_a_short_outage, once_reaches_the_messages_behind_refused_ones, once_ends_dedup_windows],
    sqlite: [
        once_reaches_a_message_behind_slowly_refused_ones,
        once_gives_up_after_a_few_trials_and_reports_what_remains,
        a_delayed_message_does_not_fail_a_strict_run,
        a_message_that_becomes_due_and_is_postponed_fails_a_strict_run,
    ],
}

async fn once(db: &Db, text: &str) -> Ran {
    once_with(db, text, &[]).await
}

async fn once_with(db: &Db, text: &str, options: &[&str]) -> Ran {
    let file = config(text);
    outbox(
        db,
        &[
            &[
                "relay",
                "--once",
                "--config",
                file.path().to_str().expect("a path"),
            ],
            options,
        ]
        .concat(),
    )
    .await
}

/// Starts a receiver whose status depends on the number and the body of the request. Returns a file that forwards to it, and its count.
async fn answering(status: fn(usize, &str) -> u16) -> (String, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let pages = axum::Router::new().fallback(async move |body: String| {
        StatusCode::from_u16(status(counted.fetch_add(1, Ordering::Relaxed), &body))
            .expect("a status")
    });
    (forwarding_to(pages).await, requests)
}

/// Starts a receiver, and returns a file that forwards to it.
async fn forwarding_to(pages: axum::Router) -> String {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, pages).await });
    let destination = format!("[http.hooks]\nurl = 'http://{address}'\nallow_plain_http = true");
    format!("relay.concurrency = 4\nforward.'lab.*' = 'http.hooks'\n{destination}")
}

async fn once_continues_after_a_short_outage(db: Db) {
    let status = |request, _: &str| if request == 0 { 503 } else { 204 };
    accounts::change(&db, &["a"], 1..=20).await;
    let ran = once_with(&db, &answering(status).await.0, &["--strict"]).await;
    assert_eq!(
        ran.ok(),
        "20 delivered, 0 to be retried, 0 dead-lettered, 0 expired\n"
    );
    for messages in [1, 200] {
        db.publish_all(&Task::numbered(messages)).await;
        // On Postgres, only a full scan finds such rows again.
        db.execute(&format!(
            "UPDATE outbox SET available_at = {}",
            db.ago(secs(60))
        ))
        .await;
        let ran = once(&db, &answering(status).await.0).await;
        assert!(
            ran.ok()
                .starts_with(&format!("{messages} delivered, 0 to be retried")),
            "{}",
            ran.shown()
        );
    }
}

async fn once_reaches_the_messages_behind_refused_ones(db: Db) {
    let (text, _) = answering(|_, body| if body.contains("refused") { 404 } else { 204 }).await;
    for (name, messages) in [("refused", 100), ("good", 50)] {
        db.publish_all(&vec![Task::named(name); messages]).await;
        let keys = (0..messages).map(|key| OrderedTask {
            name: format!("{name}-{key}"),
            number: 0,
        });
        db.publish_all(&Vec::from_iter(keys)).await;
    }
    let ran = once(&db, &text).await;
    assert!(ran.ok().starts_with("100 delivered"), "{}", ran.shown());
}

async fn once_reaches_a_message_behind_slowly_refused_ones(db: Db) {
    // Each round of trials then lasts longer than the wait for the next one.
    let pages = axum::Router::new().fallback(async |body: String| {
        if !body.contains("refused") {
            return StatusCode::NO_CONTENT;
        }
        tokio::time::sleep(millis(100)).await;
        StatusCode::NOT_FOUND
    });
    db.publish_all(&vec![Task::named("refused"); 170]).await;
    db.publish_all(&[Task::named("good")]).await;
    let ran = once(&db, &forwarding_to(pages).await).await;
    assert!(ran.ok().starts_with("1 delivered"), "{}", ran.shown());
}

async fn once_gives_up_after_a_few_trials_and_reports_what_remains(db: Db) {
    let (text, requests) = answering(|_, _| 503).await;
    db.publish_all(&Task::numbered(200)).await;
    let ran = once(&db, &text).await;
    assert!(ran.ok().starts_with("0 delivered"));
    assert_eq!(requests.load(Ordering::Relaxed), 4);
    // The last trials may still be waiting for their retry.
    assert!(
        (196..=200).any(|due| ran.err.contains(&format!("{due} due messages remain"))),
        "{}",
        ran.shown()
    );
    assert_eq!(once_with(&db, &text, &["--strict"]).await.code, 1);
    assert_eq!(db.count("state = 'pending' AND attempts = 0").await, 200);
}

async fn a_delayed_message_does_not_fail_a_strict_run(db: Db) {
    waiting(&db, "lab.task", &db.ahead(secs(3600))).await;
    for (status, code) in [
        (
            (|request, _| if request == 0 { 503 } else { 204 }) as fn(usize, &str) -> u16,
            0,
        ),
        (|_, _| 503, 1),
    ] {
        waiting(&db, "lab.task", &db.ago(secs(60))).await;
        let ran = once_with(&db, &answering(status).await.0, &["--strict"]).await;
        assert_eq!(ran.code, code, "{}", ran.shown());
    }
}

async fn a_message_that_becomes_due_and_is_postponed_fails_a_strict_run(db: Db) {
    waiting(&db, "lab.task", &db.ahead(secs(3600))).await;
    waiting(&db, "lab.task", &db.ago(secs(60))).await;
    // As if the delay had ended between the command's start and its first claim.
    let end_delay = format!(
        "UPDATE outbox SET available_at = {} WHERE state = 'pending'",
        db.ago(secs(30))
    );
    let (table, requests) = (db.clone(), Arc::new(AtomicUsize::new(0)));
    let pages = axum::Router::new().fallback(async move || {
        let (status, wait) = match requests.fetch_add(1, Ordering::Relaxed) {
            0 => {
                table.execute(&end_delay).await;
                (StatusCode::SERVICE_UNAVAILABLE, "")
            }
            1 => (StatusCode::NO_CONTENT, ""),
            _ => (StatusCode::SERVICE_UNAVAILABLE, "60"),
        };
        (status, [("retry-after", wait)])
    });
    let ran = once_with(&db, &forwarding_to(pages).await, &["--strict"]).await;
    assert_eq!(
        (ran.code, &*ran.out),
        (
            1,
            "1 delivered, 1 to be retried, 0 dead-lettered, 0 expired\n"
        )
    );
}

async fn once_ends_dedup_windows(db: Db) {
    let (text, _) = answering(|_, _| 204).await;
    db.publish(
        &Task::named("task")
            .publication()
            .dedup_key("one", Duration::ZERO),
    )
    .await;
    db.execute("UPDATE outbox SET dedup_window_ms = 3600000")
        .await;
    once(&db, &text).await.ok();
    assert_eq!(
        db.execute(&format!(
            "UPDATE outbox SET remembered_until = {0}, settled_at = {0}",
            db.ago(secs(1))
        ))
        .await,
        1
    );
    once(&db, &text).await.ok();
    assert_eq!(db.count("1 = 1").await, 0);
}

async fn once_delivers_what_is_due_and_exits(db: Db) {
    let (hooks, received) = hooks().await;
    let text = format!(
        "[forward]\n\"lab.*\" = ['http.hooks', 'http.other']\n{hooks}{}",
        hooks.replace("http.hooks", "http.other")
    );
    assert!(once(&db, &text).await.ok().starts_with("0 delivered"));
    waiting(&db, "lab.later", &db.ahead(secs(3_600))).await;
    // The second run finds the lanes free.
    for numbers in [1..=3, 4..=6] {
        waiting(&db, "lab.plain", &db.ago(secs(1))).await;
        accounts::change(&db, &["a", "b"], numbers).await;
        assert_eq!(
            once(&db, &text).await.ok(),
            "14 delivered, 0 to be retried, 0 dead-lettered, 0 expired\n"
        );
    }
    assert_eq!(
        (
            topics(&received).len(),
            db.count("topic <> 'lab.later'").await
        ),
        (28, 0)
    );
}

async fn a_destination_that_is_down_affects_neither_once_nor_readiness(db: Db) {
    let down = Proxy::to("127.0.0.1", free_port()).await;
    down.refuse();
    let text = format!(
        "{FORWARD}[http.hooks]\nurl = 'http://127.0.0.1:{}'\nallow_plain_http = true\n",
        down.port()
    );
    waiting(&db, "lab.plain", &db.ago(secs(1))).await;
    accounts::change(&db, &["a"], 1..=2).await;
    assert!(once(&db, &text).await.ok().starts_with("0 delivered"));
    assert_eq!(db.count("state = 'pending'").await, 3);

    let relay = Running::start(&db, &text);
    shows(&relay, "/health", "delivering messages of topic").await;
    shows(&relay, "/ready", "true").await;
    relay.stop().await;
}
