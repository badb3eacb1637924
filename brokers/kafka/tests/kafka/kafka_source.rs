//! Tests of the source. Those that use [`Cluster`] run on the servers in `OUTBOX_TEST_KAFKA`, if it is set.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Instant,
};

use outbox::source::{Options, Reader as _};
use outbox_kafka::KafkaSource;
use outbox_tests::{
    Db, Recorder,
    crossing::TOPIC,
    eventually,
    forwarding::ends,
    recorder::{TASK, Task, run_task},
    relay,
    sources::{self, batch, lags, numbers, take},
    wait::{LONG, millis, within},
};
use rdkafka::{
    message::{Header, OwnedHeaders},
    mocking::MockCluster,
    producer::DefaultProducerContext,
    types::{RDKafkaApiKey, RDKafkaRespErr::*},
};
use tokio::time::sleep;

use crate::{broker::Broker, topic::Topic};

#[derive(Clone, outbox::FromRef)]
struct App {
    source: KafkaSource,
    recorder: Recorder,
}

static RECEIVES: outbox::Router<App> = outbox::router![run_task; receives Task from KafkaSource];

struct Cluster {
    _tansu: Option<Broker>,
}

impl Cluster {
    async fn with_topic(partitions: i32) -> (Self, Topic) {
        let (servers, _tansu) = match std::env::var("OUTBOX_TEST_KAFKA") {
            Ok(servers) => (servers, None),
            Err(_) => {
                let broker = Broker::start().await;
                (format!("127.0.0.1:{}", broker.port), Some(broker))
            }
        };
        let topic = Topic::unique(&servers);
        topic.create(partitions, &[]).await;
        (Self { _tansu }, topic)
    }
}

