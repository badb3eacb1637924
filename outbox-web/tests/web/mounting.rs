//! Mounting the page as the manual shows.

use axum::{
    Extension, Router,
    body::{Body, to_bytes},
    extract::State,
    http::{Request, StatusCode},
    routing::get,
};
use outbox_tests::{Db, on_every_database};
use outbox_web::Operator;
use tower::ServiceExt as _;

use crate::{
    browser::{Browser, Setup},
    desk::Desk,
    shop::{page, read_only_page, serve_all},
};

on_every_database! {
    mariadb: [the_main_actions_work_behind_the_login_of_an_application],
}

#[tokio::test(flavor = "multi_thread")]
async fn the_page_mounts_in_a_router_with_state_and_accepts_a_trailing_slash() {
    let db = Db::sqlite().await;
    let app: Router = Router::new()
        .route("/", get(async |State(name): State<&'static str>| name))
        .nest_service("/admin", read_only_page(&db))
        .with_state("shop");
    for (path, stylesheet) in [
        ("/admin", "admin/page.css"),
        ("/admin/", "./page.css"),
        ("/admin/dead", "page.css"),
    ] {
        let request = Request::get(path).body(Body::empty()).expect("a request");
        let response = app.clone().oneshot(request).await.expect("an answer");
        assert_eq!(response.status(), StatusCode::OK, "{path}");
        let html = to_bytes(response.into_body(), usize::MAX)
            .await
            .expect("a body");
        let html = String::from_utf8_lossy(&html);
        assert!(
            html.contains(&format!("href=\"{stylesheet}\"")),
            "{path}: {html}"
        );
    }
    db.remove().await;
}

#[derive(Clone)]
struct Login(&'static str);

async fn the_main_actions_work_behind_the_login_of_an_application(db: Db) {
    let page = page(&db).router(|request| {
        let login = request.extensions.get::<Login>()?;
        Some(Operator::new(login.0).may_do_everything())
    });
    let app = Router::new()
        .route("/", get(async |State(name): State<&'static str>| name))
        .nest_service("/admin/outbox", page)
        .layer(Extension(Login("ann")))
        .with_state("shop");
    let desk = Desk {
        db,
        browser: Browser::start(Setup::default()).await,
        url: serve_all(app).await + "/admin/outbox",
    };
    let (db, browser) = (&desk.db, &desk.browser);
    desk.dead("order-1", "no stock").await;
    desk.dead("order-1 ", "no address").await;
    desk.dead("order-2", "no payment").await;
    desk.delayed("order-3").await;
    desk.failing("mails.due", "", 3).await;

    desk.open("").await;
    browser.press("Retry now…").await;
    browser.press("Retry 3 messages").await;
    browser.sees("3 messages made due").await;

    browser.press("Dead letters").await;
    browser.fill("Key", "order-1 ").await;
    browser.press("Show").await;
    browser.misses("no stock").await;
    browser.press("Discard all matching…").await;
    browser.fill("Reason", "tests").await;
    browser.press("Discard 1 message").await;
    browser.sees("1 message discarded").await;

    browser.press("Overview").await;
    browser
        .press_in("//tr[contains(., 'no stock')]", "Redrive…")
        .await;
    browser.press("Redrive 1 message").await;
    browser.sees("1 message redriven").await;

    browser.press("Dead letters").await;
    browser.press("order-2").await;
    browser.press("Show payload").await;
    browser
        .fill("JSON", r#"{"order":"order-2","note":"paid"}"#)
        .await;
    browser.press("Redrive with this payload").await;
    browser.sees("corrected and redrove this message").await;

    browser.fill("Find a message", "order-3").await;
    browser.press("Find").await;
    browser.tick("Select all messages on this page").await;
    browser.press("Cancel…").await;
    browser.fill("Reason", "tests").await;
    browser.press("Cancel 1 message").await;
    browser.sees("1 message cancelled").await;

    desk.open("/topic?name=orders.placed").await;
    browser.fill("Reason for pausing", "a release").await;
    browser.press("Pause").await;
    browser.press("Resume deliveries").await;
    browser.sees("Reason for pausing").await;

    let due = format!("state = 'pending' AND available_at <= {}", db.now());
    assert_eq!((db.count(&due).await, db.count("true").await), (5, 5));
    let actions = "SELECT count(DISTINCT action) FROM outbox_journal WHERE operator = 'ann'";
    assert_eq!(db.scalar(actions).await, 8);
    desk.browser.close().await;
}
