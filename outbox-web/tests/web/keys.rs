//! Keys and error filters are used exactly as they were typed, and different keys look different.

use std::collections::BTreeSet;

use crate::desk::Desk;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_filter_selects_the_key_or_error_exactly_as_typed() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let plain = desk.dead("cust-3", "code 42").await;
    desk.dead(" cust-3", "no").await;
    desk.dead("cust-4", "code 4 again").await;
    for (field, text, shown) in [
        ("Key", " cust-3", "␣cust-3"),
        ("Error contains", "code 4 ", "code 4␣"),
    ] {
        desk.open("/dead").await;
        browser.fill(field, text).await;
        browser.press("Show").await;
        browser.misses("code 42").await;
        browser.press("Discard all matching…").await;
        let question = browser.sees("Discard 1 dead letter?").await;
        assert!(question.contains(shown), "{question}");
        browser.fill("Reason", "tests").await;
        browser.press("Discard 1 message").await;
        browser.sees("1 message discarded").await;
    }
    let left = desk.db.rows("true").await;
    assert_eq!(Vec::from_iter(left.iter().map(|row| row.id)), [plain]);
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_search_takes_the_key_as_typed_and_offers_the_trimmed_one() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let id = desk.delayed(" cust-2 ").await;
    desk.delayed("cust-3").await;
    let find = async |text: &str| {
        desk.open("").await;
        browser.fill("Find a message", text).await;
        browser.press("Find").await;
    };
    find(" cust-2 ").await;
    browser.sees("1 message found").await;
    find("cust-3 ").await;
    browser.sees("0 messages found").await;
    browser.keep_picture("trimmed.png").await;
    browser.press("Search without the outer spaces").await;
    browser.sees("1 message found").await;
    find(&format!(" {id} ")).await;
    browser.sees("Find related messages").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn different_keys_look_different() {
    let desk = Desk::new().await;
    let long = "x".repeat(90);
    let (first, second) = (format!("{long}1{long}"), format!("{long}2{long}"));
    let keys = [
        "a b",
        " a b",
        "a b ",
        "a  b",
        "a\tb",
        "a\nb",
        "a\u{a0}b",
        "a\u{200d} b",
        "␣a b",
        " ",
        &first,
        &second,
    ];
    for key in keys {
        desk.dead(key, "no").await;
    }
    // A key's number takes the place of its hash.
    desk.db
        .execute("UPDATE outbox SET lane = rowid % 16 + 1, blocked_key = rowid")
        .await;
    for (path, cells) in [
        ("/topic?name=orders.placed", "#blocked + table tbody th"),
        ("/dead", ".messages tbody th a"),
    ] {
        desk.open(path).await;
        let script =
            format!("[...document.querySelectorAll('{cells}')].map((it) => it.innerText.trim())");
        let shown = desk.browser.eval(&script).await;
        let texts = shown
            .as_array()
            .into_iter()
            .flatten()
            .map(ToString::to_string);
        assert_eq!(BTreeSet::from_iter(texts).len(), keys.len(), "{shown}");
    }
    desk.browser.keep_picture("keys.png").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_search_for_a_dedup_key_also_lists_the_messages_with_that_key() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    desk.delayed("other").await;
    desk.db
        .execute("UPDATE outbox SET dedup_key = 'order-1'")
        .await;
    desk.delayed("order-1").await;
    desk.delayed("order-1").await;
    desk.open("").await;
    browser.fill("Find a message", "order-1").await;
    browser.fill("Topic, required", "orders.placed").await;
    browser.press("Find").await;
    let shown = browser.sees("2 messages found").await;
    assert!(
        shown.contains("With this dedup key") && shown.contains("other"),
        "{shown}"
    );
    browser.keep_picture("dedup-key.png").await;
    desk.close().await;
}
