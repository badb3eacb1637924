//! A cluster that is stuck, slow or partly down.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use outbox_kafka::Kafka;
use outbox_tests::{
    Db,
    forwarding::{delivers, ends, unavailable},
    process::free_port,
    recorder::{OTHER_TASK, OrderedTask, TASK},
    relay,
    stuck::{self, SLOW_ANSWER},
    wait::{LONG, secs},
};
use rdkafka::{
    ClientConfig, ClientContext,
    config::RDKafkaLogLevel,
    consumer::{BaseConsumer, Consumer as _},
    error::KafkaError,
    types::{RDKafkaApiKey, RDKafkaRespErr},
};

use crate::{BOTH, ROUTER, broker::Broker, config, empty_config, mock::mocked, mock_cluster};

/// A configuration that leaves the timeouts to the sink.
fn defaults(servers: String) -> ClientConfig {
    let mut config = empty_config();
    config.set("bootstrap.servers", servers);
    config
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn ten_topics_on_a_frozen_broker_leave_room_for_others() {
    let (db, broker) = (Db::sqlite().await, Broker::start().await);
    let mut config = broker.config_for_faults();
    config.remove("message.timeout.ms");
    let kafka = Kafka::new(config).expect("a sink");
    let freeze = async || broker.process.freeze();
    stuck::frozen(&db, kafka, secs(30), freeze, async |_| {
        broker.process.thaw()
    })
    .await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_broker_gets_each_message_once() {
    let (db, brokers) = (Db::sqlite().await, mock_cluster(1));
    brokers.create_topic("all", 1, 1).expect("a topic");
    let kafka = Kafka::new(defaults(brokers.bootstrap_servers())).expect("a sink");
    let slow_down = || {
        let slowed = brokers.broker_round_trip_time(1, SLOW_ANSWER);
        slowed.expect("a broker");
    };
    stuck::slow(&db, kafka.topic(|_| "all".to_owned()), slow_down).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_lists_too_few_replicas_among_its_causes() {
    let (db, (brokers, kafka)) = (Db::sqlite().await, mocked());
    let too_few = RDKafkaRespErr::RD_KAFKA_RESP_ERR_NOT_ENOUGH_REPLICAS;
    brokers.request_errors(RDKafkaApiKey::Produce, &[too_few; 1_000]);
    db.insert_tasks(TASK, 1).await;
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    unavailable(&relay, "`min.insync.replicas`").await;
    brokers.clear_request_errors(RDKafkaApiKey::Produce);
    ends(&db, relay, 1, 0).await;
    db.remove().await;
}

/// A new producer would know only the broker that is down.
#[tokio::test(flavor = "multi_thread")]
async fn the_producer_is_kept_while_its_bootstrap_server_is_down() {
    let (db, brokers) = (Db::sqlite().await, mock_cluster(2));
    for (topic, broker) in [(TASK, 1), (OTHER_TASK, 2)] {
        brokers.create_topic(topic, 1, 1).expect("a topic");
        let leads = brokers.partition_leader(topic, 0, Some(broker));
        leads.expect("a partition");
    }
    let servers = brokers.bootstrap_servers();
    let first = servers.split(',').next().expect("a broker");
    let kafka = Kafka::new(config(first.to_owned())).expect("a sink");
    let relay = relay!(db, BOTH, kafka; max_attempts(1)).spawn();
    brokers.broker_down(1).expect("a broker");
    db.insert_tasks(TASK, 1).await;
    unavailable(&relay, "Connection refused").await;
    // Longer than a new producer may take to connect.
    tokio::time::sleep(secs(11)).await;
    db.insert_tasks(OTHER_TASK, 1).await;
    delivers(&relay, 0).await;
    brokers.broker_up(1).expect("a broker");
    ends(&db, relay, 2, 0).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outage_logs_few_lines() {
    struct Lines(Arc<AtomicUsize>);

    impl ClientContext for Lines {
        fn log(&self, _: RDKafkaLogLevel, _: &str, _: &str) {
            self.0.fetch_add(1, Relaxed);
        }

        fn error(&self, _: KafkaError, _: &str) {
            self.0.fetch_add(1, Relaxed);
        }
    }

    let (db, lines) = (Db::sqlite().await, Arc::new(AtomicUsize::new(0)));
    let mut config = config(format!("127.0.0.1:{}", free_port()));
    config.set_log_level(RDKafkaLogLevel::Info);
    let kafka = Kafka::with_context(config, Lines(Arc::clone(&lines))).expect("a sink");
    db.insert_tasks(TASK, 1).await;
    let relay = relay!(db, ROUTER, kafka).spawn();
    unavailable(&relay, TASK).await;
    let lines = lines.load(Relaxed);
    assert!((1..=5).contains(&lines), "{lines} lines");
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_configured_limit_of_the_client_dead_letters_a_record() {
    for (limit, dead) in [(None, 0), (Some("1000000"), 1)] {
        let (db, (brokers, _)) = (Db::sqlite().await, mocked());
        let mut config = defaults(brokers.bootstrap_servers());
        config.extend(limit.map(|bytes| ("message.max.bytes".to_owned(), bytes.to_owned())));
        db.insert_tasks(TASK, 1).await;
        let id = db.rows("1 = 1").await[0].id;
        db.enlarge_task(id, 1_020_000).await;
        let relay = relay!(db, ROUTER, Kafka::new(config).expect("a sink"));
        ends(&db, relay.spawn(), 1 - dead, dead).await;
        for dead in db.rows("state = 'dead'").await {
            assert!(dead.last_text().contains("`message.max.bytes`"), "{dead:?}");
        }
        db.remove().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unusual_keys_stay_in_one_partition_each() {
    const ROUNDS: i64 = 23;
    let (db, brokers) = (Db::sqlite().await, mock_cluster(1));
    let topic = <OrderedTask as outbox::Message>::TOPIC;
    brokers.create_topic(topic, 50, 1).expect("a topic");
    let mut config = defaults(brokers.bootstrap_servers());
    let consumer: BaseConsumer = config.create().expect("a consumer");
    // Otherwise records without a key would stay in one partition for 10 ms.
    config.set("sticky.partitioning.linger.ms", "0");
    stuck::send_unusual_keys(&db, Kafka::new(config).expect("a sink"), ROUNDS).await;
    for partition in 0..50 {
        let offsets = consumer.fetch_watermarks(topic, partition, LONG);
        assert_eq!(offsets.expect("offsets").1 % ROUNDS, 0, "{partition}");
    }
    db.remove().await;
}
