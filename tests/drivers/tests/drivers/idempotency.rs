//! The `Idempotency-Key` middleware on every database: which responses are stored, and what a replay contains.

use std::{
    assert_matches,
    future::poll_fn,
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    pin::pin,
    task::Poll,
};

use axum::{
    Extension, Router,
    extract::Request,
    http::{HeaderValue, StatusCode},
    middleware::{from_fn_with_state, map_request},
    response::{AppendHeaders, IntoResponse as _, Response},
    routing::post,
};
use outbox::inbox::{
    Commit, Idempotency, Inbox, RequestTransaction, Requested, Rollback, detached, idempotent,
};
use outbox_tests::{Db, each, on_every_database, recorder::Task, wait::HARDLY_EVER};
use tokio::task::JoinSet;

use crate::story::{PAY, prepare, rows};

on_every_database! {
    all: [
        the_same_key_under_another_prefix_gets_422,
        a_response_that_invites_a_retry_is_not_stored,
        concurrent_repeats_of_a_finished_request_are_replayed,
        a_replay_has_the_headers_but_no_cookie,
        a_safe_method_passes_through,
        a_statement_that_timed_out_costs_the_pool_no_connection,
        a_key_belongs_to_its_client,
        a_client_error_commits_only_if_asked,
        a_committed_refusal_that_invites_a_retry_is_not_stored,
        a_client_error_is_sent_although_the_transaction_has_ended,
        a_refusal_undoes_the_work_and_stores_the_response,
        quotes_and_uuid_spellings_give_the_same_key,
        requests_stored_by_an_earlier_release_are_replayed,
    ],
    postgres: [a_repeat_that_holds_the_lock_causes_no_409],
}

static REFUNDS: Inbox = Inbox::new("refunds");

/// A handler that pays and publishes, and then does what the request's body says. Each response has a new `x-run` header.
macro_rules! routes {
    ($database:ty, $pool:expr, $inbox:expr) => {{
        async fn refund(
            Extension(tx): Extension<RequestTransaction<$database>>,
            body: String,
        ) -> Response {
            let mut tx = tx.lock().await;
            sqlx::query(PAY)
                .persistent(false)
                .execute(&mut **tx)
                .await
                .expect("pays");
            let published = Task::named("refunded");
            let outbox = outbox::Outbox::builder()
                .transaction_pooling(true)
                .build()
                .expect("an outbox");
            let id = outbox
                .publish(&published, &mut tx)
                .await
                .expect("publishes")
                .id;
            let mut response = match &*body {
                "violate" => {
                    let null = sqlx::query("INSERT INTO payments VALUES (NULL)").persistent(false);
                    null.execute(&mut **tx)
                        .await
                        .expect_err("violates NOT NULL");
                    (StatusCode::CONFLICT, "violated").into_response()
                }
                "time out" => {
                    let mut statement = pin!(
                        sqlx::query("SELECT 1, 2")
                            .persistent(false)
                            .execute(&mut **tx)
                    );
                    poll_fn(|context| {
                        drop(statement.as_mut().poll(context));
                        Poll::Ready(StatusCode::SERVICE_UNAVAILABLE.into_response())
                    })
                    .await
                }
                "undo" => (StatusCode::SEE_OTHER, Rollback, "undone").into_response(),
                "end" => {
                    sqlx::raw_sql("ROLLBACK")
                        .execute(&mut **tx)
                        .await
                        .expect("ends");
                    StatusCode::CONFLICT.into_response()
                }
                status if status.starts_with("commit ") => {
                    (status[7..].parse::<StatusCode>().expect("a status"), Commit).into_response()
                }
                status => (
                    status.parse::<StatusCode>().expect("a status"),
                    AppendHeaders(HEADERS),
                    "done",
                )
                    .into_response(),
            };
            let headers = response.headers_mut();
            headers.insert("x-run", id.to_string().parse().expect("a header"));
            headers.insert(
                "x-file",
                HeaderValue::from_bytes(b"caf\xe9").expect("a header"),
            );
            response
        }
        let idempotency = Idempotency::new(&$inbox, $pool.clone(), |request| {
            request.extensions.get::<User>().map(|user| user.0.clone())
        });
        Router::new()
            .route(
                "/refunds",
                post(refund).get(async || "listed").options(async || ""),
            )
            .route_layer(from_fn_with_state(idempotency, idempotent::<$database>))
    }};
}

const HEADERS: [(&str, &str); 6] = [
    ("location", "/refunds/7"),
    ("etag", "\"v1\""),
    ("content-encoding", "identity"),
    ("link", "</a>"),
    ("link", "</b>"),
    ("set-cookie", "session=secret"),
];

