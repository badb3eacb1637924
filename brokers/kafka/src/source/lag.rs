//! Measures the lag of the whole consumer group. All functions block.

use std::time::Duration;

use outbox::source::SourceError;
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer as _},
    error::RDKafkaErrorCode as Code,
};

use crate::{InvalidConfig, context::Context};

/// Timeout for one request for metadata or offsets.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// A client that never joins the group. On the member's connections, each of its requests would wait behind a long poll.
pub(super) struct Observer {
    consumer: BaseConsumer<Context>,
    topics: Vec<String>,
}

impl Observer {
    /// Fails unless the brokers are reachable and have all the topics.
    pub(super) fn connect(
        config: &ClientConfig,
        context: Context,
        topics: Vec<String>,
    ) -> Result<Self, SourceError> {
        let consumer = config
            .create_with_context(context)
            .map_err(InvalidConfig::from)?;
        let observer = Self { consumer, topics };
        // The first OAuth token is requested by an event.
        observer.drain_events();
        observer.partitions()?;
        Ok(observer)
    }

    /// The number of offsets between the group's commits and the ends of all partitions.
    pub(super) fn lag(&self) -> Result<u64, SourceError> {
        self.drain_events();
        let partitions = self.partitions()?;
        let offsets_at = |edge| {
            let mut partitions = partitions.clone();
            partitions.set_all_offsets(edge)?;
            self.consumer.offsets_for_times(partitions, TIMEOUT)
        };
        let (starts, ends) = (offsets_at(Offset::Beginning)?, offsets_at(Offset::End)?);
        let commits = self.consumer.committed_offsets(partitions, TIMEOUT)?;
        let (starts, ends) = (starts.to_topic_map(), ends.to_topic_map());
        let mut lag = 0;
        for commit in commits.elements() {
            commit.error()?;
            let partition = (commit.topic().to_owned(), commit.partition());
            let (Some(&Offset::Offset(start)), Some(&Offset::Offset(end))) =
                (starts.get(&partition), ends.get(&partition))
            else {
                return Err(
                    format!("Kafka reported no offsets for the partition {partition:?}").into(),
                );
            };
            // Without a commit in range, the group reads from the start.
            let next = match commit.offset() {
                Offset::Offset(next) if (start..=end).contains(&next) => next,
                _ => start,
            };
            lag += end.abs_diff(next);
        }
        Ok(lag)
    }

    fn partitions(&self) -> Result<TopicPartitionList, SourceError> {
        let mut partitions = TopicPartitionList::new();
        for name in &self.topics {
            let metadata = self
                .consumer
                .fetch_metadata(Some(name), TIMEOUT)
                .map_err(|error| match self.drain_events() {
                    Some(refusal) => refusal,
                    None => format!("Kafka is unreachable: {error}"),
                })?;
            for topic in metadata.topics() {
                if let Some(code) = topic.error().map(Code::from) {
                    return Err(format!("cannot read the Kafka topic `{name}`: {code}").into());
                }
                for partition in topic.partitions() {
                    partitions.add_partition(name, partition.id());
                }
            }
        }
        Ok(partitions)
    }

    /// Logs and errors accumulate until they are polled. Returns a failure of the login or of TLS, which only they report.
    fn drain_events(&self) -> Option<String> {
        while self.consumer.poll(Duration::from_millis(5)).is_some() {}
        self.consumer.context().refusal()
    }
}
