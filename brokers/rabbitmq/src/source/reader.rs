//! Reads a queue in order.
//!
//! A reader that has lost its lease keeps its unacknowledged messages until its connection ends, and a second consumer would get
//! the messages after them. Quorum queues ignore the `exclusive` flag of a consumer. A reader of ordered topics therefore holds an
//! exclusive queue as a lock, and begins only when the queue has no consumer, which means that those messages are back in place.
//!
//! A quorum queue puts a returned message behind the other returned ones, so the order holds only if each reader prefetches them all.
//! It also drops a message that was returned too often. The prefetch count is therefore constant, and messages that keep returning are
//! stored even without room. Only an unreadable message, which makes every prefetched one return, lowers the count to 1 for a while.

use std::{
    collections::VecDeque,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt as _, StreamExt as _};
use lapin::{
    Channel, Connection, Consumer, ErrorKind, Queue,
    message::Delivery,
    options::{
        BasicAckOptions, BasicCancelOptions, BasicConsumeOptions, BasicQosOptions,
        QueueDeclareOptions,
    },
    protocol::AMQPSoftError,
    types::{AMQPValue, FieldTable, ShortString},
};
use outbox::source::{Gap, Reader, Record, SourceError, Start};
use tokio::time::{sleep, timeout};

use super::{
    RabbitMqSource,
    record::{earlier_deliveries, record},
};
use crate::{LONGEST_NAME, channel::channel_error, server::connecting};

/// How long the reader waits for the first message of a batch.
const TO_WAIT: Duration = Duration::from_secs(2);

/// The size of a batch, in bytes. One message may exceed it.
const BATCH_BYTES: usize = 4 * 1024 * 1024;

/// The default heartbeat, in seconds. The server closes a frozen reader's connection after two or three missed heartbeats.
const HEARTBEAT: u16 = 10;

/// The suffix that turns a queue's name into the name of its lock.
const LOCK: &str = ".outbox-lock";

/// A message with this many earlier deliveries is stored whatever the relay's limit is.
const URGENT_DELIVERIES: u64 = 3;

/// The time for further urgent messages to arrive, and for a queue to forget a cancelled consumer.
const TO_SETTLE: Duration = Duration::from_millis(250);

/// Half of the delivery limit that quorum queues have by default in RabbitMQ 4.
const MANY_DELIVERIES: u64 = 10;

/// The reader of a [`RabbitMqSource`].
pub struct RabbitMqReader {
    connection: Connection,
    channel: Channel,
    queue: ShortString,
    is_ordered: bool,
    /// Started by the first `read`. During a long pause, the server's consumer timeout thus costs a message only one delivery.
    consumer: Option<Consumer>,
    prefetched: VecDeque<Delivery>,
    /// The delivery tags of the last returned and the last acknowledged message. A channel counts them up from 1.
    returned: u64,
    acknowledged: u64,
    prefetch: u16,
    /// Whether the consumer has a prefetch count of 1 instead.
    is_narrow: bool,
    is_isolating: Arc<AtomicBool>,
    gaps: Vec<Gap>,
}

impl RabbitMqReader {
    pub(super) async fn open(source: &RabbitMqSource, start: &Start) -> Result<Self, SourceError> {
        let longest = LONGEST_NAME - LOCK.len();
        if !(1..=longest).contains(&source.queue.len()) {
            return Err(format!("the queue's name must have 1 to {longest} bytes").into());
        }
        if source.prefetch == 0 {
            return Err("`prefetch` must be at least 1".into());
        }
        let mut uri = source.server.uri()?;
        uri.query.heartbeat.get_or_insert(HEARTBEAT);
        let connection = connecting(source.server.connect(uri)).await?;
        let channel = connection.create_channel().await?;
        let room = start
            .max_backlog
            .and_then(|messages| messages.try_into().ok());
        let reader = Self {
            connection,
            channel,
            queue: source.queue.as_str().into(),
            is_ordered: start.is_ordered,
            consumer: None,
            prefetched: VecDeque::new(),
            returned: 0,
            acknowledged: 0,
            prefetch: room.unwrap_or(u16::MAX).clamp(1, source.prefetch),
            is_narrow: source.is_isolating.load(Ordering::Relaxed),
            is_isolating: Arc::clone(&source.is_isolating),
            gaps: Vec::new(),
        };
        reader.inspect().await?;
        if start.is_ordered {
            reader.lock().await?;
        }
        reader.check_alone().await?;
        Ok(reader)
    }

