//! The `Idempotency-Key` middleware under load, with impatient clients, and with uploads and secrets.

use std::{
    assert_matches,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    time::Duration,
};

use axum::{
    Extension, Router,
    body::{Body, Bytes, to_bytes},
    extract::{DefaultBodyLimit, Request},
    middleware::from_fn_with_state,
    routing::post,
};
use outbox::{
    Outbox,
    inbox::{Idempotency, Inbox, Received, RequestTransaction, Requested, detached, idempotent},
};
use outbox_tests::{
    Db, each, eventually,
    keys::Keys,
    on_every_database,
    wait::{Gate, HARDLY_EVER, LONG, millis, within},
};
use tokio::task::JoinSet;
use tower::ServiceExt as _;

use crate::story::{PAY, prepare, rows};

on_every_database! {
    all: [
        handlers_that_also_use_the_pool_all_finish,
        copies_of_a_running_request_get_409_without_a_connection,
        a_retry_gets_the_response_of_a_request_whose_client_hung_up,
        a_request_that_reaches_its_limit_is_rolled_back,
        responses_and_results_are_sealed,
        requests_stored_by_0_2_0_are_replayed,
    ],
    servers: [a_copy_on_another_replica_gets_409_without_waiting],
    sqlite: [
        a_request_that_waits_too_long_for_the_pool_gets_503,
        an_upload_with_another_boundary_is_the_same_request,
        json_with_its_fields_in_another_order_is_the_same_request,
        the_body_limit_is_that_of_axum,
        equal_requests_of_different_keys_have_different_fingerprints,
    ],
}

static ORDERS: Inbox = Inbox::new("orders");

/// The handler pays, waits for the gate, reads from the pool, and responds with the start of the request's body.
#[derive(Clone, Default)]
struct Shop {
    gate: Gate,
    starts: Arc<AtomicUsize>,
}

impl Shop {
    fn open() -> Self {
        let shop = Self::default();
        shop.gate.open();
        shop
    }

    /// Each call creates another `Idempotency`.
    fn routes(&self, db: &Db, outbox: &Outbox, limit: Duration) -> Router {
        macro_rules! routes {
            ($database:ty, $pool:expr) => {{
                let (shop, pool) = (self.clone(), $pool.clone());
                let order = async move |Extension(tx): Extension<RequestTransaction<$database>>,
                                        body: Bytes| {
                    let pay = sqlx::query(PAY).persistent(false);
                    pay.execute(&mut **tx.lock().await).await.expect("pays");
                    shop.starts.fetch_add(1, SeqCst);
                    shop.gate.pass().await;
                    let read = sqlx::raw_sql("SELECT 1");
                    read.execute(&pool).await.expect("reads");
                    body.slice(..body.len().min(100))
                };
                let client = |_: &_| Some("ann".to_owned());
                let state = Idempotency::new(&ORDERS.beside(outbox), $pool.clone(), client);
                Router::new()
                    .route("/orders", post(order))
                    .route_layer(from_fn_with_state(state, idempotent::<$database>))
            }};
        }
        let routes = match db {
            Db::Postgres(db) => routes!(sqlx::Postgres, db.pool),
            Db::Mysql(db) => routes!(sqlx::MySql, db.pool),
            Db::Sqlite(db) => routes!(sqlx::Sqlite, db.pool),
        };
        routes.layer(from_fn_with_state(limit, detached))
    }

    async fn serve(&self, db: &Db) -> Router {
        prepare(db).await;
        each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
        self.routes(db, &db.outbox(), HARDLY_EVER)
    }

    async fn has_started(&self, handlers: usize) {
        let starts = async || self.starts.load(SeqCst);
        eventually(LONG, starts, |starts| *starts >= handlers).await;
    }
}

fn order(app: &Router, key: &str, body: &str) -> impl Future<Output = (u16, String)> + use<> {
    send(app, key, "text/plain", body)
}

/// Dropping the future is what a server does when its client hangs up.
fn send(
    app: &Router,
    key: &str,
    content_type: &str,
    body: &str,
) -> impl Future<Output = (u16, String)> + use<> {
    let request = Request::post("/orders")
        .header("idempotency-key", key)
        .header("content-type", content_type)
        .body(Body::from(body.to_owned()));
    let response = app.clone().oneshot(request.expect("a request"));
    within(LONG, async {
        let Ok(response) = response.await;
        let status = response.status().as_u16();
        let body = to_bytes(response.into_body(), usize::MAX).await;
        let body = String::from_utf8(body.expect("a body").into());
        (status, body.expect("UTF-8"))
    })
}

fn ok(body: &str) -> (u16, String) {
    (200, body.to_owned())
}

