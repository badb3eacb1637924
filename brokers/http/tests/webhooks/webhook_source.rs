//! Tests of the source, behind a local web server.

use std::{future::IntoFuture as _, time::SystemTime};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit as _, Mac as _};
use outbox::source::{Location, Options, Reader as _, Source as _, Start};
use outbox_http::{Http, WebhookReader, WebhookSource, WebhookSourceBuilder};
use outbox_tests::{
    Db, Proxy, Recorder,
    crossing::{self, Crossing},
    eventually,
    forwarding::ends,
    process::free_port,
    recorder::{OTHER_TASK, TASK, Task, run_task},
    relay,
    sources::{self, batch, take},
    wait::{HARDLY_EVER, LONG, millis, secs, within},
};
use serde_json::json;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    time::sleep,
};

use crate::to;

pub(crate) const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
const OTHER_SECRET: &str = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD";
const BODY: &[u8] = br#"{ "name": "a",  "number": 1 }"#;

#[derive(Clone, outbox::FromRef)]
pub(crate) struct App {
    pub(crate) source: WebhookSource,
    pub(crate) recorder: Recorder,
}

pub(crate) static RECEIVES: outbox::Router<App> =
    outbox::router![run_task; receives Task from WebhookSource];

fn builder(options: impl Into<Options>) -> WebhookSourceBuilder {
    let topics = sources::TOPICS
        .into_iter()
        .chain([TASK, crossing::TOPIC, "payments.settled"]);
    WebhookSource::builder(options)
        .secret(OTHER_SECRET, [OTHER_TASK])
        .secret(SECRET, topics)
}

pub(crate) fn serve(port: u16, builder: WebhookSourceBuilder) -> WebhookSource {
    let source = builder.build().expect("a source");
    let listener = std::net::TcpListener::bind(("127.0.0.1", port)).expect("a port");
    listener.set_nonblocking(true).expect("a socket");
    let listener = TcpListener::from_std(listener).expect("a socket");
    tokio::spawn(
        axum::serve(listener, axum::Router::new().route("/", source.route())).into_future(),
    );
    source
}

async fn open(source: &WebhookSource) -> WebhookReader {
    source.open(Start::default()).await.expect("opens")
}

fn sink(port: u16, cloud_events: bool) -> Http {
    let mut sink = to(&format!("http://127.0.0.1:{port}/")).secret(SECRET);
    if cloud_events {
        sink = sink.cloud_events("https://shop.example");
    }
    sink.build().expect("a sink")
}

pub(crate) fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().expect("a clock").as_secs()
}

/// Returns the header lines of a signed request for a [`Task`].
pub(crate) fn signed(secret: &str, id: &str, at: u64, body: &[u8]) -> String {
    let key = STANDARD.decode(&secret["whsec_".len()..]).expect("base64");
    let hmac = Hmac::<sha2::Sha256>::new_from_slice(&key).expect("a key");
    let signature = hmac
        .chain_update(format!("{id}.{at}."))
        .chain_update(body)
        .finalize();
    let signature = STANDARD.encode(signature.into_bytes());
    format!(
        "webhook-id: {id}\nwebhook-timestamp: {at}\nwebhook-signature: v2,x v1,AAAA v1,{signature}\noutbox-topic: {TASK}\n"
    )
}

/// Sends exactly these header lines and bytes, and returns the status.
async fn send(port: u16, headers: String, bytes: &[u8]) -> u16 {
    let mut server = TcpStream::connect(("127.0.0.1", port))
        .await
        .expect("connects");
    let head = format!("POST / HTTP/1.1\nhost: 127.0.0.1\n{headers}\n").replace('\n', "\r\n");
    server
        .write_all(&[head.as_bytes(), bytes].concat())
        .await
        .expect("sends");
    let mut start = [0; "HTTP/1.1 200".len()];
    within(LONG, server.read_exact(&mut start))
        .await
        .expect("a response");
    String::from_utf8_lossy(&start[9..])
        .parse()
        .expect("a status")
}

