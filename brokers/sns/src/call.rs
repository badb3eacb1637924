//! Sends messages in batch API calls, and reports the outcome of each message.

use outbox::{HandlerError, Outgoing};

use crate::entry::{Entry, TIMEOUT, calls};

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

impl Failure {
    fn report(&self, message: Outgoing) {
        match self {
            Self::Unavailable(why) => message.unavailable(why),
            Self::Silence(why) => message.unanswered(why),
            Self::Refused(why) => message.fail(HandlerError::dead_letter(why.clone())),
        }
    }
}

/// Sends messages of one topic, and reports the outcome of each.
pub(crate) async fn deliver<S: Service>(
    service: &S,
    destination: &str,
    messages: Vec<Outgoing>,
    always_topic: bool,
) {
    let entries = messages
        .into_iter()
        .map(|message| Entry::new(message, destination, S::CALL_BYTES, always_topic));
    let mut waiting = calls(entries.collect(), S::CALL_BYTES);
    while let Some(call) = waiting.pop() {
        let sent = tokio::time::timeout(TIMEOUT, service.send(destination, &call));
        let failure = match sent.await {
            Ok(Ok(answer)) => {
                tell(call, &answer);
                continue;
            }
            Ok(Err(failure)) => failure,
            Err(_) => Failure::Silence("AWS did not respond in time".to_owned()),
        };
        if matches!(failure, Failure::Refused(_)) && call.len() > 1 {
            // One invalid entry fails the whole call, so resend each entry alone.
            waiting.extend(call.into_iter().map(|entry| vec![entry]));
            continue;
        }
        for Entry { message, .. } in call {
            failure.report(message);
        }
    }
}

fn tell(call: Vec<Entry>, answer: &Answer) {
    for (n, Entry { message, .. }) in call.into_iter().enumerate() {
        let id = n.to_string();
        if answer.taken.contains(&id) {
            message.ack();
            continue;
        }
        let Some(refused) = answer.refused.iter().find(|refused| refused.id == id) else {
            // Dropping the message counts as a failed attempt.
            continue;
        };
        Failure::from(refused).report(message);
    }
}
