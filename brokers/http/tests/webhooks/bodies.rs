//! Response bodies never delay a delivery, and are stored only with `keep_error_body`.

use axum::{http::StatusCode, response::IntoResponse as _};
use outbox_http::HttpBuilder;
use outbox_tests::{
    Db, eventually, relay,
    wait::{LONG, secs, within},
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpListener,
};

use crate::{ROUTER, drained, publish, server, through_a_proxy, to};

/// Starts a receiver that sends a status and the start of a body, but never finishes the body. Returns its URL.
async fn endless(status: u16, start: &'static str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let url = format!(
        "http://{}/hooks",
        listener.local_addr().expect("an address")
    );
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut request = vec![0];
                stream.read_exact(&mut request).await?;
                let length = start.len();
                let response = format!(
                    "HTTP/1.1 {status} \r\ntransfer-encoding: chunked\r\n\r\n{length:x}\r\n{start}\r\n"
                );
                stream.write_all(response.as_bytes()).await?;
                stream.read_to_end(&mut request).await
            });
        }
    });
    url
}

#[tokio::test]
async fn an_endless_body_holds_neither_a_slot_nor_its_connection() {
    let db = Db::sqlite().await;
    let (proxy, url) = through_a_proxy(&endless(200, "thanks").await).await;
    for cents in 0..100 {
        publish(&db, cents).await;
    }
    let http = to(&url).timeout(secs(3_600)).build().expect("a sink");
    let relay = relay!(db, ROUTER, http; concurrency(1));
    let counts = within(LONG, relay.drain()).await.expect("drains");
    assert_eq!(counts.delivered, 100);
    eventually(LONG, async || proxy.open(), |open| *open == 0).await;
    db.remove().await;
}

#[tokio::test]
async fn connections_are_reused_after_a_response_with_a_body() {
    let db = Db::sqlite().await;
    // Too large to arrive together with the status.
    let (url, _) = server(|| async { "x".repeat(40_000).into_response() }).await;
    let (proxy, url) = through_a_proxy(&url).await;
    let http = to(&url).build().expect("a sink");
    for cents in 0..20 {
        publish(&db, cents).await;
        assert_eq!(drained(&db, &http).await.delivered, 1);
    }
    assert!(proxy.accepted() <= 10, "{} connections", proxy.accepted());
    db.remove().await;
}

/// Returns the error that is stored for a message that the receiver rejects.
async fn stored_error(builder: HttpBuilder) -> String {
    let db = Db::sqlite().await;
    let id = publish(&db, 5).await;
    let http = builder.timeout(secs(3_600)).build().expect("a sink");
    within(LONG, drained(&db, &http)).await;
    let error = db.row(id).await.expect("the row").last_text().to_owned();
    db.remove().await;
    error
}

const UNPROCESSABLE: &str = "the receiver answered 422 Unprocessable Entity";

async fn refusing(body: impl Into<Vec<u8>>) -> HttpBuilder {
    let body = body.into();
    let (url, _) = server(move || {
        let response = (StatusCode::UNPROCESSABLE_ENTITY, body.clone()).into_response();
        async { response }
    })
    .await;
    to(&url)
}

#[tokio::test]
async fn an_error_body_is_not_stored_by_default() {
    assert_eq!(
        stored_error(refusing("unknown currency XBT").await).await,
        UNPROCESSABLE
    );
}

#[tokio::test]
async fn the_start_of_an_error_body_is_stored_on_request() {
    let large = "ü ".repeat(100_000);
    for (body, expected) in [
        (
            &b"unknown currency XBT\n"[..],
            ": unknown currency XBT".to_owned(),
        ),
        (b"", String::new()),
        (b"a\0\xff", ": a\u{fffd}\u{fffd}".to_owned()),
        (large.as_bytes(), format!(": {}", &large[..500])),
    ] {
        let error = stored_error(refusing(body).await.keep_error_body()).await;
        assert_eq!(error, format!("{UNPROCESSABLE}{expected}"));
    }
}

#[tokio::test]
async fn an_endless_error_body_is_stored_without_its_unfinished_word() {
    let url = endless(422, "unknown card 49291234").await;
    let error = stored_error(to(&url).keep_error_body()).await;
    assert_eq!(error, format!("{UNPROCESSABLE}: unknown card"));
}