async fn handlers_that_also_use_the_pool_all_finish(db: Db) {
    let (small, shop) = (db.another_pool(3).await, Shop::default());
    let apps = [
        shop.serve(&small).await,
        shop.routes(&small, &db.outbox(), HARDLY_EVER),
    ];
    let requests = (0..12).map(|number| order(&apps[number % 2], &number.to_string(), "a"));
    let requests = JoinSet::from_iter(requests);
    shop.has_started(if let Db::Sqlite(_) = db { 1 } else { 2 })
        .await;
    assert_eq!(within(LONG, rows(&small)).await, (0, 0));
    shop.gate.open();
    assert_eq!(requests.join_all().await, vec![ok("a"); 12]);
    assert_eq!(rows(&db).await, (12, 0));
    each!(small, pool => pool.close().await);
}

async fn copies_of_a_running_request_get_409_without_a_connection(db: Db) {
    let (small, shop) = (db.another_pool(2).await, Shop::default());
    let app = shop.serve(&small).await;
    each!(small, pool => {
        let spare = pool.acquire().await.expect("a connection");
        let mut copies = JoinSet::from_iter((0..12).map(|_| order(&app, "key", "a")));
        for _ in 0..11 {
            let refused = copies.join_next().await.expect("a copy");
            assert_eq!(refused.expect("ends").0, 409);
        }
        drop(spare);
        shop.gate.open();
        assert_eq!(copies.join_all().await, [ok("a")]);
        assert_eq!(order(&app, "key", "b").await.0, 422);
        pool.close().await;
    });
}

async fn a_copy_on_another_replica_gets_409_without_waiting(db: Db) {
    let (other, shop) = (db.another_pool(3).await, Shop::default());
    let app = shop.serve(&db).await;
    let replica = Shop::open().routes(&other, &db.outbox(), HARDLY_EVER);
    let first = tokio::spawn(order(&app, "key", "a"));
    shop.has_started(1).await;
    assert_eq!(order(&replica, "key", "a").await.0, 409);
    // The first request has locked no gap of the empty table.
    assert_eq!(order(&replica, "other", "b").await, ok("b"));
    shop.gate.open();
    assert_eq!(first.await.expect("ends"), ok("a"));
    assert_eq!(order(&replica, "key", "a").await, ok("a"));
    assert_eq!(rows(&db).await, (2, 0));
    each!(other, pool => pool.close().await);
}

async fn a_request_that_waits_too_long_for_the_pool_gets_503(db: Db) {
    let shop = Shop::default();
    let app = shop.serve(&db).await;
    let mut hasty = db.clone();
    if let Db::Sqlite(hasty) = &mut hasty {
        let options = hasty.pool.options().clone().acquire_timeout(millis(1_000));
        hasty.pool = options.connect_lazy_with((*hasty.pool.connect_options()).clone());
    }
    let hasty = shop.routes(&hasty, &db.outbox(), HARDLY_EVER);
    let first = tokio::spawn(order(&hasty, "first", "a"));
    shop.has_started(1).await;
    assert_eq!(order(&hasty, "second", "b").await.0, 503);
    shop.gate.open();
    assert_eq!(first.await.expect("ends"), ok("a"));
    assert_eq!(order(&app, "second", "b").await, ok("b"));
}

async fn a_retry_gets_the_response_of_a_request_whose_client_hung_up(db: Db) {
    let shop = Shop::default();
    let app = shop.serve(&db).await;
    tokio::select! {
        response = order(&app, "key", "a") => panic!("the gate is closed: {response:?}"),
        () = shop.has_started(1) => {}
    }
    assert_eq!(order(&app, "key", "a").await.0, 409);
    shop.gate.open();
    eventually(LONG, || order(&app, "key", "a"), |got| *got == ok("a")).await;
    assert_eq!((shop.starts.load(SeqCst), rows(&db).await), (1, (1, 0)));
}

async fn a_request_that_reaches_its_limit_is_rolled_back(db: Db) {
    let shop = Shop::default();
    let patient = shop.serve(&db).await;
    let hasty = shop.routes(&db, &db.outbox(), millis(100));
    // On a busy machine, the limit can be reached before the handler starts.
    while shop.starts.load(SeqCst) == 0 {
        let (status, _) = order(&hasty, "key", "a").await;
        assert!([409, 503].contains(&status), "{status}");
    }
    shop.gate.open();
    eventually(LONG, || order(&patient, "key", "b"), |got| *got == ok("b")).await;
    assert_eq!(rows(&db).await, (1, 0));
}

async fn an_upload_with_another_boundary_is_the_same_request(db: Db) {
    let app = Shop::open().serve(&db).await;
    let upload = async |boundary: &str, file: &str| {
        let part = format!("Content-Disposition: form-data; name=\"file\"\r\n\r\n{file}");
        let body = format!("--{boundary}\r\n{part}\r\n--{boundary}--\r\n");
        let content_type = format!("multipart/form-data; boundary=\"{boundary}\"");
        send(&app, "key", &content_type, &body).await
    };
    let first = upload("AaB03x", "a--AaB03x").await;
    assert_eq!(first.0, 200);
    assert_eq!(upload("----Other", "a--AaB03x").await, first);
    assert_eq!(upload("----Other", "a------Other").await.0, 422);
    assert_eq!(rows(&db).await, (1, 0));
}