pub(crate) fn mocked(partitions: i32) -> (MockCluster<'static, DefaultProducerContext>, Topic) {
    let brokers = crate::mock_cluster(1);
    brokers.create_topic(TOPIC, partitions, 1).expect("a topic");
    let topic = Topic::at(&brokers.bootstrap_servers(), TOPIC);
    (brokers, topic)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn messages_from_the_sink_arrive_unchanged() {
    let (_cluster, topic) = Cluster::with_topic(2).await;
    sources::round_trip(topic.sink(), topic.source("kafka")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn cloud_events_from_the_sink_arrive_unchanged() {
    let (_cluster, topic) = Cluster::with_topic(2).await;
    sources::round_trip(
        topic.sink().cloud_events("https://shop.example"),
        topic.source("kafka"),
    )
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn the_offset_passes_debezium_records_duplicates_and_malformed_records() {
    let (db, (_cluster, topic)) = (Db::sqlite().await, Cluster::with_topic(1).await);
    let task: &[u8] = br#"{"schema":{"type":"string"},"payload":"{\"name\":\"a\",\"number\":1}"}"#;
    let key: &[u8] = br#""customer""#;
    for (id, key, body) in [
        (Some("first"), key, Some(task)),
        (Some("first"), key, Some(task)),
        (Some("tombstone"), key, None),
        (Some("text"), key, Some(b"not JSON")),
        (Some("binary"), key, Some(b"\xff\0")),
        (Some("huge-key"), &[b'k'; 100_000], Some(task)),
        (None, key, Some(task)),
        (Some("last"), key, Some(task)),
        (Some("last"), key, Some(task)),
    ] {
        let headers = OwnedHeaders::new().insert(Header {
            key: "id",
            value: id,
        });
        let mut record = topic.record().key(key).headers(headers);
        record.payload = body;
        topic.send(record).await;
    }
    let options = Options::new("kafka")
        .rename(&topic.name, TASK)
        .connect_json(true);
    let app = App {
        source: topic.source(options),
        recorder: Recorder::succeeding(),
    };
    let relay = relay!(db, RECEIVES, app).spawn();
    eventually(LONG, async || relay.sources(), |all| all[0].lag == Some(0)).await;
    ends(&db, relay, 2, 5).await;
    assert_eq!(app.recorder.calls()[0].delivery.key(), Some("customer"));
    assert_eq!(
        db.count("payload LIKE '%/wA=%'").await,
        1,
        "the bytes are kept"
    );
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relay_starts_while_kafka_is_down() {
    let (brokers, topic) = mocked(1);
    brokers.broker_down(1).expect("a broker");
    let source = KafkaSource::new("kafka", topic.config.clone()).expect("a source");
    sources::starts_while_down(topic.sink(), source, async {
        brokers.broker_up(1).expect("a broker")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_full_backlog_stops_reading_until_there_is_room() {
    let (_cluster, topic) = Cluster::with_topic(2).await;
    sources::full_backlog(topic.sink(), |options| topic.source(options)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_member_stays_in_the_group_beyond_the_poll_interval() {
    let (_brokers, mut topic) = mocked(2);
    topic.config.set("max.poll.interval.ms", "6000");
    topic.send_numbers(0, 1..=3).await;
    topic.send_numbers(1, 4..=6).await;
    let mut reader = topic.reader().await;
    let mut read = numbers(&batch(&mut reader, 1).await);
    let paused = Instant::now();
    while paused.elapsed() < millis(7_500) {
        reader.keep_alive().await.expect("polls");
        sleep(millis(200)).await;
    }
    lags(&mut reader, 6).await;
    // An expelled member could not commit, and would read the first record again.
    reader.ack().await.expect("commits");
    lags(&mut reader, 5).await;
    read.extend(numbers(&take(&mut reader, 5).await));
    read.sort_by_key(|number| *number > 3);
    assert_eq!(read, [1, 2, 3, 4, 5, 6]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_rebalance_between_read_and_commit_skips_nothing() {
    let (_cluster, topic) = Cluster::with_topic(2).await;
    topic.send_numbers(0, 1..=3).await;
    topic.send_numbers(1, 4..=6).await;
    let mut first = topic.reader().await;
    batch(&mut first, 2).await;
    let mut second = topic.reader().await;
    let stays_paused = async {
        loop {
            first.keep_alive().await.expect("polls");
            sleep(millis(100)).await;
        }
    };
    let of_second = tokio::select! {
        records = take(&mut second, 3) => numbers(&records),
        never = stays_paused => never,
    };
    first.ack().await.expect("a late commit is no error");
    // The lag includes the partition of the other member.
    lags(&mut second, 3).await;
    let mut read = [numbers(&take(&mut first, 3).await), of_second];
    read.sort();
    assert_eq!(read, [[1, 2, 3], [4, 5, 6]]);
    lags(&mut second, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_refused_by_a_rebalance_is_repeated_and_a_denied_one_is_an_error() {
    let (brokers, topic) = mocked(1);
    topic.send_numbers(0, [1]).await;
    let mut reader = topic.reader().await;
    brokers.request_errors(
        RDKafkaApiKey::OffsetCommit,
        &[RD_KAFKA_RESP_ERR_REBALANCE_IN_PROGRESS],
    );
    take(&mut reader, 1).await;
    lags(&mut reader, 1).await;
    assert!(reader.read(1).await.expect("reads").is_empty());
    lags(&mut reader, 0).await;

    topic.send_numbers(0, [2]).await;
    brokers.request_errors(
        RDKafkaApiKey::OffsetCommit,
        &[RD_KAFKA_RESP_ERR_GROUP_AUTHORIZATION_FAILED],
    );
    batch(&mut reader, 1).await;
    let error = reader.ack().await.expect_err("is denied").to_string();
    assert!(error.contains("authorization"), "{error}");
    // Leaving the group commits nothing either.
    reader.close().await;
    lags(&mut topic.reader().await, 1).await;
}

/// Produces a record with the value `1` and a header whose name is not UTF-8, which `rdkafka` cannot do. The record is never
/// compressed, whatever `codec` claims. The mock does not verify checksums.
fn produce_raw(server: &str, codec: u8) {
    let sized = |bytes: &[u8]| {
        [
            &u32::try_from(bytes.len()).expect("small").to_be_bytes(),
            bytes,
        ]
        .concat()
    };
    let one: &[u8] = &[0, 0, 0, 1];
    // Length, attributes, time, offset, no key, the value, one header. Lengths are zigzag-encoded.
    let record = [22, 0, 0, 0, 1, 2, b'1', 2, 2, 0xff, 2, b'v'];
    // Epoch, format 2, checksum, codec; last offset and times; no producer id; one record.
    let batch = [
        &[0, 0, 0, 0, 2, 0, 0, 0, 0, 0, codec],
        &[0; 20][..],
        &[0xff; 14],
        one,
        &record,
    ]
    .concat();
    let batch = sized(&[&[0; 8], &*sized(&batch)].concat());
    // Produce version 3, without client id or transaction, with acks=1 and a timeout.
    let header = [
        0, 0, 0, 3, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0, 1, 0, 0, 99, 0,
    ];
    let request = [
        &header,
        one,
        &sized(TOPIC.as_bytes())[2..],
        one,
        &[0; 4],
        &batch,
    ]
    .concat();
    let mut server = TcpStream::connect(server).expect("connects");
    server.write_all(&sized(&request)).expect("sends");
    server.read_exact(&mut [0; 4]).expect("an answer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_binary_header_name_is_left_out_and_an_undecodable_batch_is_not_skipped() {
    const GZIP: u8 = 1;
    let (brokers, topic) = mocked(1);
    for codec in [0, GZIP, 0] {
        produce_raw(&brokers.bootstrap_servers(), codec);
    }
    let mut reader = topic.reader().await;
    assert_eq!(numbers(&batch(&mut reader, 10).await), [1]);
    reader.ack().await.expect("commits");
    let failure = async {
        loop {
            match reader.read(10).await {
                Ok(records) => assert!(records.is_empty(), "{records:?}"),
                Err(error) => return error.to_string(),
            }
        }
    };
    let error = within(LONG, failure).await;
    assert!(error.contains("cannot decompress"), "{error}");
    lags(&mut reader, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unsafe_settings_and_unreadable_topics_are_refused() {
    let (brokers, topic) = mocked(1);
    for (name, value, expected) in [
        ("group.id", "", "set `group.id`"),
        ("enable.auto.commit", "1", "enable.auto.commit=false"),
        ("auto.offset.reset", "latest", "auto.offset.reset=earliest"),
        (
            "topic.auto.offset.reset",
            "end",
            "auto.offset.reset=earliest",
        ),
        ("sasl.pasword", "pa55", "`sasl.pasword`"),
    ] {
        let mut config = topic.config.clone();
        config.set(name, value);
        let error = KafkaSource::new("kafka", config)
            .expect_err(name)
            .to_string();
        assert!(
            error.contains(expected) && !error.contains("pa55"),
            "{error}"
        );
    }
    sources::refuses(
        &topic.source("kafka").topic(|_| "^lab".to_owned()),
        "not a valid Kafka topic",
    )
    .await;
    brokers
        .topic_error(TOPIC, RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED)
        .expect("a topic");
    sources::refuses(&topic.source("kafka"), "cannot read the Kafka topic").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn every_record_of_another_client_is_accounted_for() {
    let (_cluster, topic) = Cluster::with_topic(1).await;
    let servers = topic.config.get("bootstrap.servers").expect("is set");
    sources::foreign::every_record_is_accounted_for(["kafka", servers, &topic.name], |options| {
        topic.source(options)
    })
    .await;
}
