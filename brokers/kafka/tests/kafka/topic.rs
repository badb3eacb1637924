//! A Kafka topic, with the clients that write and read it.

use std::time::SystemTime;

use outbox::source::{Options, Source as _};
use outbox_kafka::{Kafka, KafkaReader, KafkaSource};
use outbox_tests::{
    eventually,
    sources::after,
    wait::{LONG, secs},
};
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    producer::{FutureProducer, FutureRecord, Producer as _},
};

/// One Kafka topic, and a consumer group of the same name.
pub(crate) struct Topic {
    pub(crate) name: String,
    pub(crate) config: ClientConfig,
    pub(crate) producer: FutureProducer,
}

impl Topic {
    pub(crate) fn at(servers: &str, name: &str) -> Self {
        let mut config = crate::empty_config();
        config
            .set("bootstrap.servers", servers)
            .set("group.id", name);
        // Apache Kafka accepts no shorter session by default.
        config
            .set("session.timeout.ms", "6000")
            .set("heartbeat.interval.ms", "300");
        config.set("reconnect.backoff.max.ms", "500");
        Self {
            name: name.to_owned(),
            producer: config.create().expect("a producer"),
            config,
        }
    }

    /// A topic with a name that no other test has.
    pub(crate) fn unique(servers: &str) -> Self {
        let now = SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
        Self::at(servers, &format!("outbox-test-{}", now.as_nanos()))
    }

    pub(crate) async fn create(&self, partitions: i32, settings: &[(&str, &str)]) {
        let admin: AdminClient<_> = self.config.create().expect("a client");
        let mut topic = NewTopic::new(&self.name, partitions, TopicReplication::Fixed(-1));
        topic.config = settings.to_vec();
        let created = admin.create_topics([&topic], &AdminOptions::new()).await;
        created.expect("an answer").remove(0).expect("a topic");
        self.wait_for_leaders(partitions).await;
    }

    /// A cluster confirms new partitions before its brokers know them.
    pub(crate) async fn wait_for_leaders(&self, partitions: i32) {
        for partition in 0..partitions {
            let offsets = async || {
                let client = self.producer.client();
                client.fetch_metadata(Some(&self.name), secs(5))?;
                client.fetch_watermarks(&self.name, partition, secs(5))
            };
            eventually(LONG, offsets, Result::is_ok)
                .await
                .expect("a leader");
        }
    }

    pub(crate) fn sink(&self) -> Kafka {
        let name = self.name.clone();
        Kafka::new(self.config.clone())
            .expect("a sink")
            .topic(move |_| name.clone())
    }

    pub(crate) fn source(&self, options: impl Into<Options>) -> KafkaSource {
        KafkaSource::new(options, self.config.clone())
            .expect("a source")
            .subscribe([&self.name])
    }

    pub(crate) async fn reader(&self) -> KafkaReader {
        self.source("kafka").open(after(None)).await.expect("opens")
    }

    pub(crate) fn record(&self) -> FutureRecord<'_, [u8], [u8]> {
        FutureRecord::to(&self.name)
    }

    pub(crate) async fn send(&self, record: FutureRecord<'_, [u8], [u8]>) {
        self.producer.send(record, LONG).await.expect("sends");
    }

    pub(crate) async fn send_numbers(
        &self,
        partition: i32,
        numbers: impl IntoIterator<Item = u32>,
    ) {
        for number in numbers {
            self.send(
                self.record()
                    .partition(partition)
                    .payload(number.to_string().as_bytes()),
            )
            .await;
        }
    }
}