#[derive(Clone)]
struct User(String);

/// The token is the user's name, followed by a number that each renewal changes.
async fn authenticate(mut request: Request) -> Request {
    let token = request
        .headers()
        .get("authorization")
        .and_then(|token| token.to_str().ok());
    if let Some(name) = token.map(|token| token.trim_end_matches(char::is_numeric).to_owned()) {
        request.extensions_mut().insert(User(name));
    }
    request
}

/// Serves `/refunds` and `/accounts/{account}/refunds`.
async fn serve(db: &Db) -> SocketAddr {
    prepare(db).await;
    each!(db, pool => db.outbox().migrate_inbox(pool).await).expect("migrates");
    let inbox = REFUNDS.beside(&db.outbox());
    let routes = || -> Router {
        match db {
            Db::Postgres(db) => routes!(sqlx::Postgres, db.pool, inbox),
            Db::Mysql(db) => routes!(sqlx::MySql, db.pool, inbox),
            Db::Sqlite(db) => routes!(sqlx::Sqlite, db.pool, inbox),
        }
    };
    let app = routes()
        .nest("/accounts/{account}", routes())
        .layer(map_request(authenticate))
        .layer(from_fn_with_state(HARDLY_EVER, detached));
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))
        .await
        .expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async { axum::serve(listener, app).await });
    address
}

#[derive(Debug, PartialEq)]
struct Answer {
    status: u16,
    /// Sorted, and without `Date`. Each byte is one character.
    headers: Vec<String>,
    body: String,
}

impl Answer {
    /// The response as a repeat gets it.
    fn replayed(mut self) -> Self {
        self.headers.retain(|line| !line.starts_with("set-cookie:"));
        self.headers.push("idempotent-replayed: true".to_owned());
        self.headers.sort();
        self.headers.dedup();
        self
    }
}

/// `request` is a method and a path.
async fn send(server: SocketAddr, request: &str, key: Option<&str>, body: &str) -> Answer {
    send_as(Some("ann1"), server, request, key, body).await
}

async fn send_as(
    token: Option<&str>,
    server: SocketAddr,
    request: &str,
    key: Option<&str>,
    body: &str,
) -> Answer {
    let token = token
        .map(|token| format!("Authorization: {token}\r\n"))
        .unwrap_or_default();
    let key = key
        .map(|key| format!("Idempotency-Key: {key}\r\n"))
        .unwrap_or_default();
    let length = body.len();
    let request = format!(
        "{request} HTTP/1.1\r\nHost: test\r\nConnection: close\r\n{token}{key}Content-Length: {length}\r\n\r\n{body}"
    );
    let exchange = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(server).expect("connects");
        stream.write_all(request.as_bytes()).expect("sends");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).expect("answers");
        String::from_iter(answer.into_iter().map(char::from))
    });
    let answer = exchange.await.expect("ends");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let headers = head
        .lines()
        .skip(1)
        .filter(|line| !line.starts_with("date:"));
    let mut headers: Vec<_> = headers.map(str::to_owned).collect();
    headers.sort();
    Answer {
        status: head[9..12].parse().expect("a status"),
        headers,
        body: body.to_owned(),
    }
}

async fn refund(server: SocketAddr, key: &str, body: &str) -> Answer {
    send(server, "POST /refunds", Some(key), body).await
}

async fn the_same_key_under_another_prefix_gets_422(db: Db) {
    let server = serve(&db).await;
    for (key, path, status) in [
        ("a", "/accounts/1/refunds", 201),
        ("a", "/accounts/1/refunds", 201),
        ("a", "/accounts/2/refunds", 422),
        ("a", "/refunds", 422),
        // Without its prefix, the second path equals the first.
        ("b", "/refunds", 201),
        ("b", "/accounts/2/refunds", 422),
    ] {
        let answer = send(server, &format!("POST {path}"), Some(key), "201").await;
        assert_eq!(answer.status, status, "{key} at {path}");
    }
    assert_eq!(rows(&db).await, (2, 2));
}

async fn a_statement_that_timed_out_costs_the_pool_no_connection(db: Db) {
    let app = db.another_pool(1).await;
    let server = serve(&app).await;
    // A repeat of one key could get 409, because the server rolls back only once it notices the closed connection.
    for key in ["a", "b", "c", "d", "e"] {
        assert_eq!(refund(server, key, "time out").await.status, 503);
    }
    assert_eq!(refund(server, "f", "201").await.status, 201);
    assert_eq!(rows(&db).await, (1, 1));
    each!(app, pool => pool.close().await);
}

