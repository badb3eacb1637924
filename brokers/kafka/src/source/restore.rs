//! Moves the group to the checkpoint if the database has lost records that the group has committed, or if Kafka has lost the commits. All
//! functions block.
//!
//! The source's checkpoint has the offset after the last stored record of each partition. Those offsets cannot reveal a restore: commits
//! also pass the markers of transactions, and members overlap during a rebalance. So the metadata of each commit has the number of records
//! that the database had stored by then, and only a restore can make the database's own number lower than that.
//!
//! The number means something only for the database that counted it. The checkpoint therefore also names its history, which begins with
//! the first reader. A commit of another history, of an operator's tool or of an older release is trusted.
//!
//! A new reader fetches the commits first, and compares them after the relay has read the database again. In the other order, the progress
//! of other members would look like a restore. Kafka lets a client that is no member commit only while the group is empty, so a reader
//! does not join until the group has been moved. The members that remain see the same commits, and leave.

use std::{
    collections::HashMap,
    panic::{AssertUnwindSafe, catch_unwind},
    time::SystemTime,
};

use outbox::source::{Checkpoint, Gap, Record, SourceError};
use rdkafka::{
    Offset, TopicPartitionList,
    error::{KafkaError, RDKafkaErrorCode as Code},
    topic_partition_list::TopicPartitionListElem,
};

use super::lag::{Observer, Partition};

/// The part of the checkpoint that names its history. The parts of partitions have a `/`.
const HISTORY: &str = "history";

/// The commit of a partition.
pub(super) struct Commit {
    pub(super) offset: i64,
    /// The number of records that the database had stored, if the commit belongs to its history.
    pub(super) records: Option<u64>,
}

pub(super) type Commits = HashMap<Partition, Commit>;

/// The part of the checkpoint that has this partition's offset.
pub(super) fn part(topic: &str, partition: i32) -> String {
    format!("{topic}/{partition}")
}

/// The part of the checkpoint that has the latest timestamp among this partition's stored records, in milliseconds.
pub(super) fn time_part(topic: &str, partition: i32) -> String {
    format!("{topic}/{partition}/time")
}

pub(super) fn number(checkpoint: &Checkpoint, part: &str) -> Option<i64> {
    checkpoint.get(part)?.parse().ok()
}

pub(super) fn history(checkpoint: &Checkpoint) -> Option<String> {
    checkpoint.get(HISTORY)
}

/// Gives commits the database's current number of records.
pub(super) fn mark(commits: &TopicPartitionList, checkpoint: &Checkpoint) {
    if let Some(history) = history(checkpoint) {
        let metadata = format!("outbox {history} {}", checkpoint.records());
        for mut commit in commits.elements() {
            commit.set_metadata(&metadata);
        }
    }
}

/// The inverse of [`mark`].
pub(super) fn marked_records(
    commit: &TopicPartitionListElem<'_>,
    history: Option<&str>,
) -> Option<u64> {
    // `rdkafka` panics on metadata that is not UTF-8.
    let metadata = catch_unwind(AssertUnwindSafe(|| commit.metadata())).ok()?;
    let (own, records) = metadata.strip_prefix("outbox ")?.split_once(' ')?;
    records.parse().ok().filter(|_| Some(own) == history)
}

fn new_history() -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    now.as_nanos().to_string()
}

/// Begins a history at the group's commits. If Kafka cannot report those yet, [`complete`] does it with the first record.
pub(super) fn begin(observer: &Observer, checkpoint: &Checkpoint) {
    if let Ok(commits) = observer.all_commits() {
        checkpoint.begin_at(HISTORY, new_history());
        for ((topic, number), commit) in commits {
            checkpoint.begin_at(part(&topic, number), commit.offset.to_string());
        }
    }
}

