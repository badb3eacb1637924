//! A correction changes only what the operator has edited, overwrites no other correction, and survives errors.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::SeqCst},
};

use axum::{
    extract::Request,
    http::StatusCode,
    middleware::{Next, from_fn},
    response::IntoResponse as _,
};
use outbox_tests::{Db, each};
use uuid::Uuid;

use crate::{browser::Setup, desk::Desk, shop::page_for_ann};

const SUBMIT: &str = "Redrive with this payload";
const EDITED: &str = "document.querySelector('textarea').value";

/// Opens the editor of a dead letter, and enters this payload.
async fn edit(desk: &Desk, id: Uuid, payload: &str) {
    desk.open(&format!("/messages/{id}")).await;
    desk.browser.press("Show payload").await;
    desk.browser.fill("JSON", payload).await;
}

fn order(note: &str) -> String {
    format!(r#"{{"order":"order-1","note":"{note}"}}"#)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_correction_keeps_the_layout_of_the_payload() {
    let desk = Desk::new().await;
    // With the editor's indentation, this payload would exceed the size limit.
    let deep = format!(
        "{}7{}{}",
        "[".repeat(100),
        ",0".repeat(6_000),
        "]".repeat(100)
    );
    for payload in [
        r#"{"total":7,"note":"a, b: \" c","lines":[1.50,{}]}"#,
        r#"{"total": 7, "lines": [1, 2]}"#,
        "{\n\t\"total\" : 7\n}",
        "{\r\n \"total\": 7\r\n}",
        "{\"total\":7,\"name\":\"a\u{200b}b\u{200e}\u{200f}\u{2068} \\u200b\",\"other\":\"\\u200e\"}",
        &deep,
    ] {
        let id = desk.dead("order-1", "no").await;
        desk.db
            .execute(&format!(
                "UPDATE outbox SET payload = '{payload}' WHERE state = 'dead'"
            ))
            .await;
        desk.open(&format!("/messages/{id}")).await;
        desk.browser.press("Show payload").await;
        desk.browser.sees("Redrive with this payload").await;
        let edit = "document.querySelectorAll('textarea').forEach((it) => (it.value = it.value.replace('7', '8')))";
        desk.browser.eval(edit).await;
        desk.browser.press("Redrive with this payload").await;
        desk.browser.sees("corrected and redrove").await;
        let expected = format!("payload = '{}'", payload.replace('7', "8"));
        assert_eq!(desk.db.count(&expected).await, 1, "{payload}");
    }
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_correction_does_not_overwrite_that_of_a_colleague() {
    let desk = Desk::new().await;
    let (id, bob) = (desk.dead("order-1", "no").await, desk.colleague());
    edit(&desk, id, &order("ann")).await;
    let corrected =
        each!(desk.db, pool => bob.dead_letters(pool).redrive_with_json(id, &order("bob")).await);
    assert!(corrected.expect("corrects"));
    desk.kill_all().await;
    desk.browser.press(SUBMIT).await;
    let shown = desk.browser.sees("was redriven after you opened").await;
    assert!(shown.contains("bob corrected and redrove"), "{shown}");
    desk.browser.keep_picture("conflict.png").await;
    assert_eq!(desk.browser.eval(EDITED).await, order("ann"));
    let row = desk.db.row(id).await.expect("a row");
    assert_eq!((&*row.state, row.payload), ("dead", order("bob")));
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn a_second_submission_succeeds_only_if_it_is_the_same_edit() {
    let desk = Desk::new().await;
    let browser = &desk.browser;
    let id = desk.dead("order-1", "no").await;
    edit(&desk, id, &order("5")).await;
    let in_the_other_tab = async {
        edit(&desk, id, &order("500")).await;
        desk.submit_unseen(SUBMIT).await;
        browser.press(SUBMIT).await;
        browser.misses(SUBMIT).await;
        browser.sees("corrected and redrove this message").await;
    };
    browser.in_another_tab(in_the_other_tab).await;
    browser.press(SUBMIT).await;
    browser.sees("was redriven after you opened").await;
    assert_eq!(desk.db.row(id).await.expect("a row").payload, order("500"));
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn an_edit_survives_a_database_error_without_scripts() {
    let db = Db::sqlite().await;
    let page = page_for_ann(&db);
    let desk = Desk::with(
        db,
        page,
        Setup {
            scripts: false,
            ..Setup::default()
        },
    )
    .await;
    let id = desk.dead("order-1", "no").await;
    edit(&desk, id, &order("new")).await;
    desk.db.execute("ALTER TABLE outbox RENAME TO away").await;
    desk.browser.press(SUBMIT).await;
    desk.browser.sees("Database error").await;
    desk.db.execute("ALTER TABLE away RENAME TO outbox").await;
    desk.browser.press(SUBMIT).await;
    desk.browser.sees("corrected and redrove").await;
    assert_eq!(desk.db.row(id).await.expect("a row").payload, order("new"));
    desk.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Chromium; run scripts/test"]
async fn an_edit_survives_an_answer_that_is_not_from_the_page() {
    let (db, is_down) = (Db::sqlite().await, Arc::new(AtomicBool::new(false)));
    let proxy = Arc::clone(&is_down);
    let page = page_for_ann(&db).layer(from_fn(move |request: Request, next: Next| {
        let is_down = proxy.load(SeqCst);
        async move {
            if is_down {
                return (StatusCode::BAD_GATEWAY, "no upstream").into_response();
            }
            next.run(request).await
        }
    }));
    let desk = Desk::with(db, page, Setup::default()).await;
    let id = desk.dead("order-1", "no").await;
    edit(&desk, id, &order("new")).await;
    is_down.store(true, SeqCst);
    desk.browser.press(SUBMIT).await;
    desk.browser.sees("status 502").await;
    desk.browser.keep_picture("no-answer.png").await;
    is_down.store(false, SeqCst);
    desk.browser.press(SUBMIT).await;
    desk.browser.sees("corrected and redrove").await;
    assert_eq!(desk.db.row(id).await.expect("a row").payload, order("new"));
    desk.close().await;
}
