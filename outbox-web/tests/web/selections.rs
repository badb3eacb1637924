//! An action on selected messages needs a deliberate press, and its pages say what happens to which messages.

use outbox_tests::Db;

use crate::{browser::Setup, desk::Desk, shop::page_for_ann};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn enter_on_a_checkbox_changes_nothing() {
    for scripts in [true, false] {
        let db = Db::sqlite().await;
        let page = page_for_ann(&db);
        let desk = Desk::with(
            db,
            page,
            Setup {
                scripts,
                ..Setup::default()
            },
        )
        .await;
        let browser = &desk.browser;
        for (list, id, action, question) in [
            (
                "/waiting?topic=orders.placed",
                desk.delayed("a").await,
                "Cancel…",
                "Cancel 1 message?",
            ),
            (
                "/dead",
                desk.dead("b", "no").await,
                "Discard…",
                "Discard 1 message?",
            ),
        ] {
            let label = format!("Select message {id}");
            desk.open(list).await;
            browser.tick(&label).await;
            browser.enter_on(&label).await;
            browser.press(action).await;
            browser.sees(question).await;
        }
        assert_eq!(
            desk.db.scalar("SELECT count(*) FROM outbox_journal").await,
            0
        );
        desk.close().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_redrive_from_a_second_tab_is_carried_out() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let id = desk.dead("order-1", "no").await;
    let redrive = async || {
        browser.tick(&format!("Select message {id}")).await;
        browser.press("Redrive").await;
        browser.sees("1 message redriven").await;
    };
    desk.open("/dead").await;
    let first = async {
        desk.open("/dead").await;
        redrive().await;
    };
    browser.in_another_tab(first).await;
    desk.kill_all().await;
    redrive().await;
    assert_eq!(desk.db.count("state = 'pending' AND redrives = 2").await, 1);
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_report_names_the_keys_of_messages_that_are_gone() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    desk.delayed("order-1").await;
    desk.dead("order-2", "no").await;
    for (list, action, result, key) in [
        (
            "/waiting?topic=orders.placed",
            "Cancel",
            "1 message cancelled",
            "order-1",
        ),
        ("/dead", "Discard", "1 message discarded", "order-2"),
    ] {
        desk.open(list).await;
        browser.tick("Select all messages on this page").await;
        browser.press(&format!("{action}…")).await;
        browser.fill("Reason", "a test order").await;
        browser.press(&format!("{action} 1 message")).await;
        let shown = browser.sees(result).await;
        assert!(shown.contains(key), "{shown}");
    }
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn each_discard_says_that_a_blocked_key_continues() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let id = desk.dead("order-1", "no").await;
    desk.delayed("order-1").await;
    desk.db
        .execute("UPDATE outbox SET lane = 8, blocked_key = 7")
        .await;
    let warning = "the later messages of that key are then delivered";
    desk.open(&format!("/messages/{id}")).await;
    browser.sees(warning).await;
    for button in ["Discard all matching…", "Discard…"] {
        desk.open("/dead").await;
        browser.tick("Select all messages on this page").await;
        browser.press(button).await;
        browser.sees(warning).await;
    }
    browser.sees("1 message waits behind it").await;
    browser.keep_picture("discard.png").await;
    desk.close().await;
}
