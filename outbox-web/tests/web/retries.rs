//! One action retries the failing messages of a topic.

use crate::{
    desk::Desk,
    forms::{get, post},
    shop::read_only_page,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn the_failing_messages_of_a_topic_are_retried_with_one_confirmation() {
    let desk = Desk::new().await;
    let (db, browser) = (&desk.db, &desk.browser);
    desk.failing("orders.placed", "", 450).await;
    let delayed = desk.delayed("order-1").await;

    let for_bob = read_only_page(db);
    assert!(!get(&for_bob, "/").await.html.contains("Retry now"));
    let fields = [("what", "retry"), ("filter", "topic=orders.placed")];
    for path in ["/bulk", "/bulk/run"] {
        assert_eq!(post(&for_bob, path, &fields).await.status, 403);
    }

    desk.open("/topic?name=orders.placed").await;
    browser.sees("Retry now…").await;
    desk.open("").await;
    browser.press("Retry now…").await;
    browser.sees("Retry 450 failing messages now?").await;
    browser.keep_picture("retry.png").await;
    browser.press("Retry 450 messages").await;
    browser.sees("450 messages made due").await;
    let waiting = db.rows(&format!("available_at > {}", db.now())).await;
    assert_eq!(Vec::from_iter(waiting.iter().map(|row| row.id)), [delayed]);
    browser.press("Journal").await;
    browser.sees("retried 450 messages in orders.placed").await;
    desk.close().await;
}
