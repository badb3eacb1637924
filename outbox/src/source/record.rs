//! A record as a broker delivered it, and the JSON in which it is stored if it cannot become a message.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

/// A record that exceeds the outbox's limits is still stored whole, as long as neither its body nor its headers exceed this size.
pub(super) const WHOLE_BYTES: usize = 16 * 1024 * 1024;

/// The number of bytes that are kept of a truncated body.
pub(super) const KEPT_BYTES: usize = 64 * 1024;

/// Longer metadata is left out, because a destination could refuse it as a header.
pub(super) const LONGEST_PROPERTY: usize = 2_048;

/// A record as a broker delivered it. It may contain any bytes: the relay checks them.
///
/// The relay looks for the id, topic, key and version where the source's [`Options`](super::Options) say. Otherwise it takes the values
/// that are set here, and then those of the [usual headers](crate::docs::sources#record-formats).
///
/// ```
/// let record = outbox::source::Record::new(r#"{"order": 42}"#).id("evt_1").topic("orders.placed");
/// ```
#[derive(Clone, Default, Serialize, Deserialize)]
#[must_use]
pub struct Record {
    pub(super) id: Option<Bytes>,
    pub(super) topic: Option<Bytes>,
    pub(super) key: Option<Bytes>,
    pub(super) version: Option<Bytes>,
    pub(super) channel: Option<Bytes>,
    pub(crate) position: Option<String>,
    #[serde(skip)]
    pub(crate) checkpoint: Vec<(String, String)>,
    pub(super) headers: BTreeMap<String, Bytes>,
    pub(super) body: Option<Bytes>,
    /// In a stored record, the digest under which it was remembered. Other settings can lead to another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) digest: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_id_guessed: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) event_id: Option<Bytes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) written_at_ms: Option<i64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) properties: BTreeMap<String, Bytes>,
    #[serde(skip)]
    pub(super) is_ignored: bool,
    /// The original size, if only a part of the record was stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) truncated_from: Option<usize>,
    #[serde(skip)]
    refusal: Option<Refusal>,
}

/// Tells a source whether the relay has refused a [refusable](Record::refusable) record.
#[derive(Debug, Clone, Default)]
pub struct Refusal(Arc<AtomicBool>);

