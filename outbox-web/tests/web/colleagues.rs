//! Another operator changes something while the page is open.

use std::assert_matches;

use outbox::{HandlerError, operator::Standing};
use outbox_tests::{
    Db,
    accounts::{ACCOUNTS, Judge, change},
    each, eventually, on_every_database, relay,
    wait::{LONG, millis, secs},
};

use crate::desk::Desk;

on_every_database![
    #[ignore = "needs Chromium; run scripts/test"]
    skip_changes_only_the_dead_letter_that_was_shown
];

async fn skip_changes_only_the_dead_letter_that_was_shown(db: Db) {
    change(&db, &["ann-7"], 1..=3).await;
    let judge = Judge::new(millis(0), |_, number, _| match number {
        3 => Ok(()),
        _ => Err(HandlerError::dead_letter(format!("refuses step {number}"))),
    });
    let relay = relay!(db, ACCOUNTS, judge).spawn();
    let desk = Desk::on(db.clone()).await;
    let browser = &desk.browser;
    let topic = "/topic?name=lab.account";
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 1).await;
    desk.open(topic).await;
    browser.sees("refuses step 1").await;
    browser.press("Skip message…").await;
    browser.sees("Skip 1 message?").await;
    browser.fill("Reason", "obsolete").await;
    browser.keep_picture("skip.png").await;

    let bob = desk.colleague();
    let skipped = each!(db, pool => bob.pass_over(pool, "lab.account", "ann-7").await);
    assert!(skipped.expect("skips"));
    eventually(LONG, || db.count("state = 'dead'"), |dead| *dead == 2).await;
    browser.press("Skip 1 message").await;
    let shown = browser.sees("0 of 1 message skipped").await;
    assert!(shown.contains("does not block its key"), "{shown}");
    assert_eq!((desk.journaled("pass-over").await, judge.count()), (1, 0));

    desk.open(topic).await;
    browser.sees("refuses step 2").await;
    browser.press("Skip message…").await;
    browser.sees("Skip 1 message?").await;
    browser.fill("Reason", "obsolete").await;
    browser.press("Skip 1 message").await;
    browser.sees("1 message skipped").await;
    eventually(LONG, async || judge.count(), |done| *done == 1).await;
    browser.press("ann-7").await;
    let shown = browser
        .sees("skipped this message with key ann-7: obsolete")
        .await;
    assert!(
        shown.contains("a redrive delivers it out of order"),
        "{shown}"
    );
    browser.keep_picture("skipped.png").await;
    relay.shutdown().await.expect("stops");
    desk.browser.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_second_pause_says_that_its_reason_was_not_recorded() {
    let desk = Desk::new().await;
    let (browser, bob) = (&desk.browser, desk.colleague());
    desk.delayed("order-1").await;
    desk.open("/topic?name=orders.placed").await;
    browser.fill("Reason for pausing", "mine").await;
    each!(desk.db, pool => bob.pause(pool, "orders.placed", Some("a bad release")).await)
        .expect("pauses");
    browser.press("Pause").await;
    let shown = browser.sees("your reason was not recorded").await;
    assert!(shown.contains("a bad release"), "{shown}");
    browser.keep_picture("second-pause.png").await;

    desk.open("").await;
    browser.fill("Reason for pausing all", "mine").await;
    each!(desk.db, pool => bob.pause_all(pool, None).await).expect("pauses");
    browser.press("Pause all").await;
    browser.sees("your reason was not recorded").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn resume_does_not_end_a_pause_that_the_operator_has_not_seen() {
    let desk = Desk::new().await;
    let (browser, bob) = (&desk.browser, desk.colleague());
    let pause = async |reason| {
        each!(desk.db, pool => {
            bob.resume(pool, "orders.placed").await.expect("resumes");
            bob.pause(pool, "orders.placed", Some(reason)).await.expect("pauses");
        });
    };
    pause("a release").await;
    desk.open("/topic?name=orders.placed").await;
    desk.freeze().await;
    pause("a data leak").await;
    browser.press("Resume deliveries").await;
    let shown = browser.sees("were paused again").await;
    assert!(shown.contains("a data leak"), "{shown}");
    browser.press("Resume deliveries").await;
    browser.sees("Reason for pausing").await;
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_message_offers_no_resume_of_its_topic_while_all_topics_are_paused() {
    let desk = Desk::new().await;
    let (id, bob) = (
        crate::shop::order(&desk.db, "order-1", "").await,
        desk.colleague(),
    );
    each!(desk.db, pool => bob.pause_all(pool, None).await).expect("pauses");
    let story = each!(desk.db, pool => bob.story(pool, id).await).expect("reads");
    assert_matches!(story.expect("a story").standing, Standing::Paused { .. });
    desk.open(&format!("/messages/{id}")).await;
    let shown = desk.browser.sees("The topic is paused").await;
    assert!(
        !shown.contains("Resume") && shown.contains("All topics"),
        "{shown}"
    );
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_purged_dead_letter_is_not_reported_as_delivered() {
    let desk = Desk::new().await;
    let id = desk.dead("order-1", "refused").await;
    desk.open(&format!("/messages/{id}")).await;
    desk.browser.press("Show payload").await;
    desk.browser.sees("Redrive with this payload").await;
    let bob = desk.colleague();
    let purged = each!(desk.db, pool => bob.purge(pool).dead(secs(1)).run().await);
    assert_eq!(purged.expect("purges"), 1);
    desk.open(&format!("/messages/{id}")).await;
    let shown = desk.browser.sees("Not in the outbox").await;
    for text in ["is no longer stored", "purged", "expire"] {
        assert!(shown.contains(text), "{text}: {shown}");
    }
    desk.close().await;
}
