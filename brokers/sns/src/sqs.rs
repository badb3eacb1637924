//! The sink for SQS queues.

use std::{fmt, sync::Arc};

use aws_sdk_sqs::{
    Client,
    error::BuildError,
    types::{MessageAttributeValue, SendMessageBatchRequestEntry},
};
use outbox::{
    HandlerError,
    sink::{Breaker, Outgoing, SendsBytes, Sink},
};

use crate::{
    BATCH, BROKER,
    call::{self, Answer, Failure, Refused, Service},
    check::check,
    entry::{Entry, LARGEST},
};

/// A sink that sends messages to SQS queues. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Sqs {
    client: Client,
    url: Arc<dyn Fn(&str) -> String + Send + Sync>,
    always_send_topic: bool,
    breaker: Breaker,
}

impl Sqs {
    /// Creates a sink that uses the given client. `url` maps an outbox topic to the URL of an SQS queue.
    ///
    /// ```
    /// # fn example(client: aws_sdk_sqs::Client) {
    /// let sqs = outbox_sns::Sqs::new(client, |topic| {
    ///     format!("https://sqs.eu-central-1.amazonaws.com/123456789012/{}", topic.replace('.', "-"))
    /// });
    /// # }
    /// ```
    pub fn new(client: Client, url: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        Self {
            client,
            url: Arc::new(url),
            always_send_topic: false,
            breaker: Breaker::default(),
        }
    }

    /// Sets whether the attribute `outbox-topic` is sent even if the headers then have to share one attribute. Turn it on if an
    /// [`SqsSource`](crate::SqsSource) receives the messages. Default: `false`, because a filter may depend on a header's attribute.
    #[must_use]
    pub fn always_send_topic(mut self, always: bool) -> Self {
        self.always_send_topic = always;
        self
    }
}

fn entry(n: usize, entry: &Entry) -> Result<SendMessageBatchRequestEntry, BuildError> {
    let mut built = SendMessageBatchRequestEntry::builder()
        .id(n.to_string())
        .message_body(entry.body());
    for (name, value) in &entry.attributes {
        let value = MessageAttributeValue::builder()
            .data_type("String")
            .string_value(value);
        built = built.message_attributes(name, value.build()?);
    }
    if let Some(group) = &entry.group {
        let id = entry.message.id().to_string();
        built = built.message_group_id(group).message_deduplication_id(id);
    }
    built.build()
}

impl Service for Sqs {
    const CALL_BYTES: usize = LARGEST;

    async fn send(&self, destination: &str, call: &[Entry]) -> Result<Answer, Failure> {
        let entries = call.iter().enumerate().map(|(n, of)| entry(n, of));
        let request = self
            .client
            .send_message_batch()
            .queue_url(destination)
            .set_entries(Some(entries.collect::<Result<_, _>>()?));
        let answer = request.send().await?;
        let refused = answer.failed().iter().map(|failed| Refused {
            id: failed.id().to_owned(),
            code: failed.code().to_owned(),
            text: failed.message().map(str::to_owned),
            senders_fault: failed.sender_fault(),
        });
        Ok(Answer {
            taken: answer
                .successful()
                .iter()
                .map(|done| done.id().to_owned())
                .collect(),
            refused: refused.collect(),
        })
    }
}

impl SendsBytes for Sqs {}

impl Sink for Sqs {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    fn destination(&self, topic: &str) -> String {
        (self.url)(topic)
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let url = (self.url)(topic);
        let asked = self.client.get_queue_attributes().queue_url(&url).send();
        check(format!("the SQS queue `{url}`"), asked, |error| {
            error.is_queue_does_not_exist() || error.is_invalid_address()
        })
        .await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        if let Some(first) = messages.first() {
            let destination = (self.url)(first.topic());
            let send =
                |messages| call::deliver(self, &destination, messages, self.always_send_topic);
            self.breaker.deliver(messages, send).await;
        }
    }
}

impl fmt::Debug for Sqs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sqs").finish_non_exhaustive()
    }
}
