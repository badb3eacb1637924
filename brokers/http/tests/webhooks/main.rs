//! Tests that forward messages from a database to a local web server.

mod bodies;
mod credentials;
mod destinations;
mod headers;
mod senders;
mod statuses;
mod stored;
mod trouble;
mod webhook_source;

use std::{
    assert_matches,
    collections::HashSet,
    future::{Future, IntoFuture as _},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use axum::{
    Router,
    body::Bytes,
    http::{
        HeaderMap, StatusCode,
        header::{LOCATION, RETRY_AFTER},
    },
    response::{IntoResponse, Response},
};
use outbox::relay::{Counts, Health};
use outbox_http::{Http, HttpBuilder};
use outbox_tests::{
    Db, Gate, Proxy, eventually,
    forwarding::{delivers, ends, forwarded, unavailable},
    relay,
    wait::{LONG, secs},
};

#[outbox::message(topic = "payments.settled")]
struct PaymentSettled {
    #[outbox(key)]
    account: String,
    cents: i64,
}

static ROUTER: outbox::Router<Http> =
    outbox::router![PaymentSettled => Http; requires PaymentSettled];

type Requests = Arc<Mutex<Vec<(HeaderMap, String)>>>;

/// Starts a web server that responds with `answer`. Returns its URL and the requests that it receives.
async fn server<F>(answer: impl Fn() -> F + Clone + Send + Sync + 'static) -> (String, Requests)
where
    F: Future<Output = Response> + Send + 'static,
{
    let requests = Requests::default();
    let seen = Arc::clone(&requests);
    let router = Router::new().fallback(move |headers: HeaderMap, body: Bytes| {
        let body = String::from_utf8(body.to_vec()).expect("a text");
        seen.lock().expect("not poisoned").push((headers, body));
        answer()
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let url = format!(
        "http://{}/hooks",
        listener.local_addr().expect("an address")
    );
    tokio::spawn(axum::serve(listener, router).into_future());
    (url, requests)
}

fn to(url: &str) -> HttpBuilder {
    Http::builder().url(url).allow_plain_http()
}

async fn publish(db: &Db, cents: i64) -> uuid::Uuid {
    let mut tx = db.begin().await;
    let payment = PaymentSettled {
        account: "Grüße".to_owned(),
        cents,
    };
    let publication = payment
        .publication()
        .header("tenant", "a\r\nhost: b")
        .header("Authorization", "x");
    let id = publication.publish(&mut tx).await.expect("publishes").id;
    tx.commit().await;
    id
}

async fn drained(db: &Db, http: &Http) -> Counts {
    relay!(db, ROUTER, http).drain().await.expect("drains")
}

#[tokio::test]
async fn a_request_is_signed_and_has_the_message_headers() {
    let db = Db::sqlite().await;
    let (url, requests) = server(|| async { StatusCode::NO_CONTENT.into_response() }).await;
    let secrets = [
        "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw",
        "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD",
    ];
    let http = to(&url)
        .secret(secrets[0])
        .secret(secrets[1])
        .header("authorization", "Bearer 1")
        .build()
        .expect("a sink");
    let id = publish(&db, 5).await;
    assert_eq!(drained(&db, &http).await.delivered, 1);
    let requests = requests.lock().expect("not poisoned").clone();
    let [(headers, body)] = &requests[..] else {
        panic!("{requests:?}")
    };
    assert_eq!(body, r#"{"account":"Grüße","cents":5}"#);
    for (name, value) in [
        ("webhook-id", &*id.to_string()),
        ("outbox-message-id", &*id.to_string()),
        ("outbox-topic", "payments.settled"),
        ("outbox-version", "1"),
        ("outbox-key", "Gr%C3%BC%C3%9Fe"),
        ("tenant", "a%0D%0Ahost: b"),
        ("authorization", "Bearer 1"),
        ("content-type", "application/json"),
    ] {
        assert_eq!(headers[name], value, "{name}");
    }
    let signatures = headers["webhook-signature"].to_str().expect("a text");
    assert_eq!(
        signatures
            .split(' ')
            .filter(|one| one.starts_with("v1,"))
            .count(),
        2,
        "{signatures}"
    );
    db.remove().await;
}

#[tokio::test]
async fn cloud_events_have_their_attributes() {
    let db = Db::sqlite().await;
    let (url, requests) = server(|| async { StatusCode::OK.into_response() }).await;
    let http = to(&url)
        .cloud_events("https://shop.example/payments")
        .build()
        .expect("a sink");
    let id = publish(&db, 5).await;
    assert_eq!(drained(&db, &http).await.delivered, 1);
    let requests = requests.lock().expect("not poisoned").clone();
    let headers = &requests[0].0;
    for (name, value) in [
        ("ce-specversion", "1.0"),
        ("ce-id", &*id.to_string()),
        ("ce-source", "https://shop.example/payments"),
        ("ce-type", "payments.settled"),
        ("ce-dataversion", "1"),
    ] {
        assert_eq!(headers[name], value, "{name}");
    }
    assert!(headers["ce-time"].to_str().expect("a text").ends_with('Z'));
    db.remove().await;
}

#[tokio::test]
async fn a_redirect_is_not_followed() {
    let db = Db::sqlite().await;
    let (elsewhere, stolen) = server(|| async { StatusCode::OK.into_response() }).await;
    let (url, _) = server(move || {
        let elsewhere = elsewhere.clone();
        async move { (StatusCode::TEMPORARY_REDIRECT, [(LOCATION, elsewhere)]).into_response() }
    })
    .await;
    publish(&db, 5).await;
    let counts = drained(&db, &to(&url).build().expect("a sink")).await;
    assert_eq!(
        (counts.delivered, counts.failed, counts.dead),
        (0, 0, 0),
        "{counts:?}"
    );
    assert!(counts.released > 0, "{counts:?}");
    assert!(stolen.lock().expect("not poisoned").is_empty());
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unresponsive_receiver_costs_no_attempt() {
    let db = Db::sqlite().await;
    let thawed = Gate::closed();
    let gate = thawed.clone();
    let (url, requests) = server(move || {
        let gate = gate.clone();
        async move {
            gate.pass().await;
            StatusCode::OK.into_response()
        }
    })
    .await;
    let http = to(&url)
        .timeout(Duration::from_millis(100))
        .build()
        .expect("a sink");
    publish(&db, 5).await;
    let relay = relay!(db, ROUTER, http; max_attempts(1)).spawn();
    eventually(
        LONG,
        || async { requests.lock().expect("not poisoned").len() },
        |n| *n >= 3,
    )
    .await;
    assert_matches!(relay.health(), Health::Degraded(_));
    thawed.open();
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

#[tokio::test]
async fn a_topic_without_a_url_fails_the_startup_check() {
    let db = Db::sqlite().await;
    let http = Http::builder()
        .topic("orders.placed", "http://127.0.0.1:1/")
        .allow_plain_http();
    let http = http.build().expect("a sink");
    let relay = outbox_tests::try_relay!(db, ROUTER, http);
    let error = relay.expect_err("is refused").to_string();
    assert!(
        error.contains("`payments.settled`") && error.contains("HttpBuilder::topic"),
        "{error}"
    );
    db.remove().await;
}

/// Starts a proxy for the web server at `url`. Returns the proxy and the URL that goes through it.
async fn through_a_proxy(url: &str) -> (Proxy, String) {
    let port = url.split([':', '/']).nth(4).expect("a port");
    let proxy = Proxy::to("127.0.0.1", port.parse().expect("a number")).await;
    let through = url.replace(port, &proxy.port().to_string());
    (proxy, through)
}

/// Counts the distinct messages that were sent.
fn distinct(requests: &Requests) -> usize {
    let requests = requests.lock().expect("not poisoned");
    let ids = requests.iter().map(|(headers, _)| &headers["webhook-id"]);
    ids.collect::<HashSet<_>>().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_resent_with_the_same_id_after_a_lost_response() {
    let db = Db::sqlite().await;
    let (url, requests) = server(|| async { StatusCode::OK.into_response() }).await;
    let (proxy, url) = through_a_proxy(&url).await;
    let http = to(&url).timeout(secs(2)).build().expect("a sink");
    let relay = relay!(db, ROUTER, http; max_attempts(1)).spawn();
    publish(&db, 1).await;
    forwarded(&db).await;
    proxy.mute();
    publish(&db, 2).await;
    ends(&db, relay, 2, 0).await;
    let sent = requests.lock().expect("not poisoned").len();
    assert!(sent > 2, "{sent} requests");
    assert_eq!(distinct(&requests), 2);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_message_is_lost_while_the_receiver_is_down() {
    const MANY: usize = 500;
    let db = Db::sqlite().await;
    let (url, requests) = server(|| async { StatusCode::OK.into_response() }).await;
    let (proxy, url) = through_a_proxy(&url).await;
    for cents in 0..MANY {
        publish(&db, cents as i64).await;
    }
    let http = to(&url).build().expect("a sink");
    let relay = relay!(db, ROUTER, http).spawn();
    delivers(&relay, 10).await;
    proxy.refuse();
    unavailable(&relay, "connection").await;
    proxy.admit();
    let counts = ends(&db, relay, MANY, 0).await;
    // A message uses up an attempt if its connection was cut while other requests got responses.
    assert!(counts.failed < 100, "{counts:?}");
    assert_eq!(distinct(&requests), MANY);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_topic_waits_for_retry_after_when_the_receiver_returns_429() {
    let db = Db::sqlite().await;
    let calls = Arc::new(AtomicUsize::new(0));
    let (url, requests) = server(move || {
        let call = calls.fetch_add(1, Ordering::SeqCst);
        async move {
            match call {
                0 => (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, "2")]).into_response(),
                1 => StatusCode::UNPROCESSABLE_ENTITY.into_response(),
                _ => StatusCode::OK.into_response(),
            }
        }
    })
    .await;
    for cents in 0..10 {
        publish(&db, cents).await;
    }
    let relay =
        relay!(db, ROUTER, to(&url).build().expect("a sink"); max_attempts(1), concurrency(1));
    let start = Instant::now();
    let relay = relay.spawn();
    unavailable(&relay, "429").await;
    assert_eq!(requests.lock().expect("not poisoned").len(), 1);
    // One message is rejected permanently, and the others are delivered.
    ends(&db, relay, 9, 1).await;
    assert!(start.elapsed() >= secs(2), "{:?}", start.elapsed());
    db.remove().await;
}
