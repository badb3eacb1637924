//! The public types that describe dead letters.

use std::{
    collections::BTreeMap,
    fmt,
    time::{Duration, SystemTime},
};

use serde::Deserialize;
use serde_json::value::RawValue;
use uuid::Uuid;

use crate::{row::postponed::POSTPONED, store::row::Columns};

/// A dead letter: a message that is not retried any further unless you redrive it.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct DeadLetter {
    /// The message's id.
    pub id: Uuid,
    /// The message's topic, with the subscriber's name if the message is a subscriber's copy. Plain SQL can insert any text as a
    /// topic, so escape it before you show it.
    pub topic: String,
    /// The version of the payload.
    pub version: u32,
    /// The message's key, if it has one.
    pub key: Option<String>,
    /// The number of attempts since the message was published or last redriven.
    pub attempts: u32,
    /// The number of times that the message was redriven.
    pub redrives: u32,
    /// The last ten failures, oldest first. The final entry says why the message was dead-lettered.
    pub errors: Vec<Failure>,
    /// When the message was published.
    pub created_at: SystemTime,
    /// When the message was dead-lettered.
    pub died_at: SystemTime,
    /// Whether the message was [erased](crate::Outbox::erase), so that it can only be discarded. Always `false` in the record of a
    /// discarded message.
    pub is_erased: bool,
    /// If the dead letter [blocks its key](crate::docs::order), the number of messages that wait behind it. A message counts once a
    /// relay has reached it, and counting stops at 10,000. `None` if the dead letter blocks no key.
    pub waiting_behind: Option<u64>,
}

impl DeadLetter {
    /// Reads the columns in the order of the fields, up to `died_at`. `subscriber` follows `topic`.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            id: row.id(0)?,
            topic: row.queue(1)?.to_string(),
            version: row.count(3)?,
            key: row.maybe_text(4)?,
            attempts: row.count(5)?,
            redrives: row.count(6)?,
            errors: Failure::read_all(&row.text(7)?),
            created_at: row.time(8)?.into(),
            died_at: row.time(9)?.into(),
            is_erased: false,
            waiting_behind: None,
        })
    }
}

/// A group of dead letters with the same topic, whose last errors differ at most in ids and numbers. Returned by
/// [`DeadLetters::reasons`](crate::operator::DeadLetters::reasons).
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeadReason {
    /// The topic.
    pub topic: String,
    /// The last error of each dead letter in the group. If the errors differ, `<id>` stands for an id and `<n>` for another number.
    pub error: Option<String>,
    /// The number of dead letters in the group.
    pub count: u64,
}

impl DeadReason {
    /// Reads the columns in the order of the fields. `subscriber` follows `topic`, and the error without its detail comes last.
    pub(super) fn read(row: &impl Columns, hides_details: bool) -> Result<Self, sqlx::Error> {
        let without_detail = row.maybe_text(4)?.filter(|_| hides_details);
        Ok(Self {
            topic: row.queue(0)?.to_string(),
            error: without_detail.or(row.maybe_text(2)?),
            count: row.rows(3)?,
        })
    }

    /// Reads a row of the statement `list` as a group of one. Like the statement `reasons`, it accepts any entry that has a text.
    pub(super) fn of_listed(row: &impl Columns, hides_details: bool) -> Result<Self, sqlx::Error> {
        let errors: Vec<serde_json::Value> =
            serde_json::from_str(&row.text(7)?).unwrap_or_default();
        let error = errors.last().and_then(|last| {
            let without_detail = last["without_detail"].as_str().filter(|_| hides_details);
            without_detail.or(last["text"].as_str())
        });
        Ok(Self {
            topic: row.queue(1)?.to_string(),
            error: error.map(str::to_owned),
            count: 1,
        })
    }
}

/// A failed attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The number of the attempt that failed, starting at 1.
    pub attempt: u32,
    /// When the attempt failed, by the database's clock.
    pub at: SystemTime,
    /// The error that the handler or the relay reported, followed by its [detail](crate::HandlerError::detail).
    pub text: String,
    without_detail: Option<String>,
    is_postponement: bool,
}

