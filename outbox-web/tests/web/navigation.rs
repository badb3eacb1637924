//! Back, reload, a double click, and a link from another site.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use axum::{
    Router,
    extract::Request,
    http::Method,
    middleware::{Next, from_fn},
    response::Html,
    routing::get,
};
use outbox_tests::{Db, wait::millis};

use crate::{
    browser::Setup,
    desk::Desk,
    shop::{page_for_ann, serve_all},
};

const TICKED: &str = "document.querySelectorAll(':checked').length";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn no_message_is_selected_after_going_back() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let delayed = [desk.delayed("a").await, desk.delayed("b").await];
    let dead = [desk.dead("c", "no").await, desk.dead("d", "no").await];
    for (list, id, action, result) in [
        (
            "/waiting?topic=orders.placed",
            delayed[1],
            "Run now",
            "1 message made due",
        ),
        ("/dead", dead[1], "Redrive", "1 message redriven"),
    ] {
        desk.open(list).await;
        browser.tick(&format!("Select message {id}")).await;
        browser.press(action).await;
        browser.sees(result).await;
        browser.back().await;
        browser.sees("Select messages below").await;
        // The browser restores the controls after the page has loaded.
        browser
            .eval("new Promise((done) => setTimeout(done, 100))")
            .await;
        assert_eq!(browser.eval(TICKED).await, 0, "{list}");
    }
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn reloading_a_result_does_not_repeat_the_action() {
    let desk = Desk::new().await;
    let id = desk.delayed("order-1").await;
    desk.open(&format!("/messages/{id}")).await;
    desk.browser.press("Run now").await;
    desk.browser.sees("1 message made due").await;
    // The message fails again.
    desk.delay(id).await;
    desk.browser.reload().await;
    desk.browser.sees("1 message made due").await;
    assert_eq!(desk.journaled("run-now").await, 1);
    desk.close().await;
}

/// A desk whose page is slow to answer forms, and the number of forms that it has received.
async fn slow_desk() -> (Desk, Arc<AtomicUsize>) {
    let (db, forms) = (Db::sqlite().await, Arc::new(AtomicUsize::new(0)));
    let counter = Arc::clone(&forms);
    let page = page_for_ann(&db).layer(from_fn(move |request: Request, next: Next| {
        let is_form = request.method() == Method::POST;
        counter.fetch_add(is_form.into(), SeqCst);
        async move {
            let response = next.run(request).await;
            tokio::time::sleep(millis(if is_form { 600 } else { 0 })).await;
            response
        }
    }));
    (Desk::with(db, page, Setup::default()).await, forms)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_double_click_submits_a_form_once() {
    let (desk, forms) = slow_desk().await;
    let id = desk.dead("order-1", "no").await;
    desk.open(&format!("/messages/{id}")).await;
    let twice = "[0, 300].forEach((after) => setTimeout(() => document.querySelector('main button').click(), after))";
    desk.browser.eval(twice).await;
    desk.browser.sees("redrove this message").await;
    assert_eq!(forms.load(SeqCst), 1);
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_form_that_arrives_twice_acts_once_and_reports_success() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let id = desk.dead("order-1", "no").await;
    let message = format!("/messages/{id}");
    desk.open(&message).await;
    desk.submit_unseen("Redrive").await;
    browser.press("Redrive").await;
    browser.sees("redrove this message").await;

    desk.delay(id).await;
    desk.open(&message).await;
    desk.submit_unseen("Run now").await;
    desk.delay(id).await;
    browser.press("Run now").await;
    let shown = browser.sees("1 message made due").await;
    assert!(!shown.contains("0 of 1"), "{shown}");
    assert_eq!(desk.journaled("run-now").await, 1);

    desk.open(&message).await;
    browser.press("Cancel…").await;
    browser.fill("Reason", "a test order").await;
    desk.submit_unseen("Cancel 1 message").await;
    browser.press("Cancel 1 message").await;
    let shown = browser.sees("1 message cancelled").await;
    assert!(
        !shown.contains("0 of 1") && shown.contains("orders.placed"),
        "{shown}"
    );
    browser.keep_picture("result.png").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_link_from_another_site_leaves_open_forms_valid() {
    let desk = Desk::new().await;
    let (browser, url) = (&desk.browser, &desk.url);
    let id = desk.dead("order-1", "no").await;
    desk.open(&format!("/messages/{id}")).await;
    browser.press("Show payload").await;
    browser.sees("Redrive with this payload").await;

    let alert = format!(
        "<a href='{url}'>Alert</a><form method=post action='{url}/find'><button>Search</button></form>"
    );
    let alert = serve_all(Router::new().route("/", get(async move || Html(alert)))).await;
    let steps = async {
        for (control, result) in [
            ("Alert", "Topics"),
            ("Search", "submitted from another site"),
        ] {
            browser.open(&alert.replace("127.0.0.1", "localhost")).await;
            browser.press(control).await;
            browser.sees(result).await;
        }
    };
    browser.in_another_tab(steps).await;
    browser.press("Redrive with this payload").await;
    browser.sees("corrected and redrove this message").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn back_and_reload_return_to_a_search_a_filter_and_a_confirmation() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    desk.delayed("order-1").await;
    desk.open("").await;
    browser.fill("Find a message", "order-1").await;
    browser.press("Find").await;
    browser.sees("1 message found").await;
    browser.press("order-1").await;
    browser.sees("Find related messages").await;
    browser.back().await;
    browser.sees("1 message found").await;
    assert!(!browser.address().await.contains("order-1"));

    browser.tick("Select all messages on this page").await;
    browser.press("Cancel…").await;
    browser.fill("Reason", "a test order").await;
    browser.press("Cancel 1 message").await;
    browser.sees("1 message cancelled").await;
    browser.back().await;
    browser.sees("No selected message can be cancelled").await;
    browser.back().await;
    browser.sees("0 messages found").await;

    desk.dead("order-2", "no").await;
    desk.dead("order-3", "no").await;
    desk.open("/dead").await;
    browser.fill("Key", "order-2").await;
    browser.press("Show").await;
    browser.misses("order-3").await;
    browser.press("order-2").await;
    browser.sees("then redrive the message").await;
    browser.back().await;
    browser.sees("Redrive all matching").await;
    browser.reload().await;
    let shown = browser.sees("Redrive all matching").await;
    assert!(
        shown.contains("order-2") && !shown.contains("order-3"),
        "{shown}"
    );
    desk.close().await;
}
