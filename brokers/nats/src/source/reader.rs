//! Reads a stream in order, whatever happens to its consumer.
//!
//! A consumer redelivers a lost message only after newer ones. It also numbers its deliveries, so the reader notices when it has
//! missed one, whether the network lost it or a previous reader took it. The reader then fetches the missing messages from the
//! stream by sequence number, and pulls again once it has caught up with the consumer.

use std::time::{Duration, SystemTime};

use async_nats::{
    Message, StatusCode, Subject, Subscriber,
    jetstream::stream::{Info, RetentionPolicy},
};
use futures_util::{FutureExt as _, StreamExt as _};
use outbox::source::{Gap, Reader, Record, SourceError, Start};
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

use super::{
    NatsSource,
    api::Consumer,
    record::{self, Position},
};

/// How long the server waits for the first message of a batch, and how long the reader fetches messages for one batch.
const TO_WAIT: Duration = Duration::from_secs(2);

/// The pause before asking again if the server cannot wait for messages.
const TO_POLL: Duration = Duration::from_millis(100);

/// The size of a batch, in bytes. One message may exceed it.
const BATCH_BYTES: usize = 4 * 1024 * 1024;

/// The parts of the checkpoint of a reader that [counts deliveries](NatsReader::counts_deliveries). Other readers store a plain position.
const POSITION: &str = "position";
const DELIVERIES: &str = "deliveries";

/// The reader of a [`NatsSource`].
#[derive(Debug)]
pub struct NatsReader {
    source: NatsSource,
    /// The last message that the relay has got.
    position: Option<Position>,
    /// The relay has all messages up to this sequence number.
    returned: u64,
    /// Messages up to this sequence number need not be fetched. It is below `returned` if acknowledgements were lost.
    fetched: u64,
    /// Up to this sequence number, a deleted message is no news.
    accounted: u64,
    /// The consumer at the last `sync`, with the deliveries since then counted in.
    consumer: Consumer,
    /// The connection on which `consumer` is known to be correct.
    synced_on: Option<u64>,
    /// The acknowledgements to send for the current batch.
    acks: Vec<Subject>,
    next_is_large: bool,
    gaps: Vec<Gap>,
    /// See [`Start::caught_up_at`].
    caught_up_at: Option<SystemTime>,
    /// Whether the stream deletes acknowledged messages and the source has a filter. Sequence numbers then do not show what is missing.
    counts_deliveries: bool,
}

impl NatsReader {
    pub(super) async fn open(source: NatsSource, start: &Start) -> Result<Self, SourceError> {
        source.check_names()?;
        let position = start.checkpoint.get(POSITION).or(start.position.clone());
        let mut reader = Self {
            source,
            position: position.as_deref().and_then(Position::parse),
            returned: 0,
            fetched: 0,
            accounted: 0,
            consumer: Consumer::default(),
            synced_on: None,
            acks: Vec::new(),
            next_is_large: false,
            gaps: Vec::new(),
            caught_up_at: start.caught_up_at,
            counts_deliveries: false,
        };
        reader.sync().await?;
        if reader.position.is_none() {
            let first = reader.source.position_at(reader.returned).await?;
            if reader.counts_deliveries {
                let deliveries = reader.consumer.delivered.consumer_seq;
                start.checkpoint.begin_at(POSITION, first.to_string());
                start
                    .checkpoint
                    .begin_at(DELIVERIES, deliveries.to_string());
            } else {
                start.checkpoint.begin_at_position(first.to_string());
            }
        } else if let Some(Ok(deliveries)) =
            start.checkpoint.get(DELIVERIES).as_deref().map(str::parse)
        {
            reader.notice_restore(deliveries).await?;
        }
        Ok(reader)
    }

    /// Reports the messages that the consumer has acknowledged after the database's last one, and that the stream has therefore deleted.
    async fn notice_restore(&mut self, stored_deliveries: u64) -> Result<(), SourceError> {
        let acknowledged = self.consumer.acknowledged();
        let floor = &self.consumer.ack_floor;
        let is_known = floor
            .last_active
            .is_some_and(|at| self.is_accounted_for(at));
        if floor.consumer_seq <= stored_deliveries || acknowledged <= self.returned || is_known {
            return Ok(());
        }
        // Another consumer's interest can have kept the messages.
        let next = self.source.message_after(self.returned).await?;
        if next.is_none_or(|message| message.sequence > acknowledged) {
            let text = format!(
                "the database lacks messages that the stream deleted when they were acknowledged, as after a restore; they are lost: `{}`, \
                 among the sequences {} to {acknowledged}",
                self.source.stream,
                self.returned + 1
            );
            self.gaps.push(Gap::new(text, None));
        }
        Ok(())
    }