    async fn lock(&self) -> Result<(), SourceError> {
        let queue = &self.queue;
        let lock = format!("{}{LOCK}", self.queue);
        let options = QueueDeclareOptions {
            exclusive: true,
            ..QueueDeclareOptions::default()
        };
        // The virtual host may default to quorum queues, which can't be exclusive.
        let mut arguments = FieldTable::default();
        arguments.insert(
            "x-queue-type".into(),
            AMQPValue::LongString("classic".into()),
        );
        let declared = self
            .channel
            .queue_declare(lock.as_str().into(), options, arguments)
            .await;
        declared.map(drop).map_err(|error| match channel_error(&error) {
            Some(AMQPSoftError::RESOURCELOCKED) => {
                format!("another reader of the queue `{queue}` is still connected; reading continues when its connection ends").into()
            }
            Some(AMQPSoftError::ACCESSREFUSED) => {
                format!("ordered topics need the exclusive queue `{lock}`; grant the `configure` permission for that name").into()
            }
            _ => error.into(),
        })
    }

    async fn inspect(&self) -> Result<Queue, SourceError> {
        let options = QueueDeclareOptions {
            passive: true,
            ..QueueDeclareOptions::default()
        };
        let queue = &self.queue;
        let found = self
            .channel
            .queue_declare(queue.clone(), options, FieldTable::default())
            .await;
        found.map_err(|error| described(error, &format!("cannot use the queue `{queue}`")))
    }

    fn own_consumers(&self) -> u32 {
        self.consumer.is_some().into()
    }

    async fn check_alone(&self) -> Result<(), SourceError> {
        if self.is_ordered && self.inspect().await?.consumer_count() > self.own_consumers() {
            let queue = &self.queue;
            return Err(format!("the queue `{queue}` has another consumer, which would break the order; give the source a queue of its own").into());
        }
        Ok(())
    }

    async fn consume(&self) -> Result<Consumer, SourceError> {
        self.check_alone().await?;
        let prefetch = if self.is_narrow { 1 } else { self.prefetch };
        self.channel
            .basic_qos(prefetch, BasicQosOptions::default())
            .await?;
        // A stream would silently skip everything before the subscription. Streams reject this argument, and queues default to it.
        let mut arguments = FieldTable::default();
        arguments.insert("x-priority".into(), AMQPValue::LongInt(0));
        let queue = &self.queue;
        let options = BasicConsumeOptions::default();
        let consumer = self
            .channel
            .basic_consume(
                queue.clone(),
                format!("outbox-{}", self.returned).into(),
                options,
                arguments,
            )
            .await;
        consumer.map_err(|error| {
            described(
                error,
                &format!("cannot consume `{queue}` as a classic or quorum queue"),
            )
        })
    }

    /// Takes the messages that the client has received, without waiting.
    fn collect(&mut self) -> Result<(), SourceError> {
        while let Some(next) = self
            .consumer
            .as_mut()
            .and_then(|consumer| consumer.next().now_or_never())
        {
            self.push(next)?;
        }
        Ok(())
    }

    fn push(&mut self, next: Option<lapin::Result<Delivery>>) -> Result<(), SourceError> {
        let delivery =
            next.ok_or("RabbitMQ cancelled the consumer; the queue may have been deleted, or its consumer timeout has passed")??;
        if delivery.delivery_tag == 1
            && let Some(deliveries @ MANY_DELIVERIES..) = earlier_deliveries(&delivery)
        {
            tracing::warn!(
                queue = self.queue.as_str(),
                deliveries,
                "messages keep returning to the queue; RabbitMQ drops or dead-letters them at its delivery limit"
            );
        }
        self.prefetched.push_back(delivery);
        Ok(())
    }

    /// Explains the error with which the client ends its connection if it cannot parse a message, and starts to isolate that message.
    fn explained(&mut self, error: SourceError) -> SourceError {
        if !error.downcast_ref().is_some_and(is_unparsable) {
            return error;
        }
        let text = format!(
            "a message in the queue `{}` has a routing key, header name or text property that is not UTF-8, and cannot be read; a \
             quorum queue drops or dead-letters it at its delivery limit, and from any other queue you must remove it",
            self.queue
        );
        if !self.is_isolating.swap(true, Ordering::Relaxed) {
            self.gaps.push(Gap::new(&text, None));
        }
        text.into()
    }

