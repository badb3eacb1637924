//! Finds the records that Kafka deleted before the group read them. All functions block.
//!
//! librdkafka silently continues at the start of a partition if its offset is out of range. Offsets also jump over compacted records and
//! the markers of transactions, so a jump is a gap only if the partition now starts after the group's position.

use std::{
    collections::HashMap,
    mem,
    ops::Range,
    time::{Duration, Instant},
};

use outbox::source::{Gap, SourceError};
use rdkafka::{Offset, TopicPartitionList};

use super::lag::{Observer, Partition};

/// A partition without a leader must not delay every batch.
const RETRY_AFTER: Duration = Duration::from_secs(30);

/// Limits the jumps that are kept while their partitions cannot be examined.
const MOST_UNREAD: usize = 10_000;

#[derive(Default)]
pub(super) struct Gaps {
    /// The offset after the last record that this member has read, by topic and partition.
    next: HashMap<String, HashMap<i32, i64>>,
    jumps: Vec<Jump>,
    /// The offsets that were jumped over, and are yet to be compared with the start of their partition.
    unread: Vec<(Partition, Range<i64>)>,
    failed_at: Option<Instant>,
    pub(super) found: Vec<Gap>,
}

struct Jump {
    partition: Partition,
    /// `None` for the first record that this member has read from the partition.
    from: Option<i64>,
    to: i64,
}

impl Gaps {
    pub(super) fn observe(&mut self, topic: &str, partition: i32, offset: i64) {
        let of_topic = match self.next.get_mut(topic) {
            Some(of_topic) => of_topic,
            None => self.next.entry(topic.to_owned()).or_default(),
        };
        let from = of_topic.insert(partition, offset + 1);
        if from != Some(offset) {
            self.jumps.push(Jump {
                partition: (topic.to_owned(), partition),
                from,
                to: offset,
            });
        }
    }

    /// Examines the jumps of a batch, which must not be committed yet.
    pub(super) fn check_batch(
        &mut self,
        observer: &Observer,
        has_committed: impl Fn(&Partition) -> bool,
    ) -> Result<(), SourceError> {
        let jumps = mem::take(&mut self.jumps);
        // Another member may have read the offsets in between. That is not worth a request for each marker of a transaction.
        let commits = observer.commits(
            jumps
                .iter()
                .filter(|jump| jump.from != Some(jump.to - 1))
                .map(|jump| &jump.partition),
        )?;
        for Jump {
            partition,
            from,
            to,
        } in jumps
        {
            let commit = commits.get(&partition).copied();
            let is_rewound = match commit {
                Some(commit) => to < commit && from.is_none_or(|from| to < from),
                None => has_committed(&partition) && from.is_some_and(|from| to < from),
            };
            if is_rewound {
                let (topic, number) = &partition;
                let text = format!(
                    "the partition {number} of the Kafka topic `{topic}` was truncated or recreated, and continues at the offset {to}; \
                     any records that were unread by then are lost"
                );
                self.found.push(Gap::new(text, None));
            } else if let Some(position) = commit.max(from).filter(|position| *position < to) {
                self.unread.push((partition, position..to));
            }
        }
        self.check_unread(observer);
        Ok(())
    }

    fn check_unread(&mut self, observer: &Observer) {
        self.unread.truncate(MOST_UNREAD);
        if self.failed_at.is_some_and(|at| at.elapsed() < RETRY_AFTER) {
            return;
        }
        let Ok(starts) = observer.starts(self.unread.iter().map(|(partition, _)| partition)) else {
            self.failed_at = Some(Instant::now());
            return;
        };
        for (partition, offsets) in mem::take(&mut self.unread) {
            if let Some(&start) = starts.get(&partition) {
                self.deleted(&partition, offsets.start, start.min(offsets.end));
            }
        }
    }

    /// Examines partitions that deliver nothing, because all their records may be gone. Returns the offsets after the gaps.
    pub(super) fn check_idle(
        &mut self,
        observer: &Observer,
        partitions: &[Partition],
    ) -> Result<TopicPartitionList, SourceError> {
        self.check_unread(observer);
        let starts = observer.starts(partitions)?;
        let commits = observer.commits(partitions)?;
        let mut skipped = TopicPartitionList::new();
        for (partition @ (topic, number), &commit) in &commits {
            let next = self.next.entry(topic.clone()).or_default();
            let position = next.get(number).map_or(commit, |next| commit.max(*next));
            if let Some(&start) = starts.get(partition).filter(|start| position < **start) {
                next.insert(*number, start);
                self.deleted(partition, position, start);
                skipped.add_partition_offset(topic, *number, Offset::Offset(start))?;
            }
        }
        Ok(skipped)
    }

    fn deleted(&mut self, (topic, number): &Partition, first: i64, end: i64) {
        if first < end {
            let text = format!(
                "Kafka deleted the offsets {first} to {} of the topic `{topic}`, partition {number}, before they were read",
                end - 1
            );
            self.found.push(Gap::new(text, Some(end.abs_diff(first))));
        }
    }
}
