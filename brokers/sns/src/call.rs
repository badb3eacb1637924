//! One call for several messages, and an answer for each.

use outbox::{HandlerError, Outgoing};

use crate::entry::{Entry, TIMEOUT, calls};

/// What SNS and SQS differ in.
pub(crate) trait Service: Sync {
    /// The most bytes of one call.
    const LIMIT: usize;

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

/// Why a whole call failed.
#[derive(Debug)]
pub(crate) enum Failure {
    Unavailable(String),
    /// It may have done its work.
    Silence(String),
    /// By what an entry contains.
    Refused(String),
}

/// Hands on messages of one topic, and answers for each.
pub(crate) async fn deliver<S: Service>(service: &S, destination: &str, messages: Vec<Outgoing>) {
    let entries = messages
        .into_iter()
        .map(|message| Entry::new(message, destination));
    let mut waiting = calls(entries.collect(), S::LIMIT);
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
            match &failure {
                Failure::Unavailable(why) => message.unavailable(why),
                Failure::Silence(why) => message.unanswered(why),
                Failure::Refused(why) => message.fail(HandlerError::dead_letter(why.clone())),
            }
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
        let text = refused.text.as_deref().unwrap_or_default();
        let why = format!("{}: {text}", refused.code);
        if refused.code.to_ascii_lowercase().contains("throttl") {
            message.unavailable(why);
        } else if refused.senders_fault {
            message.fail(HandlerError::dead_letter(why));
        } else {
            message.unanswered(why);
        }
    }
}