    /// Finds out where the reader and the consumer are in the stream.
    async fn sync(&mut self) -> Result<(), SourceError> {
        let source = &self.source;
        source.connected().await?;
        self.synced_on = source.connection();
        let stream = source.stream_info().await?;
        let consumer = source.consumer_info().await?;
        let stored = match self.position {
            Some(position) if source.has(position, &stream).await? => Some(position.sequence),
            Some(position) => {
                let acknowledged = consumer.as_ref().map_or(0, Consumer::acknowledged);
                let kept = source.last_stored(position, acknowledged).await?;
                if !self.is_accounted_for(stream.created)
                    || position.nanos >= record::nanos(stream.created)
                {
                    let text = format!(
                        "the stream was recreated or has lost messages, so it is read from the sequence {}: `{}` no longer has the \
                         position {position}, and any unread messages after it are lost",
                        kept.sequence + 1,
                        source.stream
                    );
                    self.gaps.push(Gap::new(text, None));
                }
                // The next `sync` must not report the same gap.
                self.position = Some(kept);
                self.accounted = 0;
                Some(kept.sequence)
            }
            None => None,
        };
        let consumer = match consumer {
            Some(consumer) => consumer,
            None => {
                source
                    .create_consumer(stream.config.retention, stored.unwrap_or(0))
                    .await?
            }
        };
        source.check_consumer(&consumer.config)?;
        let acknowledged = consumer.acknowledged();
        let deleted = stream.state.first_sequence.saturating_sub(1);
        self.returned = stored.unwrap_or(acknowledged.min(stream.state.last_sequence).max(deleted));
        self.fetched = self.returned.min(acknowledged);
        self.accounted = self.accounted.max(self.returned);
        self.consumer = consumer;
        self.counts_deliveries =
            !self.source.filter.is_empty() && stream.config.retention != RetentionPolicy::Limits;
        self.notice_trimming(&stream);
        Ok(())
    }

    /// Whether the source has caught up since this time, so that an earlier reader has dealt with everything before it.
    fn is_accounted_for(&self, time: impl Into<SystemTime>) -> bool {
        self.caught_up_at.is_some_and(|at| time.into() < at)
    }

    fn notice_trimming(&mut self, stream: &Info) {
        // The position of a quiet source stays behind while the stream deletes messages of other subjects.
        let state = &stream.state;
        let newest_deleted = if state.messages > 0 {
            state.first_timestamp
        } else {
            state.last_timestamp
        };
        if record::nanos(newest_deleted) > 0 && self.is_accounted_for(newest_deleted) {
            self.accounted = self.accounted.max(state.first_sequence.saturating_sub(1));
        }
        // Such a stream constantly deletes messages that the filter does not match.
        if !self.counts_deliveries {
            self.notice_gap(stream.state.first_sequence);
        }
    }

    fn notice_gap(&mut self, next: u64) {
        if next > self.accounted + 1 {
            let text = format!(
                "the stream deleted messages before they were read; any that were meant for this source are lost: `{}`, sequences {} to {}",
                self.source.stream,
                self.accounted + 1,
                next - 1
            );
            let mut records = self
                .source
                .filter
                .is_empty()
                .then_some(next - 1 - self.accounted);
            // A stream can have a hole after every message, and the relay writes each gap to the database.
            if let Some(earlier) = self.gaps.pop_if(|gap| gap.records.is_some()) {
                records = records
                    .zip(earlier.records)
                    .map(|(own, earlier)| own + earlier);
            }
            self.gaps.push(Gap::new(text, records));
            self.accounted = next - 1;
        }
    }

    /// Purging one subject can move a consumer past the messages of others. If the stream still has an unread message up to `passed`,
    /// returns true, and makes the reader fetch everything up to `delivered`.
    async fn has_skipped(&mut self, passed: u64, delivered: u64) -> Result<bool, SourceError> {
        if passed <= self.returned {
            return Ok(false);
        }
        let next = self.source.message_after(self.returned).await?;
        let has_skipped = next.is_some_and(|message| message.sequence <= passed);
        if has_skipped {
            self.fetched = self.returned;
            self.consumer.delivered.stream_seq = delivered;
        }
        Ok(has_skipped)
    }