async fn a_response_that_invites_a_retry_is_not_stored(db: Db) {
    let server = serve(&db).await;
    for status in [
        "401", "403", "406", "408", "411", "412", "415", "425", "428", "429", "503",
    ] {
        let (first, second) = (
            refund(server, "a", status).await,
            refund(server, "a", status).await,
        );
        assert_eq!(
            [first.status, second.status].map(|status| status.to_string()),
            [status; 2]
        );
        assert_ne!(
            first.replayed(),
            second.replayed(),
            "the handler runs again"
        );
        assert_eq!(rows(&db).await, (0, 0), "{status}");
    }
    assert_eq!(refund(server, "a", "201").await.status, 201);
}

async fn concurrent_repeats_of_a_finished_request_are_replayed(db: Db) {
    let server = serve(&db).await;
    let first = refund(server, "a", "201").await.replayed();
    let repeats: JoinSet<_> = (0..20).map(|_| refund(server, "a", "201")).collect();
    for repeat in repeats.join_all().await {
        assert_eq!(repeat, first);
    }
    assert_eq!(rows(&db).await, (1, 1));
}

async fn a_repeat_that_holds_the_lock_causes_no_409(db: Db) {
    let server = serve(&db).await;
    refund(server, "a", "201").await;
    let mut open = db.begin().await;
    let repeat = REFUNDS.request("ann", "a").receive(&mut open).await;
    assert_matches!(repeat, Ok(Requested::Different));
    assert_eq!(refund(server, "a", "201").await.status, 201);
    assert_eq!(refund(server, "a", "200").await.status, 422);
    open.rollback().await;
}

async fn a_replay_has_the_headers_but_no_cookie(db: Db) {
    let server = serve(&db).await;
    let first = refund(server, "a", "201").await;
    for (name, value) in HEADERS {
        assert!(
            first.headers.contains(&format!("{name}: {value}")),
            "{first:?}"
        );
    }
    assert!(!first.headers.concat().contains("replayed"), "{first:?}");
    assert_eq!(refund(server, "a", "201").await, first.replayed());
    assert_eq!(
        db.scalar("SELECT COUNT(*) FROM outbox_inbox WHERE result LIKE '%secret%'")
            .await,
        0
    );
}

async fn a_safe_method_passes_through(db: Db) {
    let server = serve(&db).await;
    for (request, status) in [
        ("GET /refunds", 200),
        ("HEAD /refunds", 200),
        ("OPTIONS /refunds", 200),
        ("POST /missing", 404),
        ("POST /refunds", 400),
    ] {
        assert_eq!(
            send(server, request, None, "").await.status,
            status,
            "{request}"
        );
    }
    let listed = send_as(None, server, "GET /refunds", Some("a"), "").await;
    assert_eq!(listed.body, "listed");
    assert_eq!(db.scalar("SELECT COUNT(*) FROM outbox_inbox").await, 0);
}

async fn a_key_belongs_to_its_client(db: Db) {
    let server = serve(&db).await;
    let post = async |token| {
        send_as(token, server, "POST /refunds", Some("checkout-1"), "201")
            .await
            .replayed()
    };
    let (of_ann, of_bob) = (post(Some("ann1")).await, post(Some("bob1")).await);
    assert_eq!([of_ann.status, of_bob.status], [201; 2]);
    assert_ne!(of_ann, of_bob);
    assert_eq!(post(Some("ann2")).await, of_ann, "the token was renewed");
    assert_eq!(post(None).await.status, 401);
    assert_eq!(post(Some("1")).await.status, 401, "the name is empty");
    assert_eq!(rows(&db).await, (2, 2));
    assert_eq!(
        db.scalar("SELECT COUNT(*) FROM outbox_inbox WHERE message LIKE '%ann%'")
            .await,
        0
    );
}

async fn a_client_error_commits_only_if_asked(db: Db) {
    let server = serve(&db).await;
    for _ in 0..2 {
        assert_eq!(refund(server, "a", "402").await.status, 402);
        assert_eq!(refund(server, "b", "commit 402").await.status, 402);
        assert_eq!(refund(server, "c", "commit 500").await.status, 500);
        assert_eq!(rows(&db).await, (1, 1));
    }
}

async fn a_committed_refusal_that_invites_a_retry_is_not_stored(db: Db) {
    let server = serve(&db).await;
    for runs in 1..=2 {
        assert_eq!(refund(server, "a", "commit 401").await.status, 401);
        assert_eq!(rows(&db).await, (runs, runs));
    }
}

