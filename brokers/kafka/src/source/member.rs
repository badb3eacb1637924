//! A member of the consumer group: polls, commits and pauses. All functions block.

use std::{
    collections::HashMap,
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use outbox::source::{Checkpoint, Gap, Record, SourceError};
use rdkafka::{
    ClientConfig, Message as _, Offset, Timestamp, TopicPartitionList,
    consumer::{BaseConsumer, CommitMode, Consumer as _},
    error::{KafkaError, RDKafkaErrorCode as Code},
};

use super::{
    gaps::Gaps,
    lag::{Observer, TIMEOUT},
    record,
    restore::{self, Commits},
};
use crate::{InvalidConfig, context::Context};

/// How far a producer's clock may be ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

/// How long a read waits for its first record, and how often it checks meanwhile whether it was cancelled.
const READ_WAIT: Duration = Duration::from_secs(1);
const POLL_WAIT: Duration = Duration::from_millis(100);

/// A batch ends with the record that reaches this size.
const BATCH_BYTES: usize = 8 * 1024 * 1024;

/// Pausing discards the prefetched records, so it is not worthwhile for a shorter break than this.
const PAUSE_AFTER: Duration = Duration::from_secs(1);

/// An outage looks like an empty topic, so the member checks the connection after this long without an answer.
const PROBE_AFTER: Duration = Duration::from_secs(10);

type Offsets = HashMap<(String, i32), Offset>;

pub(super) struct Member {
    consumer: BaseConsumer<Context>,
    observer: Arc<Observer>,
    checkpoint: Checkpoint,
    /// Until the first read, the topics to subscribe to and the commits that the group had when the reader was opened.
    joining: Option<(Vec<String>, Commits)>,
    /// Whether a record has carried the missing parts of the checkpoint.
    is_checkpoint_complete: bool,
    gaps: Gaps,
    /// The offsets after gaps that no record follows. They are committed once the relay has recorded those gaps.
    skipped: TopicPartitionList,
    probed_topic: Option<String>,
    /// The positions at the last successful commit.
    committed: Offsets,
    /// Includes revoked partitions, because librdkafka keeps them paused when they are assigned again.
    paused: Offsets,
    /// An error that ended the last batch. It is reported once the records before it are stored.
    failure: Option<SourceError>,
    read_at: Instant,
    answered_at: Instant,
}

impl Member {
    pub(super) fn new(
        config: &ClientConfig,
        context: Context,
        topics: &[String],
        observer: Arc<Observer>,
        checkpoint: Checkpoint,
    ) -> Result<Self, SourceError> {
        let consumer: BaseConsumer<Context> = config
            .create_with_context(context)
            .map_err(InvalidConfig::from)?;
        let commits = match restore::history(&checkpoint) {
            Some(_) => observer.all_commits()?,
            None => {
                restore::begin(&observer, &checkpoint);
                Commits::new()
            }
        };
        Ok(Self {
            consumer,
            observer,
            checkpoint,
            joining: Some((topics.to_vec(), commits)),
            is_checkpoint_complete: false,
            gaps: Gaps::default(),
            skipped: TopicPartitionList::new(),
            probed_topic: topics.first().cloned(),
            committed: Offsets::new(),
            paused: Offsets::new(),
            failure: None,
            read_at: Instant::now(),
            answered_at: Instant::now(),
        })
    }

    /// Joins the group, unless that has happened already.
    fn join(&mut self) -> Result<(), SourceError> {
        if let Some((topics, commits)) = self.joining.take() {
            restore::follow(&commits, &self.observer, &self.checkpoint)?;
            let gaps = restore::recommit(&self.observer, &self.checkpoint)?;
            self.gaps.found.extend(gaps);
            self.observer.joined();
            self.consumer
                .subscribe(&Vec::from_iter(topics.iter().map(String::as_str)))?;
            self.answered_at = Instant::now();
        }
        Ok(())
    }

    pub(super) fn read(
        &mut self,
        limit: usize,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<(Vec<Record>, Vec<Gap>), SourceError> {
        self.failure.take().map_or(Ok(()), Err)?;
        self.join()?;
        if self.skipped.count() > 0 {
            restore::mark(&self.skipped, &self.checkpoint);
            // If this fails, the next owner of the partition reports the gap again.
            let _ = self
                .consumer
                .commit(&mem::take(&mut self.skipped), CommitMode::Sync);
        }
        if !self.paused.is_empty() {
            let paused = TopicPartitionList::from_topic_map(&mem::take(&mut self.paused))?;
            self.consumer.resume(&paused)?;
        }
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut newest = HashMap::new();
        let started = Instant::now();
        while records.len() < limit && bytes < BATCH_BYTES && self.failure.is_none() {
            let wait = if records.is_empty() {
                POLL_WAIT
            } else {
                Duration::ZERO
            };
            match self.consumer.poll(wait) {
                Some(Ok(message)) => {
                    let (mut record, size) = record::of(&message);
                    if !mem::replace(&mut self.is_checkpoint_complete, true) {
                        record = restore::complete(record, &self.observer, &self.checkpoint)?;
                    }
                    let part = restore::part(message.topic(), message.partition());
                    record = record.checkpoint(part, (message.offset() + 1).to_string());
                    // Timestamps need not rise with the offsets. One from the future would hide that the topic was recreated.
                    let part = restore::time_part(message.topic(), message.partition());
                    let time = newest
                        .entry(part.clone())
                        .or_insert_with(|| restore::number(&self.checkpoint, &part));
                    let latest = Timestamp::now().to_millis().map(|now| now + CLOCK_SKEW_MS);
                    *time = message.timestamp().to_millis().min(latest).max(*time);
                    if let Some(time) = time {
                        record = record.checkpoint(part, time.to_string());
                    }
                    self.gaps
                        .observe(message.topic(), message.partition(), message.offset());
                    records.push(record);
                    bytes += size;
                    continue;
                }
                Some(Err(error)) => self.failure = tolerate(&error).err(),
                None => {}
            }
            if !records.is_empty() || started.elapsed() >= READ_WAIT || is_cancelled() {
                break;
            }
        }
        self.read_at = Instant::now();
        if !records.is_empty() {
            self.answered_at = self.read_at;
            self.gaps.check_batch(&self.observer, |partition| {
                self.committed.contains_key(partition)
            })?;
        } else if !is_cancelled() {
            self.failure.take().map_or(Ok(()), Err)?;
            self.probe()?;
            // This repeats a refused commit, and passes the markers of transactions. Either would otherwise count as lag forever.
            self.commit()?;
        }
        Ok((records, mem::take(&mut self.gaps.found)))
    }

    /// Commits all polled records, which the relay must have stored. A revoked partition has no position, so it is left out.
    pub(super) fn commit(&mut self) -> Result<(), SourceError> {
        // The entries also carry the leader's epoch, with which the next owner notices a truncated log.
        let entries = self.consumer.position()?;
        let mut positions = entries.to_topic_map();
        positions.retain(|_, offset| matches!(offset, Offset::Offset(_)));
        let mut has_moved = false;
        for mut entry in entries.elements() {
            let partition = (entry.topic().to_owned(), entry.partition());
            match positions.get(&partition) {
                Some(offset) if self.committed.get(&partition) != Some(offset) => has_moved = true,
                _ => entry.set_offset(Offset::Invalid)?,
            }
        }
        let result = if has_moved {
            restore::mark(&entries, &self.checkpoint);
            self.consumer.commit(&entries, CommitMode::Sync)
        } else {
            Ok(())
        };
        match result {
            Ok(()) => self.committed = positions,
            // The next owner of the partition reads the records again, and the relay drops them as duplicates.
            Err(error) if is_rebalance(&error) => {}
            Err(error) => return Err(format!("cannot commit offsets to Kafka: {error}").into()),
        }
        Ok(())
    }

    /// Polls without taking records. A member that does not poll delays rebalances, and is expelled after `max.poll.interval.ms`.
    pub(super) fn keep_alive(&mut self) -> Result<(), SourceError> {
        if self.joining.is_some() || self.read_at.elapsed() < PAUSE_AFTER {
            return Ok(());
        }
        loop {
            // A poll returns after each rebalance, so new partitions are paused before they can deliver a record.
            let assigned = self.consumer.assignment()?;
            self.consumer.pause(&assigned)?;
            self.paused.extend(assigned.to_topic_map());
            match self.consumer.poll(Duration::from_millis(5)) {
                None => return Ok(()),
                Some(Err(error)) => tolerate(&error)?,
                // The next commit would skip this record, so start again from the last one.
                Some(Ok(_)) => return Err("Kafka delivered a record of a paused partition".into()),
            }
        }
    }

    fn probe(&mut self) -> Result<(), SourceError> {
        if self.answered_at.elapsed() >= PROBE_AFTER {
            let metadata = self
                .consumer
                .fetch_metadata(self.probed_topic.as_deref(), TIMEOUT);
            metadata.map_err(|error| format!("Kafka is unreachable: {error}"))?;
            let assigned = Vec::from_iter(self.consumer.assignment()?.to_topic_map().into_keys());
            // A partition may lack a leader for a moment. The next probe or record finds the same gaps.
            self.skipped = self
                .gaps
                .check_idle(&self.observer, &assigned)
                .unwrap_or_default();
            self.answered_at = Instant::now();
        }
        Ok(())
    }
}

/// Accepts the errors from which librdkafka recovers without loss. After some others, it skips the records that it could not decode.
fn tolerate(error: &KafkaError) -> Result<(), SourceError> {
    match error {
        KafkaError::MessageConsumption(
            Code::BrokerTransportFailure | Code::AllBrokersDown | Code::Resolve | Code::OperationTimedOut | Code::PollExceeded,
        ) => Ok(()),
        KafkaError::MessageConsumption(_) if is_rebalance(error) => Ok(()),
        KafkaError::MessageConsumption(code @ (Code::NotImplemented | Code::BadCompression)) => Err(format!(
            "cannot decompress records from Kafka: {code}; enable the features `gzip` and `zstd` of `outbox-kafka`, or \
             `kafka-compression` of the command"
        )
        .into()),
        _ => Err(format!("cannot read from Kafka: {error}").into()),
    }
}

/// Whether the error says that the group's members or its coordinator are changing.
fn is_rebalance(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(
            Code::RebalanceInProgress
                | Code::IllegalGeneration
                | Code::UnknownMemberId
                | Code::AssignmentLost
                | Code::StaleMemberEpoch
                | Code::FencedMemberEpoch
                | Code::NotCoordinator
                | Code::CoordinatorLoadInProgress
        )
    )
}
