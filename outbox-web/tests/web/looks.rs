//! The page on a phone and without scripts, its automatic refresh, and its contrast.

use outbox_tests::{Db, eventually, wait::LONG};

use crate::{
    browser::{Browser, Setup},
    shop::{Mails, order, page_for_ann, relay, serve},
};

const ERROR: &str = "550 no such mailbox: averylongnamewithoutanyplaceforabreakwhichisstilllongerthanaphoneiswide@shop ({order})";

/// A database with a dead letter, and its page.
async fn stuck() -> (Db, Mails, String) {
    let db = Db::sqlite().await;
    let mails = Mails::broken(ERROR);
    let relay = relay(&db, &mails).await;
    order(&db, "order-1", "").await;
    let dead = async || db.count("state = 'dead'").await;
    eventually(LONG, dead, |dead| *dead == 1).await;
    relay.shutdown().await.expect("the relay stops");
    let page = serve(page_for_ann(&db)).await;
    (db, mails, page)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn nothing_scrolls_sideways_on_a_phone() {
    let (db, _, page) = stuck().await;
    let id = db
        .publish(&outbox_tests::recorder::Task::named("a"))
        .await
        .id;
    let setup = Setup {
        width: 360,
        ..Setup::default()
    };
    let browser = Browser::start(setup).await;
    for path in [
        "",
        "/dead",
        "/topic?name=orders.placed",
        "/topic?name=lab.task",
        &format!("/messages/{id}"),
    ] {
        browser.open(&format!("{page}{path}")).await;
        browser.sees("Outbox").await;
        let width = browser
            .eval("[innerWidth, document.documentElement.scrollWidth]")
            .await;
        assert_eq!(width, serde_json::json!([360, 360]), "{path}");
    }
    browser.close().await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn page_works_without_scripts() {
    let (db, _, page) = stuck().await;
    let setup = Setup {
        scripts: false,
        ..Setup::default()
    };
    let browser = Browser::start(setup).await;
    browser.open(&page).await;
    browser.press("Redrive…").await;
    browser.sees("Redrive 1 dead letter?").await;
    browser.press("Redrive 1 message").await;
    browser.sees("1 message").await;
    eventually(
        LONG,
        async || db.count("state = 'dead'").await,
        |dead| *dead == 0,
    )
    .await;
    browser.close().await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn page_refreshes_unless_the_user_is_typing() {
    let (db, _, page) = stuck().await;
    let pause = async |reason: &str| {
        db.execute(&format!(
            "INSERT INTO outbox_pauses (topic, reason) VALUES ('orders.placed', '{reason}')"
        ))
        .await;
    };
    let browser = Browser::start(Setup::default()).await;
    let topic = format!("{page}/topic?name=orders.placed");
    browser.open(&topic).await;
    browser.fill("Reason for pausing", "a bad rel").await;
    pause("the moon is full").await;
    // Trigger the refresh that the script runs every few seconds.
    browser.eval("renew()").await;
    let written = browser
        .eval("document.querySelector('[name=reason]').value")
        .await;
    assert_eq!(written, "a bad rel");

    browser.open(&topic).await;
    browser.sees("the moon is full").await;
    db.execute("DELETE FROM outbox_pauses").await;
    browser.misses("the moon is full").await;
    browser.close().await;
    db.remove().await;
}

/// A script that returns the lowest contrast ratio between any text and its background, and that text.
const CONTRAST: &str = "(() => {
    const parts = (color) => color.match(/[\\d.]+/g).map(Number);
    const light = (color) => {
        const [r, g, b] = parts(color).map((c) => (c / 255 <= 0.04045 ? c / 255 / 12.92 : ((c / 255 + 0.055) / 1.055) ** 2.4));
        return 0.2126 * r + 0.7152 * g + 0.0722 * b;
    };
    const ground = (element) => {
        const color = getComputedStyle(element).backgroundColor;
        return parts(color)[3] === 0 ? ground(element.parentElement) : color;
    };
    const texts = [...document.body.querySelectorAll('*')].filter((e) =>
        e.checkVisibility() && [...e.childNodes].some((node) => node.nodeType === 3 && node.data.trim()));
    const all = texts.map((element) => {
        const [a, b] = [light(getComputedStyle(element).color), light(ground(element))].sort((a, b) => b - a);
        return [(a + 0.05) / (b + 0.05), element.textContent];
    });
    return all.sort(([a], [b]) => a - b)[0];
})()";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn text_has_enough_contrast_in_light_and_dark_mode() {
    let (db, _, page) = stuck().await;
    for dark in [false, true] {
        let setup = Setup {
            dark,
            ..Setup::default()
        };
        let browser = Browser::start(setup).await;
        let is_dark = browser.eval("matchMedia('(prefers-color-scheme: dark)').matches");
        assert_eq!(is_dark.await, dark);
        for path in ["", "/dead", "/topic?name=orders.placed"] {
            browser.open(&format!("{page}{path}")).await;
            browser.sees("orders.placed").await;
            let least = browser.eval(CONTRAST).await;
            assert!(
                least[0].as_f64() >= Some(4.5),
                "{path}, dark: {dark}: {least}"
            );
        }
        browser.close().await;
    }
    db.remove().await;
}