    async fn count(&mut self) -> Result<Option<u64>, SourceError> {
        let queue = self.inspect().await?;
        if queue.message_count() == 0 {
            // The count leaves out messages that are on their way here. They arrive before a second answer does.
            self.inspect().await?;
        }
        self.collect()?;
        let held = self.prefetched.len() as u64 + self.returned - self.acknowledged;
        let lag = u64::from(queue.message_count()) + held;
        // The messages that other consumers hold can't be counted.
        Ok((lag > 0 || queue.consumer_count() == self.own_consumers()).then_some(lag))
    }

    async fn batch(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        let consumer = match &mut self.consumer {
            Some(consumer) => consumer,
            None => {
                let consumer = self.consume().await?;
                self.consumer.insert(consumer)
            }
        };
        if self.prefetched.is_empty() {
            let Ok(first) = timeout(TO_WAIT, consumer.next()).await else {
                self.is_isolating.store(false, Ordering::Relaxed);
                return self.keep_alive().await.map(|()| Vec::new());
            };
            self.push(first)?;
            if !self.is_narrow && self.prefetched.front().is_some_and(is_urgent) {
                sleep(TO_SETTLE).await;
            }
        }
        self.collect()?;
        self.check_alone().await?;
        let mut records = Vec::new();
        let mut bytes = 0;
        while let Some(delivery) = self
            .prefetched
            .pop_front_if(|next| records.len() < limit && bytes < BATCH_BYTES || is_urgent(next))
        {
            // Returned messages come first, so none is left.
            if !delivery.redelivered {
                self.is_isolating.store(false, Ordering::Relaxed);
            }
            bytes += delivery.data.len();
            self.returned = delivery.delivery_tag;
            records.push(record(delivery));
        }
        Ok(records)
    }
}

fn is_urgent(delivery: &Delivery) -> bool {
    earlier_deliveries(delivery).is_some_and(|deliveries| deliveries >= URGENT_DELIVERIES)
}

fn is_unparsable(error: &lapin::Error) -> bool {
    matches!(error.kind(), ErrorKind::ParsingError(_))
}

/// An unreadable message fails whichever call is running, and its error must stay recognizable.
fn described(error: lapin::Error, what: &str) -> SourceError {
    if is_unparsable(&error) {
        error.into()
    } else {
        format!("{what}: {error}").into()
    }
}

impl Reader for RabbitMqReader {
    async fn read(&mut self, limit: usize) -> Result<Vec<Record>, SourceError> {
        self.batch(limit)
            .await
            .map_err(|error| self.explained(error))
    }

    async fn ack(&mut self) -> Result<(), SourceError> {
        // The tag 0 would acknowledge all prefetched messages.
        if self.returned > self.acknowledged {
            // A consumer's prefetch count is fixed, so the next read starts another one. This one gets nothing more before the acknowledgement.
            let narrow = self
                .consumer
                .take_if(|_| self.is_narrow && !self.is_isolating.load(Ordering::Relaxed));
            if let Some(narrow) = &narrow {
                self.channel
                    .basic_cancel(narrow.tag(), BasicCancelOptions::default())
                    .await?;
            }
            self.channel
                .basic_ack(self.returned, BasicAckOptions { multiple: true })
                .await?;
            self.acknowledged = self.returned;
            if narrow.is_some() {
                self.is_narrow = false;
                sleep(TO_SETTLE).await;
            }
        }
        Ok(())
    }

    async fn keep_alive(&mut self) -> Result<(), SourceError> {
        self.collect().map_err(|error| self.explained(error))?;
        if self.channel.status().connected() {
            Ok(())
        } else {
            Err("the connection to RabbitMQ was lost".into())
        }
    }

    async fn lag(&mut self) -> Result<Option<u64>, SourceError> {
        self.count().await.map_err(|error| self.explained(error))
    }

    fn take_gaps(&mut self) -> Vec<Gap> {
        // A call may have failed only because the connection had ended. The consumer has the cause.
        if !self.channel.status().connected()
            && let Err(error) = self.collect()
        {
            self.explained(error);
        }
        std::mem::take(&mut self.gaps)
    }

    async fn close(&mut self) {
        // The connection may have failed already.
        let _ = self.connection.close(200, "OK".into()).await;
    }
}

impl fmt::Debug for RabbitMqReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RabbitMqReader")
            .field("queue", &self.queue)
            .finish_non_exhaustive()
    }
}
