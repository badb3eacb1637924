#![doc = include_str!("../README.md")]

mod producer;
mod record;

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::join_all;
use outbox::{HandlerError, Outgoing, Sink};
use rdkafka::{
    ClientConfig,
    error::{KafkaError, RDKafkaErrorCode as Code},
    producer::{FutureProducer, Producer as _},
};

use self::producer::Producers;

/// The most messages that wait for their confirmations together.
const BATCH: usize = 500;

/// The longest name of a topic.
const LONGEST_TOPIC: usize = 249;

/// How long the brokers have to say whether a topic exists, and to make room in the client's queue.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Sends messages to Kafka; see the [crate's page](crate). Cheap to clone.
#[derive(Clone)]
pub struct Kafka {
    producers: Arc<Producers>,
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
        Ok(Self {
            producers: Arc::new(Producers::new(config)?),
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
        let producer = self.producers.current();
        let asked = tokio::task::spawn_blocking(move || {
            let client = producer.client();
            let metadata = client.fetch_metadata(Some(&name), TIMEOUT)?;
            let found = metadata.topics().iter().find(|topic| topic.name() == name);
            let error = found.and_then(|topic| topic.error()).map(Code::from);
            Ok::<_, KafkaError>((name, error))
        });
        match asked.await {
            Ok(Ok((name, Some(Code::UnknownTopicOrPartition | Code::UnknownTopic)))) => Err(
                HandlerError::dead_letter(format!("the topic `{name}` does not exist")),
            ),
            // Whoever may only send may not ask; and a new topic has no leader yet.
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(HandlerError::unavailable(error)),
            Err(error) => Err(HandlerError::unavailable(error)),
        }
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        let sent = join_all(messages.into_iter().map(|message| self.send(message))).await;
        // A broker refuses a whole batch of the client's. So what was in one is sent again by itself.
        for (message, _) in sent.into_iter().flatten() {
            if let Some((message, error)) = self.send(message).await {
                message.fail(HandlerError::dead_letter(error));
            }
        }
    }
}

impl Kafka {
    /// Sends a message and answers for it, unless it, or its batch, is refused for what it contains.
    async fn send(&self, message: Outgoing) -> Option<(Outgoing, KafkaError)> {
        let producer = self.producers.current();
        let topic = (self.topic)(message.topic());
        let headers = record::headers(&message, self.source.as_deref());
        let record = record::of(&message, &topic, headers);
        match producer.send(record, TIMEOUT).await {
            Ok(_) => message.ack(),
            Err((error, _)) if is_about_a_record(&error) => return Some((message, error)),
            Err((error, _)) => self.refused(&producer, message, error),
        }
        None
    }

    fn refused(&self, producer: &Arc<FutureProducer>, message: Outgoing, error: KafkaError) {
        if producer::is_over(&error) || producer.client().fatal_error().is_some() {
            self.producers.replace(producer);
        }
        message.unavailable(error);
    }
}

fn is_about_a_record(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::MessageSizeTooLarge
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
