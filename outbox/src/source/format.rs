//! Finds a message's id, topic, key, version, headers and payload in a record.
//!
//! The id gets an `Identity`, which says what else a repeat must have in common with it. `store/portable/received_ids.rs` compares that with the
//! remembered rows.

use std::{borrow::Cow, collections::BTreeMap};

use serde_json::Value;
use uuid::Uuid;

use super::{
    Location, Options, Record, Tombstones,
    body::{from_connect_json, scalar, unpack},
    cloud_event::CloudEvent,
    field::value_at,
    headers::{Headers, of_metadata},
    record::Bytes,
};
use crate::{
    row::{digest::digest, fnv::hash_bytes, headers::MESSAGE_ID},
    store::Identity,
};

/// The parts of a record. Their contents are not checked yet.
pub(super) struct Parts<'r> {
    pub(super) id: Option<Bytes>,
    pub(super) event_id: Option<Bytes>,
    pub(super) identity: Identity,
    pub(super) topic: Option<String>,
    /// Whether the topic may be in a body that could not be parsed.
    pub(super) is_topic_hidden: bool,
    pub(super) key: Option<Bytes>,
    pub(super) version: Option<Bytes>,
    pub(super) headers: BTreeMap<String, String>,
    /// Further headers, which are stored only if that does not make the record fail.
    pub(super) metadata: BTreeMap<String, String>,
    pub(super) body: Body<'r>,
    /// The input of a `decode` function, if that is not `body`.
    pub(super) packed: Option<Cow<'r, Bytes>>,
}

pub(super) enum Body<'r> {
    Bytes(Cow<'r, Bytes>),
    Tombstone,
    /// A CloudEvent without data.
    Empty,
    Unreadable(String),
}

impl<'r> Body<'r> {
    /// Returns the body without its wrappings, and the given bytes if `unpack` did not leave them as they were.
    fn unwrap(
        bytes: Option<Cow<'r, Bytes>>,
        options: &Options,
        limit: usize,
    ) -> (Self, Option<Cow<'r, Bytes>>) {
        let Some(bytes) = bytes else {
            return (Self::Tombstone, None);
        };
        let (plain, packed) = match unpack(&bytes, limit) {
            Ok(Cow::Borrowed(_)) => (bytes, None),
            Ok(Cow::Owned(plain)) => (Cow::Owned(plain), Some(bytes)),
            Err(reason) => return (Self::Unreadable(reason), Some(bytes)),
        };
        let plain = if options.connect_json {
            from_connect_json(&plain).map(Cow::Owned)
        } else {
            Some(plain)
        };
        (plain.map_or(Self::Tombstone, Self::Bytes), packed)
    }

    pub(super) fn bytes(&self) -> Option<&Bytes> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            _ => None,
        }
    }
}

