//! Converts NATS messages to records.

use std::{borrow::Cow, fmt, time::SystemTime};

use async_nats::{Message, jetstream::stream::RawMessage};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use outbox::source::{Record, SourceError};
use percent_encoding::percent_decode;

use crate::{MESSAGE_ID, is_transport_header};

/// A message's place in its stream. A stream that was recreated uses the same sequence numbers again, but at other times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) sequence: u64,
    pub(super) nanos: u128,
}

impl Position {
    /// Before the first message of any stream.
    pub(super) const START: Self = Self {
        sequence: 0,
        nanos: 0,
    };

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (sequence, nanos) = text.split_once('@')?;
        Some(Self {
            sequence: sequence.parse().ok()?,
            nanos: nanos.parse().ok()?,
        })
    }

    pub(super) fn of(message: &RawMessage) -> Self {
        Self {
            sequence: message.sequence,
            nanos: nanos(message.time),
        }
    }

    /// Reads the position and the consumer's sequence number from a delivery's reply subject.
    pub(super) fn of_reply(reply: &str) -> Option<(Self, u64)> {
        let tokens: Vec<_> = reply.strip_prefix("$JS.ACK.")?.split('.').collect();
        // The longer form begins with a domain and an account.
        let ([_, _, _, sequence, delivery, nanos, _]
        | [_, _, _, _, _, sequence, delivery, nanos, _, ..]) = tokens[..]
        else {
            return None;
        };
        let sequence = sequence.parse().ok()?;
        let nanos = nanos.parse().ok()?;
        Some((Self { sequence, nanos }, delivery.parse().ok()?))
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.sequence, self.nanos)
    }
}

pub(super) fn nanos(time: impl Into<SystemTime>) -> u128 {
    let since = time.into().duration_since(SystemTime::UNIX_EPOCH);
    since.unwrap_or_default().as_nanos()
}

pub(super) fn delivered(message: &Message, position: Position) -> Record {
    let headers = message.headers.iter().flat_map(|headers| headers.iter());
    let headers = headers.filter_map(|(name, values)| {
        Some((
            Cow::<str>::Borrowed(name.as_ref()),
            values.last()?.as_str().as_bytes(),
        ))
    });
    record(
        &message.subject,
        headers.collect(),
        message.payload.to_vec(),
        position,
    )
}

/// Unlike the client's parser, this one accepts any bytes as headers.
pub(super) fn fetched(message: &RawMessage) -> Result<Record, SourceError> {
    let block = STANDARD.decode(message.headers.as_deref().unwrap_or_default())?;
    let headers = block
        .split(|byte| *byte == b'\n')
        .skip(1)
        .filter_map(|line| {
            let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
            // Text is trimmed as the client trims it, so that a key is the same however its message was read.
            let value = str::from_utf8(&value[1..])
                .map_or(value[1..].trim_ascii(), |text| text.trim().as_bytes());
            Some((String::from_utf8_lossy(name), value))
        });
    Ok(record(
        &message.subject,
        headers.collect(),
        STANDARD.decode(&message.payload)?,
        Position::of(message),
    ))
}

fn record(
    subject: &str,
    headers: Vec<(Cow<'_, str>, &[u8])>,
    body: Vec<u8>,
    position: Position,
) -> Record {
    let has = |wanted| {
        headers
            .iter()
            .any(|(name, _)| name.eq_ignore_ascii_case(wanted))
    };
    // The server leaves a marker when it removes the last message of a subject.
    if has("Nats-Marker-Reason") && body.is_empty() {
        return Record::ignored();
    }
    // A schedule is stored in the stream too. When it is due, the server publishes its body to the target.
    if has("Nats-Schedule") && has("Nats-Schedule-Target") {
        return Record::ignored();
    }
    let is_ours = has(MESSAGE_ID);
    let is_cloud_event = has("ce-id");
    let mut record = Record::new(body).channel(subject);
    // The server strips the id from a scheduled message, and gives each repetition the same headers.
    if has("Nats-Scheduler") {
        record = record.id(position.to_string());
    }
    for (name, value) in headers {
        // The binding of CloudEvents encodes attributes like that for HTTP. Ids are remembered as they were sent.
        let attribute = name.to_ascii_lowercase();
        if !is_ours
            && attribute.starts_with("ce-")
            && !["ce-id", "ce-source"].contains(&&*attribute)
        {
            record = record.header(name, Vec::from_iter(percent_decode(value)));
            continue;
        }
        record = match &*name {
            "key" if is_ours => record.key(value),
            // The relay would take a publisher's header for the key of a message that has none.
            name if is_ours && name.eq_ignore_ascii_case("key") => continue,
            "version" if is_ours => record.version(value),
            "Nats-Msg-Id" if !is_ours && !is_cloud_event => record.guessed_id(value),
            name if is_transport_header(name) => continue,
            _ => record,
        }
        .header(name, value);
    }
    record
}
