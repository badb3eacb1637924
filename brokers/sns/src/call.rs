//! Sends messages in batch API calls, and reports the outcome of each message.

use std::sync::Arc;

use outbox::{HandlerError, sink::Outgoing};

use crate::entry::{Entry, TIMEOUT, calls};

const NO_RESPONSE: &str = "AWS did not respond in time; check the network, including proxies, security groups and VPC endpoints";

/// The part of a sink that is the same for SNS and SQS.
#[derive(Clone)]
pub(crate) struct Sender {
    destination: Arc<dyn Fn(&str) -> String + Send + Sync>,
}

/// The differences between SNS and SQS.
pub(crate) trait Service: Sync {
    /// Maximum total size of the entries in one call. A larger entry is sent alone, and the service decides whether to accept it.
    const CALL_BYTES: usize;

    /// The names that the filters of subscriptions use, if the service has filters.
    fn filtered(&self) -> Option<&[String]>;

    /// Sends the entries in one call. Each entry's id is its index.
    fn send(
        &self,
        destination: &str,
        call: &[Entry<'_>],
    ) -> impl Future<Output = Result<Answer, Failure>> + Send;
}

/// The response to a call. An entry that is in neither list is treated as not delivered.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// The ids of the entries that the service accepted.
    pub(crate) taken: Vec<String>,
    pub(crate) refused: Vec<Refused>,
}

/// An entry that the service rejected.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(crate) id: String,
    pub(crate) code: String,
    pub(crate) text: Option<String>,
    pub(crate) senders_fault: bool,
}

/// Why a call, or one of its entries, failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Unavailable(String),
    /// The service may have accepted the message, or it reported a failure without a clear cause.
    Silence(String),
    /// The service rejected the contents of an entry.
    Refused(String),
}

// The two SDKs have types with the same methods, but no trait in common, so the conversions are macros.

/// Converts a call's entries to an SDK's type, whose builder sets the body with the method `$body`.
macro_rules! sdk_entries {
    ($call:expr, $Entry:ty, $Attribute:ty, $body:ident) => {{
        let mut entries = Vec::new();
        for (n, entry) in $call.iter().enumerate() {
            let mut built = <$Entry>::builder().id(n.to_string()).$body(entry.body());
            for (name, value) in &entry.attributes {
                let attribute = <$Attribute>::builder();
                let attribute = if value.is_binary {
                    attribute
                        .data_type("Binary")
                        .binary_value(value.text.as_bytes().into())
                } else {
                    attribute.data_type("String").string_value(&value.text)
                };
                built = built.message_attributes(name, attribute.build()?);
            }
            if let Some(group) = &entry.group {
                let id = entry.message.id().to_string();
                built = built.message_group_id(group).message_deduplication_id(id);
            }
            entries.push(built.build()?);
        }
        entries
    }};
}

/// Converts an SDK's response to an [`Answer`].
macro_rules! answer {
    ($response:expr) => {{
        let response = $response;
        // The id of an accepted entry is optional in SNS, and required in SQS.
        let taken = response.successful().iter().map(|done| done.id());
        let refused = response
            .failed()
            .iter()
            .map(|failed| $crate::call::Refused {
                id: failed.id().to_owned(),
                code: failed.code().to_owned(),
                text: failed.message().map(str::to_owned),
                senders_fault: failed.sender_fault(),
            });
        $crate::call::Answer {
            taken: taken.filter_map(Option::from).map(str::to_owned).collect(),
            refused: refused.collect(),
        }
    }};
}

pub(crate) use {answer, sdk_entries};

impl Sender {
    pub(crate) fn new(destination: impl Fn(&str) -> String + Send + Sync + 'static) -> Self {
        Self {
            destination: Arc::new(destination),
        }
    }

    pub(crate) fn destination(&self, topic: &str) -> String {
        (self.destination)(topic)
    }

    /// Sends messages of one topic, and reports the outcome of each.
    pub(crate) async fn deliver(&self, service: &impl Service, messages: Vec<Outgoing>) {
        if let Some(first) = messages.first() {
            let destination = self.destination(first.topic());
            send(service, &destination, messages).await;
        }
    }
}

impl Answer {
    /// Reports the outcome of the entry `id`, like [`Failure::report`].
    fn report<'s>(&self, id: &str, entry: Entry<'s>) -> Option<Entry<'s>> {
        if self.taken.iter().any(|taken| taken == id) {
            entry.message.ack();
            return None;
        }
        // Dropping the message counts as a failed attempt.
        let refused = self.refused.iter().find(|refused| refused.id == id)?;
        Failure::from(refused).report(entry)
    }
}

impl Failure {
    /// Reports the failure, or returns the entry if it is worth sending again with fewer attributes.
    fn report<'s>(&self, mut entry: Entry<'s>) -> Option<Entry<'s>> {
        match self {
            Self::Unavailable(why) => entry.message.unavailable(why),
            Self::Silence(why) => entry.message.unanswered(why),
            // A destination can have a lower `MaximumMessageSize`, whose refusal has no code of its own.
            Self::Refused(_) if entry.shrink() => return Some(entry),
            Self::Refused(why) => entry.message.fail(HandlerError::dead_letter(why.clone())),
        }
        None
    }
}

async fn send<S: Service>(service: &S, destination: &str, messages: Vec<Outgoing>) {
    let entry = |message| Entry::new(message, destination, S::CALL_BYTES, service.filtered());
    let mut waiting = calls(
        messages.into_iter().filter_map(entry).collect(),
        S::CALL_BYTES,
    );
    while let Some(call) = waiting.pop() {
        let Ok(sent) = tokio::time::timeout(TIMEOUT, service.send(destination, &call)).await else {
            // The remaining calls would each wait just as long.
            let unsent = waiting.into_iter().flatten();
            unsent.for_each(|entry| entry.message.unavailable(NO_RESPONSE));
            return call
                .into_iter()
                .for_each(|entry| entry.message.unanswered(NO_RESPONSE));
        };
        if matches!(sent, Err(Failure::Refused(_))) && call.len() > 1 {
            // One invalid entry fails the whole call, so resend each entry alone.
            waiting.extend(call.into_iter().map(|entry| vec![entry]));
            continue;
        }
        for (n, entry) in call.into_iter().enumerate() {
            let smaller = match &sent {
                Ok(answer) => answer.report(&n.to_string(), entry),
                Err(failure) => failure.report(entry),
            };
            waiting.extend(smaller.map(|entry| vec![entry]));
        }
    }
}
