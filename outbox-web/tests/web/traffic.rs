//! The overview names the real cause of a backlog, and stays usable with many topics or without a history.

use axum::{
    body::{Body, to_bytes},
    http::Request,
};
use outbox::HandlerError;
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, change},
    broker::{Broker, UNTYPED},
    eventually, relay,
    wait::{LONG, millis, secs},
};
use tower::ServiceExt as _;

use crate::shop::read_only_page;

#[outbox::message(topic = "reports.due")]
struct ReportDue {}

#[outbox::handler(concurrency = 1)]
async fn render(_: ReportDue) {
    tokio::time::sleep(millis(500)).await;
}

static REPORTS: outbox::Router = outbox::router![render];

/// The page without its tags. Escaped markup stays escaped.
async fn text(db: &Db, path: &str) -> String {
    let request = Request::get(path).body(Body::empty()).expect("a request");
    let response = read_only_page(db)
        .oneshot(request)
        .await
        .expect("a response");
    assert_eq!(response.status(), 200, "{path}");
    let body = to_bytes(response.into_body(), usize::MAX)
        .await
        .expect("a body");
    String::from_utf8_lossy(&body)
        .split(['<', '>'])
        .step_by(2)
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_wrong_password_a_blocked_key_and_a_slow_handler_are_named() {
    let db = Db::sqlite().await;
    db.insert_tasks("reports.due", 200).await;
    db.insert_tasks("legacy.invoice-made", 500).await;
    change(&db, &["a"], 1..=3).await;
    db.execute(&format!(
        "UPDATE outbox SET available_at = {}",
        db.ago(secs(600))
    ))
    .await;
    let broker = Broker::new(1, async |messages| {
        for message in messages {
            message.fail(HandlerError::unavailable("wrong <password>"));
        }
    });
    let refuses = Judge::new(millis(0), |_, _, _| {
        Err(HandlerError::dead_letter("the account is closed"))
    });
    let relays = [
        relay!(db, REPORTS, (), "<b>"; build_id("<i>\u{202e}")).spawn(),
        relay!(db, UNTYPED, broker.state()).spawn(),
        relay!(db, ACCOUNTS, refuses).spawn(),
    ];
    let causes = [
        "Destination Broker cannot take messages: wrong &lt;password&gt;",
        "1 key waiting behind a failed message",
        "1 message dead-lettered: the account is closed",
        "Handler render takes ",
    ];
    let shown = eventually(
        LONG,
        || text(&db, "/"),
        |shown| causes.iter().all(|cause| shown.contains(cause)),
    )
    .await;
    assert!(
        !shown.contains("has been due for"),
        "each backlog has a cause: {shown}"
    );
    for shown in [shown, text(&db, "/topic?name=reports.due").await] {
        assert!(
            shown.contains("&lt;b&gt; on ") && shown.contains("build &lt;i&gt;\\u{202e}"),
            "{shown}"
        );
    }
    for relay in relays {
        relay.shutdown().await.expect("stops");
    }
    db.execute("DELETE FROM outbox").await;
    let shown = text(&db, "/topic?name=reports.due").await;
    assert!(
        shown.contains("Deliveries since"),
        "the history outlives relays and messages: {shown}"
    );
    // A new outbox gets a short period, unless the visitor chooses one.
    for (choice, empty_minutes) in [("", 1..15), ("&minutes=180", 165..180)] {
        let shown = text(&db, &format!("/topic?name=reports.due&table=1{choice}")).await;
        assert!(
            empty_minutes
                .into_iter()
                .any(|n| shown.contains(&format!("reported for {n} min"))),
            "{shown}"
        );
    }
    db.remove().await;
}

#[tokio::test]
async fn many_topics_are_paged_and_filtered_even_without_a_history() {
    let db = Db::sqlite().await;
    db.execute(&format!(
        "INSERT INTO outbox (topic, payload) SELECT 'shop.t' || (1000 + number), '{{}}' FROM {}; DROP TABLE outbox_traffic",
        db.numbers(130)
    ))
    .await;
    for (path, topics) in [
        ("/", 100),
        ("/?page=2", 30),
        ("/?page=999", 30),
        ("/?page=x&name=t105", 10),
    ] {
        let shown = text(&db, path).await;
        // Each topic is among the problems, and in the table of counts.
        assert_eq!(shown.matches("shop.t").count(), 2 * topics, "{path}");
        assert!(
            shown.contains("130 of 130 topics")
                && shown.contains("The traffic history is not available"),
            "{shown}"
        );
    }
    db.remove().await;
}
