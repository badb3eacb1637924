//! Finds a message's id, topic, key, version, headers and payload in a record.

use std::{borrow::Cow, cell::LazyCell, collections::BTreeMap};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, value::RawValue};
use uuid::Uuid;

use super::{
    Location, Options, Record,
    record::{Bytes, without_nul},
};
use crate::{cause::CORRELATION_ID, headers::MESSAGE_ID};

/// The prefixes of CloudEvents attributes in the bindings for HTTP and NATS, for Kafka, and for AMQP.
const CLOUD_EVENTS: [&str; 4] = ["ce-", "ce_", "cloudevents_", "cloudevents:"];

/// Headers that describe the record rather than the message. A forward must not pass them on.
const OF_THE_RECORD: [&str; 5] = ["id", "key", "version", "headers", "content-type"];

/// The parts of a record. Their contents are not checked yet.
pub(super) struct Parts<'r> {
    pub(super) id: Option<Bytes>,
    pub(super) topic: Option<String>,
    pub(super) key: Option<Bytes>,
    pub(super) version: Option<Bytes>,
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Option<Cow<'r, Bytes>>,
}

pub(super) fn parse<'r>(record: &'r Record, options: &Options) -> Parts<'r> {
    let unwrapped = |bytes: &'r Bytes| match options.connect_json {
        true => from_connect_json(bytes).map_or(Cow::Borrowed(bytes), Cow::Owned),
        false => Cow::Borrowed(bytes),
    };
    let body = record.body.as_ref().map(unwrapped);
    let key = record.key.as_ref().map(|key| unwrapped(key).into_owned());
    let headers = Headers::of(record);
    let event = CloudEvent::of(&headers, body.as_deref());
    let json = LazyCell::new(|| serde_json::from_slice::<Value>(body.as_deref()?.as_slice()).ok());
    let find = |location: &Option<Location>, by_default: &dyn Fn() -> Option<Bytes>| match location
    {
        _ if record.truncated_from.is_some() => by_default(),
        None => by_default(),
        Some(Location::Header(name)) => headers.get(name),
        Some(Location::Field(pointer)) => scalar(json.as_ref()?.pointer(pointer)?),
        Some(Location::Key) => key.clone(),
        Some(Location::Channel) => record.channel.clone(),
        Some(Location::Position) => record.position.as_deref().map(Bytes::new),
    };

    let id = find(&options.id, &|| {
        let ours = record.id.clone().or_else(|| headers.get(MESSAGE_ID));
        ours.or_else(|| event.id()).or_else(|| headers.get("id"))
    });
    let topic = find(&options.topic, &|| {
        let ours = record.topic.clone().or_else(|| headers.get("outbox-topic"));
        ours.or_else(|| event.get("type"))
            .or_else(|| record.channel.clone())
    });
    let version = find(&options.version, &|| {
        let ours = record.version.clone().or_else(|| event.get("dataversion"));
        ours.or_else(|| headers.get("version"))
    });
    let key = find(&options.key, &|| {
        key.clone()
            .or_else(|| event.get("partitionkey"))
            .or_else(|| headers.get("key"))
    });
    drop(json);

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
    let mut headers = headers.of_message();
    for name in ["traceparent", "tracestate"] {
        if let Some(Bytes::Text(value)) = event.get(name) {
            headers.entry(name.to_owned()).or_insert(value);
        }
    }
    Parts {
        id: id.map(canonical),
        topic,
        key: key.filter(|key| !key.as_slice().is_empty()),
        version,
        headers,
        body: match event.data {
            Some(data) => data.map(Cow::Owned),
            None => body,
        },
    }
}

/// Gives all spellings of a UUID the same form. Debezium sends the ids of MySQL without hyphens.
fn canonical(id: Bytes) -> Bytes {
    let uuid = id
        .text()
        .and_then(|id| Uuid::try_parse(id.trim_matches('"')).ok());
    uuid.map_or(id, |uuid| Bytes::Text(uuid.to_string()))
}

/// Other numbers are refused, because rounding could make two ids equal.
fn scalar(value: &Value) -> Option<Bytes> {
    match value {
        Value::String(text) => Some(Bytes::new(text.as_str())),
        Value::Number(number) if !number.is_f64() => Some(Bytes::Text(number.to_string())),
        _ => None,
    }
}

/// Parses the top level of an object, and leaves the values as they were written.
fn members(json: &str) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(json).ok()
}

fn from_connect_json(bytes: &Bytes) -> Option<Bytes> {
    let json = bytes.text()?;
    let envelope =
        members(json).filter(|members| members.len() == 2 && members.contains_key("schema"));
    let json = envelope
        .and_then(|mut members| members.remove("payload"))
        .map_or(json, RawValue::get);
    Some(serde_json::from_str::<String>(json).map_or_else(|_| Bytes::new(json), Bytes::new))
}