impl Failure {
    /// The handler's reason, if this entry records that the handler postponed the message. Such an entry used no attempt.
    #[must_use]
    pub fn postponement(&self) -> Option<&str> {
        self.is_postponement
            .then(|| self.text.strip_prefix(POSTPONED).unwrap_or(&self.text))
    }

    /// Returns this failure without the error's [detail](crate::HandlerError::detail), which can quote the payload. Use it for readers
    /// who may not see payloads.
    ///
    /// ```
    /// fn for_support_staff(failure: &outbox::operator::Failure) -> String {
    ///     failure.without_detail().text
    /// }
    /// ```
    #[must_use]
    pub fn without_detail(&self) -> Self {
        Self {
            text: self.without_detail.as_ref().unwrap_or(&self.text).clone(),
            without_detail: None,
            ..*self
        }
    }

    /// Parses the `errors` column. Entries in any other format were written by another program, and are skipped.
    pub(crate) fn read_all(json: &str) -> Vec<Self> {
        #[derive(Deserialize)]
        struct Stored {
            attempt: u32,
            at: u64,
            text: String,
            without_detail: Option<String>,
            postponed: Option<bool>,
        }
        let stored: Vec<serde_json::Value> = serde_json::from_str(json).unwrap_or_default();
        let stored = stored
            .into_iter()
            .filter_map(|failure| serde_json::from_value::<Stored>(failure).ok());
        let failures = stored.map(
            |Stored {
                 attempt,
                 at,
                 text,
                 without_detail,
                 postponed,
             }| Self {
                attempt,
                at: SystemTime::UNIX_EPOCH + Duration::from_millis(at),
                text,
                without_detail,
                is_postponement: postponed.is_some(),
            },
        );
        failures.collect()
    }
}

/// A dead letter with its payload and headers. Returned by [`DeadLetters::inspect`](crate::operator::DeadLetters::inspect).
#[derive(Clone)]
#[non_exhaustive]
pub struct Inspected {
    /// The dead letter.
    pub letter: DeadLetter,
    /// The payload, as it is stored in the table.
    pub payload: String,
    /// The message's headers. A value that is not a string, which only plain SQL can write, is given as JSON text.
    pub headers: BTreeMap<String, String>,
}

/// Omits the payload and the header values, so that they do not end up in logs.
impl fmt::Debug for Inspected {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Inspected")
            .field("letter", &self.letter)
            .field("bytes", &self.payload.len())
            .field("headers", &self.headers.keys())
            .finish_non_exhaustive()
    }
}

/// Parses the `headers` column for an operator, who must also see the values that a relay rejects. Those are given as JSON text, and
/// their names are returned as well. If not even the names can be read, the whole column is given under the empty name.
pub(super) fn read_headers(json: Option<&str>) -> (BTreeMap<String, String>, Vec<String>) {
    let json = json.unwrap_or("{}");
    let Ok(values) = serde_json::from_str::<BTreeMap<String, &RawValue>>(json) else {
        let whole = [(String::new(), json.to_owned())].into();
        return (whole, vec![String::new()]);
    };
    let mut headers = BTreeMap::new();
    let mut non_strings = Vec::new();
    for (name, value) in values {
        let value = serde_json::from_str::<String>(value.get()).unwrap_or_else(|_| {
            non_strings.push(name.clone());
            value.get().to_owned()
        });
        headers.insert(name, value);
    }
    (headers, non_strings)
}

/// The record of a dead letter that an operator discarded. Returned by
/// [`DeadLetters::discarded`](crate::operator::DeadLetters::discarded).
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Discarded {
    /// The dead letter as it was when it was discarded.
    pub letter: DeadLetter,
    /// The reason that the operator gave.
    pub reason: String,
    /// When the dead letter was discarded.
    pub discarded_at: SystemTime,
}

impl Discarded {
    /// Reads a dead letter, the reason and the time.
    pub(super) fn read(row: &impl Columns) -> Result<Self, sqlx::Error> {
        Ok(Self {
            letter: DeadLetter::read(row)?,
            reason: row.text(10)?,
            discarded_at: row.time(11)?.into(),
        })
    }
}