impl Refusal {
    /// Whether the record was left out. The answer is final once the relay calls [`ack`](super::Reader::ack) for the record's batch.
    #[must_use]
    pub fn is_refused(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

impl Record {
    /// Creates a record with this body.
    pub fn new(body: impl Into<Vec<u8>>) -> Self {
        Self {
            body: Some(Bytes::new(body)),
            ..Self::default()
        }
    }

    /// Creates a record without a body.
    pub fn tombstone() -> Self {
        Self::default()
    }

    /// Creates a placeholder for a record that is not meant to be stored, such as a broker's own marker. It is counted as ignored.
    pub fn ignored() -> Self {
        Self {
            is_ignored: true,
            ..Self::default()
        }
    }

    /// Sets an id that is known to be unique, so that every later record with this id is dropped. It takes precedence over all headers.
    pub fn id(mut self, id: impl Into<Vec<u8>>) -> Self {
        self.id = Some(Bytes::new(id));
        self.is_id_guessed = false;
        self
    }

    /// Sets an id that the producer may have used for other messages too. A later record with this id is dropped only if it has the
    /// same topic, key and body.
    pub fn guessed_id(mut self, id: impl Into<Vec<u8>>) -> Self {
        self.id = Some(Bytes::new(id));
        self.is_id_guessed = true;
        self
    }

    /// Sets the id of an event that the producer delivers several times on purpose, each time with another id. It becomes the message's
    /// cause. The record also counts as a repeat of an equal one that had the event's id as its own.
    pub fn event_id(mut self, id: impl Into<Vec<u8>>) -> Self {
        self.event_id = Some(Bytes::new(id));
        self
    }

    /// Sets the message's topic.
    pub fn topic(mut self, topic: impl Into<Vec<u8>>) -> Self {
        self.topic = Some(Bytes::new(topic));
        self
    }

    /// Sets the message's key. An empty key says that the record has none, whatever its headers contain.
    pub fn key(mut self, key: impl Into<Vec<u8>>) -> Self {
        self.key = Some(Bytes::new(key));
        self
    }

    /// Sets the version of the payload, in decimal digits.
    pub fn version(mut self, version: impl Into<Vec<u8>>) -> Self {
        self.version = Some(Bytes::new(version));
        self
    }

    /// Sets the name of the Kafka topic, subject, stream or queue. It serves as the topic of a record that names none.
    pub fn channel(mut self, channel: impl Into<Vec<u8>>) -> Self {
        self.channel = Some(Bytes::new(channel));
        self
    }

    /// Sets the record's position in the broker. It must be unique within the source, and the same at each redelivery.
    pub fn position(mut self, position: impl Into<String>) -> Self {
        self.position = Some(without_nul(position.into()));
        self
    }

    /// Sets one part of the source's [`Checkpoint`](super::Checkpoint), such as the offset of a partition, in the transaction that stores
    /// this record. Other parts keep their values. The part is ignored if it has a line break or NUL, or if its value has those or a `/`.
    pub fn checkpoint(mut self, part: impl Into<String>, value: impl Into<String>) -> Self {
        let (part, value) = (part.into(), value.into());
        if super::Checkpoint::can_hold(&part, &value) {
            self.checkpoint.push((part, value));
        }
        self
    }

    /// Sets the record's timestamp in the broker, in milliseconds since 1970. It must be the same at each redelivery. A record with a
    /// known position and another timestamp is a new record.
    pub fn timestamp_millis(mut self, millis: i64) -> Self {
        self.written_at_ms = Some(millis);
        self
    }

    /// Adds metadata that the broker keeps outside the headers, such as an address for replies. It is stored as a header, unless the
    /// record has a header of this name, or storing it would make the record fail.
    pub fn property(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        let value = value.into();
        if value.len() <= LONGEST_PROPERTY {
            self.properties
                .insert(without_nul(name.into()), Bytes::new(value));
        }
        self
    }

    /// Adds a header, or replaces the one with this name.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Vec<u8>>) -> Self {
        self.headers
            .insert(without_nul(name.into()), Bytes::new(value));
        self
    }

    /// Makes the relay leave this record out if it cannot be stored whole, and report that through `refusal`. Use it if the sender waits
    /// for an answer, as with a webhook. By default, such a record is truncated, so that it does not block the source.
    pub fn refusable(mut self, refusal: &Refusal) -> Self {
        self.refusal = Some(refusal.clone());
        self
    }

    /// Returns false if the record is not refusable.
    pub(crate) fn refuse(&self) -> bool {
        let refusal = self.refusal.as_ref();
        refusal
            .inspect(|refusal| refusal.0.store(true, Ordering::Release))
            .is_some()
    }

    /// The total length of everything but the body.
    pub(super) fn metadata_bytes(&self) -> usize {
        let values = [
            &self.id,
            &self.topic,
            &self.key,
            &self.version,
            &self.channel,
        ];
        let values = values.into_iter().flatten().chain(self.headers.values());
        let names = self.headers.keys().map(String::len);
        values
            .map(|value| value.as_slice().len())
            .chain(names)
            .sum()
    }

    pub(super) fn body_bytes(&self) -> usize {
        self.body.as_ref().map_or(0, |body| body.as_slice().len())
    }

    /// Returns a copy of limited size, which can never become a message. Its id, topic and key are set, because they may have been in
    /// the part that is cut off.
    pub(super) fn truncated(&self, parts: &super::format::Parts<'_>) -> Self {
        let short = |value: &Option<Bytes>| value.as_ref().map(|value| value.start(2_048));
        let headers = self
            .headers
            .iter()
            .filter(|(name, _)| name.len() <= 256)
            .take(64);
        Self {
            id: short(&parts.id),
            topic: short(&parts.topic.as_deref().map(Bytes::new)),
            key: short(&parts.key),
            version: short(&self.version),
            channel: short(&self.channel),
            position: self.position.clone(),
            headers: headers
                .map(|(name, value)| (name.clone(), value.start(2_048)))
                .collect(),
            body: self.body.as_ref().map(|body| body.start(KEPT_BYTES)),
            truncated_from: self
                .truncated_from
                .or(Some(self.metadata_bytes() + self.body_bytes())),
            ..Self::default()
        }
    }

    /// Returns the payload that stores this record, with the reason why it is not a message. `decode.rs` recognizes it.
    pub(super) fn to_payload(&self, reason: &str) -> String {
        let stored = Stored::Record {
            reason: without_nul(reason.to_owned()),
            record: self,
        };
        // Strings always serialize.
        serde_json::to_string(&stored).unwrap_or_default()
    }

    /// The inverse of [`to_payload`](Self::to_payload).
    pub(crate) fn from_payload(payload: &str) -> Option<Self> {
        let Stored::Record { record, .. } = serde_json::from_str(payload).ok()?;
        Some(record)
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Record")
            .field("position", &self.position)
            .finish_non_exhaustive()
    }
}

#[derive(Serialize, Deserialize)]
enum Stored<R> {
    #[serde(rename = "outbox-record")]
    Record {
        reason: String,
        #[serde(flatten)]
        record: R,
    },
}

/// Bytes from a broker. They count as text if they are UTF-8 without NUL, which every database can store.
#[derive(Clone, Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Bytes {
    Text(String),
    Binary {
        #[serde(
            rename = "base64",
            serialize_with = "to_base64",
            deserialize_with = "from_base64"
        )]
        bytes: Vec<u8>,
    },
}

impl Bytes {
    pub(super) fn new(bytes: impl Into<Vec<u8>>) -> Self {
        match String::from_utf8(bytes.into()) {
            Ok(text) if !text.contains('\0') => Self::Text(text),
            Ok(text) => Self::Binary {
                bytes: text.into_bytes(),
            },
            Err(error) => Self::Binary {
                bytes: error.into_bytes(),
            },
        }
    }

    pub(super) fn as_slice(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Binary { bytes } => bytes,
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            Self::Binary { .. } => None,
        }
    }

    /// Writes bytes that are not text as `0x` and hexadecimal digits.
    pub(super) fn into_text(self) -> Self {
        match self {
            Self::Text(_) => self,
            Self::Binary { bytes } => Self::Text(
                bytes
                    .iter()
                    .fold("0x".to_owned(), |text, byte| text + &format!("{byte:02x}")),
            ),
        }
    }

    fn start(&self, limit: usize) -> Self {
        match self {
            Self::Text(text) => Self::new(&text[..text.floor_char_boundary(limit)]),
            Self::Binary { bytes } => Self::new(&bytes[..bytes.len().min(limit)]),
        }
    }
}

fn to_base64<S: serde::Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

fn from_base64<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD
        .decode(String::deserialize(deserializer)?)
        .map_err(serde::de::Error::custom)
}

pub(super) fn without_nul(text: String) -> String {
    if text.contains('\0') {
        text.replace('\0', "\u{fffd}")
    } else {
        text
    }
}
