//! Asks for the offsets and the lag of the whole consumer group. All functions block.

use std::{
    collections::HashMap,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use outbox::source::{Checkpoint, SourceError};
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    error::{KafkaResult, RDKafkaErrorCode as Code},
};

use super::restore::{self, Commit, Commits};
use crate::{InvalidConfig, context::Context};

/// Timeout for one request for metadata or offsets.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);

/// A topic, and the number of one of its partitions.
pub(super) type Partition = (String, i32);

/// A client that never joins the group. On the member's connections, each of its requests would wait behind a long poll.
pub(super) struct Observer {
    consumer: BaseConsumer<Context>,
    topics: Vec<String>,
    checkpoint: Checkpoint,
    /// Whether the reader has joined the group. From then on, a commit that is ahead of the database must end the reader.
    has_joined: AtomicBool,
}

impl Observer {
    /// Fails unless the brokers are reachable and have all the topics.
    pub(super) fn connect(
        config: &ClientConfig,
        context: Context,
        topics: Vec<String>,
        checkpoint: Checkpoint,
    ) -> Result<Self, SourceError> {
        let consumer = config
            .create_with_context(context)
            .map_err(InvalidConfig::from)?;
        let observer = Self {
            consumer,
            topics,
            checkpoint,
            has_joined: AtomicBool::new(false),
        };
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
        let starts = offsets_at(Offset::Beginning)?;
        let ends = offsets_at(Offset::End)?;
        let commits = self.committed(partitions)?;
        let starts = starts.to_topic_map();
        let ends = ends.to_topic_map();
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

    pub(super) fn starts<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p Partition>,
    ) -> Result<HashMap<Partition, i64>, SourceError> {
        offsets(partitions, |list| {
            self.consumer.offsets_for_times(list, TIMEOUT)
        })
    }

    pub(super) fn commits<'p>(
        &self,
        partitions: impl IntoIterator<Item = &'p Partition>,
    ) -> Result<HashMap<Partition, i64>, SourceError> {
        offsets(partitions, |list| self.committed(list))
    }

    /// The commits of all partitions that have one.
    pub(super) fn all_commits(&self) -> Result<Commits, SourceError> {
        let failed = |error| format!("cannot read offsets from Kafka: {error}");
        let entries = self.committed(self.partitions()?).map_err(failed)?;
        let history = restore::history(&self.checkpoint);
        let mut commits = Commits::new();
        for entry in entries.elements() {
            entry.error().map_err(failed)?;
            if let Offset::Offset(offset) = entry.offset() {
                let records = restore::marked_records(&entry, history.as_deref());
                commits.insert(
                    (entry.topic().to_owned(), entry.partition()),
                    Commit { offset, records },
                );
            }
        }
        Ok(commits)
    }

    /// The partitions that have no commit.
    pub(super) fn uncommitted(&self) -> Result<Vec<Partition>, SourceError> {
        let mut partitions = Vec::from_iter(self.partitions()?.to_topic_map().into_keys());
        let commits = self.commits(&partitions)?;
        partitions.retain(|partition| !commits.contains_key(partition));
        Ok(partitions)
    }

    /// The offset of a partition's first record, and the one after its last.
    pub(super) fn range(&self, (topic, number): &Partition) -> KafkaResult<(i64, i64)> {
        self.consumer.fetch_watermarks(topic, *number, TIMEOUT)
    }

    /// The offset of the first record whose timestamp is later than this one, in milliseconds.
    pub(super) fn first_after(
        &self,
        partition: &Partition,
        time: i64,
    ) -> Result<Option<i64>, SourceError> {
        let mut found = offsets([partition], |mut list| {
            list.set_all_offsets(Offset::Offset(time.saturating_add(1)))?;
            self.consumer.offsets_for_times(list, TIMEOUT)
        })?;
        Ok(found.remove(partition))
    }

    /// Kafka accepts this only while the group has no members.
    pub(super) fn commit(&self, offsets: &TopicPartitionList) -> KafkaResult<()> {
        self.consumer.commit(offsets, CommitMode::Sync)
    }

    pub(super) fn joined(&self) {
        self.has_joined.store(true, Ordering::Relaxed);
    }

    /// Fetches commits, and tells the relay how many records their members have seen in the database. A member fetches a partition's
    /// commit when it takes that partition over, so it cannot continue after records that the database has lost.
    fn committed(&self, partitions: TopicPartitionList) -> KafkaResult<TopicPartitionList> {
        let commits = self.consumer.committed_offsets(partitions, TIMEOUT)?;
        if self.has_joined.load(Ordering::Relaxed) {
            let history = restore::history(&self.checkpoint);
            for commit in commits.elements() {
                let records = restore::marked_records(&commit, history.as_deref());
                self.checkpoint.expect_records(records.unwrap_or(0));
            }
        }
        Ok(commits)
    }

    /// Asks about all topics, because a broker may create a topic that a request names.
    pub(super) fn ping(&self) -> Result<(), SourceError> {
        let mut attempts = 0..TIMEOUT.as_secs();
        while let Err(error) = self.consumer.fetch_metadata(None, Duration::from_secs(1)) {
            self.drain_events().map_or(Ok(()), Err)?;
            attempts
                .next()
                .ok_or_else(|| format!("Kafka is unreachable: {error}"))?;
        }
        Ok(())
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

/// Sends a request for the offsets of these partitions, unless there are none. Partitions without an offset are left out.
fn offsets<'p>(
    partitions: impl IntoIterator<Item = &'p Partition>,
    request: impl FnOnce(TopicPartitionList) -> KafkaResult<TopicPartitionList>,
) -> Result<HashMap<Partition, i64>, SourceError> {
    let asked = HashMap::from_iter(
        partitions
            .into_iter()
            .map(|partition| (partition.clone(), Offset::Beginning)),
    );
    let mut found = HashMap::new();
    if asked.is_empty() {
        return Ok(found);
    }
    let failed = |error| format!("cannot read offsets from Kafka: {error}");
    for entry in request(TopicPartitionList::from_topic_map(&asked)?)
        .map_err(failed)?
        .elements()
    {
        entry.error().map_err(failed)?;
        if let Offset::Offset(offset) = entry.offset() {
            found.insert((entry.topic().to_owned(), entry.partition()), offset);
        }
    }
    Ok(found)
}