/// `limit` is the most bytes that are decompressed.
pub(super) fn parse<'r>(record: &'r Record, options: &Options, limit: usize) -> Parts<'r> {
    let (whole, packed) = Body::unwrap(record.body.as_ref().map(Cow::Borrowed), options, limit);
    let headers = Headers::of(record, options);
    let mut event = CloudEvent::of(&headers, whole.bytes());
    let data = event.data.take().map(|data| match data {
        Ok(data) => Body::unwrap(data.map(Cow::Owned), options, limit),
        Err(reason) => (Body::Unreadable(reason), None),
    });
    let finder = Finder {
        record,
        options,
        headers: &headers,
        event: &event,
        body: &whole,
    };
    let topic = finder.topic();
    let key = finder.key();
    let version = finder.version();
    let (id, identity) = finder.id(
        topic.as_ref(),
        data.as_ref().map_or(&whole, |(data, _)| data),
    );
    let is_topic_hidden = match options.topic {
        _ if options.fixed_topic.is_some() => false,
        Some(Location::Field(_)) => {
            topic.is_none() && record.body.is_some() && finder.field("").is_none()
        }
        // A channel that is ignored by its name is not wanted, whatever its records say.
        None => {
            options.ignores("")
                && matches!(whole, Body::Unreadable(_))
                && finder.named_topic().is_none()
        }
        Some(_) => false,
    };
    let topic = options.fixed_topic.clone().or_else(|| {
        let theirs = topic.as_ref()?.text()?;
        Some(
            options
                .renamed
                .get(theirs)
                .map_or(theirs, String::as_str)
                .to_owned(),
        )
    });
    let stored_headers = finder.stored_headers();
    let metadata = finder.metadata();
    let is_structured = data.is_some();
    let (body, packed_data) = data.unwrap_or((whole, None));
    let body = match body {
        Body::Tombstone
            if is_structured || event.is_event() && options.tombstones != Tombstones::Ignore =>
        {
            Body::Empty
        }
        Body::Bytes(bytes) if event.is_event() && bytes.as_slice().is_empty() => Body::Empty,
        body => body,
    };
    Parts {
        id: id.and_then(canonical),
        event_id: record
            .event_id
            .clone()
            .filter(|_| options.id.is_none())
            .and_then(canonical),
        identity,
        topic,
        is_topic_hidden,
        key: key
            .filter(|key| !key.as_slice().is_empty())
            .map(Bytes::into_text),
        version,
        headers: stored_headers,
        metadata,
        body,
        packed: packed.or(packed_data),
    }
}

impl Parts<'_> {
    /// Looks for a missing id or key in the JSON that a `decode` function has made.
    pub(super) fn complete_from(&mut self, json: &str, options: &Options) {
        let field = |location: &Option<Location>| match location {
            Some(Location::Field(pointer)) => scalar(&value_at(json.as_bytes(), pointer)?),
            _ => None,
        };
        self.id = self.id.take().or_else(|| canonical(field(&options.id)?));
        self.key = self
            .key
            .take()
            .or_else(|| Some(field(&options.key)?.into_text()));
    }
}

/// Looks for each part where the options say, or else in the places of the known formats.
struct Finder<'a> {
    record: &'a Record,
    options: &'a Options,
    headers: &'a Headers<'a>,
    event: &'a CloudEvent,
    body: &'a Body<'a>,
}

