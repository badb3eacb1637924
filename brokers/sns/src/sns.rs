//! The sink for SNS topics.

use std::{fmt, sync::Arc};

use aws_sdk_sns::{
    Client,
    error::BuildError,
    types::{MessageAttributeValue, PublishBatchRequestEntry},
};
use outbox::{
    HandlerError,
    sink::{Breaker, Outgoing, SendsBytes, Sink},
};

use crate::{
    BATCH, BROKER,
    call::{self, Answer, Failure, Refused, Service},
    check::check,
    entry::Entry,
};

/// A sink that sends messages to SNS topics. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Sns {
    client: Client,
    arn: Arc<dyn Fn(&str) -> String + Send + Sync>,
    always_send_topic: bool,
    breaker: Breaker,
}

impl Sns {
    /// Creates a sink that uses the given client. `arn` maps an outbox topic to the ARN of an SNS topic.
    ///
    /// ```
    /// # fn example(client: aws_sdk_sns::Client) {
    /// let sns = outbox_sns::Sns::new(client, |topic| {
    ///     format!("arn:aws:sns:eu-central-1:123456789012:{}", topic.replace('.', "-"))
    /// });
    /// # }
    /// ```
    pub fn new(client: Client, arn: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        Self {
            client,
            arn: Arc::new(arn),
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

fn entry(n: usize, entry: &Entry) -> Result<PublishBatchRequestEntry, BuildError> {
    let mut built = PublishBatchRequestEntry::builder()
        .id(n.to_string())
        .message(entry.body());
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

impl Service for Sns {
    // The default of a topic's `MaximumMessageSize`.
    const CALL_BYTES: usize = 256 * 1024;

    async fn send(&self, destination: &str, call: &[Entry]) -> Result<Answer, Failure> {
        let entries = call.iter().enumerate().map(|(n, of)| entry(n, of));
        let request = self
            .client
            .publish_batch()
            .topic_arn(destination)
            .set_publish_batch_request_entries(Some(entries.collect::<Result<_, _>>()?));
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
                .filter_map(|done| done.id().map(str::to_owned))
                .collect(),
            refused: refused.collect(),
        })
    }
}

impl SendsBytes for Sns {}

impl Sink for Sns {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    fn destination(&self, topic: &str) -> String {
        (self.arn)(topic)
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let arn = (self.arn)(topic);
        let asked = self.client.get_topic_attributes().topic_arn(&arn).send();
        check(format!("the SNS topic `{arn}`"), asked, |error| {
            error.is_not_found_exception() || error.is_invalid_parameter_exception()
        })
        .await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        if let Some(first) = messages.first() {
            let destination = (self.arn)(first.topic());
            let send =
                |messages| call::deliver(self, &destination, messages, self.always_send_topic);
            self.breaker.deliver(messages, send).await;
        }
    }
}

impl fmt::Debug for Sns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sns").finish_non_exhaustive()
    }
}
