//! Holds messages back from a stream that would acknowledge and discard them.
//!
//! A stream with interest retention keeps a message only for the consumers that exist when it arrives. The sink sends nothing to a subject
//! before it has a first answer, and repeats the question while it sends.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_nats::jetstream::{
    Context, ErrorCode, context::RequestErrorKind, response::Response, stream::RetentionPolicy,
};
use outbox::HandlerError;
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::{
    NOT_CONNECTED, TO_ACKNOWLEDGE,
    question::{self, Unanswered, is_connected},
    subject::{matches, transformed},
};

/// How long messages wait for a repeated question, before the last answer is used.
const PATIENCE: Duration = Duration::from_secs(1);

/// How long the sink sends to a subject before it asks again.
const TRUSTED_FOR: Duration = Duration::from_secs(30);

const NO_JETSTREAM: [ErrorCode; 2] = [
    ErrorCode::JETSTREAM_NOT_ENABLED,
    ErrorCode::JETSTREAM_NOT_ENABLED_FOR_ACCOUNT,
];

/// The last answer about each subject. A call holds the subject's lock while it asks, so that no other call sends meanwhile.
#[derive(Default)]
pub(crate) struct Interest(Mutex<HashMap<String, Arc<tokio::sync::Mutex<Option<Known>>>>>);

struct Known {
    answer: Answer,
    /// When the sink last asked, with or without success.
    asked_at: Instant,
}

enum Answer {
    Kept,
    /// This stream has no durable consumer for the subject.
    Discarded(String),
    /// The account has no stream for the subject. Either the subject is imported, or no message will be acknowledged.
    NoStream,
}

#[derive(Deserialize)]
struct Names {
    streams: Option<Vec<String>>,
}

/// The client's own types have some of the following fields only with a feature that would rule out older servers.
#[derive(Deserialize)]
struct Info<C> {
    config: C,
}

#[derive(Deserialize)]
struct Stream {
    retention: RetentionPolicy,
    subject_transform: Option<Transform>,
}

#[derive(Deserialize)]
struct Transform {
    #[serde(default)]
    src: String,
    dest: String,
}

