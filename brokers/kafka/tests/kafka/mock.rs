//! The sink on librdkafka's mock cluster, which has several brokers and answers with the errors that a test chooses.

use outbox::sink::Sink as _;
use outbox_kafka::Kafka;
use outbox_tests::{
    Db,
    forwarding::{delivers, ends, forwarded, unavailable},
    recorder::{TASK, Task},
    relay,
    wait::{LONG, secs},
};
use rdkafka::{
    consumer::{BaseConsumer, Consumer as _},
    mocking::MockCluster,
    producer::DefaultProducerContext,
    types::{RDKafkaApiKey, RDKafkaRespErr},
};

use crate::{BOTH, ROUTER, config, mock_cluster};

/// Sends each message in a separate call, and runs the calls concurrently.
static CONCURRENT: outbox::Router<Kafka> =
    outbox::router![Task => Kafka(batch = 1, concurrency = 8)];

/// Returns two mock brokers and a sink for them. Each broker leads one partition of each topic.
pub(crate) fn mocked() -> (MockCluster<'static, DefaultProducerContext>, Kafka) {
    let brokers = mock_cluster(2);
    for topic in ["lab.task", "lab.errand"] {
        brokers.create_topic(topic, 2, 1).expect("a topic");
        for broker in [1, 2] {
            let leads = brokers.partition_leader(topic, broker - 1, Some(broker));
            leads.expect("a partition");
        }
    }
    let kafka = Kafka::new(config(brokers.bootstrap_servers())).expect("a sink");
    (brokers, kafka)
}

