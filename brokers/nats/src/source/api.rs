//! The source's requests to the JetStream API.
//!
//! The client's own types for consumers show some settings only with features that would rule out older servers.

use std::{
    pin::pin,
    sync::atomic::Ordering,
    time::{Duration, SystemTime},
};

use async_nats::{
    connection::State,
    jetstream::{
        ErrorCode,
        consumer::SequenceInfo,
        response::Response,
        stream::{Info, RawMessage, RetentionPolicy},
    },
};
use outbox::source::SourceError;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::{sleep, timeout};

use super::NatsSource;
use crate::NOT_CONNECTED;

/// How often a waiting call checks whether the connection was lost, which the client does not report to its callers.
const TO_NOTICE: Duration = Duration::from_millis(100);

#[derive(Debug, Default, Deserialize)]
pub(super) struct Consumer {
    pub(super) config: Config,
    pub(super) delivered: Sequences,
    pub(super) ack_floor: Sequences,
    pub(super) num_ack_pending: u64,
    pub(super) num_pending: u64,
}

#[derive(Debug, Default, Deserialize)]
#[serde(from = "SequenceInfo")]
pub(super) struct Sequences {
    /// Counts deliveries, including redeliveries.
    pub(super) consumer_seq: u64,
    pub(super) stream_seq: u64,
    /// When the numbers last rose. The server forgets this when it restarts.
    pub(super) last_active: Option<SystemTime>,
}

impl From<SequenceInfo> for Sequences {
    fn from(info: SequenceInfo) -> Self {
        Self {
            consumer_seq: info.consumer_sequence,
            stream_seq: info.stream_sequence,
            last_active: info.last_active.map(Into::into),
        }
    }
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct Config {
    pub(super) ack_policy: String,
    deliver_policy: String,
    deliver_subject: String,
    filter_subject: String,
    filter_subjects: Vec<String>,
    headers_only: bool,
    max_deliver: i64,
    /// Limits on a pull. They are 0 or negative if there is none.
    max_ack_pending: i64,
    max_batch: i64,
    max_bytes: i64,
    max_expires: i64,
}

impl Consumer {
    /// All messages up to this sequence number are acknowledged.
    pub(super) fn acknowledged(&self) -> u64 {
        match self.num_ack_pending {
            0 => self.delivered.stream_seq,
            _ => self.ack_floor.stream_seq,
        }
    }
}

impl Config {
    /// Lowers the messages, the bytes and the wait of a pull to what the consumer allows. Beyond `max_ack_pending`, the server would
    /// not end the batch until the wait is over.
    pub(super) fn limit(
        &self,
        messages: usize,
        bytes: usize,
        wait: Duration,
    ) -> (usize, usize, Duration) {
        let limit = |limit: i64| {
            usize::try_from(limit)
                .ok()
                .filter(|limit| *limit > 0)
                .unwrap_or(usize::MAX)
        };
        (
            messages
                .min(limit(self.max_batch))
                .min(limit(self.max_ack_pending)),
            bytes.min(limit(self.max_bytes)),
            wait.min(Duration::from_nanos(limit(self.max_expires) as u64)),
        )
    }
}

impl NatsSource {
    /// Gives a client that is connecting a second to finish.
    pub(super) async fn connected(&self) -> Result<(), SourceError> {
        for _ in 0..50 {
            if self.connection().is_some() {
                return Ok(());
            }
            sleep(Duration::from_millis(20)).await;
        }
        Err(NOT_CONNECTED.into())
    }

    /// A number that identifies the client's current connection.
    pub(super) fn connection(&self) -> Option<u64> {
        let is_connected = self.client.connection_state() == State::Connected;
        is_connected.then(|| self.client.statistics().connects.load(Ordering::Relaxed))
    }

    /// Runs a call to the server. Returns `None` if the connection is lost first, because no answer will then arrive.
    pub(super) async fn while_connected<T>(&self, call: impl Future<Output = T>) -> Option<T> {
        let connection = self.connection()?;
        let mut call = pin!(call);
        while self.connection()? == connection {
            if let Ok(answer) = timeout(TO_NOTICE, &mut call).await {
                return Some(answer);
            }
        }
        None
    }

    pub(super) async fn request(
        &self,
        subject: &str,
        body: String,
    ) -> Result<async_nats::Message, SourceError> {
        let request = self.client.request(subject.to_owned(), body.into());
        let answer = self.while_connected(request).await.ok_or(NOT_CONNECTED)?;
        Ok(answer.map_err(|error| format!("the request to `{subject}` failed: {error}"))?)
    }

