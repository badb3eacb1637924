//! The application's client context reaches the producer and the consumer.

use std::error::Error;

use outbox::source::{Source as _, Start};
use outbox_kafka::{Kafka, KafkaSource};
use outbox_tests::{
    process::free_port,
    wait::{LONG, within},
};
use rdkafka::{ClientConfig, ClientContext, client::OAuthToken, error::KafkaError};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

struct Calls(UnboundedSender<&'static str>);

impl ClientContext for Calls {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn error(&self, _: KafkaError, _: &str) {
        let _ = self.0.send("error");
    }

    fn generate_oauth_token(&self, _: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        let _ = self.0.send("token");
        Err("the signer has no key".into())
    }
}

/// Asserts the first call that the contexts of a sink and of a source get, without a broker.
async fn assert_first_call(mut config: ClientConfig, expected: &str) {
    config.set("bootstrap.servers", format!("127.0.0.1:{}", free_port()));
    let (sender, mut calls) = unbounded_channel();
    let _sink = Kafka::with_context(config.clone(), Calls(sender)).expect("a sink");
    assert_eq!(within(LONG, calls.recv()).await, Some(expected));

    config.set("group.id", "test");
    let (sender, mut calls) = unbounded_channel();
    let source = KafkaSource::with_context("in", config, Calls(sender)).expect("a source");
    tokio::spawn(async move { source.subscribe(["a"]).open(Start::default()).await });
    assert_eq!(within(LONG, calls.recv()).await, Some(expected));
}

#[tokio::test]
async fn a_context_receives_the_errors_of_its_clients() {
    assert_first_call(ClientConfig::new(), "error").await;
}

/// librdkafka supports OAUTHBEARER only together with OpenSSL.
#[cfg(feature = "ssl")]
#[tokio::test]
async fn a_context_is_asked_for_oauth_tokens() {
    let mut config = ClientConfig::new();
    config
        .set("security.protocol", "sasl_ssl")
        .set("sasl.mechanism", "OAUTHBEARER");
    assert_first_call(config, "token").await;
}
