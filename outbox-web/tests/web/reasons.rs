//! Every reason of dead letters can be reached, and a chosen reason stays chosen.

use crate::desk::Desk;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn back_to_the_dead_letters_keeps_the_chosen_reason() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let ids = [
        desk.dead("a", "no stock").await,
        desk.dead("b", "no stock").await,
    ];
    desk.dead("c", "no stock").await;
    desk.dead("d", "no address").await;
    let go_back = async || {
        browser.press("Back to the dead letters").await;
        let shown = browser.sees("Redrive all matching").await;
        assert!(
            shown.contains("no stock") && !shown.contains("no address"),
            "{shown}"
        );
    };
    desk.open("").await;
    browser.press("Show").await;
    browser.tick(&format!("Select message {}", ids[0])).await;
    browser.press("Redrive").await;
    browser.sees("1 message redriven").await;
    browser.reload().await;
    go_back().await;

    browser.tick(&format!("Select message {}", ids[1])).await;
    browser.press("Discard…").await;
    browser.fill("Reason", "a test order").await;
    browser.press("Discard 1 message").await;
    browser.sees("1 message discarded").await;
    assert!(!browser.address().await.contains("stock"));
    browser.keep_picture("report.png").await;
    go_back().await;
    assert_eq!(desk.journaled("redrive").await, 1);
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn the_link_to_more_reasons_lists_them() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    for letter in 'a'..='w' {
        desk.dead("order-1", &format!("refused by {letter}")).await;
    }
    for path in ["", "/topic?name=orders.placed"] {
        desk.open(path).await;
        browser.press("3 more reasons").await;
        browser.sees("refused by w").await;
        browser.keep_picture("reasons.png").await;
        browser
            .press_in("//tr[contains(., 'refused by w')]", "Redrive…")
            .await;
        browser.sees("Redrive 1 dead letter?").await;
    }
    desk.close().await;
}
