//! The sink for SNS topics.

use std::fmt;

use aws_sdk_sns::{
    Client,
    types::{MessageAttributeValue, PublishBatchRequestEntry},
};
use outbox::{
    HandlerError,
    sink::{Outgoing, SendsBytes, Sink},
};

use crate::{
    BATCH, BROKER,
    call::{Answer, Failure, Sender, Service, answer, sdk_entries},
    check::check,
    entry::Entry,
};

/// A sink that sends messages to SNS topics. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Sns {
    client: Client,
    sender: Sender,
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
            sender: Sender::new(arn),
        }
    }

    /// Sets whether the attribute `outbox-topic` is sent even if the headers then have to share one attribute. Turn it on if an
    /// [`SqsSource`](crate::SqsSource) receives the messages. Default: `false`, because a filter may depend on a header's attribute.
    #[must_use]
    pub fn always_send_topic(mut self, always: bool) -> Self {
        self.sender.always_send_topic = always;
        self
    }
}

impl Service for Sns {
    // The default of a topic's `MaximumMessageSize`.
    const CALL_BYTES: usize = 256 * 1024;

    async fn send(&self, destination: &str, call: &[Entry]) -> Result<Answer, Failure> {
        let entries = sdk_entries!(
            call,
            PublishBatchRequestEntry,
            MessageAttributeValue,
            message
        );
        let request = self
            .client
            .publish_batch()
            .topic_arn(destination)
            .set_publish_batch_request_entries(Some(entries));
        Ok(answer!(request.send().await?))
    }
}

impl SendsBytes for Sns {}

impl Sink for Sns {
    const BROKER: &'static str = BROKER;

    fn batch(&self) -> usize {
        BATCH
    }

    fn destination(&self, topic: &str) -> String {
        self.sender.destination(topic)
    }

    async fn check(&self, topic: &str) -> Result<(), HandlerError> {
        let arn = self.sender.destination(topic);
        let asked = self.client.get_topic_attributes().topic_arn(&arn).send();
        check(format!("the SNS topic `{arn}`"), asked, |error| {
            error.is_not_found_exception() || error.is_invalid_parameter_exception()
        })
        .await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        self.sender.deliver(self, messages).await;
    }
}

impl fmt::Debug for Sns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sns").finish_non_exhaustive()
    }
}
