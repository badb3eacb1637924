//! A topic can always be paused, and its pages stay complete and current while it is.

use outbox_tests::{each, wait::secs};

use crate::desk::Desk;

async fn pause(desk: &Desk) {
    let bob = desk.colleague();
    each!(desk.db, pool => bob.pause(pool, "orders.placed", Some("a bad release")).await)
        .expect("pauses");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_topic_that_waits_for_the_end_of_an_outage_can_be_paused() {
    let desk = Desk::new().await;
    let (db, browser) = (&desk.db, &desk.browser);
    desk.delayed("order-1").await;
    db.execute(&format!(
        "INSERT INTO outbox_outages (topic, subscriber, handler, reason, since, until) VALUES ('orders.placed', '', 'post', '429', {}, {})",
        db.ago(secs(60)),
        db.ahead(secs(600))
    ))
    .await;
    desk.open("/topic?name=orders.placed").await;
    browser.sees("Resume deliveries").await;
    browser.fill("Reason for pausing", "its owner asked").await;
    browser.keep_picture("outage.png").await;
    browser.press("Pause").await;
    browser.misses("Reason for pausing").await;
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_pauses").await, 1);
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_delayed_message_of_a_paused_topic_shows_its_due_time() {
    let desk = Desk::new().await;
    let id = desk.delayed("order-1").await;
    pause(&desk).await;
    for path in ["/waiting?topic=orders.placed", &format!("/messages/{id}")] {
        desk.open(path).await;
        desk.browser.sees("a bad release. Due in 5").await;
    }
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn the_notice_of_an_earlier_pause_ends_with_that_pause() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    desk.delayed("order-1").await;
    desk.open("/topic?name=orders.placed").await;
    browser.fill("Reason for pausing", "mine").await;
    pause(&desk).await;
    browser.press("Pause").await;
    browser.sees("were already paused").await;
    desk.db.execute("DELETE FROM outbox_pauses").await;
    let shown = browser.sees("Reason for pausing").await;
    assert!(!shown.contains("were already paused"), "{shown}");
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_paused_topic_with_only_named_subscribers_has_no_row_of_its_own() {
    let desk = Desk::new().await;
    desk.failing("orders.placed", "mailer", 3).await;
    pause(&desk).await;
    desk.open("").await;
    let rows = "[...document.querySelectorAll('.topics tbody th')].map((it) => it.textContent)";
    assert_eq!(
        desk.browser.eval(rows).await,
        serde_json::json!(["orders.placed@mailer"])
    );
    desk.open("/topic?name=orders.placed").await;
    let shown = desk.browser.sees("Resume deliveries").await;
    assert!(shown.contains("a bad release"), "{shown}");
    desk.close().await;
}
