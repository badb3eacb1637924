//! Reads streams in order.
//!
//! `XREADGROUP` would let a reader that has lost its lease take entries away from its successor, and it has no limit in bytes.
//! A script therefore reads the entries after the group's id without claiming them, and the group moves only once they are stored.
//!
//! The source's checkpoint has the last stored id of each stream. A group that is ahead of it was acknowledged by a database that has since
//! been restored, so a new reader moves it back. A group that is behind stays there: an acknowledgement was lost, or an operator replays.

use std::{collections::HashSet, fmt, time::Duration};

use outbox::source::{Checkpoint, Gap, Reader, Record, SourceError};
use redis::{Cmd, FromRedisValue, Value, aio::MultiplexedConnection};
use tokio::time::timeout;

use super::{
    RedisSource,
    record::{Fields, record},
};
use crate::{TO_ANSWER, classify};

const READ: &str = concat!(include_str!("group.lua"), include_str!("read.lua"));
const ACK: &str = concat!(include_str!("group.lua"), include_str!("ack.lua"));

/// How long the server waits for the first entry of a batch.
const TO_WAIT: Duration = Duration::from_secs(2);

/// The size of a batch, in bytes. One entry may exceed it.
const BATCH_BYTES: usize = 4 * 1024 * 1024;

/// The reader of a [`RedisSource`].
pub struct RedisReader {
    source: RedisSource,
    connection: MultiplexedConnection,
    streams: Vec<Stream>,
    /// The commands that acknowledge the current batch.
    acks: Vec<Cmd>,
    gaps: Vec<Gap>,
    is_opening: bool,
}

struct Stream {
    key: String,
    /// The id after which the reader waits for entries. The database needs none up to it. It is empty while the reader opens a stream
    /// that has no checkpoint, which may just have been added to the source.
    after: String,
}

/// The reply of `read.lua`.
struct Page {
    /// The group's id.
    from: String,
    /// The id of the last entry, or else `from`.
    to: String,
    /// The number of entries that were ever added up to `to`, or -1 if that is unknown.
    passed: i64,
    /// The number of entries that were deleted unread.
    lost: u64,
    /// The number of entries after `to`.
    lag: Option<u64>,
    bytes: usize,
    entries: Vec<(String, Fields)>,
}

impl RedisReader {
    pub(super) async fn open(
        source: RedisSource,
        connection: MultiplexedConnection,
        keys: Vec<String>,
        checkpoint: &Checkpoint,
    ) -> Result<Self, SourceError> {
        let streams = keys.into_iter().map(|key| Stream {
            after: checkpoint
                .get(&key)
                .filter(|id| is_id(id))
                .unwrap_or_default(),
            key,
        });
        let mut reader = Self {
            source,
            connection,
            streams: streams.collect(),
            acks: Vec::new(),
            gaps: Vec::new(),
            is_opening: true,
        };
        for index in 0..reader.streams.len() {
            let from = reader.page(index, 0, 0).await?.from;
            // A stream that has delivered nothing yet needs a checkpoint too, for the entries that it gets after a backup.
            checkpoint.begin_at(&reader.streams[index].key, &from);
            reader.streams[index].after = from;
        }
        reader.is_opening = false;
        Ok(reader)
    }

    async fn query<T: FromRedisValue>(&mut self, command: &Cmd) -> Result<T, SourceError> {
        let reply = timeout(TO_ANSWER, command.query_async(&mut self.connection)).await;
        let reply = reply.map_err(|_| format!("Redis did not reply within {TO_ANSWER:?}"))?;
        Ok(reply.map_err(|error| classify(error).to_string())?)
    }

    fn script(&self, script: &str, index: usize) -> Cmd {
        let mut eval = redis::cmd("EVAL");
        eval.arg((script, 1, &self.streams[index].key, &self.source.group));
        eval
    }