#[tokio::test(flavor = "multi_thread")]
async fn temporary_broker_errors_cost_no_attempt() {
    use RDKafkaRespErr::*;
    let (db, (brokers, kafka)) = (Db::sqlite().await, mocked());
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    let refusals = [
        RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS,
        RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS_AFTER_APPEND,
        RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED,
        RD_KAFKA_RESP_ERR_CLUSTER_AUTHORIZATION_FAILED,
        RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART,
        // The following errors are fatal to the producer.
        RD_KAFKA_RESP_ERR_INVALID_PRODUCER_EPOCH,
        RD_KAFKA_RESP_ERR_PRODUCER_FENCED,
        RD_KAFKA_RESP_ERR_OUT_OF_ORDER_SEQUENCE_NUMBER,
        RD_KAFKA_RESP_ERR_UNKNOWN_PRODUCER_ID,
    ];
    for refusal in refusals {
        brokers.request_errors(RDKafkaApiKey::Produce, &[refusal]);
        db.publish_all(&Task::numbered(20)).await;
        forwarded(&db).await;
    }
    ends(&db, relay, 20 * refusals.len(), 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_record_does_not_fail_the_rest_of_its_batch() {
    let (db, (brokers, kafka)) = (Db::sqlite().await, mocked());
    // The first rejection applies to the whole batch, and the second to the first record that is resent alone.
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_INVALID_RECORD;
    brokers.request_errors(RDKafkaApiKey::Produce, &[refusal; 2]);
    db.publish_all(&Task::numbered(20)).await;
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    forwarded(&db).await;
    let counts = relay.shutdown().await.expect("stops");
    // If the client was slow, both rejections may have applied to batches, in which case nothing is dead-lettered.
    assert!(counts.dead <= 1, "{counts:?}");
    assert_eq!(counts.delivered + counts.dead, 20, "{counts:?}");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_record_does_not_fail_records_of_concurrent_calls() {
    use RDKafkaRespErr::*;
    for refusal in [
        RD_KAFKA_RESP_ERR_INVALID_RECORD,
        RD_KAFKA_RESP_ERR_MSG_SIZE_TOO_LARGE,
    ] {
        let (db, (brokers, _)) = (Db::sqlite().await, mocked());
        // The batch is sent only when it has the records of all eight calls, so both rejections could affect all of them.
        let mut config = config(brokers.bootstrap_servers());
        config.set("batch.num.messages", "8");
        config.set("linger.ms", "10000");
        config.set("message.timeout.ms", "30000");
        brokers.request_errors(RDKafkaApiKey::Produce, &[refusal; 2]);
        db.publish_all(&Task::numbered(8)).await;
        let kafka = Kafka::new(config).expect("a sink");
        let relay = relay!(db, CONCURRENT, kafka; max_attempts(1)).spawn();
        ends(&db, relay, 7, 1).await;
        db.remove().await;
    }
}

/// librdkafka's mock cluster imitates a KRaft broker, which reports a topic as unknown while it creates it.
#[tokio::test(flavor = "multi_thread")]
async fn the_check_waits_for_a_topic_that_is_being_created() {
    use RDKafkaRespErr::*;
    let (brokers, kafka) = mocked();
    let answer = |error| brokers.topic_error(TASK, error).expect("a topic");
    answer(RD_KAFKA_RESP_ERR_UNKNOWN_TOPIC_OR_PART);
    let missing = kafka.check(TASK).await.expect_err("is never created");
    assert!(!missing.is_unavailable(), "{missing}");
    assert!(missing.to_string().contains("does not exist"), "{missing}");
    // The check advances only while it is awaited, so a slow machine can't use up its attempts here.
    let mut check = std::pin::pin!(kafka.check(TASK));
    let early = tokio::time::timeout(secs(1), &mut check).await;
    assert!(early.is_err(), "{early:?}");
    answer(RD_KAFKA_RESP_ERR_NO_ERROR);
    check.await.expect("the topic exists now");
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_partitioned_by_crc32_unless_murmur2_is_chosen() {
    const PARTITIONS: i32 = 7;
    // The hashes of "foobar". Java's client drops the sign bit of its hash.
    let (crc32, murmur2) = (0x9ef6_1f95_u32, -790_332_482_i32 & i32::MAX);
    let by_crc32 = (crc32 % PARTITIONS.cast_unsigned()).cast_signed();
    assert_ne!(by_crc32, murmur2 % PARTITIONS);
    for (partitioner, expected) in [
        (None, by_crc32),
        (Some("murmur2_random"), murmur2 % PARTITIONS),
    ] {
        let (db, brokers) = (Db::sqlite().await, mock_cluster(1));
        brokers.create_topic(TASK, PARTITIONS, 1).expect("a topic");
        let mut config = config(brokers.bootstrap_servers());
        let consumer: BaseConsumer = config.create().expect("a consumer");
        if let Some(partitioner) = partitioner {
            config.set("partitioner", partitioner);
        }
        db.publish(&Task::named("foobar")).await;
        let kafka = Kafka::new(config).expect("a sink");
        ends(&db, relay!(db, ROUTER, kafka).spawn(), 1, 0).await;
        let offsets = consumer.fetch_watermarks(TASK, expected, LONG);
        assert!(offsets.expect("offsets").1 > 0, "{partitioner:?}");
        db.remove().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_topic_does_not_block_other_topics() {
    let (db, (brokers, kafka)) = (Db::sqlite().await, mocked());
    let refuse = |error| brokers.topic_error("lab.errand", error).expect("a topic");
    refuse(RDKafkaRespErr::RD_KAFKA_RESP_ERR_TOPIC_AUTHORIZATION_FAILED);
    let relay = relay!(db, BOTH, kafka; max_attempts(1)).spawn();
    db.insert_tasks("lab.errand", 100).await;
    unavailable(&relay, "lab.errand").await;
    db.publish_all(&Task::numbered(1_000)).await;
    delivers(&relay, 999).await;
    assert_eq!(db.count("topic = 'lab.errand'").await, 100);
    refuse(RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR);
    ends(&db, relay, 1_100, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_without_a_broker_delays_only_its_own_records() {
    let (db, (brokers, kafka)) = (Db::sqlite().await, mocked());
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    brokers.broker_down(2).expect("a broker");
    // Each message has a different key.
    let tasks = (0..100).map(|number| Task::named(&number.to_string()));
    db.publish_all(&tasks.collect::<Vec<_>>()).await;
    unavailable(&relay, "lab.task").await;
    let delivered = relay.counts().delivered;
    assert!((20..80).contains(&delivered), "{delivered}");
    brokers.broker_up(2).expect("a broker");
    ends(&db, relay, 100, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sink_waits_when_the_client_queue_is_full() {
    let (db, (brokers, _)) = (Db::sqlite().await, mocked());
    let mut config = config(brokers.bootstrap_servers());
    config.set("queue.buffering.max.messages", "50");
    config.set("message.timeout.ms", "30000");
    let relay = relay!(db, ROUTER, Kafka::new(config).expect("a sink"); max_attempts(1));
    db.publish_all(&Task::numbered(500)).await;
    let counts = ends(&db, relay.spawn(), 500, 0).await;
    assert_eq!(counts.released, 0, "{counts:?}");
    db.remove().await;
}
