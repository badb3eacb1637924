//! The client settings that the sink accepts, overrides and rejects.

use outbox_kafka::Kafka;
use outbox_tests::{Db, try_relay};
use rdkafka::ClientConfig;

use crate::{ROUTER, empty_config};

#[tokio::test]
async fn invalid_settings_and_topic_names_are_rejected_at_startup() {
    let mut config = empty_config();
    config.set("bootstrap.servers", "127.0.0.1:1");
    for (name, value, expected) in [
        ("acks", "0", "acks=all"),
        ("acks", "00", "acks=all"),
        ("request.required.acks", "0x0", "acks=all"),
        ("topic.acks", "0", "acks=all"),
        ("topic.request.required.acks", "0", "acks=all"),
        ("sasl.pasword", "pa55", "`sasl.pasword`"),
    ] {
        let mut config = config.clone();
        config.set(name, value).set("enable.idempotence", "false");
        let error = Kafka::new(config).expect_err("is refused").to_string();
        assert!(
            error.contains(expected) && !error.contains("pa55"),
            "{error}"
        );
    }
    let db = Db::sqlite().await;
    let kafka = Kafka::new(config)
        .expect("a sink")
        .topic(|_| "a b".to_owned());
    let error = try_relay!(db, ROUTER, kafka)
        .expect_err("is refused")
        .to_string();
    assert!(
        error.contains("\"a b\" is not a valid Kafka topic name"),
        "{error}"
    );
    db.remove().await;
}

#[test]
fn a_setting_under_its_other_name_overrides_the_default() {
    for timeout in ["delivery.timeout.ms", "topic.message.timeout.ms"] {
        // Settings reach librdkafka in a random order, so a default that competes with them wins only sometimes.
        for _ in 0..20 {
            let mut config = ClientConfig::new();
            // librdkafka rejects these two values together, but accepts each one with the sink's default for the other setting.
            config.set(timeout, "100");
            config.set("queue.buffering.max.ms", "200");
            let error = Kafka::new(config).expect_err("both settings apply");
            assert!(error.to_string().contains("greater than"), "{error}");
        }
    }
}

#[test]
fn explicit_acks_may_come_with_settings_that_exclude_idempotence() {
    for (acks, retries) in [("1", "5"), ("all", "0")] {
        let mut config = ClientConfig::new();
        config.set("acks", acks).set("retries", retries);
        Kafka::new(config).expect("a sink without idempotence");
    }
}
