//! Markup in payloads, keys, errors and reasons is shown as text.

use outbox_tests::{Db, eventually, on_every_database, wait::LONG};

use crate::{
    browser::{Browser, Setup},
    shop::{Mails, order, page_for_ann, relay, serve},
};

on_every_database![
    #[ignore = "needs Chromium; run scripts/test"]
    markup_stays_text
];

/// `{order}` is replaced by the key, which contains the same markup.
const ERROR: &str = "no such mailbox: {order}";

const MARKUP: &str = "</td></textarea><script>document.title='run'</script><img src=x onerror=\"document.title='run'\">'&amp;\u{202e}";

/// `MARKUP` as the page shows it, with the bidirectional override as an escape sequence.
const SHOWN: &str = "</td></textarea><script>document.title='run'</script><img src=x onerror=\"document.title='run'\">'&amp;\\u{202e}";

async fn markup_stays_text(db: Db) {
    let relay = relay(&db, &Mails::broken(ERROR)).await;
    let id = order(&db, MARKUP, MARKUP).await;
    let dead = async || db.count("state = 'dead'").await;
    eventually(LONG, dead, |dead| *dead == 1).await;
    relay.shutdown().await.expect("the relay stops");

    let browser = Browser::start(Setup::default()).await;
    let page = serve(page_for_ann(&db)).await;
    let is_text = async |text: &str| {
        browser.sees(text).await;
        let title = browser.eval("document.title").await;
        assert!(
            title
                .as_str()
                .is_some_and(|title| title.ends_with("Outbox")),
            "{title}"
        );
        let images = browser
            .eval("document.images.length + document.scripts.length")
            .await;
        assert_eq!(images, 1, "only the page's own script");
    };
    browser.open(&page).await;
    is_text(&format!("no such mailbox: {SHOWN}")).await;

    browser.press("orders.placed").await;
    browser
        .fill("Reason for pausing", &MARKUP.replace('\u{202e}', ""))
        .await;
    browser.press("Pause").await;
    is_text(&SHOWN.replace("\\u{202e}", "")).await;

    browser.open(&format!("{page}/messages/{id}")).await;
    is_text(&format!("no such mailbox: {SHOWN}")).await;
    browser.press("Show payload").await;
    browser.sees("Redrive with this payload").await;
    let payload = browser
        .eval("document.querySelector('textarea').value")
        .await;
    let payload = payload.as_str().expect("a payload");
    let payload: serde_json::Value = serde_json::from_str(payload).expect("JSON");
    assert_eq!(payload["note"], MARKUP);
    browser.close().await;
}