async fn a_client_error_is_sent_although_the_transaction_has_ended(db: Db) {
    let server = serve(&db).await;
    assert_eq!(refund(server, "a", "end").await.status, 409);
    assert_eq!(rows(&db).await, (0, 0));
    assert_eq!(refund(server, "a", "201").await.status, 201);
}

async fn a_refusal_undoes_the_work_and_stores_the_response(db: Db) {
    let server = serve(&db).await;
    for (body, status) in [("violate", 409), ("422", 422), ("undo", 303)] {
        let first = refund(server, body, body).await.replayed();
        assert_eq!(first.status, status, "{first:?}");
        assert_eq!(rows(&db).await, (0, 0), "{body}");
        assert_eq!(refund(server, body, body).await, first);
    }
}

async fn quotes_and_uuid_spellings_give_the_same_key(db: Db) {
    let server = serve(&db).await;
    for token in ["ann", "bob"] {
        for key in [
            "\"a\"",
            "a",
            "\"8E03978E-40D5-43E8-BC93-6894A57F9324\"",
            "8e03978e40d543e8bc936894a57f9324",
        ] {
            assert_eq!(
                send_as(Some(token), server, "POST /refunds", Some(key), "201")
                    .await
                    .status,
                201
            );
        }
    }
    assert_eq!(rows(&db).await, (4, 4));
    for key in ["", "\"\"", &"x".repeat(1_025)] {
        assert_eq!(refund(server, key, "201").await.status, 400, "{key}");
    }
}

/// The rows are as commit d47032a wrote them: the key as it was sent and the client, a fingerprint of `POST /refunds` with the body `201`
/// wherever the route was nested, and a response with three fields.
async fn requests_stored_by_an_earlier_release_are_replayed(db: Db) {
    const FINGERPRINT: &str = "11-587a3e62497bbfaa";
    const UUID: &str = "8E03978E-40D5-43E8-BC93-6894A57F9324";
    let server = serve(&db).await;
    let (token, value) = match db {
        Db::Mysql(_) => (", token", ", UNHEX(REPEAT('ab', 16))"),
        _ => ("", ""),
    };
    let quoted_uuid = format!("\"{UUID}\"");
    let stored = [
        ("plain", 201),
        ("nested", 201),
        ("\"quoted\"", 201),
        ("twice", 200),
        ("\"twice\"", 202),
        ("limited", 429),
        (&quoted_uuid, 203),
    ];
    let of_ann = stored.map(|(key, status)| (format!("{key}\nann"), status));
    let of_nobody = ["anonymous", "empty\n"].map(|key| (key.to_owned(), 201));
    for (key, status) in of_ann.into_iter().chain(of_nobody) {
        db.execute(&format!(
            "INSERT INTO outbox_inbox (consumer, message, fingerprint, result{token}) \
             VALUES ('refunds', '{key}', '{FINGERPRINT}', '[{status},\"text/plain; charset=utf-8\",[111,108,100]]'{value})"
        ))
        .await;
    }
    for (path, key, status) in [
        ("/refunds", "plain", 201),
        ("/accounts/1/refunds", "nested", 201),
        ("/refunds", "\"quoted\"", 201),
        ("/refunds", "twice", 200),
        ("/refunds", "\"twice\"", 202),
        ("/refunds", "limited", 429),
        ("/refunds", &format!("\"{UUID}\""), 203),
        // In another spelling than the stored one.
        ("/refunds", "quoted", 201),
        ("/refunds", "\"plain\"", 201),
        ("/refunds", &UUID.to_lowercase(), 203),
    ] {
        let request = format!("POST {path}");
        let replay = send(server, &request, Some(key), "201").await;
        assert_eq!((replay.status, &*replay.body), (status, "old"), "{key}");
        assert!(
            replay
                .headers
                .contains(&"content-type: text/plain; charset=utf-8".to_owned())
        );
        assert_eq!(send(server, &request, Some(key), "200").await.status, 422);
    }
    for key in ["anonymous", "empty"] {
        assert_eq!(refund(server, key, "201").await.status, 409, "{key}");
    }
    assert_eq!(rows(&db).await, (0, 0));
    // Neither another request nor another client is held back by those rows.
    assert_eq!(refund(server, "anonymous", "200").await.status, 200);
    let of_bob = send_as(Some("bob"), server, "POST /refunds", Some("plain"), "201").await;
    assert_eq!(of_bob.body, "done");
}
