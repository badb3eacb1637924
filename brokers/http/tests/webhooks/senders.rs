//! Webhooks from well-known senders.
//!
//! The signatures were made by the senders' Python SDKs: stripe 17.2, slack_sdk 3.53 and svix 2.9. Shopify's was verified by shopifyapp
//! 1.0, and GitHub's is the example in its guide to validating deliveries.

use std::time::Duration;

use hmac::{Hmac, KeyInit as _, Mac as _};
use outbox::source::{Options, Reader as _, Source as _, Start};
use outbox_http::{
    WebhookSource, WebhookSourceBuilder,
    scheme::{GitHub, Scheme, Shopify, Slack, Standard, Stripe, Svix},
};
use outbox_tests::{process::free_port, recorder::TASK, sources};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

use crate::webhook_source::serve;

const INVOICE: &str = r#"{"id":"evt_1","type":"invoice.paid","name":"Zoë","number":1}"#;
const MENTION: &str = r#"{"type":"event_callback","event_id":"Ev1","event":{"type":"app_mention"},"name":"Zoë","number":1}"#;

const STRIPE: &str = "stripe-signature: t=1700000000,v1=00,v1=ee3c019a8017de6b9dbf2bc6526efb822015971090d99928684988cb11d832c4,v0=00";
const SLACK: &str = "x-slack-request-timestamp: 1700000000\nx-slack-signature: v0=";
const SVIX: &str = "svix-id: msg_1\nsvix-timestamp: 1700000000\nsvix-signature: v1,VdkNu52laP4pxYx/34h3WoZ7iEPI0OuzuvEIrS6FU4U=";

const ANY_TIME: Duration = Duration::from_secs(1 << 40);

pub(crate) fn source(scheme: impl Scheme, secret: &str, topic: &str) -> WebhookSourceBuilder {
    let options = Options::new("hooks").rename(topic, TASK).ignore("*");
    WebhookSource::builder(options)
        .scheme(scheme)
        .secret(secret, [TASK])
        .tolerance(ANY_TIME)
}

/// Returns the status, the whole response, and the records that reached the relay.
async fn exchange(
    source: WebhookSourceBuilder,
    headers: &str,
    body: &str,
) -> (u16, String, Vec<Value>) {
    let (port, mut start) = (free_port(), Start::default());
    start.topics = vec![TASK, "received"];
    let mut reader = serve(port, source).open(start).await.expect("opens");
    let (mut response, mut records) = (String::new(), Vec::new());
    let head = format!(
        "POST / HTTP/1.0\n{headers}\ncontent-length: {}\n\n",
        body.len()
    )
    .replace('\n', "\r\n");
    let mut server = TcpStream::connect(("127.0.0.1", port))
        .await
        .expect("connects");
    server
        .write_all((head + body).as_bytes())
        .await
        .expect("sends");
    let relay = async {
        while let Ok(read) = reader.read(1).await {
            records.extend(read.iter().map(|record| json!(record)));
            reader.ack().await.expect("acknowledges");
        }
    };
    tokio::select! {
        read = server.read_to_string(&mut response) => drop(read.expect("a response")),
        () = relay => panic!("the reader failed"),
    }
    (
        response[9..12].parse().expect("a status"),
        response,
        records,
    )
}

/// Checks a sender's request, and that any change to its body or its time is refused.
async fn check(
    source: impl Fn() -> WebhookSourceBuilder,
    headers: &str,
    body: &str,
    (kind, id): (&str, &str),
) {
    let unsigned =
        format!("{headers}\noutbox-message-id: 1\noutbox-topic: a\nce_type: a\nkey: a\nversion: 9");
    let (status, _, records) = exchange(source(), &unsigned, body).await;
    assert_eq!(
        (status, &records[0]["id"], &records[0]["body"]),
        (200, &json!(id), &json!(body))
    );
    assert_eq!(records[0]["is_id_guessed"] == true, kind == "unsigned");
    for name in records[0]["headers"].as_object().expect("headers").keys() {
        assert!(
            name.starts_with("x-") && !name.contains("signature") && !name.contains("hmac"),
            "{name}"
        );
    }
    let mut refused = vec![
        exchange(source(), headers, &format!("{body} ")).await,
        exchange(source(), "a: b", body).await,
    ];
    if headers.contains("1700000000") {
        refused.push(exchange(source(), &headers.replace("1700000000", "1700000001"), body).await);
        refused.push(exchange(source().tolerance(Duration::from_mins(5)), headers, body).await);
    }
    for (status, _, records) in refused {
        assert_eq!((status, records), (401, vec![]), "{headers}");
    }
}

fn from_github(event: &str, body: &str) -> String {
    let hmac = Hmac::<sha2::Sha256>::new_from_slice(b"example").expect("a key");
    let signature = hex::encode(hmac.chain_update(body).finalize().into_bytes());
    format!(
        "x-github-event: {event}\nx-github-delivery: 7\nx-hub-signature-256: sha256={signature}"
    )
}