pub(crate) async fn post(port: u16, headers: String, body: &[u8]) -> u16 {
    send(
        port,
        format!("{headers}content-length: {}\n", body.len()),
        body,
    )
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_and_cloud_events_from_the_sink_arrive_unchanged() {
    for cloud_events in [false, true] {
        let port = free_port();
        sources::round_trip(sink(port, cloud_events), serve(port, builder("hooks"))).await;
    }
}

#[tokio::test]
async fn the_sinks_percent_encoding_is_undone() {
    let (db, port) = (Db::sqlite().await, free_port());
    let mut reader = open(&serve(port, builder("hooks"))).await;
    for cloud_events in [false, true] {
        crate::publish(&db, 1).await;
        let sink = sink(port, cloud_events);
        let (_, records) = tokio::join!(crate::drained(&db, &sink), take(&mut reader, 1));
        assert_eq!(records[0]["key"], "Grüße");
        assert_eq!(records[0]["headers"]["tenant"], "a\r\nhost: b");
    }
    db.remove().await;
}

#[tokio::test]
async fn a_header_that_was_published_with_percent_encoding_keeps_it() {
    let (db, port) = (Db::sqlite().await, free_port());
    let mut reader = open(&serve(port, builder("hooks"))).await;
    let payment = crate::PaymentSettled {
        account: "a".to_owned(),
        cents: 1,
    };
    for values in [["/caf%C3%A9", "a%0D%0Ab"], ["/caf%C3%A9", "café %41"]] {
        let message = payment
            .publication()
            .header("a", values[0])
            .header("b", values[1]);
        db.publish(&message).await;
        let sink = sink(port, false);
        let (_, records) = tokio::join!(crate::drained(&db, &sink), take(&mut reader, 1));
        assert_eq!(["a", "b"].map(|name| &records[0]["headers"][name]), values);
    }
    db.remove().await;
}

#[tokio::test]
async fn credentials_and_transport_headers_are_not_stored() {
    let port = free_port();
    let builder = builder("hooks")
        .drop_header("X-Shop")
        .keep_header("x-partition-key")
        .keep_header("cookie");
    let mut reader = open(&serve(port, builder)).await;
    let mut headers = signed(SECRET, "1", now(), BODY);
    for name in [
        "authorization",
        "cookie",
        "x-api-key",
        "x-hub-signature-256",
        "x-shop",
        "x-forwarded-for",
        "user-agent",
    ] {
        headers += &format!("{name}: pa55\n");
    }
    headers += "outbox-message-id: 1\nauthor: a%20b 100%\nbaggage: a=%C3%A9\nx-partition-key: 7\n";
    let (_, records) = tokio::join!(post(port, headers, BODY), take(&mut reader, 1));
    let expected = json!({
        "outbox-topic": TASK, "outbox-message-id": "1", "author": "a%20b 100%", "baggage": "a=%C3%A9", "x-partition-key": "7",
    });
    assert_eq!(records[0]["headers"], expected);
}

#[tokio::test]
async fn refused_requests_never_reach_the_relay() {
    let port = free_port();
    let mut reader = open(&serve(
        port,
        builder("hooks").max_body(100).body_timeout(HARDLY_EVER),
    ))
    .await;
    let valid = signed(SECRET, "1", now(), BODY);
    for (headers, expected) in [
        (String::new(), 401),
        (
            signed(SECRET, "1", now(), br#"{"name":"a","number":1}"#),
            401,
        ),
        (signed(&SECRET.replace('M', "N"), "1", now(), BODY), 401),
        (valid.replace("id: 1", "id: 2"), 401),
        (valid.replace("v1,", "v2,"), 401),
        (valid.replace("timestamp: ", "timestamp: -"), 401),
        (signed(SECRET, "1.2", now(), BODY), 400),
        (signed(SECRET, "", now(), BODY), 400),
        (signed(SECRET, &"1".repeat(513), now(), BODY), 400),
        (signed(OTHER_SECRET, "1", now(), BODY), 403),
        (valid.replace(TASK, OTHER_TASK), 403),
        (valid.replace("outbox-topic", "topic"), 403),
    ] {
        assert_eq!(
            post(port, headers.clone(), BODY).await,
            expected,
            "{headers}"
        );
    }
    // These bodies never end, so the response must not wait for them.
    for at in [now() - 600, now() + 600, u64::MAX] {
        assert_eq!(
            send(
                port,
                signed(SECRET, "1", at, BODY) + "content-length: 9\n",
                b""
            )
            .await,
            401
        );
    }
    assert_eq!(
        send(port, format!("{valid}content-length: 101\n"), b"").await,
        413
    );
    let chunks = "1\r\na\r\n".repeat(101);
    assert_eq!(
        send(
            port,
            format!("{valid}transfer-encoding: chunked\n"),
            chunks.as_bytes()
        )
        .await,
        413
    );

    let largest = [b' '; 100];
    let accepted = signed(OTHER_SECRET, "accepted", now(), &largest).replace(TASK, OTHER_TASK);
    let (status, records) = tokio::join!(post(port, accepted, &largest), take(&mut reader, 1));
    assert_eq!((status, &records[0]["id"]), (204, &json!("accepted")));

    let impatient = free_port();
    serve(impatient, builder("hooks").body_timeout(millis(50)));
    assert_eq!(
        send(impatient, valid + "content-length: 9\n", b"{").await,
        408
    );
}

#[tokio::test]
async fn a_request_succeeds_only_after_it_is_acknowledged() {
    let port = free_port();
    let source = serve(port, builder("hooks"));
    let request = || post(port, signed(SECRET, "1", now(), BODY), BODY);
    assert_eq!(request().await, 503, "no relay reads");

    let mut old = open(&source).await;
    let (status, mut new) = tokio::join!(request(), async {
        batch(&mut old, 1).await;
        let mut new = open(&source).await;
        drop(old);
        batch(&mut new, 1).await;
        new
    });
    assert_eq!(status, 503, "neither relay has stored the request");
    assert_eq!(tokio::join!(request(), take(&mut new, 1)).0, 204);

    new.keep_alive().await.expect("pauses");
    assert_eq!(request().await, 503, "the backlog is full");
    assert_eq!(tokio::join!(request(), take(&mut new, 1)).0, 204);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_backlog_makes_the_sender_wait() {
    let port = free_port();
    sources::full_backlog(sink(port, false), |options| serve(port, builder(options))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replays_are_duplicates_and_unreadable_bodies_are_dead_letters() {
    let (db, port) = (Db::sqlite().await, free_port());
    let app = App {
        source: serve(port, builder("hooks")),
        recorder: Recorder::succeeding(),
    };
    let relay = relay!(db, RECEIVES, app).spawn();
    let original = signed(SECRET, "1", now(), BODY);
    eventually(
        LONG,
        || post(port, original.clone(), BODY),
        |status| *status == 204,
    )
    .await;
    assert_eq!(db.scalar("SELECT count(*) FROM outbox_received").await, 1);
    for altered in [
        "outbox-message-id: 2",
        "id: 3",
        "ce-specversion: 1.0\nce-id: 4",
        "webhook-id: 5",
        "outbox-version: x",
    ] {
        assert_eq!(
            post(port, format!("{original}{altered}\n"), BODY).await,
            204
        );
    }
    for (id, body) in [
        ("empty", &b""[..]),
        ("text", b"not JSON"),
        ("binary", b"\xff\0"),
    ] {
        assert_eq!(post(port, signed(SECRET, id, now(), body), body).await, 204);
    }
    ends(&db, relay, 1, 3).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_handled_after_its_timestamp_has_become_stale() {
    let (db, port) = (Db::sqlite().await, free_port());
    let recorder = Recorder::new(|call| async move {
        match call.delivery.attempt() {
            1 => Err(outbox::HandlerError::retry_after(HARDLY_EVER, "not yet")),
            _ => Ok(()),
        }
    });
    let app = App {
        source: serve(port, builder("hooks").tolerance(secs(1))),
        recorder,
    };
    let relay = relay!(db, RECEIVES, app).spawn();
    let request = |at| post(port, signed(SECRET, "1", at, BODY), BODY);
    eventually(LONG, || request(now()), |status| *status == 204).await;
    let accepted = now();
    eventually(LONG, || request(accepted), |status| *status == 401).await;
    eventually(
        LONG,
        async || relay.counts().failed,
        |retried| *retried == 1,
    )
    .await;
    db.execute(&format!(
        "UPDATE outbox SET available_at = {}",
        db.ago(secs(1))
    ))
    .await;
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

#[test]
fn unsafe_settings_are_refused_without_revealing_secrets() {
    for (builder, expected) in [
        (WebhookSource::builder("hooks"), "no secret"),
        (builder("hooks").secret("pa55", [TASK]), "`whsec_`"),
        (builder("hooks").secret(SECRET, [""; 0]), "list each topic"),
        (builder("hooks").secret(SECRET, ["lab.*"]), "wildcards"),
        (builder("hooks").tolerance(secs(0)), "`tolerance`"),
        (builder("hooks").max_body(usize::MAX), "`max_body`"),
        (builder("hooks").body_timeout(secs(0)), "`body_timeout`"),
        (
            builder(Options::new("hooks").id_from(Location::header("id"))),
            "must be signed",
        ),
    ] {
        let error = builder.build().expect_err(expected).to_string();
        assert!(
            error.contains(expected) && !error.contains("pa55"),
            "{error}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn full_messages_cross_webhooks_in_order_through_faults() {
    if let Some(instance) = crossing::instance() {
        let ports: [[u16; 2]; 2] = serde_json::from_str(&instance.broker).expect("ports");
        let [server, proxy] = ports[instance.index];
        let source = if instance.is_receiver {
            serve(server, builder("hooks"))
        } else {
            builder("hooks").build().expect("a source")
        };
        return instance.run(sink(proxy, false), source).await;
    }
    // Each sender has its own receiver, so a key changes its receiver whenever it changes its sender.
    let servers = [free_port(), free_port()];
    let proxies = [
        Proxy::to("127.0.0.1", servers[0]).await,
        Proxy::to("127.0.0.1", servers[1]).await,
    ];
    let ports = [0, 1].map(|index| [servers[index], proxies[index].port()]);
    Crossing::new(
        "webhook_source::full_messages_cross_webhooks_in_order_through_faults",
        json!(ports),
    )
    .without_takeover()
    .run(async {
        for fault in [Proxy::mute, Proxy::refuse] {
            proxies.iter().for_each(fault);
            sleep(secs(1)).await;
        }
        proxies.iter().for_each(Proxy::admit);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_request_that_cannot_be_stored_whole_is_refused() {
    let (db, port) = (Db::postgres().await, free_port());
    db.execute("ALTER TABLE outbox ADD CHECK (length(payload::text) < 1500000)")
        .await;
    let app = App {
        source: serve(
            port,
            builder("hooks").max_body(20_000_000).body_timeout(LONG),
        ),
        recorder: Recorder::succeeding(),
    };
    let relay = relay!(db, RECEIVES, app).spawn();
    let request = async |id: &str, padding: usize| {
        let body = [&vec![b' '; padding], BODY].concat();
        post(port, signed(SECRET, id, now(), &body), &body).await
    };
    eventually(LONG, || request("first", 0), |status| *status == 204).await;
    assert_eq!(request("large", 17_000_000).await, 413);
    assert_eq!(
        tokio::join!(request("large", 2_000_000), request("beside", 0)),
        (413, 204)
    );
    // The id of a refused request is not remembered.
    assert_eq!(request("large", 0).await, 204);
    app.recorder.started(3).await;
    relay.shutdown().await.expect("stops");
    assert_eq!(db.count("1 = 1").await, 0);
    db.remove().await;
}

#[tokio::test]
async fn a_request_waits_while_one_reader_replaces_another() {
    let port = free_port();
    let source = serve(port, builder("hooks"));
    let mut old = open(&source).await;
    let replace = async {
        assert_eq!(batch(&mut old, 1).await.len(), 1);
        drop(old);
        sleep(millis(100)).await;
        take(&mut open(&source).await, 1).await;
    };
    let request = async {
        assert_eq!(
            post(port, signed(SECRET, "a", now(), BODY), BODY).await,
            204
        )
    };
    tokio::join!(request, replace);
}
