//! The sink for SNS topics.

use std::{fmt, sync::Arc};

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
    attributes::is_filterable,
    call::{Answer, Failure, Sender, Service, answer, sdk_entries},
    entry::Entry,
    subscriptions::{Subscriptions, is_unsubscribed},
};

/// A sink that sends messages to SNS topics. See the [crate documentation](crate). Cheap to clone.
#[derive(Clone)]
pub struct Sns {
    client: Client,
    sender: Sender,
    filtered: Arc<[String]>,
    subscriptions: Arc<Subscriptions>,
    allow_loss: bool,
}

impl Sns {
    /// Creates a sink that uses the given client. `arn` maps an outbox topic to the ARN of an SNS topic.
    ///
    /// `filtered_headers` lists the headers that the filter policies of subscriptions use, and is `&[]` if there are none. These headers
    /// get their attributes first. A message in which a filter [could not see](crate#filters) one of them is dead-lettered.
    ///
    /// ```
    /// # fn example(client: aws_sdk_sns::Client) {
    /// let sns = outbox_sns::Sns::new(client, &["tenant"], |topic| {
    ///     format!("arn:aws:sns:eu-central-1:123456789012:{}", topic.replace('.', "-"))
    /// });
    /// # }
    /// ```
    pub fn new(
        client: Client,
        filtered_headers: &[&str],
        arn: impl Fn(&str) -> String + Send + Sync + 'static,
    ) -> Self {
        Self {
            client,
            sender: Sender::new(arn),
            filtered: filtered_headers
                .iter()
                .map(|&name| name.to_owned())
                .collect(),
            subscriptions: Arc::default(),
            allow_loss: false,
        }
    }

    /// Sets whether messages are sent to an SNS topic that has no confirmed subscription, which discards them. Default: `false`, so
    /// they wait in the outbox until the topic has one, and the client needs the permission `sns:GetTopicAttributes`.
    ///
    /// ```
    /// # fn example(sns: outbox_sns::Sns) {
    /// let sns = sns.allow_loss(true);
    /// # }
    /// ```
    #[must_use]
    pub fn allow_loss(mut self, allow: bool) -> Self {
        self.allow_loss = allow;
        self
    }
}

impl Service for Sns {
    // The default of a topic's `MaximumMessageSize`.
    const CALL_BYTES: usize = 256 * 1024;

    fn filtered(&self) -> Option<&[String]> {
        Some(&self.filtered)
    }

    async fn send(&self, destination: &str, call: &[Entry<'_>]) -> Result<Answer, Failure> {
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
        if let Some(name) = self.filtered.iter().find(|name| !is_filterable(name)) {
            return Err(HandlerError::dead_letter(format!(
                "a subscription's filter cannot see a header named {name:?}; remove it from `filtered_headers`"
            )));
        }
        let arn = self.sender.destination(topic);
        if self.allow_loss {
            // The topic must still exist.
            return is_unsubscribed(&self.client, &arn).await.map(drop);
        }
        self.subscriptions.check(&self.client, &arn).await
    }

    async fn deliver(&self, messages: Vec<Outgoing>) {
        if let Some(first) = messages.first().filter(|_| !self.allow_loss) {
            let arn = self.sender.destination(first.topic());
            if let Err(why) = self.subscriptions.check(&self.client, &arn).await {
                return messages
                    .into_iter()
                    .for_each(|message| message.unavailable(&why));
            }
        }
        self.sender.deliver(self, messages).await;
    }
}

impl fmt::Debug for Sns {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sns").finish_non_exhaustive()
    }
}
