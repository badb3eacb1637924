//! `[receive.NAME.kafka]`.

use outbox::source::Options;
use outbox_kafka::KafkaSource;
use serde::Deserialize;

use super::AnySource;
use crate::relay::{
    destination::{kafka::with_config, template::Template},
    tls::Tls,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    /// The librdkafka settings, such as `bootstrap.servers` and `group.id`.
    config: toml::Table,
    /// The Kafka topic of each received topic. Defaults to the same name.
    topic: Option<Template>,
    /// The Kafka topics to read, instead of `topic`.
    subscribe: Option<Vec<String>>,
    tls: Option<Tls>,
}

impl Settings {
    pub(super) fn open(self, options: Options) -> Result<Box<dyn AnySource>, String> {
        let source = with_config(self.config, self.tls, |config| {
            KafkaSource::new(options, config)
        })?;
        let source = match (self.topic, self.subscribe) {
            (None, None) => source,
            (Some(topic), None) => source.topic(move |of| topic.of(of)),
            (None, Some(topics)) if topics.is_empty() => {
                return Err("`subscribe` is empty; list the Kafka topics to read".to_owned());
            }
            (None, Some(topics)) => source.subscribe(topics),
            (Some(_), Some(_)) => {
                return Err("set either `topic` or `subscribe`, not both".to_owned());
            }
        };
        Ok(Box::new(source))
    }
}
