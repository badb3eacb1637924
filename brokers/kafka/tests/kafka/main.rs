//! Tests that forward messages from a database to a Kafka broker, which each test starts itself.

mod apache;
mod broker;
mod context;
mod debezium;
mod kafka_source;
mod mock;
mod restore;
mod settings;
mod topic;
mod trouble;

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use outbox::sink::Sink as _;
use outbox_kafka::Kafka;
use outbox_tests::{
    Db, Proxy,
    accounts::{AccountChanged, change},
    eventually,
    forwarding::{delivers, ends, forwarded, unavailable},
    process::{aws, free_port},
    recorder::{OtherTask, TASK, Task},
    relay,
    wait::LONG,
};
use rdkafka::{ClientConfig, mocking::MockCluster, producer::DefaultProducerContext};

use self::broker::{Broker, bucket, distinct};

static ROUTER: outbox::Router<Kafka> = outbox::router![Task => Kafka];

static IN_ORDER: outbox::Router<Kafka> = outbox::router![AccountChanged => Kafka];

/// Two topics on one broker.
static BOTH: outbox::Router<Kafka> = outbox::router![Task => Kafka, OtherTask => Kafka];

/// Number of messages to forward in the tests that disrupt the broker.
const MANY: usize = 20_000;

fn config(servers: String) -> ClientConfig {
    let mut config = empty_config();
    config.set("bootstrap.servers", servers);
    config.set("message.timeout.ms", "3000");
    config
}

/// The first client decides how OpenSSL is initialized, so the tests' own clients do it as the crate does.
fn empty_config() -> ClientConfig {
    #[cfg(feature = "ssl")]
    openssl_sys::init();
    ClientConfig::new()
}