    /// Moves on to a message, unless the relay has it already.
    fn advance(&mut self, position: Position, record: Record) -> Option<Record> {
        if position.sequence <= self.returned {
            return None;
        }
        if self.source.filter.is_empty() {
            self.notice_gap(position.sequence);
        }
        self.position = Some(position);
        self.returned = position.sequence;
        self.accounted = self.accounted.max(position.sequence);
        let record = record.position(position.to_string());
        if !self.counts_deliveries {
            return Some(record);
        }
        let deliveries = self.consumer.delivered.consumer_seq;
        let record = record.checkpoint(POSITION, position.to_string());
        Some(record.checkpoint(DELIVERIES, deliveries.to_string()))
    }

    /// Fetches messages that the consumer has delivered, but not to this reader.
    async fn catch_up(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let delivered = self.consumer.delivered.stream_seq;
        // A consumer is ahead of its stream if a crash has destroyed the stream's newest messages.
        let end = delivered.min(self.source.stream_info().await?.state.last_sequence);
        if self.fetched >= end {
            sleep(TO_POLL).await;
        }
        let mut records = Vec::new();
        let mut bytes = 0;
        let started = Instant::now();
        while self.fetched < end
            && records.len() < limit
            && bytes < BATCH_BYTES
            && started.elapsed() < TO_WAIT
        {
            let message = self.source.message_after(self.fetched).await?;
            let Some(message) = message.filter(|message| message.sequence <= end) else {
                self.fetched = end;
                break;
            };
            self.fetched = message.sequence;
            bytes += message.payload.len() + message.headers.as_ref().map_or(0, String::len);
            records.extend(self.advance(Position::of(&message), record::fetched(&message)?));
            self.queue_ack_of_fetched(message.sequence);
        }
        // If the stream was recreated or the server restarted meanwhile, the sequence numbers may have meant other messages.
        if self.source.consumer_info().await?.is_none() || !self.is_synced() {
            return Err(
                "the consumer or the connection was lost while messages were fetched".into(),
            );
        }
        Ok(records)
    }

    /// A fetched message has no reply subject, so this builds the subject that its delivery had.
    fn queue_ack_of_fetched(&mut self, sequence: u64) {
        let Consumer {
            ack_floor,
            delivered,
            ..
        } = &mut self.consumer;
        if sequence > ack_floor.stream_seq {
            ack_floor.consumer_seq = delivered.consumer_seq.min(ack_floor.consumer_seq + 1);
            let stream = &self.source.stream;
            let consumer = &self.source.consumer;
            let delivery = ack_floor.consumer_seq;
            self.acks
                .push(format!("$JS.ACK.{stream}.{consumer}.1.{sequence}.{delivery}.0.0").into());
        }
    }

    async fn pull(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let (batch, max_bytes) = if std::mem::take(&mut self.next_is_large) {
            (1, 0)
        } else {
            (limit, BATCH_BYTES)
        };
        let (batch, max_bytes, wait) = self.consumer.config.limit(batch, max_bytes, TO_WAIT);
        let mut answers = self.request_batch(batch, max_bytes, wait).await?;
        let mut records = Vec::new();
        for count in 0..batch {
            let Some(message) = self.next(&mut answers).await else {
                // Without the permission to pull, or with a frozen server, the source must not look idle.
                if count == 0 && self.is_synced() && self.source.consumer_info().await?.is_some() {
                    return Err("NATS did not answer a request for messages; check the client's permissions".into());
                }
                self.synced_on = None;
                break;
            };
            let Some(reply) = &message.reply else {
                self.end_batch(&message, count == 0).await?;
                break;
            };
            let (position, delivery) =
                Position::of_reply(reply).ok_or("NATS sent a message without a position")?;
            if delivery != self.consumer.delivered.consumer_seq + 1 {
                self.synced_on = None;
                break;
            }
            self.consumer.delivered.consumer_seq = delivery;
            // With a filter, most sequence numbers are skipped anyway, so only the start of a batch is checked.
            if (count == 0 || self.source.filter.is_empty())
                && self
                    .has_skipped(position.sequence.saturating_sub(1), position.sequence)
                    .await?
            {
                break;
            }
            let record = self.advance(position, record::delivered(&message, position));
            // The cumulative acknowledgement of a newer message covers a redelivered one.
            if record.is_some() || records.is_empty() || !self.acks_are_cumulative() {
                self.acks.push(reply.clone());
            }
            records.extend(record);
        }
        Ok(records)
    }

