//! Requests with an idempotency key, over HTTP.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, SocketAddr, TcpStream},
    time::Duration,
};

use axum::{
    Extension, Router, body::Bytes, http::StatusCode, middleware::from_fn_with_state, routing::post,
};
use outbox::inbox::{Idempotency, Inbox, RequestTransaction, idempotent};
use outbox_tests::{Db, recorder::Task};
use sqlx::Postgres;

use crate::story::{PAY, prepare, rows};

static REFUNDS: Inbox = Inbox::new("refunds");

async fn refund(
    Extension(tx): Extension<RequestTransaction<Postgres>>,
    body: Bytes,
) -> Result<(StatusCode, Vec<u8>), StatusCode> {
    let mut tx = tx.lock().await;
    sqlx::query(PAY)
        .execute(&mut **tx)
        .await
        .map_err(|_| StatusCode::BAD_GATEWAY)?;
    let published = Task::named("refunded").publish(&mut tx).await;
    published.map_err(|_| StatusCode::BAD_GATEWAY)?;
    match &*body {
        b"fail" => Err(StatusCode::INTERNAL_SERVER_ERROR),
        b"slow" => {
            tokio::time::sleep(Duration::from_millis(500)).await;
            Ok((StatusCode::OK, body.to_vec()))
        }
        _ => Ok((StatusCode::CREATED, [b"\xff for ", &*body].concat())),
    }
}

/// The status and the body of the answer. `headers` is a line for each.
async fn sent(server: SocketAddr, headers: &str, body: &str) -> (u16, Vec<u8>) {
    let request = format!(
        "POST /refunds HTTP/1.1\r\nHost: test\r\nConnection: close\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let sent = tokio::task::spawn_blocking(move || {
        let mut stream = TcpStream::connect(server).expect("connects");
        stream.write_all(request.as_bytes()).expect("sends");
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).expect("answers");
        answer
    });
    let answer = sent.await.expect("ends");
    let end = answer.windows(4).position(|part| part == b"\r\n\r\n");
    let (head, body) = answer.split_at(end.expect("a head") + 4);
    let status = std::str::from_utf8(&head[9..12]).expect("a status");
    (status.parse().expect("a number"), body.to_vec())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_repeated_request_is_processed_once() {
    let db = Db::postgres().await;
    prepare(&db).await;
    let Db::Postgres(postgres) = &db else {
        unreachable!("it was asked for")
    };
    let outbox = db.outbox();
    outbox
        .migrate_inbox(&postgres.pool)
        .await
        .expect("migrates");
    let idempotency = Idempotency::new(&REFUNDS, postgres.pool.clone(), |request| {
        let client = request
            .headers
            .get("client")
            .and_then(|name| name.to_str().ok());
        Some(client.unwrap_or("one").to_owned())
    });
    let app = Router::new()
        .route("/refunds", post(refund))
        .layer(from_fn_with_state(idempotency, idempotent::<Postgres>));
    let listener = tokio::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await;
    let listener = listener.expect("a port");
    let server = listener.local_addr().expect("an address");
    let serving = tokio::spawn(async { axum::serve(listener, app).await });
    let key = |name: &str| format!("Idempotency-Key: {name}\r\n");

    let done = (201, b"\xff for 100".to_vec());
    assert_eq!(sent(server, &key("a"), "100").await, done);
    assert_eq!(sent(server, &key("a"), "100").await, done);
    assert_eq!(sent(server, &key("a"), "200").await.0, 422);
    assert_eq!(sent(server, "", "100").await.0, 400);
    assert_eq!(rows(&db).await, (1, 1));
    // What failed leaves nothing, and is carried out when it comes again.
    for _ in 0..2 {
        assert_eq!(sent(server, &key("b"), "fail").await.0, 500);
    }
    assert_eq!(rows(&db).await, (1, 1));
    let slow = key("c");
    let both = tokio::join!(sent(server, &slow, "slow"), sent(server, &slow, "slow"));
    let mut both = [both.0.0, both.1.0];
    both.sort_unstable();
    assert_eq!(both, [200, 409]);
    assert_eq!(rows(&db).await, (2, 2));
    // Each client has keys of its own.
    for _ in 0..2 {
        let of_another = format!("{}Client: another\r\n", key("a"));
        assert_eq!(sent(server, &of_another, "100").await, done);
    }
    assert_eq!(rows(&db).await, (3, 3));
    serving.abort();
    let _ = serving.await;
    db.remove().await;
}