/// Adds the missing parts of the checkpoint to a reader's first record. A partition that has delivered nothing yet needs an offset too,
/// for the records that it gets after a backup.
pub(super) fn complete(
    mut record: Record,
    observer: &Observer,
    checkpoint: &Checkpoint,
) -> Result<Record, SourceError> {
    if history(checkpoint).is_none() {
        record = record.checkpoint(HISTORY, new_history());
    }
    for ((topic, number), commit) in observer.all_commits()? {
        let part = part(&topic, number);
        if checkpoint.get(&part).is_none() {
            record = record.checkpoint(part, commit.offset.to_string());
        }
    }
    Ok(record)
}

/// Moves the group back to the checkpoint if any of these commits is ahead of the database.
pub(super) fn follow(
    commits: &Commits,
    observer: &Observer,
    checkpoint: &Checkpoint,
) -> Result<(), SourceError> {
    let records = checkpoint.records();
    let is_ahead = |commit: &Commit| commit.records > Some(records);
    if !commits.values().any(is_ahead) {
        return Ok(());
    }
    let mut moved = TopicPartitionList::new();
    for (partition @ (topic, number), commit) in commits {
        let stored = checkpoint.get(&part(topic, *number));
        let offset = match stored.and_then(|offset| offset.parse().ok()) {
            Some(offset) => offset,
            // The partition had no commit at the time of the backup.
            None if is_ahead(commit) => {
                observer.starts([partition])?.remove(partition).unwrap_or(0)
            }
            None => continue,
        };
        moved.add_partition_offset(topic, *number, Offset::Offset(commit.offset.min(offset)))?;
    }
    mark(&moved, checkpoint);
    observer.commit(&moved).map_err(|error| {
        format!(
            "the database lacks records that the group has committed, as after a restore, and the group cannot be moved back yet: \
             {error}; if this lasts, stop the group's other members"
        )
        .into()
    })
}

/// Commits the checkpoint for the partitions that have no commit. Kafka deletes the commits of a group that was empty for a week, and the
/// group would then read records again whose ids the database has forgotten.
///
/// Kafka also deletes the commits of a topic that is deleted, and the stored offsets mean nothing in a new one of that name. So the group
/// skips only records that are no newer than the stored ones. Without a stored timestamp, the start of the history takes its place.
pub(super) fn recommit(
    observer: &Observer,
    checkpoint: &Checkpoint,
) -> Result<Vec<Gap>, SourceError> {
    let began = number(checkpoint, HISTORY).map_or(0, |nanos| nanos / 1_000_000);
    let mut gaps = Vec::new();
    let mut moved = TopicPartitionList::new();
    for partition @ (topic, index) in &observer.uncommitted()? {
        let Some(stored) = number(checkpoint, &part(topic, *index)) else {
            continue;
        };
        let (start, end) = observer.range(partition)?;
        let offset = if end < stored {
            let text = format!(
                "the partition {index} of the Kafka topic `{topic}` was truncated or recreated, and no longer has the offset {stored}; any \
                 records that were unread by then are lost"
            );
            gaps.push(Gap::new(text, None));
            start
        } else {
            let newest = number(checkpoint, &time_part(topic, *index)).unwrap_or(began);
            let newer = observer.first_after(partition, newest)?;
            newer.map_or(stored, |newer| newer.min(stored))
        };
        moved.add_partition_offset(topic, *index, Offset::Offset(offset))?;
    }
    if moved.count() == 0 {
        return Ok(gaps);
    }
    mark(&moved, checkpoint);
    match observer.commit(&moved) {
        Ok(()) => Ok(gaps),
        // The group has members, which have stored these records and are yet to commit them.
        Err(error) if has_members(&error) => Ok(Vec::new()),
        Err(error) => Err(format!("cannot move the group to the stored offsets: {error}").into()),
    }
}

fn has_members(error: &KafkaError) -> bool {
    matches!(
        error.rdkafka_error_code(),
        Some(Code::UnknownMemberId | Code::IllegalGeneration | Code::RebalanceInProgress)
    )
}
