//! The source, which reads as a member of a consumer group.
//!
//! Order needs no lease here. Every member reads a partition from its committed offset without gaps, and commits only what is stored.
//! Even if two members read a partition at once, each stores a record only after all earlier ones, and the relay drops the duplicates.

mod config;
mod gaps;
mod lag;
mod member;
mod record;
mod restore;
mod worker;

use std::{fmt, sync::Arc, time::Duration};

use outbox::source::{Checkpoint, Gap, Options, Reader, Record, Source, SourceError, Start};
use rdkafka::{ClientConfig, ClientContext, client::DefaultClientContext};

use self::{
    lag::Observer,
    member::Member,
    worker::{Reply, Worker},
};
use crate::{BROKER, InvalidConfig, check_name, context::Context};

/// How long reading waits for a measurement of the lag. A partition without a leader must not delay the others for long.
const LAG_WAIT: Duration = Duration::from_millis(500);

/// A source that receives messages from Kafka. See the [crate documentation](crate#receive).
#[derive(Clone)]
pub struct KafkaSource {
    options: Options,
    config: ClientConfig,
    context: Context,
    subscription: Subscription,
}

#[derive(Clone)]
enum Subscription {
    Mapped(Arc<dyn Fn(&str) -> String + Send + Sync>),
    Listed(Vec<String>),
}

/// The [`Reader`] of a [`KafkaSource`]: one member of the consumer group.
pub struct KafkaReader {
    member: Worker<Member>,
    observer: Worker<Arc<Observer>>,
    gaps: Vec<Gap>,
    /// Longer for the first measurement, which needs new connections, and decides whether the source has recovered.
    lag_wait: Duration,
    /// A measurement that took longer than [`LAG_WAIT`]. The next call collects it.
    measuring: Option<Reply<u64>>,
}

impl KafkaSource {
    /// Creates a source from a librdkafka configuration, which must contain `group.id`. The source connects when its relay starts.
    ///
    /// # Errors
    ///
    /// Fails if `group.id` is missing, if a setting could lose records, or if librdkafka rejects a setting.
    pub fn new(options: impl Into<Options>, config: ClientConfig) -> Result<Self, InvalidConfig> {
        Self::with_context(options, config, DefaultClientContext)
    }

    /// Like [`new`](Self::new), with a client context as in [`Kafka::with_context`](crate::Kafka::with_context).
    ///
    /// # Errors
    ///
    /// The same as for [`new`](Self::new).
    pub fn with_context(
        options: impl Into<Options>,
        config: ClientConfig,
        context: impl ClientContext + 'static,
    ) -> Result<Self, InvalidConfig> {
        Ok(Self {
            context: Context::new(context),
            options: options.into(),
            config: config::complete(config)?,
            subscription: Subscription::Mapped(Arc::new(str::to_owned)),
        })
    }

    /// Sets the function that maps each received topic to the Kafka topic to read, like [`Kafka::topic`](crate::Kafka::topic). By
    /// default, the name is unchanged. Replaces [`subscribe`](Self::subscribe).
    #[must_use]
    pub fn topic(mut self, topic: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        self.subscription = Subscription::Mapped(Arc::new(topic));
        self
    }

    /// Reads exactly these Kafka topics. Patterns are not supported. Replaces [`topic`](Self::topic).
    #[must_use]
    pub fn subscribe(mut self, topics: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.subscription = Subscription::Listed(topics.into_iter().map(Into::into).collect());
        self
    }

    fn kafka_topics(&self, start: &Start) -> Result<Vec<String>, SourceError> {
        let mut topics = match &self.subscription {
            Subscription::Mapped(map) => start.topics.iter().map(|topic| map(topic)).collect(),
            Subscription::Listed(topics) => topics.clone(),
        };
        topics.sort_unstable();
        topics.dedup();
        if topics.is_empty() {
            return Err("the source has no Kafka topic to read; name at least one".into());
        }
        topics.iter().try_for_each(|topic| check_name(topic))?;
        Ok(topics)
    }
}

impl Source for KafkaSource {
    type Reader = KafkaReader;

    const BROKER: &'static str = BROKER;

    fn options(&self) -> Options {
        self.options.clone()
    }

    fn group_warning(&self, topics: &[&str]) -> Option<String> {
        let is_split = match &self.subscription {
            Subscription::Mapped(map) => topics.iter().any(|topic| map(topic) != map(topics[0])),
            Subscription::Listed(listed) => listed.len() > 1,
        };
        is_split.then(|| {
            "Kafka keeps no order between its topics; send the whole group to one Kafka topic"
                .to_owned()
        })
    }

    async fn check_connection(&self) -> Result<(), SourceError> {
        let config = self.config.clone();
        let context = self.context.clone();
        let observer = Worker::start(move || {
            Observer::connect(&config, context, Vec::new(), Checkpoint::default())
        })
        .await?;
        observer.run(|observer, _| observer.ping()).await
    }

    async fn open(&self, start: Start) -> Result<KafkaReader, SourceError> {
        let config = self.config.clone();
        let topics = self.kafka_topics(&start)?;
        let context = self.context.clone();
        // The observer goes first, because it finds an outage or a missing topic without making the group rebalance.
        let observer = {
            let config = config.clone();
            let context = context.clone();
            let topics = topics.clone();
            let checkpoint = start.checkpoint.clone();
            Worker::start(move || {
                Observer::connect(&config, context, topics, checkpoint).map(Arc::new)
            })
            .await?
        };
        let for_member = observer.run(|observer, _| Ok(Arc::clone(observer))).await?;
        Ok(KafkaReader {
            member: Worker::start(move || {
                Member::new(&config, context, &topics, for_member, start.checkpoint)
            })
            .await?,
            observer,
            gaps: Vec::new(),
            lag_wait: lag::TIMEOUT,
            measuring: None,
        })
    }
}

impl Reader for KafkaReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let read = self
            .member
            .run(move |member, is_cancelled| member.read(limit, is_cancelled));
        let (records, gaps) = read.await?;
        self.gaps.extend(gaps);
        Ok(records)
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        self.member.run(|member, _| member.commit()).await
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        self.member.run(|member, _| member.keep_alive()).await
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        let wait = std::mem::replace(&mut self.lag_wait, LAG_WAIT);
        let measure = || self.observer.run(|observer, _| observer.lag());
        let lag = tokio::time::timeout(wait, self.measuring.get_or_insert_with(measure)).await;
        let Ok(lag) = lag else { return Ok(None) };
        self.measuring = None;
        lag.map(Some)
    }

    async fn close(&mut self) {
        self.member.stop().await;
    }
}

impl fmt::Debug for KafkaSource {
    /// Omits the configuration, which may contain a password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaSource")
            .field("name", &self.options.name())
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for KafkaReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaReader").finish_non_exhaustive()
    }
}
