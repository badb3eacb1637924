//! Scenarios that receive messages from queues.

use std::ops::RangeInclusive;

use lapin::{
    BasicProperties,
    options::QueueDeclareOptions,
    types::{AMQPValue, FieldTable},
};
use outbox::source::{Reader as _, Source as _};
use outbox_rabbitmq::{RabbitMq, RabbitMqReader, RabbitMqSource};
use outbox_tests::{
    Proxy,
    crossing::{self, Crossing},
    eventually,
    process::free_port,
    sources::{self, after, batch, foreign, gaps, lags, numbers, refuses, take},
    wait::{LONG, millis, secs, within},
};
use serde_json::json;
use tokio::time::sleep;

use crate::{client::Client, server::Server, to};

fn source(port: u16, queue: &str) -> RabbitMqSource {
    RabbitMqSource::new("tasks", format!("amqp://127.0.0.1:{port}"), queue).prefetch(40)
}

/// Waits until the server has noticed the end of the previous reader.
async fn open(source: &RabbitMqSource) -> RabbitMqReader {
    let opened = eventually(LONG, || source.open(after(None)), Result::is_ok);
    opened.await.expect("opens")
}

async fn declare(server: &Server, queue: &str, kind: &str) -> Client {
    let client = Client::of(server).await;
    let mut arguments = FieldTable::default();
    arguments.insert("x-queue-type".into(), AMQPValue::LongString(kind.into()));
    if queue.starts_with("limited") {
        // RabbitMQ 4 has a limit of 20 by default.
        arguments.insert("x-delivery-limit".into(), AMQPValue::LongInt(5));
    }
    client.queue_with(queue, arguments).await;
    client
}

async fn publish(client: &Client, queue: &str, body: &[u8], properties: BasicProperties) {
    let sent = client.channel.basic_publish(
        "".into(),
        queue.into(),
        Default::default(),
        body,
        properties,
    );
    sent.await.expect("is sent");
}

async fn add(client: &Client, queue: &str, numbers: RangeInclusive<u32>) {
    for number in numbers {
        publish(
            client,
            queue,
            number.to_string().as_bytes(),
            BasicProperties::default(),
        )
        .await;
    }
}