    /// Returns `None` if the server answers with the error `missing`.
    async fn api<T: DeserializeOwned>(
        &self,
        call: String,
        body: Value,
        missing: ErrorCode,
    ) -> Result<Option<T>, SourceError> {
        let answer = self
            .request(&format!("$JS.API.{call}"), body.to_string())
            .await?;
        match serde_json::from_slice(&answer.payload)? {
            Response::Ok(found) => Ok(Some(found)),
            Response::Err { error } if error.error_code() == missing => Ok(None),
            Response::Err { error } => Err(format!("NATS refused `{call}`: {error}").into()),
        }
    }

    /// The names become parts of subjects.
    pub(super) fn check_names(&self) -> Result<(), SourceError> {
        let is_forbidden = |c: char| c.is_whitespace() || c.is_control() || ".*>/\\".contains(c);
        for name in [&self.stream, &self.consumer] {
            if name.is_empty() || name.contains(is_forbidden) {
                return Err(format!("{name:?} is not a valid name for a stream or a consumer; use letters, digits, `-` and `_`").into());
            }
        }
        Ok(())
    }

    pub(super) async fn stream_info(&self) -> Result<Info, SourceError> {
        let call = format!("STREAM.INFO.{}", self.stream);
        let info = self
            .api(call, json!({}), ErrorCode::STREAM_NOT_FOUND)
            .await?;
        info.ok_or_else(|| self.no_stream())
    }

    fn no_stream(&self) -> SourceError {
        format!("the stream `{}` does not exist; create it", self.stream).into()
    }

    pub(super) async fn consumer_info(&self) -> Result<Option<Consumer>, SourceError> {
        let call = format!("CONSUMER.INFO.{}.{}", self.stream, self.consumer);
        self.api(call, json!({}), ErrorCode::CONSUMER_NOT_FOUND)
            .await
    }

    pub(super) async fn create_consumer(
        &self,
        retention: RetentionPolicy,
        after: u64,
    ) -> Result<Consumer, SourceError> {
        let mut config = json!({
            "durable_name": self.consumer,
            "filter_subject": self.filter,
            "deliver_policy": "all",
            // A work queue does not allow one acknowledgement for a whole batch.
            "ack_policy": if retention == RetentionPolicy::WorkQueue { "explicit" } else { "all" },
            "max_ack_pending": -1,
        });
        // The other kinds of stream keep older messages until they are acknowledged.
        if retention == RetentionPolicy::Limits && after > 0 {
            config["deliver_policy"] = json!("by_start_sequence");
            config["opt_start_seq"] = json!(after + 1);
        }
        let call = format!("CONSUMER.DURABLE.CREATE.{}.{}", self.stream, self.consumer);
        let body = json!({ "stream_name": self.stream, "config": config });
        let created = self.api(call, body, ErrorCode::STREAM_NOT_FOUND).await?;
        created.ok_or_else(|| self.no_stream())
    }

    pub(super) fn check_consumer(&self, config: &Config) -> Result<(), SourceError> {
        let filter = config.filter_subjects.join(" ") + &config.filter_subject;
        let problem = if !config.deliver_subject.is_empty() {
            "is a push consumer"
        } else if !["all", "explicit"].contains(&&*config.ack_policy) {
            "needs the `ack_policy` `all` or `explicit`"
        } else if config.max_deliver > 0 {
            "gives up on messages because it has `max_deliver`"
        } else if config.deliver_policy == "last_per_subject" {
            "skips messages because its `deliver_policy` is `last_per_subject`"
        } else if config.headers_only {
            "omits payloads because it has `headers_only`"
        } else if filter != self.filter {
            &format!(
                "has the filter {filter:?}, but the source has {:?}",
                self.filter
            )
        } else {
            return Ok(());
        };
        Err(format!("the consumer `{}` {problem}; change the consumer, or give the source another consumer name", self.consumer).into())
    }

    pub(super) async fn message_at(
        &self,
        sequence: u64,
    ) -> Result<Option<RawMessage>, SourceError> {
        self.message(json!({ "seq": sequence })).await
    }

    /// The next message that matches the filter.
    pub(super) async fn message_after(
        &self,
        sequence: u64,
    ) -> Result<Option<RawMessage>, SourceError> {
        let filter = if self.filter.is_empty() {
            ">"
        } else {
            &self.filter
        };
        self.message(json!({ "seq": sequence + 1, "next_by_subj": filter }))
            .await
    }

    async fn message(&self, query: Value) -> Result<Option<RawMessage>, SourceError> {
        #[derive(Deserialize)]
        struct Found {
            message: RawMessage,
        }
        let call = format!("STREAM.MSG.GET.{}", self.stream);
        let found = self
            .api::<Found>(call, query, ErrorCode::NO_MESSAGE_FOUND)
            .await?;
        Ok(found.map(|found| found.message))
    }
}