#[derive(Deserialize)]
struct Page {
    total: usize,
    consumers: Option<Vec<Info<Consumer>>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Consumer {
    durable_name: String,
    filter_subject: String,
    filter_subjects: Vec<String>,
}

impl Interest {
    /// Fails if the subject's messages have to wait. Only a denial of the first question is not `unavailable`.
    pub(crate) async fn check(
        &self,
        jetstream: &Context,
        subject: &str,
    ) -> Result<(), HandlerError> {
        let known = {
            // No code panics while holding this lock.
            let mut subjects = self.0.lock();
            Arc::clone(subjects.entry(subject.to_owned()).or_default())
        };
        // The limit includes the wait for the lock, so that the calls of one subject do not add up their waits during an outage.
        let checked = timeout(TO_ACKNOWLEDGE, async {
            refresh(&mut *known.lock().await, jetstream, subject).await
        });
        checked.await.unwrap_or_else(|_| {
            Err(HandlerError::unavailable(if is_connected(&jetstream.client()) {
                format!(
                    "NATS did not say within {TO_ACKNOWLEDGE:?} whether it keeps the messages of `{subject}`; usually the server is \
                     frozen, or the user may not subscribe to its inbox (`_INBOX.>` by default)"
                )
            } else {
                NOT_CONNECTED.to_owned()
            }))
        })
    }
}

async fn refresh(
    known: &mut Option<Known>,
    jetstream: &Context,
    subject: &str,
) -> Result<(), HandlerError> {
    let known = match known {
        // The client would send the messages to an unexamined stream as soon as it connects.
        None if !is_connected(&jetstream.client()) => {
            return Err(HandlerError::unavailable(NOT_CONNECTED));
        }
        None => known.insert(Known {
            answer: ask(jetstream, subject).await.map_err(refusal)?,
            asked_at: Instant::now(),
        }),
        Some(last) => {
            if !matches!(last.answer, Answer::Kept) || last.asked_at.elapsed() >= TRUSTED_FOR {
                last.asked_at = Instant::now();
                // A denial, a timeout or an error keeps the last answer. Waiting messages lose nothing by a longer wait for it.
                let patience = match last.answer {
                    Answer::Discarded(_) => TO_ACKNOWLEDGE / 2,
                    Answer::Kept | Answer::NoStream => PATIENCE,
                };
                if let Ok(Ok(answer)) = timeout(patience, ask(jetstream, subject)).await {
                    last.answer = answer;
                }
            }
            last
        }
    };
    match &known.answer {
        Answer::Discarded(stream) => Err(HandlerError::unavailable(format!(
            "the stream `{stream}` has interest retention and no consumer for `{subject}` that is durable, so it would discard the \
             messages; create one, or set `allow_loss` to true to accept the loss"
        ))),
        Answer::Kept | Answer::NoStream => Ok(()),
    }
}

pub(crate) fn refusal(unanswered: Unanswered) -> HandlerError {
    match unanswered {
        Unanswered::Denied(call) => HandlerError::dead_letter(format!(
            "NATS ignores requests to `{call}`, so the sink cannot see whether the stream keeps messages; let the user publish to \
             `STREAM.NAMES`, `STREAM.INFO.*` and `CONSUMER.LIST.*` under `$JS.API`, or set `allow_loss` to true to send without that check"
        )),
        Unanswered::Failed(why) => HandlerError::unavailable(why),
    }
}

async fn ask(jetstream: &Context, subject: &str) -> Result<Answer, Unanswered> {
    let names: Option<Names> =
        call(jetstream, "STREAM.NAMES", json!({ "subject": subject })).await?;
    let Some(name) = names.and_then(|names| names.streams?.pop()) else {
        return Ok(Answer::NoStream);
    };
    let gone = || Unanswered::Failed(format!("JetStream has stopped serving the stream `{name}`"));
    let stream = call(jetstream, &format!("STREAM.INFO.{name}"), json!({})).await?;
    let Info::<Stream> { config } = stream.ok_or_else(gone)?;
    if config.retention != RetentionPolicy::Interest {
        return Ok(Answer::Kept);
    }
    let stored = match config.subject_transform {
        Some(Transform { src, dest }) => transformed(subject, &src, &dest),
        None => Some(subject.to_owned()),
    };
    let list = format!("CONSUMER.LIST.{name}");
    let mut offset = 0;
    loop {
        let page = call(jetstream, &list, json!({ "offset": offset })).await?;
        let Page { total, consumers } = page.ok_or_else(gone)?;
        let consumers = consumers.unwrap_or_default();
        if consumers
            .iter()
            .any(|consumer| consumer.config.keeps(stored.as_deref()))
        {
            return Ok(Answer::Kept);
        }
        offset += consumers.len();
        if consumers.is_empty() || offset >= total {
            return Ok(Answer::Discarded(name));
        }
    }
}

/// Returns `None` if the account has no JetStream.
async fn call<T: DeserializeOwned>(
    jetstream: &Context,
    call: &str,
    body: Value,
) -> Result<Option<T>, Unanswered> {
    let request = || jetstream.request::<_, _, Response<T>>(call.to_owned(), &body);
    let failed = |why: String| Unanswered::Failed(format!("`$JS.API.{call}` failed: {why}"));
    match question::ask(&jetstream.client(), call, request).await? {
        Ok(Response::Ok(answer)) => Ok(Some(answer)),
        Ok(Response::Err { error }) if NO_JETSTREAM.contains(&error.error_code()) => Ok(None),
        Ok(Response::Err { error }) => Err(failed(error.to_string())),
        Err(error) if error.kind() == RequestErrorKind::NoResponders => Ok(None),
        Err(error) => Err(failed(error.to_string())),
    }
}

impl Consumer {
    /// The server deletes an ephemeral consumer within seconds of its last use. If the stored subject is unknown, every filter counts.
    fn keeps(&self, subject: Option<&str>) -> bool {
        let accepts = |filter: &str| subject.is_none_or(|subject| matches(filter, subject));
        !self.durable_name.is_empty()
            && match (&*self.filter_subject, &*self.filter_subjects) {
                ("", []) => true,
                ("", filters) => filters.iter().any(|filter| accepts(filter)),
                (filter, _) => accepts(filter),
            }
    }
}