async fn cross(test: &str, kind: &str) {
    if let Some(instance) = crossing::instance() {
        let address = format!("{}?heartbeat=3", instance.broker);
        let source = RabbitMqSource::new("tasks", address, crossing::TOPIC);
        return instance.run(RabbitMq::new(&instance.broker), source).await;
    }
    let mut server = Server::new().await;
    declare(&server, crossing::TOPIC, kind).await;
    let crossing = Crossing::new(test, server.address());
    crossing
        .run(async {
            server.kill();
            server.restart().await;
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn full_crossing_of_a_classic_queue() {
    cross(
        "rabbitmq_source::full_crossing_of_a_classic_queue",
        "classic",
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn full_crossing_of_a_quorum_queue() {
    cross("rabbitmq_source::full_crossing_of_a_quorum_queue", "quorum").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn full_consumer_timeout_during_a_pause_loses_nothing() {
    let server = Server::new().await;
    let settings = "[{consumer_timeout,3000},{channel_tick_interval,200}]";
    server
        .control(&format!(
            "eval application:set_env([{{rabbit,{settings}}}])."
        ))
        .await;
    let client = declare(&server, "paused", "quorum").await;
    add(&client, "paused", 1..=100).await;
    let source = source(server.ports[0], "paused");
    let mut reader = open(&source).await;
    batch(&mut reader, 1).await;
    within(LONG * 4, async {
        while reader.keep_alive().await.is_ok() {
            sleep(millis(100)).await;
        }
    })
    .await;
    reader.close().await;

    let mut reader = open(&source).await;
    sleep(secs(5)).await;
    reader
        .keep_alive()
        .await
        .expect("holds no message that could time out");
    assert_eq!(
        numbers(&take(&mut reader, 100).await),
        Vec::from_iter(1..=100)
    );
}

pub(crate) async fn a_relay_starts_while_rabbitmq_is_down_and_receives_what_the_sink_sends(
    server: &Server,
) {
    declare(server, "round-trip", "classic").await;
    let proxy = Proxy::to("127.0.0.1", free_port()).await;
    let (sink, source) = (to(server, "round-trip"), source(proxy.port(), "round-trip"));
    let recovery = async { proxy.move_to(server.ports[0]) };
    sources::starts_while_down(sink.clone(), source.clone(), recovery).await;
    sources::round_trip(sink, source).await;
}

pub(crate) async fn a_full_backlog_keeps_its_place(server: &Server) {
    declare(server, "backlog", "classic").await;
    let source = |options| RabbitMqSource::new(options, server.address(), "backlog");
    sources::full_backlog(to(server, "backlog"), source).await;
}

pub(crate) async fn a_reader_waits_for_the_messages_that_a_stale_reader_holds(server: &Server) {
    for kind in ["classic", "quorum"] {
        let client = declare(server, kind, kind).await;
        add(&client, kind, 1..=100).await;
        let proxy = Proxy::to("127.0.0.1", server.ports[0]).await;
        let mut stale = open(&source(proxy.port(), kind)).await;
        let source = source(server.ports[0], kind);
        // The stale reader is not a consumer yet, but could become one at any time.
        refuses(&source, "still connected").await;
        batch(&mut stale, 5).await;
        lags(&mut stale, 100).await;
        refuses(&source, "still connected").await;
        proxy.cut();

        for closes in [true, false] {
            let mut reader = open(&source).await;
            assert_eq!(numbers(&batch(&mut reader, 1).await), [1], "{kind}");
            if closes {
                reader.close().await;
            }
        }
        let mut reader = open(&source).await;
        let records = take(&mut reader, 100).await;
        assert_eq!(numbers(&records), Vec::from_iter(1..=100), "{kind}");
        assert_eq!(records[0]["headers"].to_string(), "{}");
        lags(&mut reader, 0).await;
    }
}

pub(crate) async fn foreign_messages_are_read(server: &Server) {
    let client = declare(server, "foreign", "classic").await;
    let mut headers = FieldTable::default();
    headers.insert("version".into(), AMQPValue::ShortInt(3));
    headers.insert("x-bytes".into(), AMQPValue::LongString(vec![0xff].into()));
    headers.insert("table".into(), AMQPValue::FieldTable(FieldTable::default()));
    let named = BasicProperties::default()
        .with_message_id("a".into())
        .with_reply_to("answers".into())
        .with_correlation_id("7".into())
        .with_type("b".into());
    publish(
        &client,
        "foreign",
        b"\xff",
        named.clone().with_headers(headers),
    )
    .await;
    let event = named.with_content_type("application/cloudevents+json".into());
    publish(&client, "foreign", b"", event).await;

    let mut reader = open(&source(server.ports[0], "foreign")).await;
    let records = take(&mut reader, 2).await;
    assert_eq!([&records[0]["id"], &records[0]["topic"]], ["a", "b"]);
    assert_eq!(
        records[0]["properties"],
        json!({"amqp-correlation-id": "7", "amqp-reply-to": "answers"})
    );
    assert_eq!(records[0]["body"]["base64"], "/w==");
    assert_eq!(
        records[0]["headers"].to_string(),
        r#"{"version":"3","x-bytes":{"base64":"/w=="}}"#
    );
    assert!(records[1]["id"].is_null() && records[1]["topic"].is_null());
    assert_eq!(records[1]["channel"], "foreign");

    let deleted = client
        .channel
        .queue_delete("foreign".into(), Default::default());
    deleted.await.expect("deletes");
    within(LONG, async { while reader.read(1).await.is_ok() {} }).await;
}

pub(crate) async fn a_source_refuses_unsafe_queues_and_wrong_settings(server: &Server) {
    let source = |queue: &str| source(server.ports[0], queue);
    refuses(&source("absent"), "no queue").await;
    refuses(&source(&"x".repeat(250)), "1 to 243 bytes").await;
    refuses(&source("absent").prefetch(0), "at least 1").await;

    let client = declare(server, "shared", "classic").await;
    let mut reader = open(&source("shared")).await;
    add(&client, "shared", 1..=2).await;
    take(&mut reader, 1).await;
    lags(&mut reader, 1).await;
    let other = client.channel.basic_consume(
        "shared".into(),
        "other".into(),
        Default::default(),
        FieldTable::default(),
    );
    let _other = other.await.expect("consumes");
    let error = reader.read(1).await.expect_err("is not alone");
    assert!(error.to_string().contains("another consumer"), "{error}");
    let unordered = source("shared").open(Default::default()).await;
    unordered.expect("needs neither the lock nor a queue of its own");

    declare(server, "log", "stream").await;
    let error = open(&source("log"))
        .await
        .read(1)
        .await
        .expect_err("is a stream");
    assert!(error.to_string().contains("classic or quorum"), "{error}");
}

pub(crate) async fn every_record_of_another_client_is_accounted_for(server: &Server) {
    declare(server, "mix", "quorum").await;
    let source = |options| RabbitMqSource::new(options, server.address(), "mix");
    foreign::every_record_is_accounted_for(
        ["rabbitmq", &format!("127.0.0.1:{}", server.ports[0]), "mix"],
        source,
    )
    .await;
}

pub(crate) async fn an_unreadable_message_is_reported_and_costs_no_other_message(server: &Server) {
    let queue = "limited-unreadable";
    declare(server, queue, "quorum").await;
    let mut records =
        Vec::from_iter((1..=60).map(|number| foreign::record(&json!({}), number.to_string())));
    records.insert(5, foreign::record(&json!({"latin-1": "Müller"}), "0"));
    foreign::produce(
        ["rabbitmq", &format!("127.0.0.1:{}", server.ports[0]), queue],
        &records,
    )
    .await;
    let (source, mut read, mut found) = (source(server.ports[0], queue), Vec::new(), Vec::new());
    while read.last() != Some(&60) {
        let mut reader = open(&source).await;
        while read.last() != Some(&60)
            && let Ok(records) = reader.read(1_000).await
        {
            let records = numbers(&Vec::from_iter(records.iter().map(|record| json!(record))));
            read.extend(Vec::from_iter(
                records.into_iter().filter(|number| !read.contains(number)),
            ));
            if reader.ack().await.is_err() {
                break;
            }
        }
        found.extend(gaps(&mut reader));
        reader.close().await;
    }
    assert_eq!((read, found), (Vec::from_iter(1..=60), vec![None]));
}

/// Each reader has room for one message and then ends, as after a consumer timeout.
pub(crate) async fn slow_draining_does_not_use_up_the_delivery_limit(server: &Server) {
    let (queue, mut read) = ("limited-slow", Vec::new());
    add(&declare(server, queue, "quorum").await, queue, 1..=12).await;
    while read.len() < 12 {
        let mut reader = open(&source(server.ports[0], queue)).await;
        read.extend(
            reader
                .read(1)
                .await
                .expect("reads")
                .iter()
                .map(|record| json!(record)),
        );
        reader.ack().await.expect("acknowledges");
        lags(&mut reader, 12 - read.len() as u64).await;
        reader.close().await;
    }
    assert_eq!(numbers(&read), Vec::from_iter(1..=12));
}

pub(crate) async fn no_more_is_prefetched_than_the_backlog_holds(server: &Server) {
    let client = declare(server, "window", "classic").await;
    add(&client, "window", 1..=100).await;
    let mut start = after(None);
    start.max_backlog = Some(2);
    let mut reader = source(server.ports[0], "window")
        .open(start)
        .await
        .expect("opens");
    batch(&mut reader, 1).await;
    lags(&mut reader, 100).await;
    let passive = QueueDeclareOptions {
        passive: true,
        ..Default::default()
    };
    let queue = client
        .channel
        .queue_declare("window".into(), passive, FieldTable::default());
    assert_eq!(queue.await.expect("exists").message_count(), 98);
}
