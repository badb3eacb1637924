//! The settings of an `[http.NAME]` destination in the file of `outbox relay`.

use axum::http::{HeaderMap, StatusCode};
use outbox_tests::{
    Db, eventually,
    wait::{LONG, secs},
};

use crate::{
    outbox,
    relay::{Running, config},
    waiting,
};

/// A receiver that answers the topic `status.N` with the status N and a body. Returns a file that forwards to it.
async fn forwarding_file() -> String {
    let pages = axum::Router::new().fallback(async |headers: HeaderMap| {
        let status = &headers["outbox-topic"].as_bytes()["status.".len()..];
        (
            StatusCode::from_bytes(status).expect("a status"),
            "unknown currency XBT",
        )
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await;
    let listener = listener.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, pages).await });
    format!(
        "[forward]\n\"status.*\" = \"http.hooks\"\n[http.hooks]\nurl = \"http://{address}\"\nallow_plain_http = true\n"
    )
}

#[tokio::test]
async fn statuses_are_configured_and_error_bodies_are_stored_but_not_logged() {
    let db = Db::sqlite().await;
    for status in [400, 404, 409, 422] {
        waiting(&db, &format!("status.{status}"), &db.ago(secs(1))).await;
    }
    let settings = r#"
        keep_error_body = true
        on_status = { 400 = "unavailable", 404 = "dead_letter", 409 = "delivered", 422 = "retry" }
    "#;
    let relay = Running::start(
        &db,
        &format!("max_attempts = 2\n{}{settings}", forwarding_file().await),
    );
    let unfinished = || db.count("state <> 'dead'");
    eventually(LONG, unfinished, |left| *left == 1).await;
    let log = relay.stop().await;
    assert!(
        log.contains("404 Not Found") && !log.contains("XBT"),
        "{log}"
    );
    for row in [
        "topic = 'status.400' AND state = 'pending' AND attempts = 0",
        "topic = 'status.404' AND state = 'dead' AND attempts = 1",
        "topic = 'status.422' AND state = 'dead' AND attempts = 2",
    ] {
        assert_eq!(db.count(row).await, 1, "{row}");
    }
    assert_eq!(db.count("topic = 'status.409'").await, 0);
    let reasons = outbox(&db, &["dead", "reasons", "--error", "XBT"]).await;
    let reason = "the receiver answered 404 Not Found: unknown currency XBT";
    assert!(reasons.ok().contains(reason), "{}", reasons.shown());
    db.remove().await;
}

#[tokio::test]
async fn invalid_webhook_settings_are_refused_with_their_line() {
    let db = Db::sqlite().await;
    let file = forwarding_file().await;
    for (setting, expected) in [
        (
            "on_status.4xx = \"retry\"",
            "line 6: expected an HTTP status such as 404, found \"4xx\"",
        ),
        (
            "on_status.0404 = \"retry\"",
            "line 6: expected an HTTP status",
        ),
        (
            "on_status.404 = \"dead\"",
            "line 6: unknown variant `dead`, expected one of `delivered`, `retry`, `unavailable`, `dead_letter`",
        ),
        ("on_status.999 = \"retry\"", "line 3: 999 is not the status"),
        ("timeout = \"0s\"", "line 3: the timeout is zero"),
    ] {
        let file = config(&format!("{file}{setting}\n"));
        let path = file.path().to_str().expect("a path");
        let ran = outbox(&db, &["relay", "--config", path, "--dry-run"]).await;
        assert!(ran.fails(2).contains(expected), "{}", ran.shown());
    }
    db.remove().await;
}
