//! Sends messages in batch API calls, and reports the outcome of each message.

use outbox::{HandlerError, sink::Outgoing};

use crate::entry::{Entry, TIMEOUT, calls};

const NO_RESPONSE: &str = "AWS did not respond in time; check the network, including proxies, security groups and VPC endpoints";

/// The differences between SNS and SQS.
pub(crate) trait Service: Sync {
    /// Maximum total size of the entries in one call. A larger entry is sent alone, and the service decides whether to accept it.
    const CALL_BYTES: usize;

    /// Sends the entries in one call. Each entry's id is its index.
    fn send(
        &self,
        destination: &str,
        call: &[Entry],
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

impl Answer {
    /// Reports the outcome of the entry `id`, like [`Failure::report`].
    fn report(&self, id: &str, entry: Entry) -> Option<Entry> {
        if self.taken.iter().any(|taken| taken == id) {
            entry.ack();
            return None;
        }
        // Dropping the message counts as a failed attempt.
        let refused = self.refused.iter().find(|refused| refused.id == id)?;
        Failure::from(refused).report(entry)
    }
}

impl Failure {
    /// Reports the failure, or returns the entry if it is worth sending again with fewer attributes.
    fn report(&self, mut entry: Entry) -> Option<Entry> {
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

/// Sends messages of one topic, and reports the outcome of each.
pub(crate) async fn deliver<S: Service>(
    service: &S,
    destination: &str,
    messages: Vec<Outgoing>,
    always_topic: bool,
) {
    let entry = |message| Entry::new(message, destination, S::CALL_BYTES, always_topic);
    let mut waiting = calls(messages.into_iter().map(entry).collect(), S::CALL_BYTES);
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