impl Finder<'_> {
    fn id(&self, topic: Option<&Bytes>, payload: &Body<'_>) -> (Option<Bytes>, Identity) {
        let Self {
            record,
            headers,
            event,
            options,
            ..
        } = *self;
        let hash = |bytes: &Bytes| hash_bytes(bytes.as_slice()).cast_signed();
        let topic_hash = topic.map_or(0, hash);
        let by_position = || {
            let identity = record
                .written_at_ms
                .map_or(Identity::Trusted, |written_at_ms| Identity::Position {
                    written_at_ms,
                });
            (self.at(&Location::Position), identity)
        };
        let found = match self.chosen(&options.id) {
            Some(Location::Position) => by_position(),
            Some(location) => (self.at(location), Identity::Trusted),
            None if record.id.is_some() && !record.is_id_guessed => {
                (record.id.clone(), Identity::Trusted)
            }
            None if headers.is_from_sink() => {
                let channel_hash = record.channel.as_ref().map(hash);
                (
                    headers.get(MESSAGE_ID),
                    Identity::Published {
                        topic_hash,
                        channel_hash,
                    },
                )
            }
            None => {
                let of_row = || headers.bare("id").filter(|_| event.has_binlog_id());
                let id = record
                    .id
                    .clone()
                    .or_else(of_row)
                    .or_else(|| event.id())
                    .or_else(|| headers.bare("id"));
                let digest = self.digest(payload);
                (id, Identity::Guessed { topic_hash, digest })
            }
        };
        match (&found, payload, options.tombstones) {
            ((None, _), Body::Tombstone, Tombstones::Deliver) => by_position(),
            _ => found,
        }
    }

    /// An event's envelope and a compressed body can contain the time of sending, so they may differ in a repeat.
    fn digest(&self, payload: &Body<'_>) -> String {
        let payload = match payload {
            Body::Bytes(bytes) => Some(Cow::Borrowed(&**bytes)),
            Body::Unreadable(_) => self.record.body.as_ref().map(Cow::Borrowed),
            _ if self.event.is_event() => None,
            // All that such a record says is in its headers.
            _ => serde_json::to_vec(&self.record.headers)
                .ok()
                .map(|json| Cow::Owned(Bytes::new(json))),
        };
        let key = self.key();
        let subject = self.event.get("subject");
        digest(
            [key.as_ref(), subject.as_ref(), payload.as_deref()]
                .map(|bytes| bytes.map_or(&[][..], Bytes::as_slice)),
        )
    }

    fn topic(&self) -> Option<Bytes> {
        match self.chosen(&self.options.topic) {
            Some(location) => self.at(location),
            None => self.named_topic().or_else(|| self.record.channel.clone()),
        }
    }

    fn named_topic(&self) -> Option<Bytes> {
        let ours = self
            .record
            .topic
            .clone()
            .or_else(|| self.headers.get("outbox-topic"));
        ours.or_else(|| self.event.get("type"))
    }

    fn key(&self) -> Option<Bytes> {
        match self.chosen(&self.options.key) {
            Some(location) => self.at(location),
            None => self
                .at(&Location::Key)
                .or_else(|| self.event.get("partitionkey"))
                .or_else(|| self.headers.bare("key")),
        }
    }

    fn version(&self) -> Option<Bytes> {
        match self.chosen(&self.options.version) {
            // A number such as 2.0 must not count as missing, which would mean version 1.
            Some(Location::Field(pointer)) => {
                let value = &self.field(pointer)?;
                scalar(value).or_else(|| Some(Bytes::new(value.as_number()?.to_string())))
            }
            Some(location) => self.at(location),
            None => self
                .record
                .version
                .clone()
                .or_else(|| self.event.get("dataversion"))
                .or_else(|| self.headers.bare("version")),
        }
    }

    fn stored_headers(&self) -> BTreeMap<String, String> {
        let mut headers = self.headers.of_message();
        for name in ["traceparent", "tracestate"] {
            if let Some(Bytes::Text(value)) = self.event.get(name) {
                headers.entry(name.to_owned()).or_insert(value);
            }
        }
        headers
    }

    /// A message from our own sink has exactly the headers with which it was published.
    fn metadata(&self) -> BTreeMap<String, String> {
        if self.headers.is_from_sink() {
            return BTreeMap::new();
        }
        let properties = self
            .record
            .properties
            .iter()
            .map(|(name, value)| (name.clone(), value));
        properties
            .chain(self.event.metadata())
            .filter_map(|(name, value)| of_metadata(name, value))
            .collect()
    }

    /// A truncated record has the parts that were found before it was cut.
    fn chosen<'l>(&self, location: &'l Option<Location>) -> Option<&'l Location> {
        location
            .as_ref()
            .filter(|_| self.record.truncated_from.is_none())
    }

    fn at(&self, location: &Location) -> Option<Bytes> {
        match location {
            Location::Header(name) => self.headers.get(name),
            Location::Field(pointer) => scalar(&self.field(pointer)?),
            Location::Key if self.options.connect_json => {
                from_connect_json(self.record.key.as_ref()?)
            }
            Location::Key => self.record.key.clone(),
            Location::Channel => self.record.channel.clone(),
            Location::Position => self.record.position.as_deref().map(Bytes::new),
        }
    }

    fn field(&self, pointer: &str) -> Option<Value> {
        value_at(self.body.bytes()?.as_slice(), pointer)
    }
}

/// Gives all spellings of a UUID the same form. Debezium sends the ids of MySQL without hyphens.
fn canonical(id: Bytes) -> Option<Bytes> {
    let uuid = id
        .text()
        .and_then(|id| Uuid::try_parse(id.trim_matches('"')).ok());
    let id = uuid.map_or_else(|| id.into_text(), |uuid| Bytes::Text(uuid.to_string()));
    (!id.as_slice().is_empty()).then_some(id)
}