fn mock_cluster(brokers: i32) -> MockCluster<'static, DefaultProducerContext> {
    #[cfg(feature = "ssl")]
    openssl_sys::init();
    MockCluster::new(brokers).expect("a cluster")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_record_has_the_key_payload_and_headers_of_the_message() {
    let (db, broker) = (Db::sqlite().await, Broker::start().await);
    for (kafka, topic, [id_header, topic_header]) in [
        (
            Kafka::new(broker.config()).expect("a sink"),
            "plain",
            ["id", "outbox-topic"],
        ),
        (
            Kafka::new(broker.config())
                .expect("a sink")
                .cloud_events("https://shop.example"),
            "events",
            ["ce_id", "ce_type"],
        ),
    ] {
        let mut tx = db.begin().await;
        let task = Task::named("Grüße");
        let publication = task
            .publication()
            .header("tenant", "a")
            .header("topic", "billing")
            .header(id_header, "forged")
            .header(topic_header, "forged");
        let id = publication.publish(&mut tx).await.expect("publishes").id;
        tx.commit().await;
        let relay = relay!(db, ROUTER, kafka.topic(move |_| topic.to_owned()));
        let relay = relay.spawn();
        eventually(LONG, || db.count("1 = 1"), |left| *left == 0).await;
        relay.shutdown().await.expect("stops");
        let received = broker.received(topic, 1);
        let [(key, value, headers)] = &received[..] else {
            panic!("{received:?}");
        };
        assert_eq!(
            (key.as_deref(), &**value),
            (Some("Grüße"), r#"{"name":"Grüße","number":0}"#)
        );
        assert_eq!(
            (&headers[id_header], &*headers["tenant"]),
            (&id.to_string(), "a")
        );
        assert_eq!(headers[topic_header], TASK);
        assert_eq!(headers["topic"], "billing");
        assert_eq!(headers["outbox-message-id"], headers[id_header]);
    }
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn an_oversized_record_is_dead_lettered_and_the_others_are_delivered() {
    let (db, broker) = (Db::sqlite().await, Broker::start().await);
    let ids = db.publish_all(&Task::numbered(4)).await;
    db.enlarge_task(ids[2], 1_200_000).await;
    let mut config = broker.config();
    config.set("message.max.bytes", "1000000");
    let relay = relay!(db, ROUTER, Kafka::new(config).expect("a sink")).spawn();
    ends(&db, relay, 3, 1).await;
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_frozen_broker_costs_no_attempt_and_loses_no_message() {
    let (db, broker) = (Db::sqlite().await, Broker::start().await);
    db.publish_all(&Task::numbered(MANY)).await;
    let kafka = Kafka::new(broker.config_for_faults()).expect("a sink");
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    delivers(&relay, 1_000).await;
    broker.process.freeze();
    // Stay frozen for longer than `message.timeout.ms`, so that the producer gives up on the records in flight.
    unavailable(&relay, "").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    broker.process.thaw();
    ends(&db, relay, MANY, 0).await;
    let received = broker.received("lab.task", MANY);
    assert_eq!(distinct(&received), MANY, "of {} records", received.len());
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn key_order_is_preserved_when_the_broker_freezes() {
    let (db, broker) = (Db::sqlite().await, Broker::start().await);
    let accounts = ["a", "b", "c", "d", "e", "f", "g", "h"];
    change(&db, &accounts, 1..=500).await;
    let kafka = Kafka::new(broker.config_for_faults()).expect("a sink");
    let relay = relay!(db, IN_ORDER, kafka).spawn();
    delivers(&relay, 500).await;
    broker.process.freeze();
    unavailable(&relay, "").await;
    broker.process.thaw();
    ends(&db, relay, 4_000, 0).await;
    let mut numbers: HashMap<_, Vec<_>> = HashMap::new();
    let mut seen = HashSet::new();
    for (_, value, headers) in broker.received("lab.account", 4_000) {
        // Records that were in flight when the broker froze may arrive twice. Consumers recognize them by their id.
        if seen.insert(headers["id"].clone()) {
            let change: AccountChanged = serde_json::from_str(&value).expect("a change");
            numbers
                .entry(change.account)
                .or_default()
                .push(change.number);
        }
    }
    for account in accounts {
        assert_eq!(numbers[account], (1..=500).collect::<Vec<_>>(), "{account}");
    }
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lost_acknowledgement_causes_no_duplicate() {
    lose_answers(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_lost_acknowledgement_causes_no_duplicate_with_acks_all() {
    lose_answers(&[("acks", "all")]).await;
}

/// Drops the broker's acknowledgements for some records, and checks that the idempotent producer's retries add no duplicates.
async fn lose_answers(settings: &[(&str, &str)]) {
    let (db, port) = (Db::sqlite().await, free_port());
    let proxy = Proxy::to("127.0.0.1", port).await;
    let broker = Broker::with(port, proxy.port(), None).await;
    let mut config = config(format!("127.0.0.1:{}", proxy.port()));
    // The producer must not time out before it has retried, or the relay would resend the records.
    config.set("message.timeout.ms", "120000");
    for (name, value) in settings {
        config.set(*name, *value);
    }
    let kafka = Kafka::new(config).expect("a sink");
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    db.publish(&Task::named("first")).await;
    forwarded(&db).await;
    proxy.mute();
    db.publish_all(&Task::numbered(20)).await;
    // The producer limits its unanswered requests, so only some of the records may reach the broker before the cut.
    assert!(distinct(&broker.received("lab.task", 2)) >= 2);
    proxy.cut();
    ends(&db, relay, 21, 0).await;
    let received = broker.received("lab.task", 21);
    assert_eq!((received.len(), distinct(&received)), (21, 21));
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_relay_starts_while_the_broker_is_down() {
    let (db, port) = (Db::sqlite().await, free_port());
    let kafka = Kafka::new(config(format!("127.0.0.1:{port}"))).expect("a sink");
    db.publish(&Task::named("early")).await;
    let (checked, relay) = tokio::join!(kafka.check(TASK), async {
        let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
        unavailable(&relay, TASK).await;
        relay
    });
    let error = checked.expect_err("nothing listens");
    assert!(error.is_unavailable(), "{error}");
    assert!(error.to_string().contains("unreachable"), "{error}");
    let broker = Broker::with(port, port, None).await;
    ends(&db, relay, 1, 0).await;
    assert_eq!(distinct(&broker.received(TASK, 1)), 1);
    db.remove().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs a server; run scripts/test"]
async fn a_killed_broker_loses_nothing() {
    let (db, storage) = (Db::sqlite().await, free_port());
    let _storage = aws(storage);
    bucket(storage).await;
    let port = free_port();
    let mut broker = Broker::with(port, port, Some(storage)).await;
    db.publish_all(&Task::numbered(MANY)).await;
    let kafka = Kafka::new(broker.config_for_faults()).expect("a sink");
    let relay = relay!(db, ROUTER, kafka; max_attempts(1)).spawn();
    delivers(&relay, 1_000).await;
    broker.process.kill();
    unavailable(&relay, "").await;
    broker.restart().await;
    ends(&db, relay, MANY, 0).await;
    let received = broker.received("lab.task", MANY);
    assert_eq!(distinct(&received), MANY, "of {} records", received.len());
    db.remove().await;
}
