//! The API calls of the source.

use std::{collections::HashMap, error::Error, iter, time::Duration};

use aws_sdk_sqs::{
    Client,
    error::ProvideErrorMetadata,
    types::{
        ChangeMessageVisibilityBatchRequestEntry, DeleteMessageBatchRequestEntry, Message,
        MessageSystemAttributeName, QueueAttributeName,
    },
};
use futures_util::future::try_join_all;
use outbox::source::SourceError;
use serde_json::Value;

use crate::BATCH;

/// Timeout for one call, including a long poll. The two rounds of a read fit into the 30 s after which the relay cancels it.
const TIMEOUT: Duration = Duration::from_secs(14);

/// The error codes for a receipt handle whose visibility timeout has passed.
const EXPIRED: [&str; 3] = [
    "ReceiptHandleIsInvalid",
    "InvalidParameterValue",
    "MessageNotInflight",
];

#[derive(Clone)]
pub(super) struct Queue {
    client: Client,
    url: String,
}

impl Queue {
    pub(super) fn new(client: Client, url: String) -> Self {
        Self { client, url }
    }

    pub(super) fn name(&self) -> &str {
        self.url
            .rsplit('/')
            .find(|part| !part.is_empty())
            .unwrap_or_default()
    }

    pub(super) fn is_fifo(&self) -> bool {
        self.name().ends_with(".fifo")
    }

    /// Receives up to `limit` messages, but no more than [`BATCH`].
    pub(super) async fn receive(
        &self,
        limit: usize,
        wait: Duration,
        visibility: Duration,
    ) -> Result<Vec<Message>, SourceError> {
        let request = self
            .client
            .receive_message()
            .queue_url(&self.url)
            .max_number_of_messages(limit.min(BATCH).try_into()?)
            .wait_time_seconds(wait.as_secs().try_into()?)
            .visibility_timeout(visibility.as_secs().try_into()?)
            .message_attribute_names("All")
            .message_system_attribute_names(MessageSystemAttributeName::MessageGroupId);
        let answer = self.call("ReceiveMessage", request.send()).await?;
        Ok(answer.messages.unwrap_or_default())
    }

    /// An expired receipt is no error: the message arrives again, and the relay drops it as a duplicate.
    pub(super) async fn delete(&self, receipts: &[String]) -> Result<(), SourceError> {
        let mut calls = Vec::new();
        for receipts in receipts.chunks(BATCH) {
            let mut request = self.client.delete_message_batch().queue_url(&self.url);
            for (n, receipt) in receipts.iter().enumerate() {
                let entry = DeleteMessageBatchRequestEntry::builder().id(n.to_string());
                request = request.entries(entry.receipt_handle(receipt).build()?);
            }
            calls.push(self.call("DeleteMessage", request.send()));
        }
        let answers = try_join_all(calls).await?;
        let mut failed = answers.iter().flat_map(|answer| answer.failed());
        match failed.find(|failed| !EXPIRED.iter().any(|code| failed.code().contains(code))) {
            Some(failed) => Err(self.error("DeleteMessage", failed.code())),
            None => Ok(()),
        }
    }

    /// Hides messages for this long from now. Failed entries are ignored, because they cause at most a duplicate.
    pub(super) async fn hide(
        &self,
        receipts: &[String],
        duration: Duration,
    ) -> Result<(), SourceError> {
        let mut calls = Vec::new();
        for receipts in receipts.chunks(BATCH) {
            let mut request = self
                .client
                .change_message_visibility_batch()
                .queue_url(&self.url);
            for (n, receipt) in receipts.iter().enumerate() {
                let entry = ChangeMessageVisibilityBatchRequestEntry::builder()
                    .id(n.to_string())
                    .receipt_handle(receipt)
                    .visibility_timeout(duration.as_secs().try_into()?);
                request = request.entries(entry.build()?);
            }
            calls.push(self.call("ChangeMessageVisibility", request.send()));
        }
        try_join_all(calls).await.map(drop)
    }

    /// The approximate number of messages, including delayed ones and those in flight.
    pub(super) async fn count(&self) -> Result<u64, SourceError> {
        let names = [
            QueueAttributeName::ApproximateNumberOfMessages,
            QueueAttributeName::ApproximateNumberOfMessagesNotVisible,
            QueueAttributeName::ApproximateNumberOfMessagesDelayed,
        ];
        let attributes = self.attributes(&names).await?;
        let counts = names
            .iter()
            .map(|name| attributes.get(name)?.parse::<u64>().ok());
        counts
            .sum::<Option<u64>>()
            .ok_or_else(|| self.error("GetQueueAttributes", "a count is missing"))
    }

    /// The `maxReceiveCount` of the queue's redrive policy, if it has one.
    pub(super) async fn max_receives(&self) -> Result<Option<u64>, SourceError> {
        let attributes = self
            .attributes(&[QueueAttributeName::RedrivePolicy])
            .await?;
        Ok(attributes
            .get(&QueueAttributeName::RedrivePolicy)
            .and_then(|policy| {
                let count = &serde_json::from_str::<Value>(policy).ok()?["maxReceiveCount"];
                count.as_u64().or_else(|| count.as_str()?.parse().ok())
            }))
    }

    async fn attributes(
        &self,
        names: &[QueueAttributeName],
    ) -> Result<HashMap<QueueAttributeName, String>, SourceError> {
        let request = self.client.get_queue_attributes().queue_url(&self.url);
        let request = request.set_attribute_names(Some(names.to_vec()));
        let answer = self.call("GetQueueAttributes", request.send()).await?;
        Ok(answer.attributes.unwrap_or_default())
    }

    /// Boxes the call, because the SDK's futures are large. The SDK's full error text is not used, because it quotes the response,
    /// which can contain payloads.
    fn call<T, E: ProvideErrorMetadata + Error>(
        &self,
        action: &'static str,
        call: impl Future<Output = Result<T, E>>,
    ) -> impl Future<Output = Result<T, SourceError>> {
        let call = Box::pin(call);
        async move {
            let why = match tokio::time::timeout(TIMEOUT, call).await {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(error)) => match error.code() {
                    Some(code) => format!("{code}: {}", error.message().unwrap_or_default()),
                    None => iter::successors(error.source(), |&cause| cause.source())
                        .fold(error.to_string(), |text, cause| format!("{text}: {cause}")),
                },
                Err(_) => "AWS did not respond in time".to_owned(),
            };
            Err(self.error(action, &why))
        }
    }

    fn error(&self, action: &str, why: &str) -> SourceError {
        format!("{action} failed for the SQS queue `{}`: {why}", self.name()).into()
    }
}
