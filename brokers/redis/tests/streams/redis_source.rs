//! Tests that receive messages from streams.

use std::ops::RangeInclusive;

use outbox::source::{Options, Reader as _, Source as _};
use outbox_redis::{Redis, RedisReader, RedisSource};
use outbox_tests::{
    crossing::{self, Crossing},
    sources::{self, after, batch, gaps, lags, numbers, refuses, take},
    wait::millis,
};

use crate::{Server, client};

fn source(options: impl Into<Options>, port: u16) -> RedisSource {
    RedisSource::new(options, client(port), "billing")
}

async fn open(server: &Server) -> RedisReader {
    source("tasks", server.port)
        .open(after(None))
        .await
        .expect("opens")
}

async fn add(server: &Server, numbers: RangeInclusive<u32>) {
    for number in numbers {
        server
            .says::<()>(&format!("XADD lab.account {number}-0 payload {number}"))
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_cross_two_services_in_order_through_all_faults() {
    if let Some(instance) = crossing::instance() {
        let port = instance.broker.parse().expect("a port");
        return instance
            .run(Redis::new(client(port)), source("tasks", port))
            .await;
    }
    let mut server = Server::new().await;
    let test = "redis_source::messages_cross_two_services_in_order_through_all_faults";
    let crossing = Crossing::new(test, server.port);
    crossing
        .run(async {
            server.process.kill();
            tokio::time::sleep(millis(500)).await;
            server.restart().await;
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_redis_is_down_and_receives_what_the_sink_sends() {
    let mut server = Server::new().await;
    server.process.kill();
    let source = source("tasks", server.port);
    sources::starts_while_down(server.sink(), source.clone(), server.restart()).await;
    // With the default limit, a large header reaches the receiving table.
    server
        .says::<()>("CONFIG SET proto-max-bulk-len 512mb")
        .await;
    sources::round_trip(server.sink(), source).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_full_backlog_keeps_its_place() {
    let server = Server::new().await;
    sources::full_backlog(server.sink(), |options| source(options, server.port)).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_stale_reader_cannot_move_its_successor() {
    let mut server = Server::new().await;
    add(&server, 1..=9).await;
    let mut stale = open(&server).await;
    batch(&mut stale, 2).await;
    let mut reader = open(&server).await;
    lags(&mut reader, 9).await;
    assert_eq!(numbers(&take(&mut reader, 4).await), [1, 2, 3, 4]);
    stale.ack().await.expect("acknowledges");
    batch(&mut stale, 2).await;
    assert_eq!(numbers(&take(&mut reader, 3).await), [5, 6, 7]);

    server.process.kill();
    server.restart().await;
    let mut reader = open(&server).await;
    lags(&mut reader, 2).await;
    assert_eq!(numbers(&take(&mut reader, 2).await), [8, 9]);
    lags(&mut reader, 0).await;
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_recreated_stream_is_read_from_its_beginning_and_gaps_are_reported() {
    let server = Server::new().await;
    add(&server, 11..=12).await;
    let mut reader = open(&server).await;
    batch(&mut reader, 2).await;
    server.says::<()>("DEL lab.account").await;
    add(&server, 1..=13).await;
    reader.ack().await.expect("acknowledges");
    assert_eq!(numbers(&take(&mut reader, 2).await), [1, 2]);
    for (deletion, expected) in [
        ("XTRIM lab.account MINID 3", [3, 4]),
        ("XTRIM lab.account MINID 9", [9, 10]),
        ("XDEL lab.account 12-0", [11, 13]),
    ] {
        server.says::<()>(deletion).await;
        assert_eq!(numbers(&take(&mut reader, 2).await), expected);
    }
    lags(&mut reader, 0).await;
    assert_eq!(gaps(&mut reader), [None, Some(4), Some(1)]);
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn foreign_entries_are_read_with_either_protocol_and_the_documented_permissions() {
    let server = Server::new().await;
    let user =
        "ACL SETUSER reader on >none ~events +eval +exists +xinfo +xgroup +xrange +xread +info";
    server.says::<()>(user).await;
    server
        .says::<()>("XADD events 1-0 id a topic b value {} header:id c")
        .await;
    let mut binary = redis::cmd("XADD");
    binary.arg(("events", format!("{0}-{0}", u64::MAX), b"\xff", b"\xff"));
    let mut connection = server.connects().await.expect("connects");
    binary.exec_async(&mut connection).await.expect("adds");
    for protocol in ["resp2", "resp3"] {
        let address = format!(
            "redis://reader:none@127.0.0.1:{}?protocol={protocol}",
            server.port
        );
        let source = RedisSource::new(
            "events",
            redis::Client::open(address).expect("an address"),
            protocol,
        );
        let source = source.streams(["events"]).body_field("value");
        let mut reader = source.open(after(None)).await.expect("opens");
        let records = take(&mut reader, 2).await;
        assert_eq!(records[0]["headers"]["id"], "a");
        assert_eq!(records[0]["topic"], "b");
        assert_eq!(records[0]["body"], "{}");
        assert_eq!(records[0]["position"], "events/1-0");
        assert!(records[1]["body"].is_null());
        assert_eq!(records[1]["headers"]["\u{fffd}"]["base64"], "/w==");
        lags(&mut reader, 0).await;
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn a_batch_is_limited_in_bytes_and_no_stream_starves() {
    let server = Server::new().await;
    add(&server, 1..=1).await;
    for _ in 0..11 {
        server
            .says::<()>(&format!("XADD large * payload {}", "x".repeat(900_000)))
            .await;
    }
    let source = source("tasks", server.port).streams(["lab.account", "large"]);
    let mut reader = source.open(after(None)).await.expect("opens");
    for expected in [5, 6, 1] {
        assert_eq!(batch(&mut reader, 1_000).await.len(), expected);
        reader.ack().await.expect("acknowledges");
    }
}

#[tokio::test]
#[ignore = "needs a server; run scripts/test"]
async fn an_existing_group_is_continued_unless_the_setup_is_unsafe() {
    let server = Server::new().await;
    let source = source("tasks", server.port);
    server.says::<()>("SET text a").await;
    refuses(&source.clone().streams(["text"]), "WRONGTYPE").await;
    refuses(&source.clone().streams([""; 0]), "no stream").await;

    add(&server, 1..=4).await;
    server
        .says::<()>("XGROUP CREATE lab.account billing 1-0")
        .await;
    server
        .says::<()>("XREADGROUP GROUP billing other COUNT 1 STREAMS lab.account >")
        .await;
    refuses(&source, "pending entries").await;
    server.says::<()>("XACK lab.account billing 2-0").await;

    server
        .says::<()>("CONFIG SET maxmemory 1gb maxmemory-policy allkeys-lru")
        .await;
    refuses(&source, "noeviction").await;
    let mut reader = source
        .allow_eviction(true)
        .open(after(None))
        .await
        .expect("opens");
    for expected in [3, 4] {
        assert_ne!(reader.lag().await.expect("a lag"), Some(0));
        assert_eq!(numbers(&take(&mut reader, 1).await), [expected]);
    }
    lags(&mut reader, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn every_record_of_another_client_is_accounted_for() {
    let server = Server::new().await;
    sources::foreign::every_record_is_accounted_for(
        ["redis", &format!("127.0.0.1:{}", server.port), "lab.task"],
        |options| source(options, server.port),
    )
    .await;
}