#[tokio::test]
async fn the_signatures_of_each_sender_are_verified() {
    check(
        || source(Stripe, "whsec_example", "invoice.paid"),
        STRIPE,
        INVOICE,
        ("signed", "evt_1"),
    )
    .await;
    check(
        || source(Svix, "whsec_MDEyMzQ1Njc4OWFiY2RlZmdo", "invoice.paid"),
        SVIX,
        INVOICE,
        ("signed", "msg_1"),
    )
    .await;
    let slack = format!("{SLACK}e96e2059f3c14b5dc4127a29d379aaac2186b3e4e5756c3ae7b5ebc48ec8625a");
    check(
        || source(Slack, "example", "app_mention"),
        &slack,
        MENTION,
        ("signed", "Ev1"),
    )
    .await;
    let shopify = "x-shopify-topic: orders/paid\nx-shopify-event-id: 7\nx-shopify-hmac-sha256: SajmdBn69cHZ+F46zpB9QXeEO4yUzN+m6yUOYj13GaI=";
    check(
        || source(Shopify, "example", "orders/paid"),
        shopify,
        INVOICE,
        ("unsigned", "orders/paid 7"),
    )
    .await;
    let github = "x-github-event: push\nx-github-delivery: 7\n\
        x-hub-signature-256: sha256=757107ea0eb2509fc211221cce984b8a37570b6d7586c22c46f4379c8b043e17";
    check(
        || source(GitHub, "It's a Secret to Everybody", "push"),
        github,
        "Hello, World!",
        ("unsigned", "7"),
    )
    .await;
}

#[tokio::test]
async fn a_request_cannot_choose_its_scheme() {
    let (status, ..) = exchange(
        source(Slack, "example", "push"),
        &from_github("push", "{}"),
        "{}",
    )
    .await;
    assert_eq!(status, 401);
}

#[tokio::test]
async fn handshakes_are_answered_only_if_they_are_signed() {
    let headers =
        format!("{SLACK}d0a4a79d72221d562a3c430113f77aa74c85793bef9f7d70712af944ab89993d");
    let body = r#"{"type":"url_verification","challenge":"<b>42"}"#;
    for (secret, expected) in [("example", 200), ("other", 401)] {
        let (status, response, records) =
            exchange(source(Slack, secret, "a"), &headers, body).await;
        assert_eq!(
            (status, response.ends_with("\n<b>42"), records),
            (expected, expected == 200, vec![])
        );
        assert!(response.contains("text/plain"));
        let (status, _, records) = exchange(
            source(GitHub, secret, "a"),
            &from_github("ping", "{}"),
            "{}",
        )
        .await;
        assert_eq!((status, records), (expected, vec![]));
    }
}

#[tokio::test]
async fn an_ignored_topic_succeeds_but_the_topic_of_another_secret_is_refused() {
    for (topic, expected) in [("star", 200), ("theirs", 403), ("received", 403)] {
        let source = source(GitHub, "example", "push").secret("other", ["theirs"]);
        let (status, _, records) = exchange(source, &from_github(topic, "{}"), "{}").await;
        assert_eq!(status, expected);
        assert!(records.iter().all(|record| record["body"].is_null()));
    }
}

#[tokio::test]
async fn githubs_form_is_unwrapped() {
    let form = "payload=%7B%22a%22%3A+1%7D";
    let (.., records) = exchange(
        source(GitHub, "example", "push"),
        &from_github("push", form),
        form,
    )
    .await;
    assert_eq!(records[0]["body"], r#"{"a": 1}"#);
}

#[tokio::test]
async fn the_default_scheme_accepts_the_headers_of_svix() {
    let headers = "svix-id: msg_p5jXN8AQM9LWM0D4loKWxJek\nsvix-timestamp: 1614265330\noutbox-topic: a\n\
        svix-signature: v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
    let source = source(Standard, "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw", "a");
    assert_eq!(
        exchange(source, headers, r#"{"test": 2432232314}"#).await.0,
        204
    );
}

#[test]
fn an_empty_secret_and_an_api_key_are_refused() {
    for (source, expected) in [
        (source(GitHub, "", "a"), "is empty"),
        (source(Stripe, "sk_test_1", "a"), "not an API key"),
    ] {
        assert!(
            source
                .build()
                .expect_err(expected)
                .to_string()
                .contains(expected)
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn every_record_of_another_client_is_accounted_for() {
    let port = free_port();
    sources::foreign::every_record_is_accounted_for(
        ["webhook", &format!("127.0.0.1:{port}"), "example"],
        |options| {
            serve(
                port,
                WebhookSource::builder(options)
                    .scheme(GitHub)
                    .secret("example", [TASK, "unknown"]),
            )
        },
    )
    .await;
}
