#![doc = include_str!("../README.md")]

mod config;
mod producer;
mod record;

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::join_all;
use outbox::{HandlerError, Outgoing, Sink};
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::Producer as _,
};

use self::producer::Producer;

/// The most messages that wait for their confirmations together.
const BATCH: usize = 500;

/// The longest name of a topic.
const LONGEST_TOPIC: usize = 249;

/// How long the brokers have to say whether a topic exists, and to make room in the client's queue.
const TIMEOUT: Duration = Duration::from_secs(10);

/// A KRaft broker that creates topics on demand reports a topic as unknown until it has created it. So the check asks
/// this many more times, with a pause before each.
const TOPIC_RECHECKS: u32 = 12;
const TOPIC_RECHECK_PAUSE: Duration = Duration::from_millis(250);

/// Sends messages to Kafka; see the [crate's page](crate). Cheap to clone.
#[derive(Clone)]
pub struct Kafka {
    batching: Arc<Producer>,
    /// Sends each record in a batch of its own, so that a refusal is about that record.
    unbatched: Arc<Producer>,
    topic: Arc<dyn Fn(&str) -> String + Send + Sync>,
    /// The `source` of CloudEvents.
    source: Option<Arc<str>>,
}

/// Why a configuration can't be used.
#[derive(Debug, Clone, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidConfig {
    /// No broker acknowledges anything.
    #[error("with `acks={0}` success says nothing; leave it out, or write `acks=all`")]
    Unacknowledged(String),
    /// librdkafka takes no such setting. Its value is not told, since it may be a password.
    #[error("librdkafka refuses the setting `{0}`")]
    Setting(String),
    /// What else librdkafka says.
    #[error("librdkafka refuses the configuration: {0}")]
    Refused(String),
}

impl From<KafkaError> for InvalidConfig {
    fn from(error: KafkaError) -> Self {
        match error {
            KafkaError::ClientConfig(_, _, name, _) => Self::Setting(name),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl Kafka {
    /// Sends by this configuration of librdkafka. It connects in the background.
    ///
    /// ```
    /// # fn main() -> Result<(), outbox_kafka::InvalidConfig> {
    /// let mut config = rdkafka::ClientConfig::new();
    /// config.set("bootstrap.servers", "127.0.0.1:9092");
    /// let kafka = outbox_kafka::Kafka::new(config)?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// For `acks=0`, and for what librdkafka refuses.
    pub fn new(config: ClientConfig) -> Result<Self, InvalidConfig> {
        let (config, first) = config::complete(config)?;
        let mut unbatched = config.clone();
        unbatched.set("batch.num.messages", "1");
        Ok(Self {
            batching: Arc::new(Producer::new(config, Some(first))),
            unbatched: Arc::new(Producer::new(unbatched, None)),
            topic: Arc::new(str::to_owned),
            source: None,
        })
    }

    /// Says the topic of Kafka for one of the outbox. Default: the same.
    ///
    /// ```
    /// # fn example(kafka: outbox_kafka::Kafka) {
    /// let kafka = kafka.topic(|topic| format!("shop.{topic}"));
    /// # }
    /// ```
    #[must_use]
    pub fn topic(mut self, topic: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.topic = Arc::new(topic);
        self
    }

    /// Sends messages as CloudEvents 1.0 in the binary mode, with this URI as their source.
    ///
    /// ```
    /// # fn example(kafka: outbox_kafka::Kafka) {
    /// let kafka = kafka.cloud_events("https://shop.example/payments");
    /// # }
    /// ```
    #[must_use]
    pub fn cloud_events(mut self, source: impl Into<String>) -> Self {
        self.source = Some(source.into().into());
        self
    }
}

impl Sink for Kafka {
    fn batch(&self) -> usize {
        BATCH
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let name = (self.topic)(topic);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        if name.is_empty() || name.len() > LONGEST_TOPIC || !name.bytes().all(is_allowed) {
            return Err(HandlerError::dead_letter(format!(
                "{name:?} is no topic of Kafka: 1 to {LONGEST_TOPIC} letters, digits, `.`, `_` and `-`"
            )));
        }
        let mut rechecks = 0..TOPIC_RECHECKS;
        while self.is_unknown(&name).await? {
            if rechecks.next().is_none() {
                let missing = format!("the topic `{name}` does not exist");
                return Err(HandlerError::dead_letter(missing));
            }
            tokio::time::sleep(TOPIC_RECHECK_PAUSE).await;
        }
        Ok(())
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let sends = messages
            .into_iter()
            .map(|message| self.send(&self.batching, message));
        // A broker refuses a whole batch for one record, and a batch mixes the records of concurrent calls.
        for (message, _) in join_all(sends).await.into_iter().flatten() {
            match self.send(&self.unbatched, message).await {
                Some((message, error))
                    if error.rdkafka_error_code() == Some(Code::InvalidDifferentRecord) =>
                {
                    message.unavailable(error);
                }
                Some((message, error)) => message.fail(HandlerError::dead_letter(error)),
                None => {}
            }
        }
    }
}

impl Kafka {
    /// Whether the brokers say that they do not know the topic. Other errors of the topic do not count: a user who may only
    /// send may not ask, and a new topic has no leader yet.
    async fn is_unknown(&self, name: &str) -> Result<bool, HandlerError> {
        let producer = self.batching.current().map_err(HandlerError::unavailable)?;
        let name = name.to_owned();
        let asked = tokio::task::spawn_blocking(move || {
            let metadata = producer.client().fetch_metadata(Some(&name), TIMEOUT)?;
            let found = metadata.topics().iter().find(|topic| topic.name() == name);
            Ok::<_, KafkaError>(found.and_then(|topic| topic.error()).map(Code::from))
        });
        match asked.await.map_err(HandlerError::unavailable)? {
            Ok(code) => Ok(matches!(
                code,
                Some(Code::UnknownTopicOrPartition | Code::UnknownTopic)
            )),
            Err(error) => Err(HandlerError::unavailable(format!(
                "Kafka is unreachable: {error}"
            ))),
        }
    }

    /// Sends a message and answers for it. Returns the message unanswered if its batch is refused for its contents.
    async fn send(&self, by: &Producer, message: Outgoing) -> Option<(Outgoing, KafkaError)> {
        let producer = match by.current() {
            Ok(producer) => producer,
            Err(error) => {
                message.unavailable(error);
                return None;
            }
        };
        let topic = (self.topic)(message.topic());
        let headers = record::headers(&message, self.source.as_deref());
        let record = record::of(&message, &topic, headers);
        match producer.send(record, TIMEOUT).await {
            Ok(_) => message.ack(),
            Err((error, _)) if is_about_contents(&error) => return Some((message, error)),
            Err((error, _)) => {
                if producer::is_over(&error) || producer.client().fatal_error().is_some() {
                    by.discard(&producer);
                }
                message.unavailable(error);
            }
        }
        None
    }
}

fn is_about_contents(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::MessageSizeTooLarge
                | Code::MessageBatchTooLarge
                | Code::InvalidMessage
                | Code::InvalidRecord
                | Code::InvalidDifferentRecord
        )
    )
}

impl fmt::Debug for Kafka {
    /// Without the configuration, which may hold a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kafka").finish_non_exhaustive()
    }
}