struct Headers<'r> {
    own: &'r BTreeMap<String, Bytes>,
    /// The contents of the header `headers`, a JSON object that Debezium and the sinks for Redis, SNS and SQS write.
    packed: BTreeMap<String, Bytes>,
}

impl<'r> Headers<'r> {
    fn of(record: &'r Record) -> Self {
        let packed = record.headers.get("headers").map(Bytes::as_slice);
        let packed =
            packed.and_then(|json| serde_json::from_slice::<BTreeMap<String, Value>>(json).ok());
        let packed = packed.into_iter().flatten();
        Self {
            own: &record.headers,
            packed: packed
                .filter_map(|(name, value)| Some((without_nul(name), scalar(&value)?)))
                .collect(),
        }
    }

    fn all(&self) -> impl DoubleEndedIterator<Item = (&String, &Bytes)> {
        self.own.iter().chain(&self.packed)
    }

    /// Prefers the exact spelling, so that a publisher's `Version` does not hide the sink's `version`.
    fn get(&self, name: &str) -> Option<Bytes> {
        let in_any_case = || {
            Some(
                self.all()
                    .find(|(own, _)| own.eq_ignore_ascii_case(name))?
                    .1,
            )
        };
        self.own.get(name).or_else(in_any_case).cloned()
    }

    /// The headers to store. Of the `outbox-*` headers only the correlation id is kept, because some others would control the row.
    fn of_message(&self) -> BTreeMap<String, String> {
        let is_kept = |name: &str| {
            let mut prefixes = CLOUD_EVENTS.iter().chain(&["outbox-"]);
            name == CORRELATION_ID
                || !OF_THE_RECORD
                    .iter()
                    .any(|own| own.eq_ignore_ascii_case(name))
                    && prefixes.all(|prefix| after(name, prefix).is_none())
        };
        let text = |value: &Bytes| {
            value
                .text()
                .map_or_else(|| STANDARD.encode(value.as_slice()), str::to_owned)
        };
        let kept = self.all().rev().filter(|(name, _)| is_kept(name));
        kept.map(|(name, value)| (name.clone(), text(value)))
            .collect()
    }
}

/// Strips a prefix in any letter case.
fn after<'n>(name: &'n str, prefix: &str) -> Option<&'n str> {
    let (start, rest) = name.split_at_checked(prefix.len())?;
    start.eq_ignore_ascii_case(prefix).then_some(rest)
}

/// A record as a CloudEvent. It has no attributes if it is not one.
#[derive(Default)]
struct CloudEvent {
    attributes: BTreeMap<String, Bytes>,
    /// Set in structured mode, where the body contains the attributes and possibly data.
    data: Option<Option<Bytes>>,
}

impl CloudEvent {
    fn of(headers: &Headers<'_>, body: Option<&Bytes>) -> Self {
        let attributes = headers.own.iter().filter_map(|(name, value)| {
            let name = CLOUD_EVENTS.iter().find_map(|prefix| after(name, prefix))?;
            Some((name.to_ascii_lowercase(), value.clone()))
        });
        let attributes: BTreeMap<_, _> = attributes.collect();
        if attributes.contains_key("specversion") {
            return Self {
                attributes,
                data: None,
            };
        }
        // Not every broker has a content type. Our own sinks never use structured mode, whatever their payloads look like.
        let body = body.filter(|_| headers.get(MESSAGE_ID).is_none());
        body.and_then(Bytes::text)
            .and_then(Self::structured)
            .unwrap_or_default()
    }

    fn structured(body: &str) -> Option<Self> {
        let mut members = body.contains("\"specversion\"").then(|| members(body))??;
        if !["specversion", "source", "type"]
            .iter()
            .all(|name| members.contains_key(*name))
        {
            return None;
        }
        let data = members.remove("data").map(|data| Bytes::new(data.get()));
        let attributes = members.into_iter().filter_map(|(name, value)| {
            Some((name, scalar(&serde_json::from_str(value.get()).ok()?)?))
        });
        let attributes: BTreeMap<_, _> = attributes.collect();
        let binary = || {
            STANDARD
                .decode(attributes.get("data_base64")?.as_slice())
                .ok()
        };
        let data = Some(data.or_else(|| binary().map(Bytes::new)));
        Some(Self { attributes, data })
    }

    fn get(&self, name: &str) -> Option<Bytes> {
        self.attributes.get(name).cloned()
    }

    /// An event's id is unique only together with its source, unless it is a UUID.
    fn id(&self) -> Option<Bytes> {
        let id = self.get("id").filter(|id| !id.as_slice().is_empty())?;
        Some(match self.get("source") {
            Some(source) if Uuid::try_parse_ascii(id.as_slice()).is_err() => {
                Bytes::new([source.as_slice(), b" ", id.as_slice()].concat())
            }
            _ => id,
        })
    }
}
