//! A bulk action changes only the confirmed dead letters, and reports what it has changed.

use outbox_tests::{Db, each, wait::secs};

use crate::{
    browser::{Browser, Setup},
    desk::Desk,
    forms::post,
    shop::{page_for_ann, serve},
};

/// Inserts messages that were dead-lettered at this time, which is an SQL expression.
async fn dead(db: &Db, count: usize, at: &str) {
    db.execute(&format!(
        r#"INSERT INTO outbox (topic, payload, state, settled_at, errors)
        SELECT 'paid', '1', 'dead', {at}, '[{{"attempt":1,"at":0,"text":"timeout"}}]' FROM {}"#,
        db.numbers(count)
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_bulk_action_changes_what_was_confirmed_and_reports_its_own_changes() {
    let db = Db::sqlite().await;
    let page = serve(page_for_ann(&db)).await;
    let browser = Browser::start(Setup::default()).await;
    let letters = || each!(db, pool => db.outbox().dead_letters(pool));

    // A colleague redrives the dead letters while the question is open.
    dead(&db, 20, &db.ago(secs(60))).await;
    browser.open(&format!("{page}/dead")).await;
    browser.press("Discard all matching…").await;
    browser.sees("Discard 20 dead letters?").await;
    assert_eq!(letters().redrive_all().await.expect("redrives"), 20);
    browser.fill("Reason", "tests").await;
    browser.press("Discard 20 messages").await;
    let shown = browser.sees("Done").await;
    assert!(
        shown.lines().any(|line| line == "0 messages discarded"),
        "{shown}"
    );
    assert!(
        shown.contains("20 confirmed messages were left out"),
        "{shown}"
    );
    assert_eq!(db.count("state = 'pending'").await, 20);

    // More messages are dead-lettered while the question is open. The action takes several transactions.
    dead(&db, 450, &db.ago(secs(60))).await;
    browser.open(&page).await;
    browser.press("Redrive…").await;
    browser.sees("Redrive 450 dead letters?").await;
    dead(&db, 5, db.now()).await;
    browser.press("Redrive 450 messages").await;
    browser.sees("450 messages redriven").await;
    assert_eq!(db.count("state = 'dead'").await, 5);
    let journal = each!(db, pool => db.outbox().journal(pool).list().await).expect("lists");
    let entries = journal.iter().filter(|entry| entry.operator.is_some());
    assert_eq!(
        Vec::from_iter(entries.map(|entry| (entry.count, entry.filter.as_deref()))),
        [(450, Some(r#"{"with_reason":"timeout"}"#))]
    );
    browser.close().await;
    db.remove().await;
}

#[tokio::test]
async fn a_confirmation_without_a_plan_changes_nothing() {
    let db = Db::sqlite().await;
    dead(&db, 1, db.now()).await;
    post(
        &page_for_ann(&db),
        "/bulk/run",
        &[("what", "redrive"), ("count", "1")],
    )
    .await
    .has("This form is out of date");
    assert_eq!(db.count("state = 'dead'").await, 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_confirmation_that_arrives_twice_reports_the_whole_change() {
    let desk = Desk::new().await;
    dead(&desk.db, 100, &desk.db.ago(secs(60))).await;
    desk.open("/dead").await;
    desk.browser.press("Redrive all matching…").await;
    desk.submit_unseen("Redrive 100 messages").await;
    desk.browser.press("Redrive 100 messages").await;
    let shown = desk.browser.sees("Done").await;
    assert!(
        shown.contains("100 messages redriven") && !shown.contains("left out"),
        "{shown}"
    );
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_topics_journal_lists_a_bulk_action_that_had_no_topic() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    dead(&desk.db, 5, &desk.db.ago(secs(60))).await;
    desk.open("/dead?error=timeout").await;
    browser.press("Discard all matching…").await;
    browser.fill("Reason", "tests").await;
    browser.press("Discard 5 messages").await;
    browser.sees("5 messages discarded").await;
    desk.open("/journal?topic=paid").await;
    browser
        .sees("discarded 5 messages in any topic: tests")
        .await;
    desk.open("/topic?name=mistyped").await;
    browser.sees("was not found").await;
    desk.close().await;
}

outbox_tests::on_every_database! {
    direct: [a_bulk_action_that_has_ended_says_what_is_left],
}

async fn a_bulk_action_that_has_ended_says_what_is_left(db: Db) {
    let desk = Desk::on(db).await;
    let (db, browser) = (&desk.db, &desk.browser);
    dead(db, 5, &db.ago(secs(60))).await;
    let mut other = db.begin().await;
    other
        .execute("SELECT id FROM outbox LIMIT 2 FOR UPDATE")
        .await;
    desk.open("/dead").await;
    browser.press("Redrive all matching…").await;
    browser.press("Redrive 5 messages").await;
    let shown = browser.sees("The operation has ended").await;
    assert!(
        shown.contains("3 redriven, 2 remaining") && !shown.contains("continues"),
        "{shown}"
    );
    browser.keep_picture("left.png").await;
    other.rollback().await;
    browser.press("Redrive the rest…").await;
    browser.press("Redrive 2 messages").await;
    browser.sees("2 messages redriven").await;
    desk.browser.close().await;
}
