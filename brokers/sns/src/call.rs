//! One call for several messages, and an answer for each.

use outbox::{HandlerError, Outgoing};

use crate::entry::{Entry, TIMEOUT, calls};

/// What SNS and SQS differ in.
pub(crate) trait Service: Sync {
    /// The size up to which entries share a call. A larger entry is sent alone, and the service decides.
    const CALL_BYTES: usize;

    /// Sends these entries, whose ids are their places.
    fn send(
        &self,
        destination: &str,
        call: &[Entry],
    ) -> impl Future<Output = Result<Answer, Failure>> + Send;
}

/// The answer to a call. An entry in neither list was not delivered, as far as anybody knows.
#[derive(Debug, Default)]
pub(crate) struct Answer {
    /// The ids of entries that the service has.
    pub(crate) taken: Vec<String>,
    pub(crate) refused: Vec<Refused>,
}

/// An entry that the service does not have.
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
    /// The service may have the message, or did not say whose fault it is that it does not.
    Silence(String),
    /// By what an entry contains.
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

/// Hands on messages of one topic, and answers for each.
pub(crate) async fn deliver<S: Service>(service: &S, destination: &str, messages: Vec<Outgoing>) {
    let entries = messages
        .into_iter()
        .map(|message| Entry::new(message, destination, S::CALL_BYTES));
    let mut waiting = calls(entries.collect(), S::CALL_BYTES);
    while let Some(call) = waiting.pop() {
        let sent = tokio::time::timeout(TIMEOUT, service.send(destination, &call));
        let failure = match sent.await {
            Ok(Ok(answer)) => {
                tell(call, &answer);
                continue;
            }
            Ok(Err(failure)) => failure,
            Err(_) => Failure::Silence("no answer in time".to_owned()),
        };
        if matches!(failure, Failure::Refused(_)) && call.len() > 1 {
            // One bad entry makes a whole call fail: each is sent alone.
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
            // Dropped: a failed attempt.
            continue;
        };
        Failure::from(refused).report(message);
    }
}
