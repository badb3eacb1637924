//! `outbox relay --schemas`.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use axum::http::StatusCode;
use outbox_tests::{
    Db, eventually,
    process::free_port,
    wait::{LONG, secs},
};
use tokio::net::TcpListener;

use super::project::repository;
use crate::{
    command, outbox,
    relay::{Running, config, hooks, topics},
};

#[tokio::test]
async fn rows_that_break_their_schema_are_dead_lettered_and_others_are_forwarded() {
    let db = Db::sqlite().await;
    let deep = format!(
        "{{\"tree\":{}{}}}",
        "{\"children\":[".repeat(63),
        "]}".repeat(63)
    );
    for (topic, version, payload) in [
        (
            "ledger.posted",
            1,
            r#"{"account":18446744073709551615,"by":""}"#,
        ),
        ("ledger.posted", 1, r#"{"account":"secret","by":""}"#),
        (
            "ledger.posted",
            1,
            r#""{\"account\":1,\"by\":\"encoded twice\"}""#,
        ),
        ("ledger.posted", 2, "1"),
        ("ledger.posted", 2, "2"),
        ("corpus.shapes", 1, &deep),
        ("orders.shipped", 1, "{}"),
    ] {
        db.execute(&format!("INSERT INTO outbox (topic, version, payload) VALUES ('{topic}', {version}, '{payload}')")).await;
    }
    let (hooks, received) = hooks().await;
    let text = format!("[forward]\n'*' = {{ to = 'http.hooks', ordered = false }}\n{hooks}");
    let schemas = repository()
        .join("tests/schemas/schemas")
        .display()
        .to_string();
    let relay = Running::with(&text, |args| {
        command(&db, &[args, &["--schemas", &schemas]].concat())
    });
    eventually(LONG, || db.count("state <> 'dead'"), |left| *left == 0).await;
    let log = relay.stop().await;
    assert_eq!(
        topics(&received),
        [
            "corpus.shapes",
            "ledger.posted",
            "ledger.posted",
            "ledger.posted"
        ]
    );
    assert_eq!(
        log.matches("ledger.posted version 2 has no schema").count(),
        1,
        "{log}"
    );
    let dead = db.rows("state = 'dead' AND attempts = 1").await;
    let errors = Vec::from_iter(dead.iter().map(|row| row.last_text())).join("\n");
    for expected in [
        "ledger.posted version 1: `account` must be an integer",
        "the value must be an object",
        "is missing",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
    assert!(!errors.contains("secret") && !log.contains("secret"));

    let files = [config(&text), config("{")];
    let [file, broken] = files
        .each_ref()
        .map(|file| file.path().to_str().expect("a path"));
    let ran = outbox(
        &db,
        &["relay", "--config", file, "--schemas", broken, "--dry-run"],
    )
    .await;
    assert!(ran.fails(2).contains("not valid JSON"));
    db.remove().await;
}

#[tokio::test]
async fn a_topic_has_the_order_of_its_schema_unless_its_entry_says_otherwise() {
    let schemas = repository()
        .join("tests/schemas/schemas")
        .display()
        .to_string();
    for (options, is_ordered) in [("", true), (", ordered = false", false)] {
        let db = Db::sqlite().await;
        for number in 0..3 {
            let due = db.ago(secs(60 - number));
            db.execute(&format!(
                r#"INSERT INTO outbox (topic, key, payload, available_at) VALUES ('ledger.posted', '7', '{{"account":7,"by":"{number}"}}', {due})"#
            ))
            .await;
        }
        // The first request for message 0 fails.
        let (accepted, has_failed) = (
            Arc::new(Mutex::new(Vec::new())),
            Arc::new(AtomicBool::new(false)),
        );
        let seen = Arc::clone(&accepted);
        let pages = axum::Router::new().fallback(async move |body: String| {
            let number = (0..3)
                .find(|number| body.contains(&format!("\"{number}\"")))
                .expect("a number");
            if number == 0 && !has_failed.swap(true, Ordering::SeqCst) {
                return StatusCode::INTERNAL_SERVER_ERROR;
            }
            seen.lock().expect("not poisoned").push(number);
            StatusCode::OK
        });
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        tokio::spawn(async { axum::serve(listener, pages).await });
        let text = format!(
            "jitter = 0.0\n[forward]\n'*' = {{ to = 'http.hooks', concurrency = 1 {options} }}\n\
             [http.hooks]\nurl = 'http://{address}'\nallow_plain_http = true\non_status = {{ 500 = 'retry' }}"
        );
        let relay = Running::with(&text, |args| {
            command(&db, &[args, &["--schemas", &schemas]].concat())
        });
        eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
        relay.stop().await;
        let accepted = accepted.lock().expect("not poisoned").clone();
        assert_eq!(accepted.len(), 3);
        assert_eq!(accepted == [0, 1, 2], is_ordered, "{accepted:?}");
        db.remove().await;
    }
}

#[tokio::test]
async fn a_received_message_expires_as_its_schema_says() {
    const SECRET: &str = "whsec_AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB";
    let (from, to, port) = (Db::sqlite().await, Db::sqlite().await, free_port());
    let (hooks, received) = hooks().await;
    let forward = "[forward]\n'mail.queued' = { to = 'http.hooks', ordered = false }";
    let schemas = repository().join("tests/schemas/schemas");
    let schemas = schemas.to_str().expect("a path");
    let text = format!(
        "[receive.shop]\ntopics = ['mail.queued']\nhttp = {{ listen = '127.0.0.1:{port}', secrets = ['{SECRET}'] }}\n{forward}\n{hooks}"
    );
    outbox(&to, &["pause", "--all"]).await.ok();
    let receiver = Running::with(&text, |args| {
        command(&to, &[args, &["--schemas", schemas]].concat())
    });
    let expiring = format!(
        "INSERT INTO outbox (topic, payload, expires_from, expires_after_ms) VALUES ('mail.queued', '{{}}', {}, 300000)",
        from.now()
    );
    from.execute(&expiring).await;
    let text = format!(
        "{forward}\n[http.hooks]\nurl = 'http://127.0.0.1:{port}/shop'\nallow_plain_http = true\nsecrets = ['{SECRET}']"
    );
    let sender = Running::start(&from, &text);
    eventually(LONG, || to.count("1 = 1"), |stored| *stored == 1).await;
    // The sender's five minutes pass. The schema's ten have not ended yet.
    to.execute("UPDATE outbox SET expires_from = expires_from - 301000")
        .await;
    outbox(&to, &["resume", "--all"]).await.ok();
    // An expired message of this topic is deleted. Its payload is invalid, so an attempt would leave a dead letter.
    eventually(LONG, || to.count("1 = 1"), |left| *left == 0).await;
    assert!(topics(&received).is_empty());
    sender.stop().await;
    receiver.stop().await;
}
