//! Tests that receive messages from a stream.

use std::{ops::RangeInclusive, time::SystemTime};

use async_nats::jetstream::{
    Context,
    consumer::{self, AckPolicy},
    stream::{Config, RetentionPolicy, Stream},
};
use outbox::source::{Options, Reader as _, Source as _};
use outbox_nats::{Nats, NatsReader, NatsSource};
use outbox_tests::{
    Proxy,
    crossing::{self, Crossing},
    eventually,
    sources::{self, after, batch, gaps, lags, numbers, refuses, take},
    wait::{LONG, millis, secs, within},
};
use serde_json::{Value, json};
use tokio::{io::AsyncWriteExt as _, net::TcpStream, time::Instant};

use crate::{Server, client, stored, tasks};

fn source(options: impl Into<Options>, context: &Context) -> NatsSource {
    NatsSource::new(options, context.client(), "TASKS", "billing")
}

async fn open(context: &Context, stored: &[Value]) -> NatsReader {
    source("tasks", context)
        .open(after(stored.last()))
        .await
        .expect("opens")
}

async fn publish(context: &Context, subject: &'static str, body: String) {
    let sent = context.publish(subject, body.into()).await;
    sent.expect("is sent").await.expect("is stored");
}

async fn add(context: &Context, numbers: RangeInclusive<u32>) {
    for number in numbers {
        publish(context, "lab.account", number.to_string()).await;
    }
}