    /// Each batch has an inbox of its own, so that late answers to an earlier request are not mistaken for its messages.
    async fn request_batch(
        &self,
        batch: usize,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Subscriber, SourceError> {
        let NatsSource {
            client,
            stream,
            consumer,
            ..
        } = &self.source;
        let inbox = client.new_inbox();
        let answers = client.subscribe(inbox.clone()).await?;
        // With both `no_wait` and `expires`, the server waits for the first message, but not for a full batch.
        let expires = wait.as_nanos();
        let body =
            json!({ "batch": batch, "max_bytes": max_bytes, "no_wait": true, "expires": expires });
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}");
        client
            .publish_with_reply(subject, inbox, body.to_string().into())
            .await?;
        Ok(answers)
    }

    async fn next(&self, answers: &mut Subscriber) -> Option<Message> {
        if let Some(buffered) = answers.next().now_or_never() {
            return buffered;
        }
        let next = self
            .source
            .while_connected(timeout(TO_WAIT * 2, answers.next()));
        self.is_synced().then_some(next)?.await?.ok()?
    }

    /// Interprets the status with which the server ends a batch that is not full.
    async fn end_batch(&mut self, end: &Message, is_empty: bool) -> Result<(), SourceError> {
        match (end.status, end.description.as_deref().unwrap_or_default()) {
            (_, "Message Size Exceeds MaxBytes") => self.next_is_large = is_empty,
            (Some(StatusCode::TIMEOUT | StatusCode::NOT_FOUND), _) if !is_empty => {}
            (Some(StatusCode::TIMEOUT | StatusCode::NOT_FOUND), why) => {
                if why != "Request Timeout" {
                    sleep(TO_POLL).await;
                }
                // If another reader took the newest messages, no later delivery would reveal that.
                let consumer = self.source.consumer_info().await?;
                let expected = self.consumer.delivered.consumer_seq;
                match consumer.map(|consumer| consumer.delivered) {
                    Some(delivered) if delivered.consumer_seq == expected => {
                        self.has_skipped(delivered.stream_seq, delivered.stream_seq)
                            .await?;
                    }
                    _ => self.synced_on = None,
                }
            }
            (_, "Batch Completed") => {}
            (Some(StatusCode::NO_RESPONDERS), _)
            | (_, "Consumer Deleted" | "Leadership Change") => {
                self.synced_on = None;
                sleep(TO_POLL).await;
            }
            (_, why) => {
                let consumer = &self.source.consumer;
                return Err(format!(
                    "the consumer `{consumer}` refused to deliver messages: {why}"
                )
                .into());
            }
        }
        Ok(())
    }

    fn is_synced(&self) -> bool {
        self.synced_on.is_some() && self.synced_on == self.source.connection()
    }

    fn acks_are_cumulative(&self) -> bool {
        self.consumer.config.ack_policy == "all"
    }
}

impl Reader for NatsReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let started = Instant::now();
        while started.elapsed() < TO_WAIT {
            if !self.is_synced() {
                self.sync().await?;
            }
            let records = if self.fetched < self.consumer.delivered.stream_seq {
                self.catch_up(limit).await?
            } else {
                self.pull(limit).await?
            };
            if !records.is_empty() {
                return Ok(records);
            }
            // The batch may have consisted of messages that are stored already.
            self.ack().await?;
        }
        Ok(Vec::new())
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        let mut acks = std::mem::take(&mut self.acks);
        // After a reconnection, the next `sync` finds the unacknowledged messages.
        let Some(last) = acks.pop().filter(|_| self.is_synced()) else {
            return Ok(());
        };
        if !self.acks_are_cumulative() {
            for subject in acks {
                self.source.client.publish(subject, "".into()).await?;
            }
        }
        // Waiting for the answer reveals a missing permission.
        self.source.request(&last, String::new()).await.map(drop)
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        std::mem::take(&mut self.gaps)
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        let stream = self.source.stream_info().await?;
        let Some(consumer) = self.source.consumer_info().await? else {
            return Ok(None);
        };
        self.notice_trimming(&stream);
        let end = stream.state.last_sequence;
        let to_fetch = end
            .min(self.consumer.delivered.stream_seq)
            .saturating_sub(self.fetched);
        let lag = consumer.num_pending + consumer.num_ack_pending.max(to_fetch);
        if lag == 0 && !self.is_synced() {
            return Ok(None);
        }
        if lag == 0 && !self.source.filter.is_empty() {
            self.accounted = self.accounted.max(end);
        }
        Ok(Some(lag))
    }
}
