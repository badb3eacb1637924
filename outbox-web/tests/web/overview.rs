//! The overview leads with what needs attention now.

use outbox_tests::{Db, wait::secs};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::desk::Desk;

/// Registers a relay that serves these pairs of topic and subscriber, and reports an outage for the first.
async fn relay_with_outage(db: &Db, queues: &[(&str, &str)]) {
    let route = |(topic, subscriber): &(&str, &str)| json!({"topic": topic, "subscriber": subscriber, "version": 1, "sealed": false, "share": 0});
    let routes = Value::from_iter(queues.iter().map(route));
    let outages = json!([{"topic": queues[0].0, "subscriber": queues[0].1, "reason": "HTTP 404", "since": 1_700_000_000}]);
    db.execute(&format!(
        "INSERT INTO outbox_relays (id, routes, unavailable, seen_at) VALUES ({}, '{routes}', '{outages}', {})",
        db.uuid(Uuid::now_v7()),
        db.ahead(secs(600))
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn an_outage_without_messages_ranks_last() {
    let desk = Desk::new().await;
    relay_with_outage(&desk.db, &[("hooks", "")]).await;
    desk.dead("order-1", "no stock").await;
    desk.open("").await;
    let shown = desk.browser.sees("HTTP 404").await;
    assert!(shown.find("no stock") < shown.find("HTTP 404"), "{shown}");
    assert!(
        shown.contains("1 of 2 topics needs attention") && !shown.contains("Messages wait"),
        "{shown}"
    );
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn topics_of_a_subscriber_with_the_same_problem_share_a_line() {
    let desk = Desk::new().await;
    let queues = [
        ("hooks", ""),
        ("orders.placed", "mailer"),
        ("orders.paid", "mailer"),
        ("orders.shipped", "mailer"),
        ("orders.placed", "partner"),
    ];
    relay_with_outage(&desk.db, &queues).await;
    for (topic, subscriber) in &queues[1..] {
        desk.failing(topic, subscriber, 2).await;
    }
    desk.open("").await;
    let shown = desk.browser.sees("HTTP 500").await;
    assert_eq!(shown.matches("HTTP 500").count(), 2, "{shown}");
    assert!(shown.contains("3 topics of mailer"), "{shown}");
    desk.browser.keep_picture("incident.png").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn each_number_is_under_its_heading() {
    let desk = Desk::new().await;
    desk.failing("orders.placed", "", 12).await;
    desk.open("").await;
    let offsets = "(() => {
        const right = (cell) => {
            const range = document.createRange();
            range.selectNodeContents(document.createTreeWalker(cell, NodeFilter.SHOW_TEXT).nextNode());
            return range.getBoundingClientRect().right;
        };
        const [headings, numbers] = ['th', 'td'].map((kind) => [...document.querySelectorAll(`.topics ${kind}.number`)]);
        return [document.querySelectorAll('.sparkline').length, headings.map((it, n) => Math.round(Math.abs(right(it) - right(numbers[n]))))];
    })()";
    assert_eq!(
        desk.browser.eval(offsets).await,
        json!([4, [0, 0, 0, 0, 0]])
    );
    desk.close().await;
}