async fn recreate(context: &Context, retention: RetentionPolicy) -> Stream {
    context.delete_stream("TASKS").await.expect("deletes");
    let config = Config {
        retention,
        max_message_size: -1,
        ..tasks()
    };
    context.create_stream(config).await.expect("creates")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_cross_two_services_in_order_through_all_faults() {
    if let Some(instance) = crossing::instance() {
        let client = client(instance.broker.parse().expect("a port"), "anybody").await;
        let source = NatsSource::new("tasks", client.clone(), "TASKS", "billing");
        return instance.run(Nats::new(client), source).await;
    }
    let (mut server, ..) = Server::with_stream().await;
    let test = "nats_source::messages_cross_two_services_in_order_through_all_faults";
    let crossing = Crossing::new(test, server.port);
    crossing
        .run(async {
            server.process.kill();
            tokio::time::sleep(millis(500)).await;
            server.restart();
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_nats_is_down_and_receives_what_the_sink_sends() {
    let (mut server, sink, context) = Server::with_stream().await;
    server.process.kill();
    let recovery = async { server.restart() };
    sources::starts_while_down(sink.clone(), source("tasks", &context), recovery).await;
    sources::round_trip(sink, source("tasks", &context)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_full_backlog_keeps_its_place() {
    let (_server, sink, context) = Server::with_stream().await;
    sources::full_backlog(sink, |options| source(options, &context)).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_stale_reader_cannot_make_its_successor_skip_messages() {
    let (_server, _, context) = Server::with_stream().await;
    for retention in [
        RetentionPolicy::Limits,
        RetentionPolicy::Interest,
        RetentionPolicy::WorkQueue,
    ] {
        recreate(&context, retention).await;
        let mut stale = open(&context, &[]).await;
        add(&context, 1..=9).await;
        let first = batch(&mut stale, 2).await;
        let mut reader = open(&context, &first).await;
        stale.ack().await.expect("acknowledges");
        assert_eq!(numbers(&batch(&mut stale, 2).await), [3, 4]);
        let second = take(&mut reader, 4).await;
        assert_eq!(numbers(&second), [3, 4, 5, 6], "{retention:?}");
        lags(&mut reader, 3).await;

        // One reader ends before it has stored its batch, and the next one before it has acknowledged it.
        batch(&mut reader, 2).await;
        let third = batch(&mut open(&context, &second).await, 1).await;
        assert_eq!(numbers(&third), [7]);
        let mut reader = open(&context, &third).await;
        assert_eq!(numbers(&take(&mut reader, 2).await), [8, 9]);
        lags(&mut reader, 0).await;
        if retention != RetentionPolicy::Limits {
            eventually(LONG, || stored(&context), |left| *left == 0).await;
        }
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn messages_of_a_lost_answer_come_before_newer_ones() {
    let (server, _, context) = Server::with_stream().await;
    let proxy = Proxy::to("127.0.0.1", server.port).await;
    let distant = async_nats::jetstream::new(client(proxy.port(), "anybody").await);
    let mut reader = open(&distant, &[]).await;
    let stream = context.get_stream("TASKS").await.expect("the stream");
    add(&context, 1..=6).await;
    proxy.mute();
    let cut = async {
        let info = async || stream.consumer_info("billing").await.expect("the consumer");
        eventually(LONG, info, |info| info.delivered.stream_sequence >= 3).await;
        proxy.cut();
    };
    let (records, ()) = tokio::join!(take(&mut reader, 3), cut);
    assert_eq!(numbers(&records), [1, 2, 3]);
    assert_eq!(numbers(&take(&mut reader, 3).await), [4, 5, 6]);
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn the_stored_position_outranks_the_consumer_and_respects_the_filter() {
    let (_server, _, context) = Server::with_stream().await;
    for number in 1..=4 {
        add(&context, number..=number).await;
        publish(&context, "lab.other", "0".to_owned()).await;
    }
    let source = source("tasks", &context).filter("lab.account");
    let open = async |stored| source.open(after(stored)).await.expect("opens");
    let all = take(&mut open(None).await, 4).await;
    // The receiver's database was restored from a backup.
    let mut reader = open(all.first()).await;
    assert_ne!(reader.lag().await.expect("a lag"), Some(0));
    assert_eq!(take(&mut reader, 3).await, all[1..]);

    let stream = context.get_stream("TASKS").await.expect("the stream");
    stream.delete_consumer("billing").await.expect("deletes");
    assert_eq!(take(&mut open(all.get(1)).await, 2).await, all[2..]);
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_recreated_stream_is_read_from_its_beginning_and_gaps_are_reported() {
    let (_server, _, context) = Server::with_stream().await;
    add(&context, 1..=3).await;
    let old = take(&mut open(&context, &[]).await, 3).await;
    // The new stream is first shorter than the old position, and then longer.
    recreate(&context, RetentionPolicy::Limits).await;
    add(&context, 11..=11).await;
    let mut reader = open(&context, &old).await;
    assert_eq!(numbers(&take(&mut reader, 1).await), [11]);
    let stream = recreate(&context, RetentionPolicy::Limits).await;
    add(&context, 21..=26).await;
    assert_eq!(numbers(&take(&mut reader, 2).await), [21, 22]);
    stream.purge().keep(1).await.expect("purges");
    assert_eq!(numbers(&take(&mut reader, 1).await), [26]);
    assert_eq!(gaps(&mut reader), [None, None, Some(3)]);
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn foreign_messages_are_read_even_if_the_client_cannot_parse_their_headers() {
    let (server, _, context) = Server::with_stream().await;
    let mut wire = b"CONNECT {\"headers\":true,\"verbose\":false}\r\n".to_vec();
    for headers in [
        &b"NATS/1.0 408 Request Timeout\r\nNats-Msg-Id: a\r\nNats-Other: b"[..],
        b"NATS/1.0\r\nname: \xff\r\nno colon",
        b"NATS/1.0\r\nNats-Msg-Id: c\r\nce-id: d",
    ] {
        let length = headers.len() + 4;
        wire.extend(format!("HPUB lab.foreign {length} {length}\r\n").bytes());
        wire.extend([headers, b"\r\n\r\n\r\n"].concat());
    }
    let mut producer = TcpStream::connect(("127.0.0.1", server.port))
        .await
        .expect("connects");
    producer.write_all(&wire).await.expect("sends");
    eventually(LONG, || stored(&context), |stored| *stored == 3).await;

    let mut reader = open(&context, &[]).await;
    let records = take(&mut reader, 3).await;
    assert_eq!(records[0]["id"], "a");
    assert_eq!(records[0]["channel"], "lab.foreign");
    assert_eq!(records[0]["headers"], json!({ "Nats-Msg-Id": "a" }));
    assert_eq!(
        records[1]["headers"],
        json!({ "name": { "base64": "/w==" } })
    );
    assert!(records[2]["id"].is_null());
    lags(&mut reader, 0).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_batch_is_limited_in_bytes_and_does_not_wait_to_fill() {
    let (_server, _, context) = Server::with_stream().await;
    recreate(&context, RetentionPolicy::Limits).await;
    for _ in 0..3 {
        publish(&context, "lab.large", "x".repeat(1_500_000)).await;
    }
    let mut reader = open(&context, &[]).await;
    for expected in [2, 1] {
        assert!(batch(&mut reader, 1_000).await.len() <= expected);
        reader.ack().await.expect("acknowledges");
    }
    for _ in 0..5 {
        let started = Instant::now();
        tokio::join!(biased; batch(&mut reader, 1_000), add(&context, 1..=1));
        // A request that waits to be filled expires after this time.
        assert!(started.elapsed() < secs(2), "the batch waited for more");
        reader.ack().await.expect("acknowledges");
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn unsafe_consumers_and_wrong_names_are_refused() {
    let (_server, _, context) = Server::with_stream().await;
    let named = |stream, consumer| NatsSource::new("tasks", context.client(), stream, consumer);
    refuses(&named("MISSING", "billing"), "does not exist").await;
    refuses(&named("TASKS", "a.b"), "not a valid name").await;
    for problem in [
        "ack_policy",
        "max_deliver",
        "headers_only",
        "filter",
        "push",
    ] {
        let mut config = consumer::Config::from("billing");
        match problem {
            "ack_policy" => config.ack_policy = AckPolicy::None,
            "max_deliver" => config.max_deliver = 5,
            "headers_only" => config.headers_only = true,
            "filter" => config.filter_subject = "lab.other".to_owned(),
            _ => config.deliver_subject = Some("elsewhere".to_owned()),
        }
        let stream = recreate(&context, RetentionPolicy::Limits).await;
        stream.create_consumer(config).await.expect(problem);
        refuses(&named("TASKS", "billing"), problem).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn every_record_of_another_client_is_accounted_for() {
    let (server, _, context) = Server::with_stream().await;
    sources::foreign::every_record_is_accounted_for(
        ["nats", &format!("127.0.0.1:{}", server.port), "lab.mix"],
        |options| source(options, &context),
    )
    .await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn pulls_stay_within_the_limits_of_the_consumer() {
    let (_server, _, context) = Server::with_stream().await;
    for limit in ["max_batch", "max_bytes", "max_expires", "max_ack_pending"] {
        let mut config = consumer::Config::from("billing");
        match limit {
            "max_batch" => config.max_batch = 7,
            "max_bytes" => config.max_bytes = 1_000,
            "max_expires" => config.max_expires = millis(200),
            _ => config.max_ack_pending = 1,
        }
        let stream = recreate(&context, RetentionPolicy::Limits).await;
        stream.create_consumer(config).await.expect(limit);
        add(&context, 1..=60).await;
        publish(&context, "lab.account", format!("{:02000}", 61)).await;
        let records = within(LONG, take(&mut open(&context, &[]).await, 61)).await;
        assert_eq!(numbers(&records), Vec::from_iter(1..=61), "{limit}");
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn purging_another_subject_skips_no_message() {
    let (_server, _, context) = Server::with_stream().await;
    for (retention, later) in [
        (RetentionPolicy::Limits, 40),
        (RetentionPolicy::Limits, 20),
        (RetentionPolicy::WorkQueue, 40),
    ] {
        let stream = recreate(&context, retention).await;
        let mut reader = open(&context, &[]).await;
        for number in 1..=20 {
            add(&context, number..=number).await;
            publish(&context, "lab.other", "0".to_owned()).await;
        }
        take(&mut reader, 1).await;
        stream.purge().filter("lab.other").await.expect("purges");
        add(&context, 21..=later).await;
        let records = take(&mut reader, later as usize - 1).await;
        assert_eq!(numbers(&records), Vec::from_iter(2..=later));
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn deletions_from_before_the_source_caught_up_are_no_gap() {
    let (_server, _, context) = Server::with_stream().await;
    let source = source("tasks", &context).filter("lab.account");
    add(&context, 1..=1).await;
    let stored = take(&mut source.open(after(None)).await.expect("opens"), 1).await;
    let before = SystemTime::now();
    for _ in 0..3 {
        publish(&context, "lab.other", "0".to_owned()).await;
    }
    let stream = context.get_stream("TASKS").await.expect("the stream");
    stream.purge().keep(1).await.expect("purges");
    for (caught_up_at, expected) in [(before, 1), (SystemTime::now(), 0)] {
        let mut start = after(stored.last());
        start.caught_up_at = Some(caught_up_at);
        assert_eq!(
            gaps(&mut source.open(start).await.expect("opens")).len(),
            expected
        );
    }
}

/// Debian's server has neither markers nor schedules, so this sends their headers itself.
#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn markers_scheduled_messages_and_encoded_attributes_are_understood() {
    let (_server, _, context) = Server::with_stream().await;
    for (name, value) in [
        ("Nats-Marker-Reason", "MaxAge"),
        ("Nats-Scheduler", "lab.schedule"),
        ("ce-partitionkey", "M%C3%BCller%2520"),
        ("Nats-Schedule", "@at 2100-01-01T00:00:00Z"),
    ] {
        let mut headers = async_nats::HeaderMap::new();
        headers.insert(name, value);
        if name == "Nats-Schedule" {
            headers.insert("Nats-Schedule-Target", "lab.task");
        }
        let sent = context
            .publish_with_headers("lab.account", headers, "".into())
            .await;
        sent.expect("is sent").await.expect("is stored");
    }
    let records = take(&mut open(&context, &[]).await, 4).await;
    assert!(records[0]["channel"].is_null() && records[3]["channel"].is_null());
    assert_eq!(records[1]["id"], records[1]["position"]);
    assert_eq!(records[2]["headers"]["ce-partitionkey"], "Müller%20");
}