    async fn page(
        &mut self,
        index: usize,
        limit: usize,
        max_bytes: usize,
    ) -> Result<Page, SourceError> {
        let mut read = self.script(READ, index);
        read.arg((
            limit,
            max_bytes,
            &self.streams[index].after,
            self.is_opening,
        ));
        let reply = self.query(&read).await;
        let stream = &self.streams[index].key;
        let group = &self.source.group;
        let (from, to, passed, lost, lag, is_new, is_incomplete, bytes, entries) =
            reply.map_err(|error| {
                format!("cannot read the stream `{stream}` as the group `{group}`: {error}")
            })?;
        if is_new && !self.streams[index].after.is_empty() {
            let text = format!(
                "the stream is new or has lost its group, so it is read from its beginning; if `{stream}` was deleted, its unread entries are lost"
            );
            self.gaps.push(Gap::new(text, None));
        }
        if is_incomplete {
            let text = format!(
                "the database lacks the entries of `{stream}` after {from}, as after a restore, and the stream may have deleted some of them"
            );
            self.gaps.push(Gap::new(text, None));
        }
        Ok(Page {
            from,
            to,
            passed,
            lost,
            lag,
            bytes,
            entries,
        })
    }

    /// Waits for new entries, and returns the keys of the streams that have some.
    async fn wait(&mut self) -> Result<HashSet<String>, SourceError> {
        let mut wait = redis::cmd("XREAD");
        wait.arg(("COUNT", 1, "BLOCK", TO_WAIT.as_secs() * 1_000, "STREAMS"));
        let (keys, ids): (Vec<_>, Vec<_>) = self
            .streams
            .iter()
            .map(|one| (&one.key, &one.after))
            .unzip();
        wait.arg(keys).arg(ids);
        let ready: Vec<(String, Value)> = self.query(&wait).await?;
        Ok(ready.into_iter().map(|(key, _)| key).collect())
    }
}

impl Reader for RedisReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        // An empty batch can have a gap. The relay has recorded it by now, and it must be reported only once.
        self.ack().await?;
        let ready = self.wait().await?;
        // A stream with a large backlog must not starve the others.
        self.streams.rotate_left(1);
        // The checkpoint also follows the streams that have no entry in this batch.
        let starts = Vec::from_iter(
            self.streams
                .iter()
                .map(|one| (one.key.clone(), one.after.clone())),
        );
        let mut starts = starts.into_iter();
        let mut records = Vec::new();
        let mut bytes = 0;
        for index in 0..self.streams.len() {
            // An idle reader looks at all streams, in case one was emptied or replaced.
            let is_due = ready.is_empty() || ready.contains(&self.streams[index].key);
            if !is_due || records.len() >= limit || bytes >= BATCH_BYTES {
                continue;
            }
            let page = self
                .page(index, limit - records.len(), BATCH_BYTES - bytes)
                .await?;
            if page.lost > 0 || !page.entries.is_empty() {
                let mut ack = self.script(ACK, index);
                ack.arg((&page.from, &page.to, page.passed));
                self.acks.push(ack);
            }
            let Stream { key, after, .. } = &mut self.streams[index];
            if page.lost > 0 {
                let text = format!(
                    "the stream deleted entries before they were read: {} of `{key}`",
                    page.lost
                );
                self.gaps.push(Gap::new(text, Some(page.lost)));
            }
            *after = page.to;
            bytes += page.bytes;
            records.extend(page.entries.into_iter().map(|(id, fields)| {
                let record = record(
                    fields,
                    &self.source.body_field,
                    self.source.options.reads_bare_headers(),
                );
                let record = starts
                    .by_ref()
                    .fold(record, |record, (key, id)| record.checkpoint(key, id));
                record
                    .channel(key.as_str())
                    .position(format!("{key}/{id}"))
                    .checkpoint(key.as_str(), id)
            }));
        }
        Ok(records)
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        for ack in std::mem::take(&mut self.acks) {
            self.query::<()>(&ack).await?;
        }
        Ok(())
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        let mut total = Some(0);
        for index in 0..self.streams.len() {
            let page = self.page(index, 0, 0).await?;
            // A reader that is never idle learns here that a group was moved back.
            self.streams[index].after = page.from;
            total = total.zip(page.lag).map(|(total, lag)| total + lag);
        }
        Ok(total)
    }
}

fn is_id(text: &str) -> bool {
    let numbers = text.split_once('-');
    numbers.is_some_and(|(millis, number)| {
        millis.parse::<u64>().is_ok() && number.parse::<u64>().is_ok()
    })
}

impl fmt::Debug for RedisReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("RedisReader").field(&self.source).finish()
    }
}