async fn json_with_its_fields_in_another_order_is_the_same_request(db: Db) {
    let app = Shop::open().serve(&db).await;
    let first = r#"{"a":[1,{"x":"é","y":null}],"b":100000000000000000000}"#;
    let reordered = r#"{ "b": 100000000000000000000, "a": [1, {"y": null, "x": "é"}] }"#;
    for (key, content_type) in [("a", "application/json"), ("b", "application/a+json; v=1")] {
        for body in [first, reordered] {
            assert_eq!(send(&app, key, content_type, body).await, ok(first));
        }
    }
    for different in [
        r#"{"a":[{"x":"é","y":null},1],"b":100000000000000000000}"#,
        r#"{"a":[1,{"x":"é","y":null}],"b":100000000000000000001}"#,
        r#"{"a":[1,{"x":"é"}],"y":null,"b":100000000000000000000}"#,
        r#"{"b":0,"a":[1,{"x":"é","y":null}],"b":100000000000000000000}"#,
        &("[".repeat(100_000) + &"]".repeat(100_000)),
    ] {
        assert_eq!(send(&app, "a", "application/json", different).await.0, 422);
    }
    assert_eq!(order(&app, "text", first).await, ok(first));
    assert_eq!(order(&app, "text", reordered).await.0, 422);
    assert_eq!(rows(&db).await, (3, 0));
}

async fn the_body_limit_is_that_of_axum(db: Db) {
    let app = Shop::open().serve(&db).await;
    let large = "x".repeat(3_000_000);
    assert_eq!(order(&app, "key", &large).await.0, 413);
    let generous = app.clone().layer(DefaultBodyLimit::max(10_000_000));
    assert_eq!(order(&generous, "key", &large).await.0, 200);
    let strict = app.layer(DefaultBodyLimit::max(1));
    assert_eq!(order(&strict, "other", "ab").await.0, 413);
}

async fn equal_requests_of_different_keys_have_different_fingerprints(db: Db) {
    let app = Shop::open().serve(&db).await;
    for key in ["a", "b"] {
        assert_eq!(order(&app, key, "4821").await, ok("4821"));
        let mut tx = db.begin().await;
        let request = ORDERS.request("bob", key).fingerprint("4821");
        assert_matches!(request.receive(&mut tx).await, Ok(Requested::First));
        tx.commit().await;
    }
    let different = "SELECT COUNT(DISTINCT fingerprint) FROM outbox_inbox";
    assert_eq!(db.scalar(different).await, 4);
}

async fn responses_and_results_are_sealed(db: Db) {
    let (shop, outbox) = (Shop::open(), Keys::named("2026").outbox(&db));
    let without_seal = shop.serve(&db).await;
    let app = shop.routes(&db, &outbox, HARDLY_EVER);
    for _ in 0..2 {
        assert_eq!(order(&app, "key", "address").await, ok("address"));
    }
    assert_eq!(order(&without_seal, "key", "address").await.0, 503);
    assert_eq!(rows(&db).await, (1, 0));

    let (inbox, mut tx) = (ORDERS.beside(&outbox), db.begin().await);
    assert!(inbox.receive("id", &mut tx).await.expect("asks").is_first());
    let kept = inbox.keep_result("id", &"address", &mut tx).await;
    kept.expect("keeps");
    for (outbox, expected) in [(outbox, Some("address")), (db.outbox(), None)] {
        let received = ORDERS.beside(&outbox).receive("id", &mut tx).await;
        let Ok(Received::Again(earlier)) = received else {
            panic!("{received:?}")
        };
        let result = earlier.result::<String>().ok();
        assert_eq!(result, expected.map(|text| Some(text.to_owned())));
    }
    tx.commit().await;
    let sealed = r#"SELECT COUNT(*) FROM outbox_inbox WHERE result LIKE '{"outbox-sealed":%'"#;
    assert_eq!(db.scalar(sealed).await, 2);
}

async fn requests_stored_by_0_2_0_are_replayed(db: Db) {
    let shop = Shop::open();
    assert_eq!(order(&shop.serve(&db).await, "key", "a").await, ok("a"));
    // The length and the FNV-1a hash of `POST /orders\na`, and a body as a list of numbers.
    db.execute(
        r#"UPDATE outbox_inbox SET fingerprint = 'e-92b724676aefb8ca', result = '[200,null,[111,108,100],[["etag","1"]]]'"#,
    )
    .await;
    let app = shop.routes(&db, &Keys::named("2026").outbox(&db), HARDLY_EVER);
    assert_eq!(order(&app, "key", "a").await, ok("old"));
    assert_eq!(order(&app, "key", "b").await.0, 422);
}
